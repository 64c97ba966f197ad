set(specs ${CMAKE_CURRENT_LIST_DIR})

# dz_spec(NAME [PROPERTY VALUE...]... [OPTIONS OPTION...]): NAME_spec.lua becomes the test spec/NAME.
# The options are for `dozor run`, and default to `--log-level off`.
function(dz_spec name)
  cmake_parse_arguments(SPEC "" "" OPTIONS ${ARGN})
  if(NOT DEFINED SPEC_OPTIONS)
    set(SPEC_OPTIONS --log-level off)
  endif()
  dz_test(spec/${name} ${SPEC_UNPARSED_ARGUMENTS} COMMAND ${dozor} run ${SPEC_OPTIONS} ${specs}/run.lua ${specs}/${name}_spec.lua)
endfunction()

# dz_simulated_spec takes the same arguments. It also defines spec/NAME_simulated, which runs the file on the simulated clock.
function(dz_simulated_spec name)
  dz_spec(${name} ${ARGN})
  dz_test(spec/${name}_simulated LABELS first_tier release_only
    COMMAND ${dozor} test ${specs}/simulated.lua ${specs}/${name}_spec.lua)
endfunction()

# The Lua API.
foreach(spec cron lease lifecycle losses corners behaviors modules code meta groups cli metrics
    printer spec_errors tools)
  dz_simulated_spec(${spec})
endforeach()
foreach(spec values process links events)
  dz_simulated_spec(${spec} LABELS tsan)
endforeach()

# Supervision. Some races need more workers than a small machine has by default. The simulated runs have two.
foreach(spec sup_fields sup_order sup_restart sup_events sup_corner sup_motion sup_local)
  dz_simulated_spec(${spec} OPTIONS --workers 8 --log-level off)
endforeach()
dz_simulated_spec(supervisor LABELS tsan OPTIONS --workers 8 --log-level off)

# What core/vm provides to Lua code. The tests that need C are in tests/unit/vm.
foreach(spec environment errors exit spawn calls waits primitives)
  dz_simulated_spec(${spec})
endforeach()
# These compute without ever waiting, which can exceed the default limit of a turn under a sanitizer.
foreach(spec frame image json schema crypto)
  dz_simulated_spec(${spec} OPTIONS --max-turn-ms 60000 --log-level off)
endforeach()

dz_spec(finalisers LABELS tsan OPTIONS --store memory --workers 8 --max-turn-ms 60000 --log-level off)
dz_simulated_spec(vacancy LABELS tsan OPTIONS --workers 8 --max-turn-ms 60000 --log-level off)
dz_simulated_spec(pressure LABELS tsan OPTIONS --store memory --max-turn-ms 60000 --log-level off)

# Sockets, programs and luv, which a simulation lacks.
foreach(spec tcp_server http_server program program_calls program_answers env_file uv)
  dz_spec(${spec})
endforeach()

# Clients, against real servers that each spec starts.
foreach(spec export http_client sockets)
  dz_spec(${spec} ENVIRONMENT no_proxy=*)
endforeach()
dz_spec(arrivals ENVIRONMENT no_proxy=* OPTIONS --workers 2 --log-level off)
dz_test(spec/spread_simulated LABELS first_tier release_only COMMAND ${dozor} test ${specs}/simulated.lua ${specs}/spread_spec.lua)
dz_simulated_spec(pool ENVIRONMENT no_proxy=*)
dz_simulated_spec(uploads)
dz_test(spec/multipart LABELS first_tier COMMAND ${dozor} test ${specs}/simulated.lua ${specs}/multipart_spec.lua)
dz_simulated_spec(http_routes LABELS release_only ENVIRONMENT no_proxy=*)
dz_test(spec/postgres_hosts LABELS first_tier COMMAND ${dozor} test ${specs}/simulated.lua ${specs}/postgres_hosts_spec.lua)
dz_test(spec/postgres COMMAND ${with_postgres} ${dozor} run --log-level off ${specs}/run.lua ${specs}/postgres_spec.lua)

dz_test(spec/stubs LABELS first_tier COMMAND ${dozor} test ${specs}/stubs)
dz_test(spec/stubs_real_time COMMAND ${dozor} test --real-time ${specs}/stubs/tests/stubs_test.lua)
dz_test(spec/websocket_real_time COMMAND ${dozor} test --real-time ${specs}/stubs/tests/websocket_test.lua)
dz_test(spec/stubs_sim COMMAND ${dozor} sim --runs 3 ${specs}/stubs/sim.lua)
# Its nodes need more file descriptors than the usual soft limit, which dozor must raise.
dz_test(spec/conformance LABELS first_tier release_only COST 100
  COMMAND prlimit --nofile=1024: ${dozor} test ${specs}/conformance)
dz_test(spec/expose LABELS first_tier COMMAND ${dozor} test ${specs}/expose)
dz_test(spec/shared_in_tests LABELS first_tier release_only COMMAND ${dozor} test ${specs}/shared)

dz_simulated_spec(atomic_turns OPTIONS --workers 1 --log-level off)
dz_spec(dashboard OPTIONS --store memory --log-level off)
foreach(spec durable group_commit address alerts)
  dz_simulated_spec(${spec} OPTIONS --store memory --workers 2 --log-level off)
endforeach()
dz_spec(compiled ENVIRONMENT no_proxy=* OPTIONS --store memory --workers 2 --log-level off)
dz_simulated_spec(start_shared LABELS release_only COST 50 OPTIONS --store memory --workers 2 --log-level off)

dz_spec(sqlite_index LABELS first_tier OPTIONS --store memory)
dz_spec(sqlite_tokens LABELS first_tier OPTIONS --store memory)
dz_spec(sqlite_saves LABELS first_tier OPTIONS --store memory)
dz_test(spec/store LABELS release_only COST 100 COMMAND bash ${specs}/store.sh ${dozor})
dz_test(spec/store_postgres LABELS release_only COST 100 COMMAND ${with_postgres} bash ${specs}/store.sh ${dozor})

file(GLOB durable_tests CONFIGURE_DEPENDS ${PROJECT_SOURCE_DIR}/tests/durable/tests/*_test.lua)
foreach(file IN LISTS durable_tests)
  string(REGEX REPLACE ".*/|_test.lua$" "" name ${file})
  if(NOT name STREQUAL progress) # it searches over seeds
    set(tier first_tier)
  endif()
  dz_test(spec/durable_${name} LABELS ${tier} release_only COMMAND ${dozor} test ${file})
  unset(tier)
endforeach()
set_tests_properties(spec/durable_failover spec/durable_queue spec/durable_workflow PROPERTIES COST 100)
dz_test(spec/greeting LABELS first_tier COMMAND ${dozor} test ${PROJECT_SOURCE_DIR}/tests/durable/greeting.lua)

dz_test(spec/halt_order COMMAND ${CMAKE_COMMAND} -DPROGRAM=${dozor} -DSCRIPT=${specs}/halt_order.lua
  -DEXPECTED=${specs}/expected/halt_order.txt -P ${specs}/compare.cmake)

# Under a sanitizer, the bounds on CPU time and memory do not apply, and 100,000 processes take too long.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  dz_spec(hostile COST 50 ENVIRONMENT no_proxy=* OPTIONS --log-level error)
  dz_spec(scale)
endif()

# Workers that are lost leave their memory behind on purpose. A thread interrupted under TSan is not where it seems to be.
if(NOT DOZOR_SANITIZE MATCHES "thread")
  dz_spec(runaway LABELS release_only COST 100 ENVIRONMENT ASAN_OPTIONS=detect_leaks=0 OPTIONS --workers 3 --max-turn-ms 300)
  dz_spec(isolation ENVIRONMENT ASAN_OPTIONS=detect_leaks=0 OPTIONS --store memory --workers 1 --max-turn-ms 300)
  dz_spec(memory ENVIRONMENT ASAN_OPTIONS=detect_leaks=0
    OPTIONS --store memory --workers 2 --worker-memory-mb 64 --max-turn-ms 60000)
  dz_simulated_spec(compute ENVIRONMENT ASAN_OPTIONS=detect_leaks=0
    OPTIONS --store memory --workers 2 --worker-memory-mb 64 --max-turn-ms 300 --log-level off)
  dz_spec(full_worker ENVIRONMENT no_proxy=*
    OPTIONS --store memory --workers 1 --worker-memory-mb 64 --max-turn-ms 60000 --log-level error)
  dz_spec(costly_input ENVIRONMENT no_proxy=* OPTIONS --workers 1 --worker-memory-mb 64 --max-turn-ms 60000 --log-level error)
endif()

set(examples ${PROJECT_SOURCE_DIR}/examples)
function(dz_example name)
  dz_test(example/${name} LABELS release_only ${ARGN})
endfunction()

foreach(name meters utilities webhooks tickets chargers documents doors workflows locks)
  dz_example(${name}_tests LABELS first_tier COMMAND ${dozor} test ${examples}/${name})
endforeach()

# The examples print what their readers are promised.
foreach(example auto_shutdown crash_restart logging_flat logging_system worker_pool strategies/cache_cluster
    strategies/one_for_all strategies/one_for_one strategies/rest_for_one strategies/shop strategies/web_stack)
  get_filename_component(name ${example} NAME)
  dz_example(${name} COMMAND ${CMAKE_COMMAND} -DPROGRAM=${dozor} -DSCRIPT=${examples}/supervision/${example}.lua
    -DEXPECTED=${specs}/expected/${name}.txt -P ${specs}/compare.cmake)
endforeach()
# Those of several nodes run on ports nobody listens on.
foreach(name across_nodes placement)
  dz_example(${name}
    COMMAND bash ${specs}/compare_up.sh ${dozor} ${examples}/supervision/${name}/cluster.lua ${specs}/expected/${name}.txt)
endforeach()
dz_example(failover LABELS first_tier COMMAND bash ${specs}/compare_up.sh ${dozor} ${PROJECT_SOURCE_DIR}/scripts/failover.lua)

dz_example(pipeline LABELS first_tier ENVIRONMENT PAUSE_MS=0
  COMMAND bash ${specs}/compare_up.sh ${dozor} ${examples}/pipeline/cluster.lua ${specs}/expected/pipeline.txt)

# It ends with an error unless every meter runs again after each loss.
dz_example(meters ENVIRONMENT METERS=300 PAUSE_MS=0 COMMAND ${dozor} up ${examples}/meters/cluster.lua)
dz_example(meters_sim COMMAND ${dozor} sim --runs 5 ${examples}/meters/sim.lua)

dz_example(utilities COMMAND ${CMAKE_COMMAND} -DPROGRAM=${dozor} -DSCRIPT=${examples}/utilities/main.lua
  -DEXPECTED=${specs}/expected/utilities.txt -P ${specs}/compare.cmake)

dz_example(webhooks ENVIRONMENT no_proxy=* COMMAND ${with_postgres} ${dozor} run ${specs}/run.lua ${specs}/webhooks_spec.lua)
dz_example(webhooks_sim COMMAND ${dozor} sim --nodes 3 --runs 4 ${examples}/webhooks/sim.lua)

dz_example(tickets COST 50 ENVIRONMENT no_proxy=*
  COMMAND ${with_postgres} ${dozor} run ${specs}/run.lua ${specs}/tickets_spec.lua)
dz_example(tickets_sim COST 50 COMMAND ${dozor} sim --nodes 3 --runs 1 --calm-ms 700000 ${examples}/tickets/sim.lua)
dz_example(tickets_secret TIMEOUT 30 ENVIRONMENT TICKETS_SECRET= PASS_REGULAR_EXPRESSION "dozor: [^\n]*set TICKETS_SECRET"
  COMMAND ${dozor} run --store memory ${examples}/tickets/main.lua 0)

dz_example(chargers_sim COMMAND ${dozor} sim --nodes 3 --runs 1 --calm-ms 120000 ${examples}/chargers/sim.lua)
