# dz_unit_test(FOLDER FILE... [LABELS LABEL...]): tests/unit/FOLDER/test_FILE.c becomes the test unit/FOLDER/FILE.
function(dz_unit_test folder)
  string(REPLACE / _ prefix test_${folder})
  string(REGEX MATCH "^[^/]+" layer ${folder})
  cmake_parse_arguments(UNIT "" "" LABELS ${ARGN})
  foreach(file ${UNIT_UNPARSED_ARGUMENTS})
    add_executable(${prefix}_${file} ${folder}/test_${file}.c)
    # The optimiser would triple the time to compile a test, which spends its run in the core anyway. UBSan would nearly
    # double it, and only the core needs its checks.
    set_source_files_properties(${folder}/test_${file}.c PROPERTIES COMPILE_OPTIONS "-O0;-U_FORTIFY_SOURCE;-fno-sanitize=undefined")
    target_include_directories(${prefix}_${file} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/../support)
    target_link_libraries(${prefix}_${file} PRIVATE dz_${layer} PkgConfig::CMOCKA)
    dz_test(unit/${folder}/${file} LABELS first_tier ${UNIT_LABELS} COMMAND ${prefix}_${file})
  endforeach()
endfunction()

# dz_fault_test(FOLDER FILE...): these tests make memory fail, see tests/support/fault_alloc.h.
function(dz_fault_test folder)
  string(REPLACE / _ prefix test_${folder})
  foreach(file ${ARGN})
    target_sources(${prefix}_${file} PRIVATE ${CMAKE_CURRENT_SOURCE_DIR}/../support/fault_alloc.c)
  endforeach()
endfunction()

foreach(layer base term proc sched supervisor net cluster sim serve vm host api cli)
  include(${layer}/tests.cmake)
endforeach()
