dz_unit_test(proc
  addresses calls
  crash_rate deadline delay exit fault handover inbox lease links loss mailbox message names system_process orphan dependent pid pid_map process relay rt send spawn table timer tracer wait)
dz_fault_test(proc fault)
