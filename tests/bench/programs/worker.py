"""The worker of program-calls.lua and of its Erlang twin. It answers each call with the sum of its parameters."""

import json
import sys

for line in sys.stdin:
    call = json.loads(line)
    print(json.dumps({"jsonrpc": "2.0", "id": call["id"], "result": sum(call["params"])}), flush=True)
