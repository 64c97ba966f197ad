"""Renders receipts. Reads one call of JSON-RPC 2.0 from each line, and prints one line in return."""

import json
import os
import sys


def render(items, people=1):
    if not items:
        raise ValueError("a receipt needs at least one item")

    total = sum(item["cents"] for item in items)
    rows = [(item["name"], item["cents"]) for item in items]
    rows.append(("total", total))
    rows.append(("each", total / people))  # a deliberate bug: 0 people crash this worker
    text = "".join(f"{name:<20}{cents / 100:>8.2f}\n" for name, cents in rows)
    return {"text": text, "worker": os.getpid()}


METHODS = {"render": render, "ping": lambda: True}

for line in sys.stdin:
    call = json.loads(line)
    try:
        answer = {"result": METHODS[call["method"]](**call.get("params", {}))}
    except ValueError as error:
        answer = {"error": {"code": -32602, "message": str(error)}}
    print(json.dumps({"jsonrpc": "2.0", "id": call["id"], **answer}), flush=True)
