dz_unit_test(serve options answer timing stream http response websocket connection listener)
