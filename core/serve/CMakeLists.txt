dz_layer(serve
  SOURCES chunk.c tls_server.c options.c tls_socket.c sendq.c reply.c timing.c stream.c http.c response.c websocket.c
    connection_log.c timeouts.c handler.c output.c pushes.c pipeline.c input.c connection.c listener.c origin.c
    upload.c
  USES dz_sched dz_net dz_llhttp PkgConfig::OPENSSL)
