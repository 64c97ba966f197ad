"""Reads the files in rows/. A file has headers and then sections, and makes one row for each of its sizes.

    sizes: small=1 large=4000   the labels and sizes of its rows
    limit: 7000                 the largest size that SCALE and SEED may lead to
    input: records              a kind of inputs.py
    batch: 64                   the operations in each call of the row's function; a number, or `size`
    like: entity-write          takes the headers and sections that it lacks from that file
    floor: yes                  the rival gives fewer guarantees than dozor, so its cost is only a lower bound
    postgres: yes               each side gets a new server, at $POSTGRES, whose CPU time counts
    certificate: yes            ../cert and ../key exist
    upstream: yes               $UPSTREAM is an HTTP server with the inputs
    package: ws                 what Node.js needs on its NODE_PATH
    erl_flags: ...              for erl
    finds: REGEX                a command's result is the number of different matches in its output

    --- SIDE                    the set-up, which returns the function for one operation; see sides/main.*
    --- SIDE command            a command that is the operation instead
    --- client                  Python code whose op(input) is the operation instead, for all sides; see client.py
    --- file NAME               a file in each side's folder

An operation returns a number other than 0, on which all sides must agree.
"""
import random
import re
from dataclasses import dataclass, field
from pathlib import Path

FOLDER = Path(__file__).resolve().parent / "rows"


@dataclass
class Row:
    name: str
    size: int
    headers: dict[str, str]
    sections: dict[str, str]
    chance: random.Random  # the source of the inputs
    inputs: list[bytes] = field(default_factory=list)
    result: float | None = None  # the sum of one operation on each input, from the first side that has run

    def has_side(self, name: str) -> bool:
        return name in self.sections or name + " command" in self.sections

    def batch(self) -> int:
        batch = self.headers.get("batch", "1")
        return self.size if batch == "size" else int(batch)


def read_file(feature: str) -> tuple[dict[str, str], dict[str, str]]:
    """Returns the headers and the sections."""
    head, *parts = re.split(r"^--- (.*)\n", (FOLDER / f"{feature}.row").read_text(), flags=re.M)
    headers = dict(re.findall(r"^(\w+): (.*)$", head, flags=re.M))
    sections = dict(zip(parts[::2], parts[1::2]))

    base_headers, base_sections = read_file(headers["like"]) if "like" in headers else ({}, {})
    return base_headers | headers, base_sections | sections


def read_all(scale: float, seed: int) -> list[Row]:
    """A seed other than 0 changes the contents, and each size by up to 25%."""
    rows = []
    for path in sorted(FOLDER.glob("*.row")):
        headers, sections = read_file(path.stem)
        if "sizes" not in headers:
            rows.append(Row(path.stem, 1, headers, sections, random.Random(f"{seed} {path.stem}")))

        for label, written in re.findall(r"(\w+)=(\d+)", headers.get("sizes", "")):
            name = f"{path.stem}.{label}"
            chance = random.Random(f"{seed} {name}")
            size = max(1, round(int(written) * scale * (chance.uniform(0.75, 1.25) if seed else 1)))
            rows.append(Row(name, min(size, int(headers.get("limit", size))), headers, sections, chance))
    return rows
