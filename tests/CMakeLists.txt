# Hundreds of programs are linked here: mold, where it is installed, takes a tenth of the time.
find_program(MOLD mold)
if(MOLD)
  add_link_options(-fuse-ld=mold)
endif()

add_subdirectory(unit)
add_subdirectory(lint)
add_subdirectory(sim)
add_subdirectory(fuzz)
if(TARGET dz_sup)
  add_subdirectory(oracle)
endif()
include(${CMAKE_CURRENT_LIST_DIR}/integration/host.cmake)
include(${CMAKE_CURRENT_LIST_DIR}/integration/hosts.cmake)
if(TARGET dozor-bin)
  include(${CMAKE_CURRENT_LIST_DIR}/spec/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/bench/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/integration/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/cluster/tests.cmake)
  include(${CMAKE_CURRENT_LIST_DIR}/browser/tests.cmake)
endif()

# Sets a property of those tests that exist in this build.
function(dz_schedule property value)
  foreach(test IN LISTS ARGN)
    if(TEST ${test})
      set_property(TEST ${test} PROPERTY ${property} ${value})
    endif()
  endforeach()
endfunction()

# A higher COST starts earlier. First come the tests that keep the cores busy, and so let fewer others run beside them.
# The longest of the rest follow, so that none of them is left to run alone at the end.
set(busy cluster/short integration/storm integration/storm_postgres)
dz_schedule(PROCESSORS 2 ${busy})
dz_schedule(COST 300 bench/quick)
dz_schedule(COST 200 ${busy})
dz_schedule(COST 100 integration/state_postgres integration/ensure integration/runaway spec/runaway integration/chaos
  integration/partition integration/operate integration/operate_shared integration/state spec/store spec/store_postgres
  spec/failover)
dz_schedule(COST 50 example/tickets example/tickets_sim integration/queue_postgres integration/migrate_postgres integration/docs
  integration/upgrade integration/names integration/embed integration/control integration/services integration/store
  integration/hostile integration/remote spec/hostile spec/ensure lint/source)
# `cmake --install` writes to the build directory.
dz_schedule(RESOURCE_LOCK install integration/embed integration/docs integration/tutorial)

# The targets that `all` builds in a directory and below it.
function(dz_targets_below out directory)
  get_property(targets DIRECTORY ${directory} PROPERTY BUILDSYSTEM_TARGETS)
  get_property(subdirectories DIRECTORY ${directory} PROPERTY SUBDIRECTORIES)
  set(found)
  foreach(target IN LISTS targets)
    get_target_property(excluded ${target} EXCLUDE_FROM_ALL)
    if(NOT excluded)
      list(APPEND found ${target})
    endif()
  endforeach()
  foreach(subdirectory IN LISTS subdirectories)
    dz_targets_below(below ${subdirectory})
    list(APPEND found ${below})
  endforeach()
  set(${out} ${found} PARENT_SCOPE)
endfunction()

# For scripts/test, which builds only what it runs.
dz_targets_below(unit_tests ${CMAKE_CURRENT_SOURCE_DIR}/unit)
dz_targets_below(others ${PROJECT_SOURCE_DIR})
list(REMOVE_ITEM others ${unit_tests})
add_custom_target(all-but-unit-tests)
add_dependencies(all-but-unit-tests ${others})
add_custom_target(quick-tests)
add_dependencies(quick-tests dozor-bin ${unit_tests})
