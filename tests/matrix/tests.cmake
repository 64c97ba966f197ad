add_library(matrix_plugin MODULE ${CMAKE_CURRENT_LIST_DIR}/native.c)
target_include_directories(matrix_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)

set(matrix bash ${CMAKE_CURRENT_LIST_DIR}/run.sh ${dozor} $<TARGET_FILE:matrix_plugin>)
dz_test(matrix/sample LABELS first_tier COMMAND ${matrix} sample)
dz_test(matrix/pairs LABELS release_only COMMAND ${matrix} pairs)
dz_test(matrix/reloads LABELS first_tier COMMAND ${matrix} reloads.lua)
dz_test(matrix/corners LABELS first_tier WORKING_DIRECTORY ${CMAKE_CURRENT_LIST_DIR} COMMAND ${dozor} test corners.lua)

# A mistake against each rule; see tests/sim/mutants.c. A build with sanitizers has no mutants.
if(NOT TARGET dozor-mutant-17)
  return()
endif()
function(dz_matrix_mutant rule mistake cases)
  dz_test(matrix/mutant_${mistake} ENVIRONMENT MISTAKE=${mistake} ONLY=${cases} PASS_REGULAR_EXPRESSION "breaks rule ${rule}"
    COMMAND bash ${CMAKE_CURRENT_LIST_DIR}/run.sh $<TARGET_FILE:dozor-mutant-17> $<TARGET_FILE:matrix_plugin> pairs)
endfunction()
dz_matrix_mutant(1 no_last_turn ^drain:)
dz_matrix_mutant(2 drain_ignores_where ^drain:)
dz_matrix_mutant(3 drain_moves_temporary ^drain:)
dz_matrix_mutant(4 drain_enters_spared ^drain_nowhere:)
dz_matrix_mutant(5 handover_stays_at_top ^drain:)
dz_matrix_mutant(6 path_does_not_wait ^restart:)
dz_matrix_mutant(7 repeats_silently ^drain:)
