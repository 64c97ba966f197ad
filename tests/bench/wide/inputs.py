"""The inputs of a row: four different files, input.1 to input.4, which every side reads."""
import json
import os
import string


def word(chance, longest=10):
    return "".join(chance.choices(string.ascii_lowercase, k=chance.randint(3, longest)))


def text(size, chance):
    """Words, of which one in fifty is not ASCII. There are no line breaks."""
    words = [word(chance) + "é" * (i % 50 == 0) for i in range(500)]
    block = b"".join(" ".join(chance.choices(words, k=min(size, 65536) // 4 + 1)).encode() for _ in range(4))
    return (block * (size // len(block) + 1))[:size].decode(errors="ignore").encode().ljust(size)


def records(size, chance):
    tags = [word(chance) for _ in range(20)]
    rows = [{"id": chance.randrange(1, 10**6), "name": word(chance, 16), "email": f"{word(chance)}@{word(chance)}.example",
             "price": chance.randrange(100, 10**5) / 100 + 0.005, "active": chance.random() < 0.5, "tags": chance.sample(tags, 2)}
            for _ in range(size)]
    return json.dumps(rows, separators=(",", ":")).encode()


def numbers(size, chance):
    return json.dumps([chance.randrange(10**6) for _ in range(size)]).encode()


# A side gets "records" and "numbers" decoded, and the other kinds as strings.
KINDS = {"text": text, "bytes": lambda size, chance: chance.randbytes(size), "json": records, "records": records, "numbers": numbers}


def write(kind, size, chance, folder):
    inputs = [KINDS[kind](size, chance) for _ in range(4)] if kind != "none" else [b""]
    for i, data in enumerate(inputs):
        with open(os.path.join(folder, f"input.{i + 1}"), "wb") as file:
            file.write(data)
    return inputs
