# Files embedded in the program: the modules of lua/dozor, the built-in behaviours, the templates of `dozor new`, the API
# declarations that it copies, and the dashboard. The next build finds new files.
file(GLOB_RECURSE embedded LIST_DIRECTORIES false RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS
  ${PROJECT_SOURCE_DIR}/lua/dozor/* ${PROJECT_SOURCE_DIR}/behaviors/*.lua)
list(FILTER embedded EXCLUDE REGEX "^lua/dozor/_meta/core.lua$") # dozor.core is internal
list(TRANSFORM embedded PREPEND ${PROJECT_SOURCE_DIR}/ OUTPUT_VARIABLE embedded_paths)
add_executable(embed embed.c)
target_link_libraries(embed PRIVATE lua)
add_custom_command(OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/embedded.c
  COMMAND embed ${CMAKE_CURRENT_SOURCE_DIR}/embed.lua ${CMAKE_CURRENT_BINARY_DIR}/embedded.c ${PROJECT_SOURCE_DIR} ${embedded}
  DEPENDS ${embedded_paths} ${CMAKE_CURRENT_SOURCE_DIR}/embed.lua embed
  VERBATIM)

dz_layer(vm
  SOURCES crashes.c release.c restrictions.c lib_wait.c start_spawns.c named_dest.c unsent.c
    vm.c open.c encode.c pages.c decode.c
    error.c ident.c function.c table_copy.c coroutine.c turn.c start.c exit.c report.c traceback.c
    handlers.c behavior.c eval.c interrupt.c lib_json.c memory.c pack.c
    lib_process.c lib_message.c lib_metrics.c wait.c lib_link.c lib_name.c lib_timer.c lib_behavior.c
    lib_error.c lib_supervisor.c lib_events.c lib_cluster.c lib_log.c lib_output.c lib_sim.c lib_uv.c lib_program.c
    activity.c lib_address.c lib_durable.c lib_group.c lib_http.c lib_io.c lib_record.c lib_crypto.c lib_trace.c
    coverage.c profile.c frames.c weigh.c
    ${CMAKE_CURRENT_BINARY_DIR}/embedded.c
  USES dz_sched dz_serve dz_net dz_supervisor lua PkgConfig::OPENSSL rt) # before glibc 2.34, the timers are in librt
# Lua's errors unwind through these files, and must run the cleanup that leaves the core's section.
set_source_files_properties(interrupt.c lib_uv.c profile.c PROPERTIES COMPILE_OPTIONS -fexceptions)

# The libraries and the program depend on this check, so a LuaJIT that breaks an assumption fails every build. In a cross
# build, CMAKE_CROSSCOMPILING_EMULATOR runs the tool, as it runs `embed`.
add_executable(assumptions assumptions.c)
target_link_libraries(assumptions PRIVATE dz_vm)
add_custom_command(OUTPUT assumptions.checked
  COMMAND assumptions < ${CMAKE_CURRENT_SOURCE_DIR}/assumptions.lua
  COMMAND ${CMAKE_COMMAND} -E touch assumptions.checked
  DEPENDS assumptions assumptions.lua
  COMMENT "Checking dozor's assumptions about LuaJIT" VERBATIM)
add_custom_target(luajit_checked DEPENDS assumptions.checked)
