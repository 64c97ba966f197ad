"""One system in one row: its program, and perhaps a client or a command that drives it."""
import math
import os
import re
import shlex
import subprocess
import threading
import time
from pathlib import Path

import client
import processes
import systems
from processes import Failure
from rows import Row

MAX_MIB = 1000
MAX_SECONDS = 180  # in addition to the time for the rounds

ENVIRONMENT = {
    "DOZOR_STORE_FLUSH": "true",  # the rivals flush too, and so must an older build
    "ERL_FLAGS": "+sbwt none +sbwtdcpu none +sbwtdio none",  # OTP uses less CPU time without its busy waiting
    "ERL_CRASH_DUMP_SECONDS": "0",
    "NODE_NO_WARNINGS": "1",
    "NODE_PATH": systems.NODE_PATH,
    "no_proxy": "127.0.0.1",
}


class WrongResult(Failure):
    pass


class Side:
    def __init__(self, system: systems.System, row: Row, inputs: Path, upstream: str, rounds: int, round_s: float):
        self.system, self.row, self.rounds, self.round_s = system, row, rounds, round_s
        self.folder = inputs / system.name
        self.port = processes.free_port()
        self.env = os.environ | ENVIRONMENT | {
            system.kind.upper(): str(system.program),
            "BIN": str(system.program.resolve().parent),
            "INPUT": "none" if "client" in row.sections else row.headers.get("input", "none"),  # only the client needs them
            "INPUTS": str(inputs),
            "PORT": str(self.port),
            "PORT2": str(processes.free_port()),
            "SIZE": str(row.size),
            "UPSTREAM": upstream,
            "XDG_RUNTIME_DIR": str(self.folder),
        }

        self.program: subprocess.Popen | None = None
        self.postgres: processes.Postgres | None = None
        self.fault: Exception | None = None
        self.laps = 1  # in each round; a lap is one operation on each input
        self.times: list[float] = []  # the CPU seconds of one operation, for each round
        self.command_seconds = 0.0
        self.command_bytes = 0

    def split(self, line: str) -> list[str]:
        return [re.sub(r"\$(\w+)", lambda match: self.env[match[1]], word) for word in shlex.split(line)]

    # --- starting and stopping ---

    def start(self) -> None:
        sections, kind = self.row.sections, self.system.kind
        self.folder.mkdir(0o700)
        (self.folder / "behaviors").mkdir(0o700)
        for title, text in sections.items():
            if title.startswith("file "):
                (self.folder / title.removeprefix("file ")).write_text(text)

        if "postgres" in self.row.headers:
            self.postgres = processes.Postgres()
            self.env["POSTGRES"] = self.env["DOZOR_STORE"] = self.postgres.url

        if kind == "sqlite3":
            script = sections[kind].replace("$SIZE", self.env["SIZE"])
            processes.output(self.system.program, "state.db", input=script, cwd=self.folder)
        elif kind in sections:
            self.start_program(sections[kind])

        if "client" in sections:
            self.client = vars(client) | {"port": self.port, "size": self.row.size, "inputs": self.row.inputs}
            exec(sections["client"], self.client)

    def start_program(self, code: str) -> None:
        erl_flags = self.split(self.row.headers.get("erl_flags", ""))
        command = systems.prepare(self.system, code, self.folder, self.port, erl_flags)
        with open(self.folder / "log", "wb") as log:
            self.program = subprocess.Popen(command, cwd=self.folder, env=self.env, text=True, start_new_session=True,
                                            stdin=subprocess.PIPE, stdout=subprocess.PIPE, stderr=log)
        threading.Thread(target=self.watch, daemon=True).start()

        if self.system.kind == "nginx":
            client.wait_for_port(self.port)
        else:
            self.read_result()

    def watch(self) -> None:
        """Ends the program if it exceeds a limit."""
        end = time.monotonic() + MAX_SECONDS + 20 * self.rounds * self.round_s
        while self.program.poll() is None:
            if processes.memory_bytes(self.program.pid, "VmRSS") > MAX_MIB << 20:
                self.fail(Failure(f"used more than {MAX_MIB} MiB"))
            elif time.monotonic() > end:
                self.fail(Failure("took too long"))
            time.sleep(0.1)

    def fail(self, fault: Exception) -> None:
        self.fault = self.fault or fault
        if self.program:
            processes.kill_family(self.program)

    def stop(self) -> None:
        if self.program:
            processes.kill_family(self.program)
        if self.postgres:
            self.postgres.stop()

    def attempt(self, step) -> None:
        """Calls step(self), unless the side has failed."""
        try:
            if not self.fault:
                step(self)
        except (Failure, OSError, AssertionError, ValueError) as error:
            self.fail(error)

    # --- operations ---

    def read_result(self) -> float:
        for line in self.program.stdout:
            if line.startswith("= "):
                return float(line[2:])
        raise Failure((self.folder / "log").read_text(errors="replace")[-600:].strip() or "the program has ended")

    def run_command(self, line: str) -> int:
        """The first run also measures the command's memory. wait4 would report that of Python, which has forked it."""
        is_first = not self.command_bytes and os.path.exists("/usr/bin/time")
        command = (["/usr/bin/time", "-f%M", "-orss"] if is_first else []) + self.split(line)
        process = subprocess.Popen(command, cwd=self.folder, env=self.env, text=True,
                                   stdin=subprocess.DEVNULL, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        text = process.stdout.read()
        _, process.returncode, usage = os.wait4(process.pid, 0)
        if process.returncode:
            raise Failure(text[-400:])

        self.command_seconds += usage.ru_utime + usage.ru_stime
        if is_first:
            self.command_bytes = int((self.folder / "rss").read_text()) << 10
        return len(set(re.findall(self.row.headers["finds"], text)))

    def run_laps(self) -> float:
        """Returns the sum of the operations' results."""
        count = self.laps * len(self.row.inputs)
        if command := self.row.sections.get(self.system.kind + " command"):
            return sum(self.run_command(command) for _ in range(count))
        if "client" in self.row.sections:
            return sum(self.client["op"](data) for _ in range(self.laps) for data in self.row.inputs)

        print(count, file=self.program.stdin, flush=True)
        return self.read_result()

    # --- measuring ---

    def cpu_seconds(self) -> float:
        """Of the program, its child processes, its commands and its database. The client does not count."""
        return self.command_seconds + sum(processes.cpu_seconds(p.pid) for p in (self.program, self.postgres) if p)

    def peak_bytes(self) -> int:
        """Without PostgreSQL, each of whose processes would count the shared buffers."""
        return self.command_bytes + (processes.memory_bytes(self.program.pid, "VmHWM") if self.program else 0)

    def run_round(self) -> tuple[float, float]:
        """Checks the result, and returns the CPU time and the wall time."""
        cpu, wall = self.cpu_seconds(), time.monotonic()
        result = self.run_laps() / self.laps
        cpu, wall = self.cpu_seconds() - cpu, time.monotonic() - wall

        self.row.result = self.row.result or result
        if not result or result != self.row.result:
            raise WrongResult(f"wrong result: {result} for each lap, not {self.row.result}")
        return cpu, wall

    def warm_up(self) -> None:
        """Finds the number of laps that takes round_s of CPU time, or five times as much wall time."""
        self.run_round()  # what a side loads at its first operation must not end the warm-up
        while True:
            cpu, wall = self.run_round()
            share = max(cpu, wall / 5) / self.round_s
            if share > 0.4:
                self.laps = math.ceil(self.laps / share)
                return
            self.laps *= 4

    def measure(self) -> None:
        cpu, _ = self.run_round()
        self.times.append(cpu / self.laps / len(self.row.inputs) / self.row.batch())
