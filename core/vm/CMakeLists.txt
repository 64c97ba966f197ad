# Files embedded in the program: the modules of lua/dozor, the built-in behaviours, the templates of `dozor new`, the API
# declarations that it copies, and the dashboard. The next build finds new files.
file(GLOB_RECURSE embedded LIST_DIRECTORIES false RELATIVE ${PROJECT_SOURCE_DIR} CONFIGURE_DEPENDS
  ${PROJECT_SOURCE_DIR}/lua/dozor/* ${PROJECT_SOURCE_DIR}/behaviors/*.lua)
list(FILTER embedded EXCLUDE REGEX "^lua/dozor/_meta/core.lua$") # dozor.core is internal
list(FILTER embedded EXCLUDE REGEX "^lua/dozor/([^/]+/)?README.md$") # the templates keep theirs
list(TRANSFORM embedded PREPEND ${PROJECT_SOURCE_DIR}/ OUTPUT_VARIABLE embedded_paths)
add_custom_command(OUTPUT ${CMAKE_CURRENT_BINARY_DIR}/embedded.c
  COMMAND dz_embed ${PROJECT_SOURCE_DIR}/core/tools/embed.lua ${CMAKE_CURRENT_BINARY_DIR}/embedded.c ${PROJECT_SOURCE_DIR} ${embedded}
  DEPENDS ${embedded_paths} ${PROJECT_SOURCE_DIR}/core/tools/embed.lua dz_embed
  VERBATIM)

dz_layer(vm
  SOURCES
    state/behavior.c state/error.c state/named_dest.c state/pack.c state/pages.c state/restrictions.c state/snapshot.c
    state/traceback.c
    codec/decode.c codec/encode.c codec/function.c codec/ident.c codec/image.c codec/pid_string.c codec/table_copy.c
    hooks/activity.c hooks/budget.c hooks/coverage.c hooks/crashes.c hooks/frames.c hooks/interrupt.c hooks/memory.c hooks/profile.c
    hooks/report.c hooks/weigh.c
    process/coroutine.c process/exit.c process/handlers.c process/lib_address.c process/lib_timer.c process/lib_trace.c
    process/lib_wait.c process/pressure.c
    process/release.c process/start.c process/start_spawns.c process/turn.c process/unsent.c
    process/wait.c
    lib/behavior.c lib/broadcast.c lib/cluster.c lib/crypto.c lib/encoding.c lib/durable.c lib/error.c lib/events.c lib/group.c lib/http.c lib/io.c
    lib/environment.c lib/json.c lib/link.c lib/log.c lib/message.c lib/metrics.c lib/name.c lib/output.c lib/process.c lib/program.c
    lib/record.c lib/schema.c lib/sim.c lib/snapshot.c lib/statement.c lib/supervisor.c lib/tap.c lib/uv.c
    eval.c open.c vm.c
    ${CMAKE_CURRENT_BINARY_DIR}/embedded.c
  USES dz_cluster dz_sched dz_serve dz_net dz_supervisor dz_lua PkgConfig::OPENSSL ${CMAKE_DL_LIBS} rt) # before glibc 2.34, the timers are in librt
# Lua's errors unwind through this layer, and must run the cleanup that leaves the core's section.
target_compile_options(dz_vm PRIVATE -fexceptions)
