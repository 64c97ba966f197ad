# A few benchmarks, shortened, so that the harness cannot rot; scripts/nightly runs them all. Only where it is fast: not under sanitizers.
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  dz_test(bench/quick COST 300 RUN_SERIAL TRUE ENVIRONMENT DOZOR=${dozor}
    COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare --quick --only call-integer,cast-single,durable-latency)
  # The build is its own rival, so two runs must agree about each result. These rows cover the three kinds of operation.
  dz_test(bench/wide COST 100 RUN_SERIAL TRUE ENVIRONMENT DOZOR=${dozor} SKIP_REGULAR_EXPRESSION "need python3"
    COMMAND ${CMAKE_CURRENT_LIST_DIR}/compare --quick --against ${dozor} --only wide-entity-write.small,wide-http-json.small,wide-cli-call)
endif()
