dz_layer(cluster
  SOURCES config.c node.c detector.c membership.c view.c placement.c registrations.c routes.c envelope.c frames.c globals.c remote_start.c
    start_server.c busy.c busy_mailboxes.c router.c exchange.c sessions.c cluster.c
  USES dz_net dz_proc dz_machine)
