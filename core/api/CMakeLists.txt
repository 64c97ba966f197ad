dz_layer(api
  SOURCES api.c host.c values.c answer.c ask.c supervisor.c events.c behavior.c selector.c module.c plugin.c control.c
  USES dz_host ${CMAKE_DL_LIBS})
