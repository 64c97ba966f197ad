dz_layer(term SOURCES term.c build.c read.c digest.c json.c fields.c USES dz_base)
