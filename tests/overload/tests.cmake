# A sanitizer's own memory would exceed the bound on resident memory.
dz_test(overload/table LABELS release_only COST 60 PROCESSORS 2 COMMAND ${dozor} run ${CMAKE_CURRENT_LIST_DIR}/main.lua)
