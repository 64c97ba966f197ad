# The command line, which is the program's only; a library so that its files can be tested.
dz_layer(cli
  SOURCES
    boot.c
    check.c
    cli.c
    config_up.c
    launcher.c
    notify.c
    openapi.c
    run.c
    signals.c
    sim.c
    sim_run.c
    startup.c
    test.c
    up.c
  USES dz_api dz_sim)
