dz_unit_test(serve options reply timing stream http response websocket connection listener)
