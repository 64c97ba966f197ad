dz_unit_test(term term build fault read digest json state_json secret fields fields_owned)
dz_fault_test(term fault fields_owned)
