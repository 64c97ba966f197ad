"""Works on files. Reads one call of JSON-RPC 2.0 from each line, and prints one line in return.

Any call may be repeated, even while its earlier attempt is still running. No file is held in memory.
"""

import gzip
import json
import os
import shutil
import sys
import tempfile
from pathlib import Path

CHUNK = 1 << 20


def compress(path, target):
    """Writes a compressed copy, and returns its size. Nobody ever sees half a file at `target`."""
    descriptor, temporary = tempfile.mkstemp(dir=os.path.dirname(target), suffix=".tmp")
    with open(path, "rb") as source, open(descriptor, "wb") as output:
        with gzip.GzipFile("", "wb", compresslevel=1, fileobj=output) as packed:
            shutil.copyfileobj(source, packed, CHUNK)
        output.flush()
        os.fsync(descriptor)
        size = output.tell()

    os.replace(temporary, target)
    return size


def count(path):
    """Returns the number of words. Raises a ValueError unless the file is text in UTF-8."""
    words, is_in_word = 0, False
    with open(path, encoding="utf-8", errors="strict") as source:
        while text := source.read(CHUNK):
            words += len(text.split())
            if is_in_word and not text[0].isspace():
                words -= 1  # this word began in the previous chunk
            is_in_word = not text[-1].isspace()
    return words


def remove(path):
    Path(path).unlink(missing_ok=True)


METHODS = {"compress": compress, "count": count, "remove": remove, "ping": lambda: True}

for line in sys.stdin:
    call = json.loads(line)
    try:
        answer = {"result": METHODS[call["method"]](*call.get("params", []))}
    except ValueError as error:  # any other error ends this worker, and the step is retried
        answer = {"error": {"code": -32602, "message": str(error)}}
    print(json.dumps({"jsonrpc": "2.0", "id": call["id"], **answer}), flush=True)
