# Real nodes as OS processes, really hurt: each file of cases/ is a test.
function(dz_case name)
  dz_test(integration/${name} ${ARGN} COMMAND ${dozor} run ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/run.lua ${name})
endfunction()

dz_case(failover LABELS first_tier tsan)
dz_case(partition LABELS tsan COST 100)
dz_case(chaos COST 100)
dz_case(remote COST 50)
dz_case(hostile COST 50)
foreach(case freeze return slow joining crowd reach versions)
  dz_case(${case} LABELS release_only)
endforeach()
foreach(case nested detect selectors)
  dz_case(${case} LABELS release_only tsan)
endforeach()
dz_case(network LABELS release_only SKIP_REGULAR_EXPRESSION "skipped:" ENVIRONMENT DOZOR_NET_SWITCH=$<TARGET_FILE:net_switch>)
# A lost worker leaves its memory behind on purpose.
dz_case(workers LABELS release_only ENVIRONMENT ASAN_OPTIONS=detect_leaks=0)

dz_test(integration/alert_rules LABELS release_only COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/alert_rules.sh)
dz_test(integration/fetch LABELS release_only COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/fetch.sh)
