dz_unit_test(vm
  activity crashes release restrictions
  behavior lib_address lib_behavior lib_durable lib_cluster lib_events lib_log lib_output lib_process lib_program lib_message lib_metrics lib_sim lib_supervisor
  lib_io lib_timer lib_uv wait coroutine decode turn encode exit error eval fault function lib_wait start_spawns named_dest unsent
  handlers
  ident interrupt memory open pack pages report stack start vm)
dz_fault_test(vm fault pages)
