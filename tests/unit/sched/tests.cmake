dz_unit_test(sched alarm cores dump guard loss round system_processes sched section spin standin watchdog worker)
