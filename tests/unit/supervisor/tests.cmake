dz_unit_test(supervisor choice driver driver_load driver_places fault_driver info info_events info_log process selectors starts stops)
dz_fault_test(supervisor fault_driver)
dz_unit_test(supervisor/machine
  backoff check children fault intensity loss model place plan report requests restart selector shutdown args spec state
  strategy machine prepare target units update)
dz_fault_test(supervisor/machine fault)
