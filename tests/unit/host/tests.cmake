set(tests config requests events history ended_roots ranking network cluster drain shutdown service host ports script)
dz_unit_test(host ${tests} LABELS tsan)
dz_fault_test(host host)
# Hosts of the C API.
foreach(test ${tests})
  target_link_libraries(test_host_${test} PRIVATE dz_cli)
endforeach()
target_link_libraries(test_host_cluster PRIVATE PkgConfig::OPENSSL)
target_link_options(test_host_shutdown PRIVATE -Wl,--wrap=requests_monitor) # one that fails is made there
