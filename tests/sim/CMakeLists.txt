# The simulator: several hosts in one thread on a clock of its own, faults by seed. `dozor-sim --help` lists its options.
set(DOZOR_SIM_SOURCES main.c sim.c sim_check.c sim_client.c sim_dump.c sim_intensity.c sim_kid.c sim_life.c sim_message.c
  sim_ports.c sim_services.c sim_settled.c sim_spec.c ../support/fault_alloc.c)
add_library(dozor-sim-objects OBJECT ${DOZOR_SIM_SOURCES})
target_include_directories(dozor-sim-objects PRIVATE ../support)
target_link_libraries(dozor-sim-objects PRIVATE dz_cluster dz_sched dz_supervisor dz_sim)
add_executable(dozor-sim $<TARGET_OBJECTS:dozor-sim-objects>)
target_link_libraries(dozor-sim PRIVATE dz_cluster dz_sched dz_supervisor dz_sim)
set_target_properties(dozor-sim PROPERTIES RUNTIME_OUTPUT_DIRECTORY ${CMAKE_BINARY_DIR})

# dz_sim_test(NAME [PROPERTY VALUE...]... COMMAND TARGET ARGUMENT...) defines the test sim/NAME. In the second tier, it runs
# at a lower priority, so that it does not delay the tests that measure real time.
function(dz_sim_test name)
  cmake_parse_arguments(SIM "" "" COMMAND ${ARGN})
  list(POP_FRONT SIM_COMMAND target)
  if(NOT first_tier IN_LIST SIM_UNPARSED_ARGUMENTS)
    set(nice nice -n 5)
  endif()
  dz_test(sim/${name} TIMEOUT 900 ${SIM_UNPARSED_ARGUMENTS} COMMAND ${nice} $<TARGET_FILE:${target}> ${SIM_COMMAND})
endfunction()

dz_sim_test(replay LABELS first_tier COMMAND dozor-sim --seed 7 --time-ms 20000 --replay)
dz_sim_test(regressions LABELS first_tier release_only PROCESSORS 2
  COMMAND dozor-sim --regressions ${CMAKE_CURRENT_SOURCE_DIR}/regressions.txt)
set(seeds 200) # scripts/nightly runs 100,000
if(DOZOR_SANITIZE OR DOZOR_COVERAGE)
  set(seeds 20) # several times slower there
endif()
dz_sim_test(seeds LABELS first_tier PROCESSORS 2 COMMAND dozor-sim --runs ${seeds} --time-ms 8000)
# Memory is missing all the time, now here, now there.
set(scarce 120)
if(DOZOR_SANITIZE OR DOZOR_COVERAGE)
  set(scarce 10)
endif()
dz_sim_test(scarce PROCESSORS 2 COMMAND dozor-sim --runs ${scarce} --time-ms 8000 --scarce 3)

# Lua states in the simulator: `dozor sim`.
if(TARGET dozor-bin)
  set(lua ${CMAKE_CURRENT_SOURCE_DIR}/lua)
  set(bank ${PROJECT_SOURCE_DIR}/examples/sim)
  set(runs 25)
  if(DOZOR_SANITIZE OR DOZOR_COVERAGE)
    set(runs 6)
  endif()
  math(EXPR few "${runs} / 3") # of those with a store
  dz_sim_test(lua_refused COMMAND dozor-bin sim --seed 1 --faults none --nodes 1 ${lua}/refused.lua)
  dz_sim_test(lua_servers COMMAND dozor-bin sim --runs 2 --faults stop --nodes 2 ${lua}/servers.lua)
  dz_sim_test(lua_tree LABELS first_tier COMMAND dozor-bin sim --runs ${runs} ${lua}/tree.lua)
  dz_sim_test(lua_replay COMMAND dozor-bin sim --seed 11 --replay ${bank}/bank_careful.lua)
  dz_sim_test(lua_watch LABELS release_only COMMAND dozor-bin sim --runs ${runs} --nodes 3 ${lua}/watch.lua)
  dz_sim_test(lua_bank_careful LABELS release_only COMMAND dozor-bin sim --runs ${few} ${bank}/bank_careful.lua)
  dz_sim_test(lua_bank LABELS release_only PASS_REGULAR_EXPRESSION "no money is made and none is lost: [0-9]+ in 3 accounts"
    COMMAND dozor-bin sim --stop --runs 40 ${bank}/bank.lua)
  dz_sim_test(lua_ledgers LABELS release_only COMMAND dozor-bin sim --runs ${few} ${lua}/ledgers.lua)
  dz_sim_test(lua_groups COMMAND dozor-bin sim --runs ${runs} --nodes 3 ${lua}/groups.lua)
  dz_sim_test(lua_floods LABELS release_only COMMAND dozor-bin sim --swarm --runs ${few} --nodes 3 --time-ms 10000 ${lua}/floods.lua)
  dz_sim_test(lua_floods_calm COMMAND dozor-bin sim --faults none --runs 2 --nodes 3 --time-ms 10000 ${lua}/floods.lua)
  dz_sim_test(lua_rooms COMMAND dozor-bin sim --runs ${few} --nodes 2 ${lua}/rooms.lua)
  set(commands --nodes 3 ${lua}/commands.lua)
  dz_sim_test(lua_commands COMMAND dozor-bin sim --swarm --runs ${few} --jobs 1 ${commands})
  foreach(seed 102 155) # in 1.0.0-rc.4, the loss of one node crashed another
    dz_sim_test(lua_commands_${seed} ENVIRONMENT COMMANDS=basic
      COMMAND dozor-bin sim --swarm --seed ${seed} ${commands})
  endforeach()
  dz_sim_test(lua_transfers LABELS release_only
    COMMAND dozor-bin sim --runs ${few} --nodes 3 --time-ms 15000 --calm-ms 45000 ${lua}/transfers.lua)
  set(progress --nodes 3 --time-ms 10000 --calm-ms 110000 ${lua}/progress.lua)
  dz_sim_test(lua_progress LABELS release_only COMMAND dozor-bin sim --swarm --runs ${few} ${progress})
  set(swarm --time-ms 20000 --calm-ms 40000 ${lua}/swarm.lua)
  set(swarm_seeds 30)
  set(swarm_share 10) # of each of the two tests below
  if(DOZOR_SANITIZE OR DOZOR_COVERAGE)
    set(swarm_seeds 2)
    set(swarm_share ${runs})
  endif()
  foreach(first 1 11) # scripts/nightly runs thousands
    dz_sim_test(lua_swarm_${first} LABELS release_only
      COMMAND dozor-bin sim --swarm --first ${first} --runs ${swarm_share} --jobs 1
      --time-ms 20000 --calm-ms 40000 ${lua}/unequal.lua)
  endforeach()
  dz_sim_test(lua_swarm_power LABELS release_only COMMAND dozor-bin sim --runs 3 --jobs 1 --faults power --nodes 3 ${swarm})
  dz_sim_test(lua_swarm_unflushed LABELS release_only PASS_REGULAR_EXPRESSION "a change is lost" ENVIRONMENT SWARM=none
    COMMAND dozor-bin sim --runs 6 --jobs 1 --faults power --time-ms 20000 --calm-ms 40000 ${lua}/unflushed.lua)
  # scripts/nightly runs thousands of each. A script for --upgrade has the same relative path in both folders.
  set(workflows --nodes 3 --time-ms 15000 --calm-ms 25000 workflows.lua)
  set(upgrade --upgrade workflows/old --no-rollback)
  dz_sim_test(lua_workflows WORKING_DIRECTORY ${lua} COMMAND dozor-bin sim --swarm --runs ${runs} --jobs 1 ${workflows})
  dz_sim_test(lua_workflows_upgrade LABELS release_only WORKING_DIRECTORY ${lua}
    COMMAND dozor-bin sim --runs ${few} --jobs 1 ${upgrade} ${workflows})
  # Trees that span nodes, under one-way partitions, in which a start may succeed although its reply never arrives.
  dz_sim_test(lua_swarm_remote_children LABELS release_only ENVIRONMENT SWARM=spread_tree
    COMMAND dozor-bin sim --first 261 --runs ${swarm_seeds} --jobs 1 --faults tangle --nodes 3
    --time-ms 12000 --calm-ms 40000 ${lua}/swarm.lua)
  dz_sim_test(lua_swarm_replay LABELS first_tier COMMAND dozor-bin sim --seed 100 --replay --nodes 4 ${swarm})
  dz_sim_test(lua_lapses COMMAND dozor-bin sim --seed 1 --time-ms ${few}0000 --nodes 2 ${lua}/lapses.lua)
  dz_sim_test(lua_broken
    PASS_REGULAR_EXPRESSION "n2@127.0.0.1:4002: the node is not n2: planted failure.*replay: dozor sim --seed 1 --trace --faults none"
    COMMAND dozor-bin sim --seed 1 --faults none --nodes 2 ${lua}/broken.lua)
  dz_sim_test(lua_stuck LABELS release_only PASS_REGULAR_EXPRESSION "a check that hangs: the check function did not return within 20 s"
    COMMAND dozor-bin sim --seed 1 --faults none --nodes 1 ${lua}/stuck.lua)
endif()

if(DOZOR_SANITIZE OR DOZOR_COVERAGE)
  return()
endif()
# Mutants: each with one mistake in the core, in the place of this function, which some seed has to find.
set(mutants placement_supersede process_demonitor loss_of_links start_receive_cancel intensity_add
  children_last sup_node_lost proc_send_must process_bounce_with globals_end
  remote_starts_node_lost process_end_orphan placement_next_root
  starts_abandon links_break_all children_kill)
set(number 0)
foreach(function IN LISTS mutants)
  math(EXPR number "${number} + 1")
  set(target dozor-sim-mutant-${number})
  add_executable(${target} EXCLUDE_FROM_ALL $<TARGET_OBJECTS:dozor-sim-objects> mutants.c)
  target_compile_definitions(${target} PRIVATE MUTANT=${number})
  target_link_options(${target} PRIVATE -Wl,--wrap=${function})
  target_link_libraries(${target} PRIVATE dz_cluster dz_sched dz_supervisor dz_sim)
  dz_sim_test(mutant_${number} COMMAND ${target} --runs 2000 --time-ms 20000 --caught)
endforeach()

# Some of them in the whole program, Lua states included: found by what scripts say must be true.
if(NOT TARGET dozor-bin)
  return()
endif()
set(whole)
foreach(layer base term proc sched machine supervisor net cluster sim serve vm host api cli)
  list(APPEND whole $<TARGET_OBJECTS:dz_${layer}>)
endforeach()
function(dz_lua_mutant_program number) # the further arguments are the functions that it replaces
  set(target dozor-mutant-${number})
  add_executable(${target} EXCLUDE_FROM_ALL ${PROJECT_SOURCE_DIR}/core/cli/main.c ${whole} mutants.c)
  dz_whole(${target})
  target_compile_definitions(${target} PRIVATE MUTANT=${number})
  foreach(function IN LISTS ARGN)
    target_link_options(${target} PRIVATE -Wl,--wrap=${function})
  endforeach()
  set_target_properties(${target} PROPERTIES ENABLE_EXPORTS ON)
endfunction()
function(dz_lua_mutant number function said)
  dz_lua_mutant_program(${number} ${function})
  dz_sim_test(lua_mutant_${number} PASS_REGULAR_EXPRESSION "${said}" COMMAND dozor-mutant-${number} sim --stop --runs 60 ${ARGN})
endfunction()
dz_lua_mutant(2 process_demonitor "no message arrives after a cancellation: [1-9]" --nodes 3 ${lua}/watch.lua)
dz_lua_mutant(9 process_bounce_with "every started operation has finished: [1-9]" --nodes 3 ${lua}/watch.lua)
dz_lua_mutant(10 globals_end "seeds, [1-9][0-9]* failed" ${lua}/tree.lua)
dz_lua_mutant(15 links_break_all "every started operation has finished: [1-9]" --nodes 3 ${lua}/watch.lua)

# Mistakes in the Lua modules of the store and of failover: see the end of mutants.c.
dz_lua_mutant_program(17 luaL_loadbuffer)
# Each is caught within the first few seeds. The limit leaves room for changes that shift the schedules.
# The further arguments are for `dozor sim`, and may end with ENVIRONMENT VARIABLE=VALUE..., whose default is SWARM=none.
function(dz_failover_mutant mistake broken faults)
  cmake_parse_arguments(MUTANT "" "" ENVIRONMENT ${ARGN})
  if(NOT MUTANT_ENVIRONMENT)
    set(MUTANT_ENVIRONMENT SWARM=none)
  endif()
  dz_sim_test(failover_mutant_${mistake} ENVIRONMENT MISTAKE=${mistake} ${MUTANT_ENVIRONMENT} WORKING_DIRECTORY ${lua}
    PASS_REGULAR_EXPRESSION "${broken}" COMMAND dozor-mutant-17 sim --stop --runs 60 --faults ${faults} ${MUTANT_UNPARSED_ARGUMENTS})
endfunction()
set(busy --nodes 3 ${swarm})
set(long --time-ms 600000 --nodes 2 ${lua}/lapses.lua)
set(lost "a change is lost|a read is stale")
dz_failover_mutant(early_reply "${lost}|an alarm is lost|an id is applied twice" crash,store ${busy})
dz_failover_mutant(old_record "${lost}" crash ${busy})
dz_failover_mutant(valid_from_reply "two owners|${lost}" freeze ${long})
dz_failover_mutant(early_expiry "two owners|${lost}" freeze,drift ${long})
dz_failover_mutant(claim_of_owned "two owners|${lost}" crash ${busy})
dz_failover_mutant(blind_save "${lost}" store,partition,tangle ${long})
dz_failover_mutant(no_guard "two owners|${lost}" freeze ${busy})
dz_failover_mutant(lost_ids "an id is applied twice" crash ${busy})
dz_failover_mutant(known_ids_incomplete "an id is applied twice" crash ${busy})
dz_failover_mutant(known_ids_not_noted "an id is applied twice" crash ${busy})

# Any later commit flushes the new reserve too, so a random power cut hardly ever comes in time.
dz_test(sim/failover_mutant_unflushed_reserve ENVIRONMENT MISTAKE=unflushed_reserve ONLY=power_cut
  PASS_REGULAR_EXPRESSION "the token [0-9]+ follows [0-9]+"
  COMMAND bash ${PROJECT_SOURCE_DIR}/tests/integration/state.sh $<TARGET_FILE:dozor-mutant-17>)

# Most claims need no look-up, so a random schedule rarely has a rival between the two.
dz_sim_test(failover_mutant_blind_claim ENVIRONMENT MISTAKE=blind_claim PASS_REGULAR_EXPRESSION "FAIL a claim is refused if another"
  COMMAND dozor-mutant-17 test ${PROJECT_SOURCE_DIR}/tests/durable/tests/claim_test.lua)
dz_sim_test(drain_mutant_enters_spared ENVIRONMENT MISTAKE=drain_enters_spared
  PASS_REGULAR_EXPRESSION "FAIL a pinned subtree stays whole"
  COMMAND dozor-mutant-17 test ${PROJECT_SOURCE_DIR}/tests/durable/tests/drain_test.lua)

function(dz_receipt_mutant mistake failing_test)
  dz_sim_test(receipt_mutant_${mistake} ENVIRONMENT MISTAKE=receipt_${mistake} PASS_REGULAR_EXPRESSION "FAIL ${failing_test}"
    COMMAND dozor-mutant-17 test ${PROJECT_SOURCE_DIR}/tests/durable/tests/receipts_test.lua)
endfunction()
dz_receipt_mutant(slot_reused "a slot is not used again")
dz_receipt_mutant(any_proof "a receipt survives its process")
dz_receipt_mutant(fixed_window "a receipt survives its process")
dz_receipt_mutant(in_blank_record "a receipt survives dozor.forget")
dz_receipt_mutant(not_searched "a receipt survives its process")
dz_receipt_mutant(stale_look_ahead "a receipt that becomes a row")
dz_receipt_mutant(unbounded "the record's receipts are bounded")
dz_receipt_mutant(rows_unknown "a first explicit id")

function(dz_swarm_mutant mistake broken faults features)
  dz_failover_mutant(${mistake} "${broken}" ${faults} ${busy} ENVIRONMENT SWARM=${features})
endfunction()
dz_swarm_mutant(group_open_gate "${lost}" crash,store crowd)
dz_swarm_mutant(group_lost_at_exit "a call fails" none crowd)
dz_swarm_mutant(group_stale_look_up "an id is applied twice" none crowd)
dz_swarm_mutant(known_ids_unsaved "an id is applied twice" none crowd)

set(queues enqueue,failing_message)
set(repeated "twice|is repeated or out of order")
dz_swarm_mutant(queue_repeated_save "${repeated}" store ${queues})
dz_swarm_mutant(queue_kept_message "${repeated}" none ${queues})
dz_swarm_mutant(queue_no_skip "${repeated}" none ${queues})
dz_swarm_mutant(queue_no_scan "has not handled a message" crash,power,store ${queues},outside_message)
dz_swarm_mutant(queue_overtaking "${repeated}" none ${queues})
dz_swarm_mutant(queue_no_retry "has not handled a message" none ${queues})

function(dz_offer_mutant mistake failing_test)
  dz_sim_test(offer_mutant_${mistake} ENVIRONMENT MISTAKE=offer_${mistake} PASS_REGULAR_EXPRESSION "FAIL ${failing_test}"
    COMMAND dozor-mutant-17 test ${PROJECT_SOURCE_DIR}/tests/durable/tests/offer_test.lua)
endfunction()
dz_offer_mutant(no_probe "numbered messages stay in order")
dz_offer_mutant(ignores_parked "a message does not overtake its sender's retry queue")
dz_offer_mutant(after_read "a late offer is refused after a read")
dz_offer_mutant(after_discard "the offer of a discarded message")
dz_offer_mutant(to_successor "an offer is not for the successor")

dz_swarm_mutant(alarm_overtaking "an alarm overtakes a message" none deadline)
dz_swarm_mutant(needless_start "a forgotten state comes back" none forget)
dz_swarm_mutant(repeated_start "a start runs init twice" none short_job)
dz_swarm_mutant(unsaved_stop "a stopped supervisor comes back" freeze,partition stopped_supervisor)
dz_swarm_mutant(checkpoint_after_enqueue "a committed turn is lost|out of order: arenas" none checkpoints)
# Only about one random schedule in a hundred ends a process gracefully within a turn.
dz_sim_test(failover_mutant_checkpoint_in_turn ENVIRONMENT MISTAKE=checkpoint_in_turn
  PASS_REGULAR_EXPRESSION "FAIL a stop never saves half a turn"
  COMMAND dozor-mutant-17 test ${PROJECT_SOURCE_DIR}/tests/durable/tests/checkpoint_test.lua)
dz_failover_mutant(progress_no_pause "healthy work is served in time" none ${progress})
dz_failover_mutant(progress_retries_first "healthy work is served in time" none ${progress})

set(twice "a change is applied twice")
set(losses cut) # with any fault, the vaults also kill themselves
dz_swarm_mutant(auto_id_unsaved "${twice}" ${losses} reference,refused_message)
dz_swarm_mutant(auto_id_always_saved "a read has left a record" none reference)
dz_swarm_mutant(auto_id_short_life "a call fails.*outcome_unknown" ${losses} reference)
dz_swarm_mutant(auto_id_no_look_up "${twice}" ${losses} reference,refused_message)
# A receipt expires only once it has become a row, which a random schedule hardly ever combines with a late repeat.
dz_sim_test(failover_mutant_auto_id_no_age_check ENVIRONMENT MISTAKE=auto_id_no_age_check
  PASS_REGULAR_EXPRESSION "FAIL a repeat checks its age"
  COMMAND dozor-mutant-17 test ${PROJECT_SOURCE_DIR}/tests/durable/tests/reference_test.lua)
dz_swarm_mutant(auto_id_overtaken "${twice}|a refused call is applied" none reference)
dz_swarm_mutant(marks_ignored "${twice}" ${losses} repeated_work)
dz_swarm_mutant(deferred_no_join "${twice}" none long_poll)
dz_swarm_mutant(deferred_id_unsaved "${twice}" ${losses} long_poll)
dz_swarm_mutant(deferred_same_state "a job is not handed over once" ${losses} handover)
dz_swarm_mutant(deferred_not_repeated "a call fails" none long_poll)
dz_swarm_mutant(refusal_drops_message "a refused message is lost" none refused_message)
dz_swarm_mutant(history_restarted "has the row [0-9]+ twice" ${losses} reference)
dz_swarm_mutant(history_last_turn "lacks the row" none reference)

function(dz_workflow_mutant mistake broken faults)
  dz_failover_mutant(workflow_${mistake} "${broken}" ${faults} ${ARGN} ${workflows})
endfunction()
dz_workflow_mutant(signal_when_handled "a workflow ends differently.*deadline|a payment in time does not count" none)
dz_workflow_mutant(late_signal "a workflow ends differently" none)
dz_workflow_mutant(concurrency "max_concurrency is exceeded|a workflow ends differently" none)
dz_workflow_mutant(orphans "a child has not reported once" none)
dz_workflow_mutant(dropped_signals "a workflow does not end" none)
dz_workflow_mutant(repeated_signal "a signal is not in a history once" none)
dz_workflow_mutant(new_id "a step has not had its effect once" crash,store)
dz_workflow_mutant(code_version "history_mismatch|a step has not had its effect once" none ${upgrade})

# The further arguments override the seed's choices, so that the first seeds catch the mistake.
function(dz_race_mutant mistake broken)
  dz_failover_mutant(workflow_${mistake} "${broken}" none ${workflows} ENVIRONMENT SWARM=none ${ARGN})
endfunction()
dz_race_mutant(call_overtakes "a call overtakes a message" RACE=behind_messages)
dz_race_mutant(call_when_handled "a payment in time does not count" RACE=called_at_deadline)
dz_race_mutant(interrupted "a payment in time does not count" RACE=second_crash CLOCKS=exact)
dz_race_mutant(own_clock "a wait expires early|a workflow ends differently" RACE=unpaid CLOCKS=wrong)
dz_race_mutant(trusted_copy "a node loses its lease" COPY=promoted)

# These mistakes need the store that the spec controls. A lease stops a unit before its save can be rejected, and only about
# one random schedule in a hundred loses a node between a group's output and its save.
function(dz_group_mutant mistake failing_test failure)
  dz_sim_test(failover_mutant_group_${mistake} ENVIRONMENT MISTAKE=group_${mistake} "SPEC_ONLY=${failing_test}"
    PASS_REGULAR_EXPRESSION "FAIL ${failing_test}${failure}"
    COMMAND dozor-mutant-17 run --store memory --log-level off
    ${PROJECT_SOURCE_DIR}/tests/spec/run.lua ${PROJECT_SOURCE_DIR}/tests/spec/group_commit_spec.lua)
endfunction()
dz_group_mutant(rejected_output "random histories" ".*seed [0-9]+")
dz_group_mutant(early_output "a backlog is saved together, and its output leaves in order after the commit" "")

# Mistakes in supervisor.update, at least one for each rule of its model. They share one program.
dz_lua_mutant_program(18 plan_make children_stop_for_op)
function(dz_update_mutant mistake broken)
  dz_sim_test(update_mutant_${mistake} ENVIRONMENT MISTAKE=${mistake} SEEDS=1-90 PASS_REGULAR_EXPRESSION "${broken}"
    COMMAND dozor-mutant-18 test --filter ordinary ${PROJECT_SOURCE_DIR}/tests/durable/tests/update_model_test.lua)
endfunction()
dz_update_mutant(old_nested_spec "the tree has the wrong spec")
dz_update_mutant(no_rollback "the tree has the wrong spec")
dz_update_mutant(starts_stopped "a stopped or finished child runs again")
dz_update_mutant(starts_finished "a stopped or finished child runs again")
dz_update_mutant(drops_added "an added child is lost")
dz_update_mutant(all_siblings "the wrong children have new pids: .* has not kept its pid")
dz_update_mutant(no_siblings "the wrong children have new pids: .* has kept its pid")
dz_update_mutant(no_wait "a child runs twice")

# Mistakes that only a restart shows. The default seeds must find each of them.
dz_lua_mutant_program(19 digest_with vm_to_ref)
function(dz_restart_mutant program mistake broken)
  dz_sim_test(restart_mutant_${mistake} ENVIRONMENT MISTAKE=restart_${mistake} PASS_REGULAR_EXPRESSION "${broken}"
    COMMAND dozor-mutant-${program} test ${PROJECT_SOURCE_DIR}/tests/durable/tests/restart_test.lua)
endfunction()
dz_restart_mutant(19 unstable_digest "the runs differ in a step of the kind use")
dz_restart_mutant(19 foreign_timer "the runs differ in a step of the kind timers")
dz_restart_mutant(17 no_index "only undisturbed: [^\n]*default: string (account|animal|derived|vault)")
dz_restart_mutant(17 new_alarm "the runs differ in a step of the kind read_ledgers")
