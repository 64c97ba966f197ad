dz_unit_test(vm
  activity behavior coroutine crashes decode encode error eval exit fault function handlers ident interrupt
  lib_behavior lib_cluster lib_events lib_io lib_log lib_message lib_output lib_process lib_program lib_sim
  lib_supervisor lib_timer lib_uv lib_wait memory named_dest open pack pages release report restrictions stack
  start start_spawns turn unsent vm wait)
dz_fault_test(vm fault pages)
target_compile_definitions(test_vm_lib_cluster PRIVATE EXAMPLE_BEHAVIORS="${PROJECT_SOURCE_DIR}/examples/supervision/behaviors")
