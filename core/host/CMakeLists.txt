dz_layer(host
  SOURCES config.c requests.c events.c history.c ended_roots.c ranking.c network.c cluster.c shutdown.c service.c host.c
  USES dz_vm dz_serve dz_cluster dz_supervisor dz_net dz_sched)
