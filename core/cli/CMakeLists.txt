# The command line, which is the program's only; a library so that its files can be tested.
dz_layer(cli
  SOURCES
    attributes.c
    boot.c
    check.c
    check_config.c
    cli.c
    config_up.c
    fatal.c
    large_blocks.c
    launcher.c
    node_config.c
    notify.c
    openapi.c
    run.c
    signals.c
    sim.c
    sim_run.c
    startup.c
    test.c
    up.c
    ${CMAKE_CURRENT_BINARY_DIR}/version.c
  USES dz_api dz_sim)

add_custom_target(cli_version BYPRODUCTS version.c VERBATIM
  COMMAND ${CMAKE_COMMAND} -DROOT=${PROJECT_SOURCE_DIR} -DOUTPUT=${CMAKE_CURRENT_BINARY_DIR}/version.c
    -P ${CMAKE_CURRENT_SOURCE_DIR}/version.cmake)
