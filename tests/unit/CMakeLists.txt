# dz_unit_test(LAYER FILE... [LABELS LABEL...]): tests/unit/LAYER/test_FILE.c becomes the test unit/LAYER/FILE.
function(dz_unit_test layer)
  cmake_parse_arguments(UNIT "" "" LABELS ${ARGN})
  foreach(file ${UNIT_UNPARSED_ARGUMENTS})
    add_executable(test_${layer}_${file} ${layer}/test_${file}.c)
    # The optimiser would triple the time to compile a test, which spends its run in the core anyway. UBSan would nearly
    # double it, and only the core needs its checks.
    set_source_files_properties(${layer}/test_${file}.c PROPERTIES COMPILE_OPTIONS "-O0;-U_FORTIFY_SOURCE;-fno-sanitize=undefined")
    target_include_directories(test_${layer}_${file} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/../support)
    target_link_libraries(test_${layer}_${file} PRIVATE dz_${layer} PkgConfig::CMOCKA)
    dz_test(unit/${layer}/${file} LABELS ${UNIT_LABELS} TIMEOUT 60 COMMAND test_${layer}_${file})
  endforeach()
endfunction()

# dz_fault_test(LAYER FILE...): these tests make memory fail, see tests/support/fault_alloc.h.
function(dz_fault_test layer)
  foreach(file ${ARGN})
    target_sources(test_${layer}_${file} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/../support/fault_alloc.c)
  endforeach()
endfunction()

foreach(layer base term proc sched sup supervisor net cluster sim serve vm host api cli)
  include(${layer}/tests.cmake)
endforeach()
