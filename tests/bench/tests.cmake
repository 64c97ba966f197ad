# Every benchmark once, shortened, so that none can rot. Only where it is fast: not under sanitizers.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  add_test(NAME bench/quick COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare --quick)
  add_test(NAME bench/servers COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare-servers --quick)
  add_test(NAME bench/clients COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare-clients --quick)
  set_tests_properties(bench/quick bench/servers bench/clients PROPERTIES TIMEOUT 300 LABELS bench RUN_SERIAL TRUE ENVIRONMENT "DOZOR=$<TARGET_FILE:dozor-bin>")
endif()
