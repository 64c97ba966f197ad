dz_unit_test(sched alarm cores dump watchdog_driver loss round system_processes sched section spin standin watchdog worker LABELS tsan)
dz_unit_test(sched cgroups)
