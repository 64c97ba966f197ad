# A few benchmarks, shortened, so that the harness cannot rot; scripts/nightly runs them all. Only where it is fast: not under sanitizers.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  add_test(NAME bench/quick COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare --quick --only P1,P4,D1)
  set_tests_properties(bench/quick PROPERTIES TIMEOUT 600 LABELS bench RUN_SERIAL TRUE ENVIRONMENT "DOZOR=$<TARGET_FILE:dozor-bin>")
endif()
