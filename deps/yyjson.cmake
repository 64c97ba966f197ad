# The target `dz_yyjson`, built from the source that deps/fetch unpacks, and linked statically.
set(DOZOR_YYJSON_SOURCE "" CACHE PATH "The source of yyjson 0.10.0, instead of downloading it")

set(yyjson_source ${DOZOR_YYJSON_SOURCE})
if(NOT yyjson_source)
  dz_fetch(yyjson_source DOZOR_YYJSON_SOURCE ${CMAKE_CURRENT_LIST_DIR}/fetch --or-any yyjson)
endif()
if(NOT EXISTS ${yyjson_source}/src/yyjson.c)
  message(FATAL_ERROR "${yyjson_source} has no src/yyjson.c: set DOZOR_YYJSON_SOURCE to the source of yyjson")
endif()

add_library(dz_yyjson STATIC ${yyjson_source}/src/yyjson.c)
target_include_directories(dz_yyjson SYSTEM PUBLIC ${yyjson_source}/src)
# An empty yyjson_api hides the library's symbols, so that a program or a plug-in can have a yyjson of its own.
target_compile_definitions(dz_yyjson PRIVATE yyjson_api= YYJSON_DISABLE_UTILS=1)
set(YYJSON_LICENSE ${yyjson_source}/LICENSE)
