# Hosts in these tests talk over tests/support/mem_transport.c.
function(dz_cluster_test)
  foreach(file ${ARGN})
    dz_unit_test(cluster ${file})
    target_sources(test_cluster_${file} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/../support/mem_transport.c)
    target_include_directories(test_cluster_${file} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/../support)
  endforeach()
endfunction()

dz_cluster_test(registrations cluster exchange globals mesh placement remote_start router sessions start_server view)
target_compile_definitions(test_cluster_mesh PRIVATE MEM_HOSTS=50 WORLD_HOSTS=50)
dz_unit_test(cluster config detector envelope frames membership node routes)
# These play each scene once for every allocation in it: small worlds in long steps.
foreach(file fault_links fault_members fault_names fault_places fault_remote)
  dz_cluster_test(${file})
  dz_fault_test(cluster ${file})
  target_compile_definitions(test_cluster_${file} PRIVATE MEM_HOSTS=3 WORLD_HOSTS=3 WORLD_STEP_MS=20)
endforeach()
