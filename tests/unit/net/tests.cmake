dz_unit_test(net admission channel fault frame handshake hello http_client http_coding hub link lookup operations order reassembly session
  tls tls_files tls_protocol tls_secret transport socket_owner transport_uv LABELS tsan)
dz_fault_test(net fault hub transport_uv)
target_link_options(test_net_transport_uv PRIVATE -Wl,--wrap=uv_tcp_connect,--wrap=uv_tcp_getpeername,--wrap=getaddrinfo)
