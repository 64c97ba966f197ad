"""Finds dozor and its rivals, and turns a row's code into a program for each."""
import functools
import os
import re
import shutil
from dataclasses import dataclass
from pathlib import Path

from processes import Failure, output

HERE = Path(__file__).resolve().parent
SIDES = HERE / "sides"
NODE_PATH = os.pathsep.join([str(SIDES), os.environ.get("NODE_PATH", ""), "/usr/share/nodejs"])

# For each rival: its variable, its program, the arguments that print its version, and the lowest major version.
RIVALS = {
    "erlang": ("OTP", "erl", ["-noshell", "-eval", "io:put_chars(erlang:system_info(otp_release)), halt()."], 27),
    "node": ("NODE", "node", ["-p", "process.versions.node"], 26),
    "nginx": ("NGINX", "nginx", None, 0),
    "sqlite3": ("SQLITE3", "sqlite3", [":memory:", "SELECT sqlite_version()"], 3),
}


@dataclass(frozen=True)
class System:
    name: str  # in the table
    kind: str  # the title of its sections in a row
    program: Path
    version: str


def locate(given: str, program: str) -> Path:
    """`given` is the program itself, or the prefix under which it is installed."""
    path = Path(given).absolute()
    return path / "bin" / program if path.is_dir() else path


def find_dozor(name: str, given: str | None) -> System:
    program = locate(given, "dozor") if given else HERE.parents[2] / "build/release/dozor"
    return System(name, "dozor", program, output(program, "--version").removeprefix("dozor "))


def find_rival(name: str) -> System | None:
    """Prints the reason if the rival cannot be used."""
    variable, program, version_arguments, lowest = RIVALS[name]
    given = os.environ.get(variable)
    path = locate(given, program) if given else shutil.which(program, path=os.environ["PATH"] + ":/usr/sbin")
    if not path:
        print(f"left out: {name} is not installed")
        return None

    version = output(path, *version_arguments) if version_arguments else ""
    if version and int(re.match(r"\d+", version)[0]) < lowest:
        print(f"left out: {name} {version} is older than {lowest}")
        return None
    return System(name, name, Path(path), version)


@functools.cache
def has_package(node: System, package: str) -> bool:
    try:
        output(node.program, "-e", f"require('{package}')", env=os.environ | {"NODE_PATH": NODE_PATH})
        return True
    except Failure:
        print(f"left out: node's package {package} is not on the NODE_PATH")
        return False


def compile_c(dozor: System, folder: Path, *options: str) -> None:
    """Compiles against an installed dozor, or else against the source tree of its build."""
    program = dozor.program.resolve()
    prefix = program.parents[1]
    is_installed = (prefix / "include/dozor.h").exists()
    include = prefix / "include" if is_installed else prefix.parent / "core/include"
    lib = prefix / "lib" if is_installed else program.parent / "lib"

    link = [] if "-shared" in options else [f"-L{lib}", f"-Wl,-rpath,{lib}", "-ldozor"]
    output("cc", "-O2", f"-I{include}", *options, *link, cwd=folder)


def prepare(system: System, code: str, folder: Path, port: int, erl_flags: list[str]) -> list:
    """Writes the program with this code into the folder, and returns the command that runs it there."""
    if system.kind == "erlang":
        (folder / "row.erl").write_text("-module(row). -compile([export_all, nowarn_export_all]). " + code)
        output(system.program.with_name("erlc"), "row.erl", SIDES / "main.erl", cwd=folder)
        return [system.program, "-noshell", *erl_flags, "-s", "main"]

    if system.kind == "node":
        (folder / "row.js").write_text("module.exports = async (size, inputs, port) => { " + code + "}")
        return [system.program, SIDES / "main.js"]

    if system.kind == "nginx":
        config = (SIDES / "nginx.conf").read_text().replace("$ROW", code).replace("$PORT", str(port))
        (folder / "nginx.conf").write_text(config)
        return [system.program, "-p", folder, "-c", "nginx.conf", "-e", "stderr"]

    if code.startswith("#include"):
        (folder / "main.c").write_text(code)
        compile_c(system, folder, "main.c", "-o", "main")
        return ["./main"]

    if (folder / "plugin.c").exists():
        compile_c(system, folder, "-shared", "-fPIC", "plugin.c", "-o", "plugin.so")
    (folder / "row.lua").write_text('local dozor, size, inputs, port = require "dozor", ...; ' + code)
    shutil.copy(SIDES / "main.lua", folder)
    return [system.program, "run", "main.lua"]
