# The program and the libraries as a user meets them.
foreach(name cli up names environment output control operate operate_shared operate_queue operate_workflows
    reproduce profile coverage debugger state project services loading upgrade variables watch)
  add_test(NAME integration/${name} COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/${name}.sh $<TARGET_FILE:dozor-bin>)
  set_tests_properties(integration/${name} PROPERTIES TIMEOUT 180 LABELS integration)
endforeach()
set_tests_properties(integration/names PROPERTIES SKIP_REGULAR_EXPRESSION "skipped:")

# Longer: see CONTRIBUTING.
add_test(NAME integration/storm COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/storm.sh $<TARGET_FILE:dozor-bin> 4 200)
add_test(NAME integration/storm_postgres COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${PROJECT_SOURCE_DIR}/tests/integration/storm.sh $<TARGET_FILE:dozor-bin> 4 200)
add_test(NAME integration/store COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/store.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(integration/store PROPERTIES TIMEOUT 180 LABELS integration)
add_test(NAME integration/state_postgres COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${PROJECT_SOURCE_DIR}/tests/integration/state_postgres.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(integration/storm integration/storm_postgres integration/state_postgres PROPERTIES TIMEOUT 180 LABELS integration)
set_tests_properties(integration/storm_postgres integration/state_postgres PROPERTIES SKIP_RETURN_CODE 77)

add_test(NAME integration/openapi COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/openapi.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(integration/openapi PROPERTIES TIMEOUT 120 LABELS integration)
add_test(NAME integration/migrate COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/migrate.sh $<TARGET_FILE:dozor-bin>)
add_test(NAME integration/migrate_postgres COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${PROJECT_SOURCE_DIR}/tests/integration/migrate.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(integration/migrate integration/migrate_postgres PROPERTIES TIMEOUT 180 LABELS integration SKIP_RETURN_CODE 77)

add_test(NAME integration/queue_postgres COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${PROJECT_SOURCE_DIR}/tests/integration/queue_postgres.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(integration/queue_postgres PROPERTIES TIMEOUT 180 LABELS integration SKIP_RETURN_CODE 77)

add_test(NAME integration/ensure COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${PROJECT_SOURCE_DIR}/tests/integration/ensure.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(integration/ensure PROPERTIES TIMEOUT 180 LABELS integration SKIP_RETURN_CODE 77)

set(embed_flags "")
if(DOZOR_SANITIZE)
  set(embed_flags "-fsanitize=${DOZOR_SANITIZE}")
endif()
if(DOZOR_COVERAGE)
  set(embed_flags "--coverage")
endif()
add_test(NAME integration/embed COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/embed.sh ${PROJECT_BINARY_DIR} ${PROJECT_SOURCE_DIR}
  ${CMAKE_C_COMPILER} ${CMAKE_COMMAND} "${embed_flags}")
add_test(NAME integration/docs COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/docs.sh $<TARGET_FILE:dozor-bin> ${PROJECT_BINARY_DIR}
  "${embed_flags}")
set_tests_properties(integration/embed integration/docs PROPERTIES TIMEOUT 180 LABELS integration)
add_test(NAME integration/tutorial COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${PROJECT_SOURCE_DIR}/tests/integration/docs.sh $<TARGET_FILE:dozor-bin> ${PROJECT_BINARY_DIR} "${embed_flags}"
  ${PROJECT_SOURCE_DIR}/docs/tutorial.md)
set_tests_properties(integration/tutorial PROPERTIES TIMEOUT 180 LABELS integration SKIP_RETURN_CODE 77)

# A thread interrupted under TSan is not where it seems to be.
if(NOT DOZOR_SANITIZE MATCHES "thread")
  add_library(stuck_plugin MODULE ${CMAKE_CURRENT_LIST_DIR}/stuck_plugin.c)
  target_include_directories(stuck_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
  add_test(NAME integration/runaway COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/runaway.sh $<TARGET_FILE:dozor-bin>
    $<TARGET_FILE:stuck_plugin>)
  set_tests_properties(integration/runaway PROPERTIES TIMEOUT 180 LABELS integration)
endif()

add_library(accounts_plugin MODULE ${PROJECT_SOURCE_DIR}/examples/plugin/accounts.c)
target_include_directories(accounts_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
add_test(NAME integration/plugin COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/plugin.sh $<TARGET_FILE:dozor-bin>
  $<TARGET_FILE:accounts_plugin>)
set_tests_properties(integration/plugin PROPERTIES TIMEOUT 180 LABELS integration)

foreach(plugin sensor server)
  add_library(gateway_${plugin} MODULE ${PROJECT_SOURCE_DIR}/examples/gateway/${plugin}.c)
  target_include_directories(gateway_${plugin} PRIVATE ${PROJECT_SOURCE_DIR}/core/include)
endforeach()
add_test(NAME integration/gateway COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/gateway.sh $<TARGET_FILE:dozor-bin>
  $<TARGET_FILE:gateway_sensor> $<TARGET_FILE:gateway_server>)
set_tests_properties(integration/gateway PROPERTIES TIMEOUT 180 LABELS integration)
