# The targets made of the layers, and their installation: dozor_core (static), dozor (shared), dozor-bin (the program).
set(layers base term proc sched sup supervisor net cluster serve vm host api)
set(objects)
foreach(layer IN LISTS layers)
  list(APPEND objects $<TARGET_OBJECTS:dz_${layer}>)
endforeach()

# Adds the include folders and external libraries that all three need.
function(dz_whole target)
  target_include_directories(${target} PUBLIC $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/core/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
  target_include_directories(${target} PRIVATE ${PROJECT_SOURCE_DIR}/core)
  target_link_libraries(${target} PRIVATE lua llhttp PkgConfig::LIBUV PkgConfig::OPENSSL Threads::Threads ${CMAKE_DL_LIBS} m)
endfunction()

add_library(dozor_core STATIC ${objects})
dz_whole(dozor_core)
set_target_properties(dozor_core PROPERTIES OUTPUT_NAME dozor ARCHIVE_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
# One object with LuaJIT, luv, lua-cjson and llhttp inside, as the shared library has them. Only the C API and Lua's stay
# visible, so that a program's own names never clash with the core's.
add_custom_command(TARGET dozor_core POST_BUILD VERBATIM
  COMMAND ${CMAKE_LINKER} -r -o dozor_core.o --whole-archive $<TARGET_FILE:dozor_core> ${lua_archives} $<TARGET_FILE:lua_stderr> ${LUAJIT_LIBRARY} ${LLHTTP_ARCHIVE}
  COMMAND ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=dz_* --keep-global-symbol=lua* dozor_core.o
  COMMAND ${CMAKE_COMMAND} -E rm $<TARGET_FILE:dozor_core>
  COMMAND ${CMAKE_AR} rcs $<TARGET_FILE:dozor_core> dozor_core.o)
add_dependencies(dozor_core lua_archives lua_stderr)

# All of Lua's API, for modules in C that scripts load.
set(all_of_lua -Wl,--whole-archive ${LUAJIT_LIBRARY} -Wl,--no-whole-archive)

# A program may have a Lua of its own: the library uses the one inside it all the same.
add_library(dozor SHARED ${objects})
dz_whole(dozor)
target_link_options(dozor PRIVATE ${all_of_lua} -Wl,-Bsymbolic)
set_target_properties(dozor PROPERTIES VERSION ${PROJECT_VERSION} SOVERSION ${PROJECT_VERSION_MAJOR}
  LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)

# Plug-ins find the C API in the program itself.
add_executable(dozor-bin ${CMAKE_CURRENT_LIST_DIR}/cli/main.c $<TARGET_OBJECTS:dz_cli> $<TARGET_OBJECTS:dz_sim> ${objects})
dz_whole(dozor-bin)
target_link_options(dozor-bin PRIVATE ${all_of_lua})
set_target_properties(dozor-bin PROPERTIES OUTPUT_NAME dozor ENABLE_EXPORTS ON
  RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

# Building the program builds everything that `cmake --install` needs.
add_dependencies(dozor-bin dozor dozor_core)

include(CMakePackageConfigHelpers)
set(package ${CMAKE_INSTALL_LIBDIR}/cmake/dozor)
install(TARGETS dozor_core ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(TARGETS dozor EXPORT dozor-targets LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(TARGETS dozor-bin RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
install(FILES ${PROJECT_SOURCE_DIR}/core/include/dozor.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
install(DIRECTORY ${PROJECT_SOURCE_DIR}/lua/dozor/_meta DESTINATION ${CMAKE_INSTALL_DATADIR}/dozor/lua/dozor)
install(DIRECTORY ${PROJECT_SOURCE_DIR}/behaviors DESTINATION ${CMAKE_INSTALL_DATADIR}/dozor)
install(EXPORT dozor-targets NAMESPACE dozor:: DESTINATION ${package})
# From the folder of dozor.pc, so that the whole may be moved.
file(RELATIVE_PATH DOZOR_PC_PREFIX ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_PREFIX})
string(REGEX REPLACE "/$" "" DOZOR_PC_PREFIX "${DOZOR_PC_PREFIX}")
file(RELATIVE_PATH DOZOR_PC_INCLUDEDIR ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_FULL_INCLUDEDIR})
configure_file(${CMAKE_CURRENT_LIST_DIR}/cli/package/dozor.pc.in ${CMAKE_CURRENT_BINARY_DIR}/dozor.pc @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dozor.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
write_basic_package_version_file(${CMAKE_CURRENT_BINARY_DIR}/dozor-config-version.cmake COMPATIBILITY SameMinorVersion)
install(FILES ${CMAKE_CURRENT_LIST_DIR}/cli/package/dozor-config.cmake
  ${CMAKE_CURRENT_BINARY_DIR}/dozor-config-version.cmake DESTINATION ${package})
