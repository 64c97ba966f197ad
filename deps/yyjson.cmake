# The target `yyjson`, built from the source that deps/fetch has unpacked, and linked statically. Nothing is fetched here.
set(DOZOR_YYJSON_SOURCE "" CACHE PATH "The source of yyjson 0.10.0, instead of the one that scripts/setup has fetched")

set(yyjson_source ${DOZOR_YYJSON_SOURCE})
if(NOT yyjson_source)
  execute_process(COMMAND ${CMAKE_CURRENT_LIST_DIR}/fetch --where yyjson
    OUTPUT_VARIABLE yyjson_source OUTPUT_STRIP_TRAILING_WHITESPACE COMMAND_ERROR_IS_FATAL ANY)
endif()
if(NOT EXISTS ${yyjson_source}/src/yyjson.c)
  message(FATAL_ERROR "yyjson is not ready: run ./scripts/setup, or give -DDOZOR_YYJSON_SOURCE=DIR")
endif()

add_library(yyjson STATIC ${yyjson_source}/src/yyjson.c)
target_include_directories(yyjson SYSTEM PUBLIC ${yyjson_source}/src)
# An empty yyjson_api hides the library's symbols, so that a program or a plug-in can have a yyjson of its own.
target_compile_definitions(yyjson PRIVATE yyjson_api= YYJSON_DISABLE_UTILS=1)
set(YYJSON_LICENSE ${yyjson_source}/LICENSE)
