# Builds both plug-ins against an installed dozor.
cmake_minimum_required(VERSION 4.4)
project(plugins LANGUAGES C)
find_package(dozor REQUIRED)

foreach(name accounts words)
  add_library(${name} MODULE ${name}.c)
  target_link_libraries(${name} PRIVATE dozor::plugin)
  set_target_properties(${name} PROPERTIES PREFIX "") # words.so instead of libwords.so
endforeach()
