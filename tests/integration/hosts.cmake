# Several hosts in one OS process, over the public C API.
# The network of cases/network.lua.
add_executable(net_switch ${CMAKE_CURRENT_LIST_DIR}/net_switch.c)

foreach(name three_hosts fifty_hosts)
  add_executable(test_${name} ${CMAKE_CURRENT_LIST_DIR}/${name}.c)
  target_link_libraries(test_${name} PRIVATE dozor_core PkgConfig::CMOCKA dz_lua PkgConfig::LIBUV PkgConfig::OPENSSL
    Threads::Threads ${CMAKE_DL_LIBS} m)
endforeach()
target_compile_definitions(test_three_hosts PRIVATE EXAMPLE_BEHAVIORS="${PROJECT_SOURCE_DIR}/examples/supervision/behaviors")
dz_test(integration/three_hosts LABELS first_tier tsan COMMAND test_three_hosts)
dz_test(integration/fifty_hosts LABELS release_only COMMAND test_fifty_hosts)
