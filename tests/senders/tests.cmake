add_library(senders_plugin MODULE ${CMAKE_CURRENT_LIST_DIR}/native.c)
target_include_directories(senders_plugin PRIVATE ${PROJECT_SOURCE_DIR}/core/include)

set(senders bash ${CMAKE_CURRENT_LIST_DIR}/run.sh ${dozor} $<TARGET_FILE:senders_plugin>)
dz_test(senders/simulated LABELS first_tier release_only COST 20 PROCESSORS 3 COMMAND ${senders} simulated)
dz_test(senders/programs LABELS first_tier release_only COMMAND ${senders} real)
