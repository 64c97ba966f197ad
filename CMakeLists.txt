cmake_minimum_required(VERSION 4.4)

# DOZOR_VERSION is the version in dozor.h. PROJECT_VERSION lacks its suffix, such as -rc.1.
set_property(DIRECTORY APPEND PROPERTY CMAKE_CONFIGURE_DEPENDS core/include/dozor.h)
file(STRINGS core/include/dozor.h definition REGEX "^#define DZ_VERSION ")
string(REGEX MATCH "([0-9.]+)[-a-z0-9.]*" DOZOR_VERSION "${definition}")
project(dozor VERSION ${CMAKE_MATCH_1} LANGUAGES C DESCRIPTION "A Lua-scriptable supervision host")

foreach(part MAJOR MINOR PATCH)
  file(STRINGS core/include/dozor.h definition REGEX "^#define DZ_VERSION_${part} +${PROJECT_VERSION_${part}}$")
  if(NOT definition)
    message(FATAL_ERROR "DZ_VERSION_${part} in core/include/dozor.h does not agree with DZ_VERSION (${DOZOR_VERSION})")
  endif()
endforeach()

if(PROJECT_IS_TOP_LEVEL AND NOT CMAKE_BUILD_TYPE AND NOT CMAKE_CONFIGURATION_TYPES)
  set(CMAKE_BUILD_TYPE Release CACHE STRING "The type of build: Release, RelWithDebInfo, MinSizeRel or Debug" FORCE)
endif()

set(CMAKE_C_STANDARD 23)
set(CMAKE_C_STANDARD_REQUIRED ON)
set(CMAKE_C_EXTENSIONS OFF)
set(CMAKE_POSITION_INDEPENDENT_CODE ON)
set(CMAKE_C_VISIBILITY_PRESET hidden)
set(CMAKE_EXPORT_COMPILE_COMMANDS ON)

option(DOZOR_WERROR "Treat compiler warnings as errors" OFF)
set(DOZOR_TESTS ${PROJECT_IS_TOP_LEVEL} CACHE STRING
  "The tests that ctest runs: ON for the first tier, ALL, or OFF to build none")
set(DOZOR_SANITIZE "" CACHE STRING "Sanitizers, as given to -fsanitize=")
option(DOZOR_CHECKS "Check the invariants of the state machines after every step" OFF)
option(DOZOR_COVERAGE "Build with coverage counters" OFF)

string(TOUPPER "${DOZOR_TESTS}" DOZOR_TESTS)
if(DOZOR_TESTS AND NOT DOZOR_TESTS MATCHES "^(ALL|ON|TRUE|YES|Y|1)$")
  message(FATAL_ERROR "DOZOR_TESTS must be ON, ALL or OFF, got '$CACHE{DOZOR_TESTS}'")
endif()
if(NOT CMAKE_SYSTEM_NAME STREQUAL "Linux" OR NOT CMAKE_SIZEOF_VOID_P EQUAL 8)
  message(FATAL_ERROR "dozor needs a 64-bit Linux: x86-64 or ARM64")
endif()

# A cross build may use GCC 15, because the ARM64 release archive is built with conda-forge's cross compiler of that version.
set(oldest_GNU 16)
set(oldest_Clang 22)
if(CMAKE_CROSSCOMPILING)
  set(oldest_GNU 15)
endif()
if(CMAKE_C_COMPILER_VERSION VERSION_LESS "${oldest_${CMAKE_C_COMPILER_ID}}")
  message(FATAL_ERROR "dozor needs GCC ${oldest_GNU} or Clang ${oldest_Clang}, but ${CMAKE_C_COMPILER} has the version "
    "${CMAKE_C_COMPILER_VERSION}. Delete ${CMAKE_BINARY_DIR}, unset CC if it names that compiler, "
    "and see \"Building with CMake\" in docs/start/installing.md.")
endif()

# Hardening, and a build id. These options precede deps/*.cmake, so that they also apply to the libraries built there.
include(CheckPIESupported)
check_pie_supported() # without this call, CMake does not pass -pie to the linker
add_compile_options(-fstack-protector-strong -fstack-clash-protection -Wformat -Werror=format-security)
add_link_options(LINKER:-z,relro,-z,now,-z,noexecstack,--build-id=sha1)
add_compile_options(-fno-plt) # with -z now, the PLT would only add a jump to each call of a library
# _FORTIFY_SOURCE needs the optimiser, and hides calls from the sanitizers. A level in CFLAGS takes precedence.
if(CMAKE_BUILD_TYPE MATCHES "Rel" AND NOT DOZOR_SANITIZE AND NOT DOZOR_COVERAGE AND NOT CMAKE_C_FLAGS MATCHES "_FORTIFY_SOURCE")
  add_compile_options(-U_FORTIFY_SOURCE -D_FORTIFY_SOURCE=2)
endif()

include(GNUInstallDirs)
find_package(PkgConfig REQUIRED)
find_package(Threads REQUIRED)
pkg_check_modules(LIBUV REQUIRED IMPORTED_TARGET libuv)
pkg_check_modules(OPENSSL REQUIRED IMPORTED_TARGET openssl)
pkg_check_modules(LIBCURL REQUIRED libcurl>=7.88)
pkg_check_modules(ZLIB REQUIRED zlib)
# Internal targets have the prefix dz_, because a project that fetches dozor may have a target `lua` of its own.
include(deps/fetch.cmake)
include(deps/lua.cmake)
include(deps/llhttp.cmake)
include(deps/yyjson.cmake)

add_compile_definitions(_GNU_SOURCE)
add_compile_options(-Wall -Wextra -Wshadow -Wstrict-prototypes -Wmissing-prototypes
  -Wpointer-arith -Wcast-qual -Wwrite-strings -Wvla -fno-strict-aliasing)
if(DOZOR_CHECKS)
  add_compile_definitions(DOZOR_CHECKS)
endif()
if(DOZOR_WERROR)
  add_compile_options(-Werror)
endif()
if(DOZOR_SANITIZE)
  add_compile_options(-fsanitize=${DOZOR_SANITIZE} -fno-omit-frame-pointer -fno-sanitize-recover=all)
  add_link_options(-fsanitize=${DOZOR_SANITIZE})
endif()
if(DOZOR_COVERAGE)
  add_compile_options(--coverage -O0)
  add_link_options(--coverage)
endif()

enable_testing()
add_subdirectory(core)
if(PROJECT_IS_TOP_LEVEL)
  add_subdirectory(packaging)
  add_subdirectory(examples/embed)
endif()
if(DOZOR_TESTS)
  pkg_check_modules(CMOCKA REQUIRED IMPORTED_TARGET cmocka)
  add_subdirectory(tests)
endif()
