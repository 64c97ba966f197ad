# The targets made of the layers, and their installation: dozor_core (static), dozor and dozor-lua (shared), dozor-bin (the program).
set(layers base term proc sched machine supervisor net cluster serve vm host api)
set(objects)
foreach(layer IN LISTS layers)
  list(APPEND objects $<TARGET_OBJECTS:dz_${layer}>)
endforeach()

# Adds the include folders, the external libraries and the check of LuaJIT that all three need.
function(dz_whole target)
  add_dependencies(${target} dz_luajit_checked)
  target_include_directories(${target} PUBLIC $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/core/include>
    $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
  target_include_directories(${target} PRIVATE ${PROJECT_SOURCE_DIR}/core)
  target_link_libraries(${target} PRIVATE dz_lua dz_llhttp dz_yyjson PkgConfig::LIBUV PkgConfig::OPENSSL Threads::Threads ${CMAKE_DL_LIBS} m rt)
endfunction()

# A program may have a Lua of its own, so the libraries export LuaJIT's API with a prefix: lua_gettop as dozor_lua_gettop.
# The installed headers, <dozor/lua.h> and its companions, apply the prefix.
execute_process(COMMAND ${CMAKE_NM} --defined-only --extern-only ${LUAJIT_LIBRARY} OUTPUT_VARIABLE symbols ERROR_QUIET
  COMMAND_ERROR_IS_FATAL ANY)
string(REGEX MATCHALL " T lua(L|JIT|open)?_[A-Za-z0-9_]+" lua_api "${symbols}")
list(TRANSFORM lua_api REPLACE " T " "")
set(exports ${CMAKE_CURRENT_BINARY_DIR}/exports)

# Writes `head`, then a line for each function of Lua's API, with its name in place of NAME.
function(dz_write_lua_api file head line)
  foreach(name IN LISTS lua_api)
    string(REPLACE NAME ${name} text "${line}")
    string(APPEND head "${text}\n")
  endforeach()
  file(GENERATE OUTPUT ${exports}/${file} CONTENT "${head}")
endfunction()
list(GET LUAJIT_INCLUDE_DIRS 0 lua_headers)
file(READ ${lua_headers}/luaconf.h luaconf)
dz_write_lua_api(include/dozor/luaconf.h "${luaconf}\n/* The names under which dozor exports these functions. */\n" "#define NAME dozor_NAME")
file(COPY ${lua_headers}/lua.h ${lua_headers}/lauxlib.h ${lua_headers}/lualib.h ${lua_headers}/luajit.h
  DESTINATION ${exports}/include/dozor)
dz_write_lua_api(renames "" "NAME dozor_NAME")
dz_write_lua_api(aliases "" "--defsym=dozor_NAME=NAME")
dz_write_lua_api(lua_api.h "" "FORWARD(NAME)")

add_library(dozor_core STATIC ${objects})
dz_whole(dozor_core)
set_target_properties(dozor_core PROPERTIES OUTPUT_NAME dozor ARCHIVE_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)
# One object with LuaJIT, luv, lua-cjson, llhttp and yyjson inside, as the shared library has them. Only the public names stay
# global, so that a program's own names never clash with the others.
add_custom_command(TARGET dozor_core POST_BUILD VERBATIM
  COMMAND ${CMAKE_LINKER} -r -o dozor_core.o --whole-archive $<TARGET_FILE:dozor_core> ${lua_archives} $<TARGET_FILE:dz_lua_stderr> ${LUAJIT_LIBRARY} ${LLHTTP_ARCHIVE}
    $<TARGET_FILE:dz_yyjson>
  COMMAND ${CMAKE_OBJCOPY} --redefine-syms=${exports}/renames dozor_core.o
  COMMAND ${CMAKE_OBJCOPY} --wildcard --keep-global-symbol=dz_* --keep-global-symbol=dozor_lua* dozor_core.o
  COMMAND ${CMAKE_COMMAND} -E rm $<TARGET_FILE:dozor_core>
  COMMAND ${CMAKE_AR} rcs $<TARGET_FILE:dozor_core> dozor_core.o)
add_dependencies(dozor_core dz_lua_archives dz_lua_stderr dz_yyjson)

# All of Lua's API, for modules written in C.
set(all_of_lua -Wl,--whole-archive ${LUAJIT_LIBRARY} -Wl,--no-whole-archive -Wl,@${exports}/aliases)

add_library(dozor-lua SHARED ${PROJECT_SOURCE_DIR}/deps/lua_forward.c)
target_include_directories(dozor-lua PRIVATE ${exports})

# nodelete: the watchdog's signal handler and the threads of lost workers outlive a host, so dlclose must not unmap the code.
set(version_script ${CMAKE_CURRENT_LIST_DIR}/libdozor.map)
add_library(dozor SHARED ${objects})
dz_whole(dozor)
target_link_libraries(dozor PRIVATE -Wl,--push-state,--no-as-needed dozor-lua -Wl,--pop-state)
target_link_options(dozor PRIVATE ${all_of_lua} -Wl,-Bsymbolic -Wl,--version-script=${version_script} -Wl,-z,nodelete)
set_target_properties(dozor PROPERTIES LINK_DEPENDS ${version_script} INSTALL_RPATH $ORIGIN BUILD_WITH_INSTALL_RPATH ON)
set_target_properties(dozor dozor-lua PROPERTIES SOVERSION 2 VERSION 2.${PROJECT_VERSION_MINOR}.${PROJECT_VERSION_PATCH}
  LIBRARY_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/lib)

# Plug-ins and modules find the C API and Lua's in the program itself. Any other export would replace a function of theirs.
add_executable(dozor-bin ${CMAKE_CURRENT_LIST_DIR}/cli/main.c $<TARGET_OBJECTS:dz_cli> $<TARGET_OBJECTS:dz_sim> ${objects})
# Loading libcrypto takes half of the instructions of a short command. The loader searches the libraries in link order for
# thousands of libcrypto's own symbols, so libcrypto is linked first.
set(crypto_first ${OPENSSL_LINK_LIBRARIES})
list(REVERSE crypto_first)
target_link_libraries(dozor-bin PRIVATE ${crypto_first})
dz_whole(dozor-bin)
dz_write_lua_api(program "--export-dynamic-symbol=dz_*\n--export-dynamic-symbol=dozor_lua*\n" "--export-dynamic-symbol=NAME")
target_link_options(dozor-bin PRIVATE ${all_of_lua} -Wl,@${exports}/program)
set_target_properties(dozor-bin PROPERTIES OUTPUT_NAME dozor RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

# dozor::plugin has only the headers: linking libdozor would load a second copy of dozor into the program.
add_library(dozor-plugin INTERFACE)
target_include_directories(dozor-plugin INTERFACE $<BUILD_INTERFACE:${PROJECT_SOURCE_DIR}/core/include>
  $<INSTALL_INTERFACE:${CMAKE_INSTALL_INCLUDEDIR}>)
set_target_properties(dozor-plugin PROPERTIES EXPORT_NAME plugin)

# A project that fetches dozor gets the same targets and headers as one that finds an installed dozor.
add_library(dozor::dozor ALIAS dozor)
add_library(dozor::plugin ALIAS dozor-plugin)
target_include_directories(dozor INTERFACE $<BUILD_INTERFACE:${exports}/include>)
target_include_directories(dozor-plugin INTERFACE $<BUILD_INTERFACE:${exports}/include>)

# Building the program builds everything that `cmake --install` needs.
add_dependencies(dozor-bin dozor dozor_core)

include(CMakePackageConfigHelpers)
set(package ${CMAKE_INSTALL_LIBDIR}/cmake/dozor)
install(TARGETS dozor_core ARCHIVE DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(TARGETS dozor dozor-lua dozor-plugin EXPORT dozor-targets LIBRARY DESTINATION ${CMAKE_INSTALL_LIBDIR})
install(TARGETS dozor-bin RUNTIME DESTINATION ${CMAKE_INSTALL_BINDIR})
install(FILES ${PROJECT_SOURCE_DIR}/core/include/dozor.h DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
install(DIRECTORY ${exports}/include/dozor DESTINATION ${CMAKE_INSTALL_INCLUDEDIR})
install(DIRECTORY ${PROJECT_SOURCE_DIR}/lua/dozor/_meta DESTINATION ${CMAKE_INSTALL_DATADIR}/dozor/lua/dozor
  PATTERN core.lua EXCLUDE) # dozor.core is internal
install(DIRECTORY ${PROJECT_SOURCE_DIR}/behaviors DESTINATION ${CMAKE_INSTALL_DATADIR}/dozor)
install(EXPORT dozor-targets NAMESPACE dozor:: DESTINATION ${package})
# From the folder of dozor.pc, so that the whole may be moved.
file(RELATIVE_PATH DOZOR_PC_PREFIX ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_PREFIX})
string(REGEX REPLACE "/$" "" DOZOR_PC_PREFIX "${DOZOR_PC_PREFIX}")
file(RELATIVE_PATH DOZOR_PC_INCLUDEDIR ${CMAKE_INSTALL_FULL_LIBDIR}/pkgconfig ${CMAKE_INSTALL_FULL_INCLUDEDIR})
configure_file(${CMAKE_CURRENT_LIST_DIR}/cli/package/dozor.pc.in ${CMAKE_CURRENT_BINARY_DIR}/dozor.pc @ONLY)
install(FILES ${CMAKE_CURRENT_BINARY_DIR}/dozor.pc DESTINATION ${CMAKE_INSTALL_LIBDIR}/pkgconfig)
write_basic_package_version_file(${CMAKE_CURRENT_BINARY_DIR}/dozor-config-version.cmake COMPATIBILITY SameMajorVersion)
install(FILES ${CMAKE_CURRENT_LIST_DIR}/cli/package/dozor-config.cmake
  ${CMAKE_CURRENT_BINARY_DIR}/dozor-config-version.cmake DESTINATION ${package})
