# The program and the libraries as a user meets them.
set(here ${CMAKE_CURRENT_LIST_DIR})

# dz_shell_test(NAME [PROPERTY VALUE...]...): NAME.sh becomes the test integration/NAME. Its argument is the program.
function(dz_shell_test name)
  dz_test(integration/${name} ${ARGN} COMMAND bash ${here}/${name}.sh ${dozor})
endfunction()

dz_shell_test(up LABELS first_tier)
dz_shell_test(format4 LABELS first_tier)
dz_shell_test(saved_files LABELS first_tier)
dz_shell_test(uploads)
foreach(name cli check profile coverage debugger loading variables saved_objects watch openapi fatal)
  dz_shell_test(${name})
endforeach()
foreach(name environment output operate_queue operate_workflows project store_versions)
  dz_shell_test(${name} LABELS release_only)
endforeach()
dz_shell_test(control COST 50)
dz_shell_test(store COST 50)
dz_shell_test(names LABELS release_only COST 50 SKIP_REGULAR_EXPRESSION "skipped:")
dz_shell_test(services LABELS release_only COST 50)
dz_shell_test(program_options LABELS release_only COST 30)
dz_shell_test(program_replacement LABELS release_only)
dz_shell_test(program_user LABELS release_only)
add_executable(without_netlink ${CMAKE_CURRENT_LIST_DIR}/without_netlink.c)
dz_shell_test(peer_users LABELS release_only ENVIRONMENT DOZOR_WITHOUT_NETLINK=$<TARGET_FILE:without_netlink>)
dz_shell_test(upgrade LABELS release_only COST 50)
dz_shell_test(operate LABELS release_only COST 100)
dz_shell_test(operate_shared LABELS release_only COST 100)
dz_shell_test(dns LABELS release_only)
dz_shell_test(tls LABELS release_only)
dz_shell_test(memory LABELS release_only)
dz_shell_test(compute LABELS release_only)
dz_shell_test(visits LABELS release_only ENVIRONMENT CC=${CMAKE_C_COMPILER})
dz_shell_test(reload LABELS release_only COST 100)
dz_shell_test(roots)
dz_shell_test(reload_http COST 20)
dz_shell_test(weights)
dz_shell_test(state LABELS release_only COST 100)
dz_shell_test(typescript LABELS release_only ENVIRONMENT no_proxy=*)

# tests/README.md has the command for a longer run.
set(storm bash ${here}/storm.sh ${dozor} 4 200)
dz_test(integration/storm LABELS release_only COST 200 PROCESSORS 2 COMMAND ${storm})
dz_test(integration/storm_postgres LABELS release_only COST 200 PROCESSORS 2 COMMAND ${with_postgres} ${storm})

dz_test(integration/state_postgres LABELS release_only COST 100 COMMAND ${with_postgres} bash ${here}/state_postgres.sh ${dozor})
dz_test(integration/store_versions_postgres LABELS release_only COST 50 COMMAND ${with_postgres} bash ${here}/store_versions.sh ${dozor})
dz_test(integration/homes LABELS release_only COST 50 COMMAND ${with_postgres} bash ${here}/homes.sh ${dozor})
dz_test(integration/queue_postgres LABELS release_only COST 50 COMMAND ${with_postgres} bash ${here}/queue_postgres.sh ${dozor})
dz_test(integration/cold_start LABELS release_only COST 50 COMMAND bash ${here}/cold_start.sh ${dozor})
dz_test(integration/one_file LABELS release_only COST 50 COMMAND bash ${here}/one_file.sh ${dozor})
dz_test(integration/one_file_race LABELS release_only COST 20 COMMAND bash ${here}/one_file_race.sh ${dozor} 6)
dz_test(integration/start_order LABELS release_only COST 20 COMMAND bash ${here}/start_order.sh ${dozor})
dz_test(integration/reload_checks LABELS release_only COST 60 COMMAND ${with_postgres} bash ${here}/reload_checks.sh ${dozor})
dz_test(integration/reload_config LABELS release_only COST 60 COMMAND bash ${here}/reload_config.sh ${dozor})
dz_test(integration/process_per_thing LABELS release_only COMMAND bash ${here}/process_per_thing.sh ${dozor})
dz_test(integration/room LABELS release_only COMMAND bash ${here}/room.sh ${dozor})
dz_test(example/retry_root LABELS release_only COMMAND bash ${here}/retry_root.sh ${dozor})
dz_test(integration/start_shared LABELS release_only COST 100 COMMAND ${with_postgres} bash ${here}/start_shared.sh ${dozor})
dz_test(integration/health LABELS release_only COST 100 ENVIRONMENT no_proxy=*
  COMMAND ${with_postgres} ${dozor} run --workers 1 ${PROJECT_SOURCE_DIR}/tests/health/run.lua)

set(embed_flags $<0:>) # an empty argument; CMake would drop "" from the command
if(DOZOR_SANITIZE)
  set(embed_flags "-fsanitize=${DOZOR_SANITIZE}")
endif()
if(DOZOR_COVERAGE)
  set(embed_flags "--coverage")
endif()
# These share a lock, because `cmake --install` writes to the build directory.
set(docs bash ${here}/docs.sh ${dozor} ${PROJECT_BINARY_DIR} ${embed_flags})
dz_test(integration/embed COST 50 RESOURCE_LOCK install
  COMMAND bash ${here}/embed.sh ${PROJECT_BINARY_DIR} ${PROJECT_SOURCE_DIR} ${CMAKE_C_COMPILER} ${CMAKE_COMMAND} ${embed_flags})
dz_test(integration/readme LABELS first_tier release_only RESOURCE_LOCK install
  COMMAND ${docs} ${PROJECT_SOURCE_DIR}/README.md)
dz_test(integration/docs LABELS release_only COST 50 RESOURCE_LOCK install COMMAND ${docs})
dz_test(integration/tutorial LABELS release_only RESOURCE_LOCK install
  COMMAND ${with_postgres} ${docs} ${PROJECT_SOURCE_DIR}/docs/start/tutorial-2.md)

# A thread interrupted under TSan is not where it seems to be.
if(NOT DOZOR_SANITIZE MATCHES "thread")
  add_library(stuck_plugin MODULE ${CMAKE_CURRENT_LIST_DIR}/stuck_plugin.c)
  target_include_directories(stuck_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
  dz_test(integration/runaway LABELS release_only COST 100 COMMAND bash ${here}/runaway.sh ${dozor} $<TARGET_FILE:stuck_plugin>)
endif()

add_library(relay_plugin MODULE ${here}/relay_plugin.c)
target_include_directories(relay_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
dz_test(integration/trace COST 30 COMMAND bash ${here}/trace.sh ${dozor} $<TARGET_FILE:relay_plugin>)

add_library(usage_plugin MODULE ${here}/usage_plugin.c)
target_include_directories(usage_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
dz_test(integration/usage COMMAND bash ${here}/usage.sh ${dozor} $<TARGET_FILE:usage_plugin>)

add_library(accounts_plugin MODULE ${PROJECT_SOURCE_DIR}/examples/plugin/accounts.c)
target_include_directories(accounts_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
dz_test(integration/plugin LABELS first_tier COMMAND bash ${here}/plugin.sh ${dozor} $<TARGET_FILE:accounts_plugin>)

dz_test(example/pipeline_reload LABELS first_tier COMMAND bash ${here}/pipeline.sh ${dozor})
dz_test(example/documents LABELS release_only COST 30 COMMAND bash ${here}/documents.sh ${dozor})

add_library(factory_parser MODULE ${PROJECT_SOURCE_DIR}/examples/factory/parser.c)
target_include_directories(factory_parser PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
dz_test(example/factory LABELS release_only COST 50 COMMAND bash ${here}/factory.sh ${dozor} $<TARGET_FILE:factory_parser>)
dz_test(example/factory_reload COST 50 PROCESSORS 2
  COMMAND bash ${here}/factory_reload.sh ${dozor} $<TARGET_FILE:factory_parser>)
dz_test(example/healthy LABELS release_only COST 60 PROCESSORS 2 COMMAND bash ${here}/healthy.sh ${dozor} $<TARGET_FILE:factory_parser>)

add_library(fleet_decoder MODULE ${PROJECT_SOURCE_DIR}/examples/fleet/decoder.c)
target_include_directories(fleet_decoder PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
dz_test(example/fleet LABELS release_only COMMAND bash ${here}/fleet.sh ${dozor} $<TARGET_FILE:fleet_decoder>)

foreach(plugin sensor server)
  add_library(gateway_${plugin} MODULE ${PROJECT_SOURCE_DIR}/examples/gateway/${plugin}.c)
  target_include_directories(gateway_${plugin} PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
endforeach()
dz_test(integration/gateway COMMAND bash ${here}/gateway.sh ${dozor} $<TARGET_FILE:gateway_sensor> $<TARGET_FILE:gateway_server>)

dz_test(integration/hardening COMMAND bash ${here}/hardening.sh ${PROJECT_BINARY_DIR} $<CONFIG>)
