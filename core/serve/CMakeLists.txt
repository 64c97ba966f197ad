dz_layer(serve SOURCES options.c reply.c timing.c stream.c http.c response.c websocket.c connection.c listener.c USES dz_sched llhttp PkgConfig::OPENSSL)
