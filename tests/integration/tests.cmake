# Real nodes as OS processes, really hurt: each file of cases/ is a test.
foreach(case failover freeze return nested slow joining partition crowd chaos remote reach detect selectors versions workers hostile)
  add_test(NAME integration/${case}
    COMMAND dozor-bin run ${CMAKE_CURRENT_LIST_DIR}/run.lua ${case})
  set_tests_properties(integration/${case} PROPERTIES TIMEOUT 300 LABELS integration)
endforeach()
add_test(NAME integration/network
  COMMAND dozor-bin run ${CMAKE_CURRENT_LIST_DIR}/run.lua network)
set_tests_properties(integration/network PROPERTIES TIMEOUT 300 LABELS integration SKIP_REGULAR_EXPRESSION "skipped:"
  ENVIRONMENT DOZOR_NET_SWITCH=$<TARGET_FILE:net_switch>)
# A lost worker leaves its memory behind on purpose.
set_tests_properties(integration/workers PROPERTIES ENVIRONMENT ASAN_OPTIONS=detect_leaks=0)

add_test(NAME integration/alert_rules COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/alert_rules.sh)
set_tests_properties(integration/alert_rules PROPERTIES TIMEOUT 120 LABELS integration SKIP_RETURN_CODE 77)
