dz_layer(api
  SOURCES api.c host.c conversion.c values.c future.c gateway.c request.c supervisor.c events.c context.c behavior.c activation.c
          selector.c metric.c module.c plugin.c control.c
  USES dz_host ${CMAKE_DL_LIBS})
