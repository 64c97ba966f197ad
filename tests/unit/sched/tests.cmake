dz_unit_test(sched cgroups headroom)
dz_unit_test(sched alarm carrier cores dump watchdog_driver loss round system_processes sched section spin visit watchdog worker LABELS tsan)
