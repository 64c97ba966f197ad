# The Lua API's specs: each file is a test, run by the built program.
foreach(spec cron lease lifecycle losses values process links corners behaviors modules meta groups cli metrics tcp_server http_server program supervisor spec_errors events tools sup_fields sup_order sup_restart sup_events sup_corner sup_motion sup_local)
  add_test(NAME spec/${spec}
    COMMAND dozor-bin run --log-level off ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/${spec}_spec.lua)
  set_tests_properties(spec/${spec} PROPERTIES TIMEOUT 120 LABELS spec)
endforeach()

# What core/vm provides to Lua code. The tests that need C are in tests/unit/vm.
foreach(spec frame json schema crypto errors exit spawn calls waits uv primitives)
  add_test(NAME spec/${spec}
    COMMAND dozor-bin run --log-level off ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/${spec}_spec.lua)
  set_tests_properties(spec/${spec} PROPERTIES TIMEOUT 120 LABELS spec)
endforeach()

# Clients, against real servers that each spec starts.
foreach(spec export http_client http_routes sockets pool)
  add_test(NAME spec/${spec}
    COMMAND dozor-bin run --log-level off ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/${spec}_spec.lua)
  set_tests_properties(spec/${spec} PROPERTIES TIMEOUT 120 LABELS spec ENVIRONMENT no_proxy=*)
endforeach()
add_test(NAME spec/postgres COMMAND ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  $<TARGET_FILE:dozor-bin> run --log-level off ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/postgres_spec.lua)
set_tests_properties(spec/postgres PROPERTIES TIMEOUT 120 LABELS spec SKIP_RETURN_CODE 77)
add_test(NAME spec/stubs COMMAND dozor-bin test ${CMAKE_CURRENT_LIST_DIR}/stubs)
add_test(NAME spec/stubs_real_time COMMAND dozor-bin test --real-time ${CMAKE_CURRENT_LIST_DIR}/stubs/tests/stubs_test.lua)
add_test(NAME spec/websocket_real_time COMMAND dozor-bin test --real-time ${CMAKE_CURRENT_LIST_DIR}/stubs/tests/websocket_test.lua)
add_test(NAME spec/stubs_sim COMMAND dozor-bin sim --runs 3 ${CMAKE_CURRENT_LIST_DIR}/stubs/sim.lua)
add_test(NAME spec/expose COMMAND dozor-bin test ${CMAKE_CURRENT_LIST_DIR}/expose)
set_tests_properties(spec/expose PROPERTIES TIMEOUT 120 LABELS spec)
add_test(NAME spec/shared_in_tests COMMAND dozor-bin test ${CMAKE_CURRENT_LIST_DIR}/shared)
set_tests_properties(spec/shared_in_tests spec/stubs spec/stubs_real_time spec/websocket_real_time spec/stubs_sim
  PROPERTIES TIMEOUT 120 LABELS spec)

add_test(NAME spec/dashboard
  COMMAND dozor-bin run --store memory --log-level off
    ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/dashboard_spec.lua)
set_tests_properties(spec/dashboard PROPERTIES TIMEOUT 120 LABELS spec)

foreach(spec durable group_commit ensure address alerts)
  add_test(NAME spec/${spec} COMMAND dozor-bin run --store memory --workers 2 --log-level off
    ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/${spec}_spec.lua)
  set_tests_properties(spec/${spec} PROPERTIES TIMEOUT 120 LABELS spec)
endforeach()

add_test(NAME spec/store COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/store.sh $<TARGET_FILE:dozor-bin>)
add_test(NAME spec/store_postgres COMMAND bash ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  bash ${CMAKE_CURRENT_LIST_DIR}/store.sh $<TARGET_FILE:dozor-bin>)
set_tests_properties(spec/store spec/store_postgres PROPERTIES TIMEOUT 240 LABELS spec SKIP_RETURN_CODE 77)

add_test(NAME spec/failover COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/tests/failover)
add_test(NAME spec/greeting COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/tests/failover/greeting.lua)
set_tests_properties(spec/failover spec/greeting PROPERTIES TIMEOUT 400 LABELS spec)

add_test(NAME spec/halt_order COMMAND ${CMAKE_COMMAND} -DPROGRAM=$<TARGET_FILE:dozor-bin>
  -DSCRIPT=${CMAKE_CURRENT_LIST_DIR}/halt_order.lua -DEXPECTED=${CMAKE_CURRENT_LIST_DIR}/expected/halt_order.txt
  -P ${CMAKE_CURRENT_LIST_DIR}/compare.cmake)
set_tests_properties(spec/halt_order PROPERTIES TIMEOUT 90 LABELS spec)

# The examples print what their readers are promised.
foreach(example auto_shutdown crash_restart logging_flat logging_system worker_pool strategies/cache_cluster
    strategies/one_for_all strategies/one_for_one strategies/rest_for_one strategies/shop strategies/web_stack)
  get_filename_component(name ${example} NAME)
  add_test(NAME example/${name} COMMAND ${CMAKE_COMMAND} -DPROGRAM=$<TARGET_FILE:dozor-bin>
    -DSCRIPT=${PROJECT_SOURCE_DIR}/examples/supervision/${example}.lua -DEXPECTED=${CMAKE_CURRENT_LIST_DIR}/expected/${name}.txt
    -P ${CMAKE_CURRENT_LIST_DIR}/compare.cmake)
  set_tests_properties(example/${name} PROPERTIES TIMEOUT 90 LABELS example)
endforeach()
# Those of several nodes run on ports nobody listens on.
foreach(example across_nodes geo placement)
  add_test(NAME example/${example} COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/compare_up.sh $<TARGET_FILE:dozor-bin>
    ${PROJECT_SOURCE_DIR}/examples/supervision/${example}/cluster.lua ${CMAKE_CURRENT_LIST_DIR}/expected/${example}.txt)
  set_tests_properties(example/${example} PROPERTIES TIMEOUT 90 LABELS example)
endforeach()
add_test(NAME example/failover COMMAND dozor-bin up ${PROJECT_SOURCE_DIR}/scripts/failover.lua)
set_tests_properties(example/failover PROPERTIES TIMEOUT 90 LABELS example RESOURCE_LOCK failover_ports)
# It ends with an error unless every meter runs again after each loss.
add_test(NAME example/meters COMMAND dozor-bin up ${PROJECT_SOURCE_DIR}/examples/meters/cluster.lua)
set_tests_properties(example/meters PROPERTIES TIMEOUT 90 LABELS example ENVIRONMENT "METERS=300;PAUSE_MS=0")

add_test(NAME example/meters_tests COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/examples/meters)
add_test(NAME example/meters_sim COMMAND dozor-bin sim --runs 5 ${PROJECT_SOURCE_DIR}/examples/meters/sim.lua)
set_tests_properties(example/meters_tests example/meters_sim PROPERTIES TIMEOUT 90 LABELS example)

add_test(NAME example/utilities COMMAND ${CMAKE_COMMAND} -DPROGRAM=$<TARGET_FILE:dozor-bin>
  -DSCRIPT=${PROJECT_SOURCE_DIR}/examples/utilities/main.lua -DEXPECTED=${CMAKE_CURRENT_LIST_DIR}/expected/utilities.txt
  -P ${CMAKE_CURRENT_LIST_DIR}/compare.cmake)
add_test(NAME example/utilities_tests COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/examples/utilities)
set_tests_properties(example/utilities example/utilities_tests PROPERTIES TIMEOUT 90 LABELS example)

add_test(NAME example/webhooks_tests COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/examples/webhooks)
add_test(NAME example/webhooks_sim COMMAND dozor-bin sim --nodes 3 --runs 4 ${PROJECT_SOURCE_DIR}/examples/webhooks/sim.lua)
add_test(NAME example/webhooks COMMAND ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  $<TARGET_FILE:dozor-bin> run ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/webhooks_spec.lua)
set_tests_properties(example/webhooks example/webhooks_tests example/webhooks_sim PROPERTIES TIMEOUT 120 LABELS example)
set_tests_properties(example/webhooks PROPERTIES SKIP_RETURN_CODE 77 ENVIRONMENT no_proxy=*)

add_test(NAME example/tickets_tests COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/examples/tickets)
add_test(NAME example/tickets_sim COMMAND dozor-bin sim --nodes 3 --runs 1 --calm-ms 700000 ${PROJECT_SOURCE_DIR}/examples/tickets/sim.lua)
add_test(NAME example/tickets COMMAND ${PROJECT_SOURCE_DIR}/tests/support/with_postgres.sh
  $<TARGET_FILE:dozor-bin> run ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/tickets_spec.lua)
add_test(NAME example/tickets_secret COMMAND dozor-bin run --store memory ${PROJECT_SOURCE_DIR}/examples/tickets/main.lua 0)
set_tests_properties(example/tickets_secret PROPERTIES TIMEOUT 30 LABELS example ENVIRONMENT TICKETS_SECRET=
  PASS_REGULAR_EXPRESSION "dozor: [^\n]*set TICKETS_SECRET")
set_tests_properties(example/tickets example/tickets_tests example/tickets_sim PROPERTIES TIMEOUT 240 LABELS example)
set_tests_properties(example/tickets PROPERTIES SKIP_RETURN_CODE 77 ENVIRONMENT no_proxy=*)

add_test(NAME example/chargers_tests COMMAND dozor-bin test ${PROJECT_SOURCE_DIR}/examples/chargers)
add_test(NAME example/chargers_sim
  COMMAND dozor-bin sim --nodes 3 --runs 1 --calm-ms 120000 ${PROJECT_SOURCE_DIR}/examples/chargers/sim.lua)
set_tests_properties(example/chargers_tests example/chargers_sim PROPERTIES TIMEOUT 240 LABELS example)

# The bounds on CPU time and memory do not apply under a sanitizer.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  add_test(NAME spec/hostile COMMAND dozor-bin run --log-level error ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/hostile_spec.lua)
  set_tests_properties(spec/hostile PROPERTIES TIMEOUT 300 LABELS spec ENVIRONMENT no_proxy=*)
endif()

# Workers that are lost leave their memory behind on purpose. A thread interrupted under TSan is not where it seems to be.
if(NOT DOZOR_SANITIZE MATCHES "thread")
  add_test(NAME spec/runaway COMMAND dozor-bin run --workers 3 --max-turn-ms 300
    ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/runaway_spec.lua)
  add_test(NAME spec/memory COMMAND dozor-bin run --store memory --workers 2 --worker-memory-mb 64 --max-turn-ms 60000
    ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/memory_spec.lua)
  set_tests_properties(spec/runaway spec/memory PROPERTIES TIMEOUT 120 LABELS spec ENVIRONMENT ASAN_OPTIONS=detect_leaks=0)
endif()

# 100,000 processes: only where they are fast.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  add_test(NAME spec/scale
    COMMAND dozor-bin run --log-level off ${CMAKE_CURRENT_LIST_DIR}/run.lua ${CMAKE_CURRENT_LIST_DIR}/scale_spec.lua)
  set_tests_properties(spec/scale PROPERTIES TIMEOUT 120 LABELS spec)
endif()
