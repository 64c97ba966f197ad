set(tests attributes boot check check_config cli config_up launcher node_config notify openapi run signals sim sim_node sim_run startup test up)
dz_unit_test(cli ${tests} LABELS tsan)
dz_unit_test(cli fatal large_blocks)
set_tests_properties(unit/cli/launcher PROPERTIES COST 20)
