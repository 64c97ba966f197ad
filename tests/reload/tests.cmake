# Four steps give each outcome of a reload. Together, these seeds notice a data file that is not watched, a lazy require that is
# ignored, an added require, and an undo that keeps the new code. scripts/nightly runs new seeds.
foreach(seed 1 3 6)
  dz_test(reload/seed_${seed} COST 50 COMMAND ${dozor} run ${CMAKE_CURRENT_LIST_DIR}/main.lua ${seed} 1 4)
endforeach()
