# A few benchmarks, shortened, so that the harness cannot rot; scripts/nightly runs them all. Only where it is fast: not under sanitizers.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  dz_test(bench/quick COST 300 RUN_SERIAL TRUE ENVIRONMENT DOZOR=${dozor}
    COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare --quick --only call-integer,cast-single,durable-latency)
endif()
