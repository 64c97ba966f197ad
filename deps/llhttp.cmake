# The target `dz_llhttp`, linked statically: the system's library, or else Debian 13's, which deps/unpack fetches.
# LLHTTP_ARCHIVE is its file, LLHTTP_LICENSE its licence.
set(DOZOR_LLHTTP_SOURCE "" CACHE PATH "A release of llhttp, 9.2 or later, to build instead of using Debian's library")

if(DOZOR_LLHTTP_SOURCE)
  if(NOT EXISTS ${DOZOR_LLHTTP_SOURCE}/include/llhttp.h)
    message(FATAL_ERROR "${DOZOR_LLHTTP_SOURCE} has no include/llhttp.h: set DOZOR_LLHTTP_SOURCE to a release of llhttp")
  endif()
  find_file(LLHTTP_LICENSE NAMES LICENSE LICENSE-MIT PATHS ${DOZOR_LLHTTP_SOURCE} NO_DEFAULT_PATH)
  add_library(dz_llhttp STATIC ${DOZOR_LLHTTP_SOURCE}/src/llhttp.c ${DOZOR_LLHTTP_SOURCE}/src/api.c ${DOZOR_LLHTTP_SOURCE}/src/http.c)
  target_include_directories(dz_llhttp SYSTEM PUBLIC ${DOZOR_LLHTTP_SOURCE}/include)
  set(LLHTTP_ARCHIVE $<TARGET_FILE:dz_llhttp>)
  return()
endif()

# CMake would also search the PATH, where a build directory of dozor may have the library that this file builds.
find_library(LLHTTP_SYSTEM_LIBRARY libllhttp.a NO_SYSTEM_ENVIRONMENT_PATH)
if(NOT LLHTTP_SYSTEM_LIBRARY)
  string(REPLACE x86_64 amd64 architecture ${CMAKE_SYSTEM_PROCESSOR})
  string(REPLACE aarch64 arm64 architecture ${architecture})
  dz_fetch(llhttp_root DOZOR_LLHTTP_SOURCE
    ${CMAKE_COMMAND} -E env ARCHITECTURE=${architecture} ${CMAKE_CURRENT_LIST_DIR}/unpack libllhttp-dev)
  set(LLHTTP_SYSTEM_LIBRARY ${llhttp_root}/usr/lib/${CMAKE_SYSTEM_PROCESSOR}-linux-gnu/libllhttp.a)
  set(LLHTTP_INCLUDE_DIR ${llhttp_root}/usr/include)
  set(LLHTTP_LICENSE ${llhttp_root}/usr/share/doc/libllhttp-dev/copyright)
endif()

# Like Debian's archive of luv, the archive of llhttp refers to `stderr` in a way that a shared library cannot: see lua.cmake.
set(LLHTTP_ARCHIVE ${PROJECT_BINARY_DIR}/deps/libllhttp.a)
add_custom_command(OUTPUT ${LLHTTP_ARCHIVE}
  COMMAND ${CMAKE_OBJCOPY} --redefine-sym stderr=dozor_stderr ${LLHTTP_SYSTEM_LIBRARY} ${LLHTTP_ARCHIVE}
  DEPENDS ${LLHTTP_SYSTEM_LIBRARY} VERBATIM)
add_custom_target(dz_llhttp_archive DEPENDS ${LLHTTP_ARCHIVE})
find_path(LLHTTP_INCLUDE_DIR llhttp.h REQUIRED)
find_file(LLHTTP_LICENSE libllhttp-dev/copyright PATHS /usr/share/doc NO_DEFAULT_PATH)
add_library(dz_llhttp INTERFACE)
add_dependencies(dz_llhttp dz_llhttp_archive)
target_include_directories(dz_llhttp SYSTEM INTERFACE ${LLHTTP_INCLUDE_DIR})
target_link_libraries(dz_llhttp INTERFACE ${LLHTTP_ARCHIVE} dz_lua_stderr)
