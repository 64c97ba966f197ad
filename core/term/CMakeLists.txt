dz_layer(term SOURCES term.c build.c read.c digest.c json.c state_json.c fields.c secret.c USES dz_base)
