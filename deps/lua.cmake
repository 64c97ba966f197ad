# The target `dz_lua`: LuaJIT as deps/luajit/build makes it, with luv and lua-cjson, all linked statically.
set(DOZOR_LUAJIT_SOURCE "" CACHE PATH "A checkout of LuaJIT to build, instead of downloading the pinned one")
set(DOZOR_LUV_SOURCE "" CACHE PATH "A release of luv to build, instead of using the system's static library")
set(DOZOR_CJSON_SOURCE "" CACHE PATH "The source of lua-cjson 2.1.0, instead of downloading it")

set(build_luajit ${CMAKE_COMMAND} -E env CC=${CMAKE_C_COMPILER} ${CMAKE_CURRENT_LIST_DIR}/luajit/build)
if(DOZOR_LUAJIT_SOURCE)
  list(APPEND build_luajit --source ${DOZOR_LUAJIT_SOURCE})
endif()
file(GLOB_RECURSE luajit_recipe CONFIGURE_DEPENDS ${CMAKE_CURRENT_LIST_DIR}/luajit/*)
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS ${luajit_recipe}) # a new patch needs a new LuaJIT
dz_fetch(luajit DOZOR_LUAJIT_SOURCE ${build_luajit})

# Builds a module of Lua from its sources, which are not held to dozor's standard of C.
function(dz_lua_module name)
  add_library(dz_${name} STATIC ${ARGN})
  set_target_properties(dz_${name} PROPERTIES C_EXTENSIONS ON ARCHIVE_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR}/deps/built)
  target_include_directories(dz_${name} PRIVATE ${luajit}/include)
  set(LUA_${name} $<TARGET_FILE:dz_${name}> PARENT_SCOPE)
endfunction()

if(DOZOR_LUV_SOURCE)
  dz_lua_module(luv ${DOZOR_LUV_SOURCE}/src/luv.c)
  target_include_directories(dz_luv PRIVATE ${DOZOR_LUV_SOURCE}/deps/lua-compat-5.3/c-api)
  target_link_libraries(dz_luv PRIVATE PkgConfig::LIBUV)
  set(LUA_MODULES_INCLUDE_DIR ${PROJECT_BINARY_DIR}/deps/include)
  file(MAKE_DIRECTORY ${LUA_MODULES_INCLUDE_DIR})
  file(CREATE_LINK ${DOZOR_LUV_SOURCE}/src ${LUA_MODULES_INCLUDE_DIR}/luv SYMBOLIC)
  set(LUV_LICENSE ${DOZOR_LUV_SOURCE}/LICENSE.txt)
endif()

set(cjson_source ${DOZOR_CJSON_SOURCE})
if(NOT cjson_source)
  dz_fetch(cjson_source DOZOR_CJSON_SOURCE ${CMAKE_CURRENT_LIST_DIR}/fetch --or-any lua-cjson)
endif()
if(NOT EXISTS ${cjson_source}/lua_cjson.c)
  message(FATAL_ERROR "${cjson_source} has no lua_cjson.c: set DOZOR_CJSON_SOURCE to the source of lua-cjson")
endif()
file(MAKE_DIRECTORY ${PROJECT_BINARY_DIR}/deps)
set(cjson_patches ${CMAKE_CURRENT_LIST_DIR}/lua-cjson/setfuncs.patch ${CMAKE_CURRENT_LIST_DIR}/lua-cjson/buffer-limit.patch)
add_custom_command(OUTPUT ${PROJECT_BINARY_DIR}/deps/lua_cjson.c
  COMMAND ${CMAKE_COMMAND} -E copy ${cjson_source}/lua_cjson.c deps/lua_cjson.c
  COMMAND cat ${cjson_patches} | patch --quiet deps/lua_cjson.c
  DEPENDS ${cjson_source}/lua_cjson.c ${cjson_patches} VERBATIM)
dz_lua_module(cjson ${PROJECT_BINARY_DIR}/deps/lua_cjson.c ${cjson_source}/strbuf.c ${cjson_source}/fpconv.c)
target_include_directories(dz_cjson PRIVATE ${cjson_source})
target_compile_options(dz_cjson PRIVATE -fgnu89-inline) # lua-cjson relies on the GNU89 meaning of `extern inline`
set(CJSON_LICENSE ${cjson_source}/LICENSE)

# Debian's archive of luv is made for programs. One thing keeps it out of a shared library: it takes `stderr` directly from the
# C library. That gets another name, which lua_stderr.c defines.
add_library(dz_lua INTERFACE)
find_library(LUA_luv liblua5.1-luv.a REQUIRED DOC "The static library of luv, built for Lua 5.1")
add_custom_command(OUTPUT ${PROJECT_BINARY_DIR}/deps/libluv.a
  COMMAND ${CMAKE_OBJCOPY} --redefine-sym stderr=dozor_stderr ${LUA_luv} ${PROJECT_BINARY_DIR}/deps/libluv.a
  DEPENDS ${LUA_luv} VERBATIM)
set(lua_archives ${PROJECT_BINARY_DIR}/deps/libluv.a ${LUA_cjson})
add_custom_target(dz_lua_archives DEPENDS ${lua_archives})
add_library(dz_lua_stderr STATIC ${CMAKE_CURRENT_LIST_DIR}/lua_stderr.c)
add_dependencies(dz_lua_archives dz_cjson)
add_dependencies(dz_lua dz_lua_archives)

# The headers of LuaJIT come first: beside those of luv may lie the ones of plain Lua.
find_path(LUA_MODULES_INCLUDE_DIR luv/luv.h PATH_SUFFIXES lua5.1 REQUIRED)
set(LUAJIT_INCLUDE_DIRS ${luajit}/include)
set(LUAJIT_LICENSE ${luajit}/LICENSE)
set(LUAJIT_LIBRARY ${luajit}/lib/libluajit.a)
target_include_directories(dz_lua SYSTEM INTERFACE ${luajit}/include ${LUA_MODULES_INCLUDE_DIR})
target_link_libraries(dz_lua INTERFACE ${lua_archives} dz_lua_stderr ${LUAJIT_LIBRARY} PkgConfig::LIBUV ${CMAKE_DL_LIBS} m)
