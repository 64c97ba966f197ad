dz_unit_test(supervisor choice driver driver_load driver_places fault_driver info process selectors starts stops)
dz_fault_test(supervisor fault_driver)
