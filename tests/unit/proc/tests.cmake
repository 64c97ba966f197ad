dz_unit_test(proc
  account addresses calls
  deadline delay exit fault handover inbox lease links loss mailbox message names system_process orphan dependent pid pid_map process relay rt send spawn table timer tracer vacancy wait)
dz_unit_test(proc/groups broadcast roster)
dz_unit_test(proc work LABELS tsan)
target_link_libraries(test_proc_work PRIVATE dz_api)
dz_fault_test(proc fault)
