# Hundreds of programs are linked here: mold, where it works, takes a tenth of the time.
# Debian 13's cannot read the linker scripts of GCC 16.
include(CheckLinkerFlag)
check_linker_flag(C -fuse-ld=mold MOLD_WORKS)
if(MOLD_WORKS)
  set(CMAKE_LINKER_TYPE MOLD)
endif()

set(DOZOR_TEST_PROGRAM "" CACHE FILEPATH "A dozor to test instead of the one that is built; tests that do not use it are disabled")
set(dozor $<TARGET_FILE:dozor-bin>)
if(DOZOR_TEST_PROGRAM)
  set(dozor ${DOZOR_TEST_PROGRAM})
endif()
set(with_postgres bash ${CMAKE_CURRENT_SOURCE_DIR}/support/with_postgres.sh --no-fsync)

# DOZOR_TEST_TIME_SCALE, as it is set when CMake runs, also multiplies each test's TIMEOUT.
set(time_scale 1)
if("$ENV{DOZOR_TEST_TIME_SCALE}" MATCHES "^[1-9][0-9]*$")
  set(time_scale $ENV{DOZOR_TEST_TIME_SCALE})
endif()

# These build the programs of one tier of tests. `all` builds both tiers, but no mutants.
add_custom_target(first_tier)
add_custom_target(mutants)

# Makes the target `tier` depend on the targets that a test's command names.
function(dz_build_for tier)
  foreach(word IN LISTS ARGN)
    string(REGEX REPLACE "^\\$<TARGET_FILE:(.*)>$" "\\1" target "${word}")
    if(TARGET "${target}")
      add_dependencies(${tier} ${target})
    endif()
  endforeach()
endfunction()

# Makes the mutant that dz_test is defining depend on its control: the same check, which must pass on the unchanged code.
# Mutants with the same check share one control, which is named after the first of them.
function(dz_require_control name)
  list(TRANSFORM TEST_COMMAND REPLACE "dozor-sim-mutant-[0-9]+" dozor-sim)
  list(TRANSFORM TEST_COMMAND REPLACE "dozor-mutant-[0-9]+" dozor-bin)
  list(TRANSFORM TEST_COMMAND REPLACE "^--caught$" --stop)
  list(FILTER TEST_ENVIRONMENT EXCLUDE REGEX "^MISTAKE=")
  string(MD5 check "${TEST_COMMAND} ${TEST_ENVIRONMENT} ${TEST_WORKING_DIRECTORY}")
  set(TEST_FIXTURES_REQUIRED ${TEST_FIXTURES_REQUIRED} ${check} PARENT_SCOPE)

  get_property(controls GLOBAL PROPERTY dz_controls)
  if(NOT check IN_LIST controls)
    set_property(GLOBAL APPEND PROPERTY dz_controls ${check})
    # A control runs all of its seeds, whereas a mutant stops at the first that fails.
    dz_test(${name}_control FIXTURES_SETUP ${check} TIMEOUT 3600 ENVIRONMENT ${TEST_ENVIRONMENT}
      WORKING_DIRECTORY ${TEST_WORKING_DIRECTORY} COMMAND ${TEST_COMMAND})
  endif()
endfunction()

# dz_test(KIND/NAME [PROPERTY VALUE...]... COMMAND WORD...) defines a test with the label KIND and these CTest properties.
# The exit code 77 means that the test was skipped. README.md explains the tiers, the labels, COST and PROCESSORS.
function(dz_test name)
  set(properties LABELS TIMEOUT COST PROCESSORS RUN_SERIAL RESOURCE_LOCK ENVIRONMENT WORKING_DIRECTORY
    PASS_REGULAR_EXPRESSION SKIP_REGULAR_EXPRESSION FIXTURES_SETUP FIXTURES_REQUIRED)
  cmake_parse_arguments(PARSE_ARGV 1 TEST "" "" "COMMAND;${properties}")
  set(unknown ${TEST_LABELS})
  list(REMOVE_ITEM unknown first_tier release_only tsan)
  if(unknown OR TEST_UNPARSED_ARGUMENTS)
    message(FATAL_ERROR "${name}: unknown label or property: ${unknown} ${TEST_UNPARSED_ARGUMENTS}")
  endif()

  string(REGEX MATCH "^[^/]+" kind ${name})
  list(APPEND TEST_LABELS ${kind})
  if(first_tier IN_LIST TEST_LABELS)
    dz_build_for(first_tier ${TEST_COMMAND})
  elseif(name MATCHES "mutant")
    list(APPEND TEST_LABELS mutants)
    dz_build_for(mutants ${TEST_COMMAND})
    if(NOT name MATCHES "_control$")
      dz_require_control(${name})
    endif()
  elseif(NOT kind STREQUAL browser)
    list(APPEND TEST_LABELS second_tier)
  endif()

  if(NOT TEST_TIMEOUT)
    set(TEST_TIMEOUT 600)
  endif()
  math(EXPR TEST_TIMEOUT "${TEST_TIMEOUT} * ${time_scale}")

  if(first_tier IN_LIST TEST_LABELS OR DOZOR_TESTS STREQUAL "ALL")
    add_test(NAME ${name} COMMAND ${TEST_COMMAND})
  else()
    # ctest ignores a test of another configuration. The test is still defined, so that callers can set its properties.
    add_test(NAME ${name} CONFIGURATIONS unselected COMMAND ${TEST_COMMAND})
  endif()
  set_tests_properties(${name} PROPERTIES SKIP_RETURN_CODE 77)
  string(FIND "${TEST_COMMAND}" "${dozor}" position)
  if(DOZOR_TEST_PROGRAM AND position EQUAL -1)
    set_tests_properties(${name} PROPERTIES DISABLED ON)
  endif()
  foreach(property IN LISTS properties)
    if(DEFINED TEST_${property})
      set_property(TEST ${name} PROPERTY ${property} ${TEST_${property}})
    endif()
  endforeach()
endfunction()

add_subdirectory(unit)
add_subdirectory(lint)
add_subdirectory(sim)
add_subdirectory(fuzz)
add_subdirectory(inject)
if(TARGET dz_machine)
  add_subdirectory(oracle)
endif()
include(${CMAKE_CURRENT_LIST_DIR}/integration/host.cmake)
include(${CMAKE_CURRENT_LIST_DIR}/integration/hosts.cmake)

# The programs and plug-ins that those two files define, for release/archive_suite.sh.
get_property(helpers DIRECTORY PROPERTY BUILDSYSTEM_TARGETS)
add_custom_target(integration-helpers)
add_dependencies(integration-helpers dozor-bin ${helpers})

if(TARGET dozor-bin)
  include(${CMAKE_CURRENT_LIST_DIR}/spec/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/matrix/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/senders/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/reload/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/overload/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/bench/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/integration/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/cluster/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/browser/tests.cmake)
endif()
