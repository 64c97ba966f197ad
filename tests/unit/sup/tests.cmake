dz_unit_test(sup
  backoff check children fault intensity loss model place report requests restart selector shutdown args spec state
  strategy machine target units)
dz_fault_test(sup fault)
