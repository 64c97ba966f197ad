# The differential test against the supervisor of Erlang/OTP. Without Erlang it is built and skips itself.
# 10,000 scripts: `oracle --runs 10000`; one: `oracle --seed N`.
find_program(DOZOR_ERLC erlc)
add_executable(oracle main.c differences.c generate.c peer.c script.c shrink.c trace.c world.c world_term.c)
target_link_libraries(oracle PRIVATE dz_machine)
target_compile_definitions(oracle PRIVATE ORACLE_BEAMS="${CMAKE_CURRENT_BINARY_DIR}")
if(DOZOR_ERLC)
  add_custom_command(OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/oracle_peer.beam
    COMMAND ${DOZOR_ERLC} -Wall -o ${CMAKE_CURRENT_BINARY_DIR} ${CMAKE_CURRENT_SOURCE_DIR}/oracle_peer.erl
    DEPENDS ${CMAKE_CURRENT_SOURCE_DIR}/oracle_peer.erl)
  add_custom_target(oracle_peer ALL DEPENDS ${CMAKE_CURRENT_BINARY_DIR}/oracle_peer.beam)
  add_dependencies(oracle oracle_peer)
endif()
dz_test(oracle COMMAND oracle --runs 500)
