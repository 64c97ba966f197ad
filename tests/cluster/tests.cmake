dz_test(cluster/history TIMEOUT 60 COMMAND ${dozor} test ${CMAKE_CURRENT_LIST_DIR}/history_test.lua)
if(NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE)
  dz_test(cluster/short TIMEOUT 300 COST 200 PROCESSORS 2 COMMAND ${CMAKE_CURRENT_LIST_DIR}/run --program ${dozor} --short)
endif()
