dz_unit_test(serve chunk tls_server options tls_socket sendq reply timing stream http response websocket connection listener origin)
dz_fault_test(serve chunk sendq)
