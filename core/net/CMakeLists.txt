dz_layer(net
  SOURCES transport.c frame.c hello.c reassembly.c order.c session.c tls.c channel.c link.c hub.c handshake.c admission.c operations.c lookup.c
    tls_protocol.c tls_secret.c tls_files.c socket_owner.c transport_uv.c http_client.c http_coding.c
  USES dz_proc PkgConfig::LIBUV PkgConfig::OPENSSL ${CMAKE_DL_LIBS})
# Only the headers: the libraries are loaded by the first request.
target_include_directories(dz_net SYSTEM PRIVATE ${LIBCURL_INCLUDE_DIRS} ${ZLIB_INCLUDE_DIRS})
