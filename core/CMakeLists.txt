# One static library a layer; a layer links only those left of it:
#   base < term < proc < { sched, supervisor/machine, net } < supervisor < { cluster, sim, serve } < vm < host < api < cli
function(dz_layer layer)
  cmake_parse_arguments(ARG "" "" "SOURCES;USES" ${ARGN})
  add_library(dz_${layer} STATIC ${ARG_SOURCES})
  target_include_directories(dz_${layer} PUBLIC ${CMAKE_CURRENT_FUNCTION_LIST_DIR}
    ${CMAKE_CURRENT_FUNCTION_LIST_DIR}/include)
  target_link_libraries(dz_${layer} PUBLIC ${ARG_USES} m)
endfunction()

foreach(layer base term proc sched supervisor/machine supervisor net cluster sim serve vm tools host api cli)
  add_subdirectory(${layer})
endforeach()

include(targets.cmake)
