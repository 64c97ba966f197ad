dz_layer(sched SOURCES sched.c cores.c worker.c round.c spin.c carrier.c visit.c section.c watchdog.c watchdog_driver.c loss.c alarm.c dump.c cgroups.c headroom.c USES dz_proc PkgConfig::LIBUV)
