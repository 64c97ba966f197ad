# The target `llhttp`, linked statically: the system's library, or else the sources that deps/llhttp/fetch unpacks.
# LLHTTP_ARCHIVE is its file, LLHTTP_LICENSE its licence.
set(DOZOR_LLHTTP_SOURCE "" CACHE PATH "A release of llhttp, 8.1 or later, to build instead of using the system's library")

# CMake would also search the PATH, where a build directory of dozor may have the library that this file builds.
find_library(LLHTTP_SYSTEM_LIBRARY libllhttp.a NO_SYSTEM_ENVIRONMENT_PATH)
if(LLHTTP_SYSTEM_LIBRARY AND NOT DOZOR_LLHTTP_SOURCE)
  # Like Debian's archive of luv, it refers to `stderr` in a way that a shared library cannot: see lua.cmake.
  set(LLHTTP_ARCHIVE ${PROJECT_BINARY_DIR}/deps/libllhttp.a)
  add_custom_command(OUTPUT ${LLHTTP_ARCHIVE}
    COMMAND ${CMAKE_OBJCOPY} --redefine-sym stderr=dozor_stderr ${LLHTTP_SYSTEM_LIBRARY} ${LLHTTP_ARCHIVE}
    DEPENDS ${LLHTTP_SYSTEM_LIBRARY} VERBATIM)
  add_custom_target(llhttp_archive DEPENDS ${LLHTTP_ARCHIVE})
  find_path(LLHTTP_INCLUDE_DIR llhttp.h REQUIRED)
  find_file(LLHTTP_LICENSE libllhttp-dev/copyright PATHS /usr/share/doc NO_DEFAULT_PATH)
  add_library(llhttp INTERFACE)
  add_dependencies(llhttp llhttp_archive)
  target_include_directories(llhttp SYSTEM INTERFACE ${LLHTTP_INCLUDE_DIR})
  target_link_libraries(llhttp INTERFACE ${LLHTTP_ARCHIVE} lua_stderr)
  return()
endif()

if(DOZOR_LLHTTP_SOURCE)
  set(llhttp_sources ${DOZOR_LLHTTP_SOURCE}/src)
  set(llhttp_headers ${DOZOR_LLHTTP_SOURCE}/include)
else()
  dz_fetch(llhttp_sources DOZOR_LLHTTP_SOURCE ${CMAKE_CURRENT_LIST_DIR}/llhttp/fetch)
  set(llhttp_headers ${llhttp_sources})
endif()
if(NOT EXISTS ${llhttp_headers}/llhttp.h)
  message(FATAL_ERROR "${llhttp_headers} has no llhttp.h: set DOZOR_LLHTTP_SOURCE to a release of llhttp")
endif()
find_file(LLHTTP_LICENSE NAMES LICENSE LICENSE-MIT PATHS ${DOZOR_LLHTTP_SOURCE} ${llhttp_sources} NO_DEFAULT_PATH)
add_library(llhttp STATIC ${llhttp_sources}/llhttp.c ${llhttp_sources}/api.c ${llhttp_sources}/http.c)
target_include_directories(llhttp SYSTEM PUBLIC ${llhttp_headers})
target_compile_definitions(llhttp PUBLIC LLHTTP_STRICT_MODE=1) # the only mode from version 9 on
set(LLHTTP_ARCHIVE $<TARGET_FILE:llhttp>)
