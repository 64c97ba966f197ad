# dozor-inject is the whole program with the injector, and with the mistakes of ../sim/mutants.c. See README.md.
add_executable(dozor-inject $<TARGET_PROPERTY:dozor-bin,SOURCES> inject.c ../sim/mutants.c)
dz_whole(dozor-inject)
target_compile_definitions(dozor-inject PRIVATE MUTANT=17)
target_link_options(dozor-inject PRIVATE $<TARGET_PROPERTY:dozor-bin,LINK_OPTIONS> -Wl,--wrap=vm_open_core,--wrap=luaL_loadbuffer)
set_target_properties(dozor-inject PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${PROJECT_BINARY_DIR})

set(inject $<TARGET_FILE:dozor-inject>)
set(sweep ${inject} run --log-level off ${CMAKE_CURRENT_SOURCE_DIR}/sweep.lua)
dz_test(inject/internal LABELS release_only COST 100
  COMMAND ${with_postgres} bash ${CMAKE_CURRENT_SOURCE_DIR}/internal.sh ${inject})

# Samples; `scripts/nightly inject` runs every point.
dz_test(inject/descriptors LABELS release_only COST 50 PROCESSORS 2 ENVIRONMENT STEP=3
  COMMAND ${with_postgres} bash ${CMAKE_CURRENT_SOURCE_DIR}/descriptors.sh $<TARGET_FILE:dozor-bin>)
dz_test(inject/kill_warm COMMAND ${with_postgres} ${sweep} kill warm 11)
dz_test(inject/kill_cold LABELS release_only COMMAND ${with_postgres} ${sweep} kill cold 41)
dz_test(inject/abrupt_warm LABELS release_only COMMAND ${with_postgres} ${sweep} abrupt warm 13)
dz_test(inject/stack_warm COMMAND ${with_postgres} ${sweep} stack warm 13)
dz_test(inject/stack_cold LABELS release_only COMMAND ${with_postgres} ${sweep} stack cold 211)
dz_test(inject/nomem ENVIRONMENT ONLY=store/client.lua COMMAND ${sweep} nomem warm 1 enqueue query save)

# The sweep must find each mistake. `place` selects its points.
function(dz_inject_mutant mistake fault heat operation place)
  dz_test(inject/mutant_${mistake}_${fault} LABELS release_only ENVIRONMENT MISTAKE=${mistake} ONLY=${place}
    PASS_REGULAR_EXPRESSION "HARM in" COMMAND ${sweep} ${fault} ${heat} 1 ${operation})
endfunction()
dz_inject_mutant(torn_batch abrupt warm enqueue store/client.lua)
dz_inject_mutant(torn_pool_metrics abrupt cold pool pool/queue.lua)
dz_inject_mutant(torn_sockets abrupt cold socket sockets.lua)
dz_inject_mutant(shared_depth kill warm coroutine boot.lua)

# This mistake is harmful only if a kill does not wait for dozor's code, or the stack has no reserve.
dz_inject_mutant(torn_histogram abrupt warm metrics metrics.lua)
dz_inject_mutant(torn_histogram no_reserve warm metrics "")
foreach(fault kill stack)
  dz_test(inject/harmless_${fault} LABELS release_only ENVIRONMENT MISTAKE=torn_histogram COMMAND ${sweep} ${fault} warm 1 metrics)
endforeach()
