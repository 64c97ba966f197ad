dz_unit_test(base err alloc buf decimal hash map mpsc heap slab near log log_tail line_queue output assert env metrics timings trace list backlog crash_rate signal_stack user_folder utf8 fault)
dz_unit_test(base wakeup LABELS tsan)
dz_fault_test(base fault)
