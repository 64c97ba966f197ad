# Decoders under bytes from nobody knows where. With libFuzzer (preset `fuzz`) a target fuzz-NAME is its program; without, replay.c
# is its main(), and ctest runs it on the seeds made by fuzz-seeds and on corpus/NAME: inputs that once broke something.
set(UNIT ${CMAKE_CURRENT_SOURCE_DIR}/../unit)
set(SUPPORT ${CMAKE_CURRENT_SOURCE_DIR}/../support)
set(SEEDS ${CMAKE_CURRENT_BINARY_DIR}/seeds)
set(LIBFUZZER FALSE)
if(DOZOR_SANITIZE MATCHES "fuzzer-no-link")
  set(LIBFUZZER TRUE)
endif()

add_executable(fuzz-seeds seeds.c ${SUPPORT}/mem_transport.c)
target_include_directories(fuzz-seeds PRIVATE ${SUPPORT} ${UNIT}/cluster)
target_link_libraries(fuzz-seeds PRIVATE dz_cluster PkgConfig::CMOCKA)
dz_test(fuzz/seeds LABELS first_tier FIXTURES_SETUP fuzz-seeds COMMAND fuzz-seeds ${SEEDS})

add_custom_target(fuzz DEPENDS fuzz-seeds)

function(dz_fuzz name layer)
  add_executable(fuzz-${name} ${name}.c ${ARGN})
  target_link_libraries(fuzz-${name} PRIVATE dz_${layer})
  if(LIBFUZZER)
    target_link_options(fuzz-${name} PRIVATE -fsanitize=fuzzer)
    set(arguments -runs=0 -error_exitcode=1 ${SEEDS}/${name}) # libFuzzer's default, 77, would count as skipped
  else()
    target_sources(fuzz-${name} PRIVATE replay.c)
    set(arguments ${SEEDS}/${name} ${CMAKE_CURRENT_SOURCE_DIR}/corpus/${name})
  endif()
  add_dependencies(fuzz fuzz-${name})
  dz_test(fuzz/${name} LABELS first_tier FIXTURES_REQUIRED fuzz-seeds COMMAND fuzz-${name} ${arguments})
endfunction()

dz_fuzz(term term)
dz_fuzz(state_json term)
dz_fuzz(pid proc)
dz_fuzz(spec machine)
dz_fuzz(frame net)
dz_fuzz(hello net)
dz_fuzz(link net)
dz_fuzz(placement cluster)
dz_fuzz(cluster cluster ${SUPPORT}/mem_transport.c)
dz_fuzz(membership cluster ${SUPPORT}/mem_transport.c)
dz_fuzz(codec vm)
dz_fuzz(short_paths vm)
target_compile_definitions(fuzz-short_paths PRIVATE FUZZ_VARIANTS=1u) # its seeds are long
dz_fuzz(serve serve)
dz_fuzz(multipart base)
target_link_libraries(fuzz-multipart PRIVATE dz_lua)
target_compile_definitions(fuzz-multipart PRIVATE MODULES="${PROJECT_SOURCE_DIR}/lua/?.lua"
  DRIVER="${CMAKE_CURRENT_SOURCE_DIR}/multipart.lua")
dz_fuzz(tls serve)
target_include_directories(fuzz-tls PRIVATE ${SUPPORT})
target_compile_definitions(fuzz-tls PRIVATE FUZZ_VARIANTS=12u) # each run is a handshake
foreach(name cluster membership)
  target_include_directories(fuzz-${name} PRIVATE ${SUPPORT} ${UNIT}/cluster)
  target_compile_definitions(fuzz-${name} PRIVATE FUZZ_VARIANTS=12u) # each run makes two hosts
endforeach()
foreach(name cluster membership codec short_paths tls)
  target_link_libraries(fuzz-${name} PRIVATE PkgConfig::CMOCKA)
endforeach()
