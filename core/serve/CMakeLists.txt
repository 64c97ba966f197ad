dz_layer(serve SOURCES options.c stream.c http.c websocket.c connection.c listener.c USES dz_sched llhttp PkgConfig::OPENSSL)
