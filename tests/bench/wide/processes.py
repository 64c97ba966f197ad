"""Runs OS processes, and reads their CPU time and memory from Linux."""
import contextlib
import os
import re
import signal
import socket
import subprocess
import time
from pathlib import Path

WITH_POSTGRES = Path(__file__).resolve().parents[2] / "support/with_postgres.sh"
SKIPPED = 77  # the exit code of that script if there is no PostgreSQL


class Failure(Exception):
    """A side cannot run its row."""


class Missing(Exception):
    """A program that a row needs is not installed."""


def output(*command, **options) -> str:
    done = subprocess.run(command, capture_output=True, text=True, **options)
    if done.returncode:
        raise Failure(f"{os.path.basename(command[0])}: {(done.stderr + done.stdout).strip()[-400:]}")
    return done.stdout.strip()


def free_port() -> int:
    with socket.socket() as probe:
        probe.bind(("127.0.0.1", 0))
        return probe.getsockname()[1]


def family(pid: int) -> list[int]:
    """The process and its descendants. Any of them may exit at any time, so their readers ignore errors."""
    found = [pid]
    with contextlib.suppress(OSError):
        for thread in os.listdir(f"/proc/{pid}/task"):
            with contextlib.suppress(OSError):
                for child in Path(f"/proc/{pid}/task/{thread}/children").read_text().split():
                    found += family(int(child))
    return found


def cpu_seconds(root: int) -> float:
    """The CPU time of all threads of the family, including the children that have exited."""
    total = 0.0
    for pid in family(root):
        with contextlib.suppress(OSError):
            total += time.clock_gettime((~pid << 3) | 2)  # the clock that clock_getcpuclockid(3) returns
            cutime, cstime = Path(f"/proc/{pid}/stat").read_text().rpartition(")")[2].split()[13:15]
            total += (int(cutime) + int(cstime)) / os.sysconf("SC_CLK_TCK")
    return total


def memory_bytes(root: int, field: str) -> int:
    """The sum of a field of /proc/PID/status over the family."""
    total = 0
    for pid in family(root):
        with contextlib.suppress(OSError):
            match = re.search(field + r":\s*(\d+)", Path(f"/proc/{pid}/status").read_text())
            total += int(match[1]) << 10 if match else 0
    return total


def kill_family(process: subprocess.Popen) -> None:
    for pid in family(process.pid) if process.poll() is None else []:
        with contextlib.suppress(ProcessLookupError):
            os.kill(pid, signal.SIGKILL)
    process.wait()


class Postgres:
    """A new server with the default settings. It stops when its script's standard input is closed."""

    def __init__(self) -> None:
        self.script = subprocess.Popen([WITH_POSTGRES, "sh", "-c", 'echo "$POSTGRES"; cat'], text=True,
                                       stdin=subprocess.PIPE, stdout=subprocess.PIPE, start_new_session=True)
        self.url = self.script.stdout.readline().strip()
        if not self.url.startswith("postgresql:"):
            is_missing = self.script.wait() == SKIPPED
            raise Missing("PostgreSQL is not installed") if is_missing else Failure("PostgreSQL did not start")

        folder = Path(self.url.partition("host=")[2])
        self.pid = int((folder / "data/postmaster.pid").read_text().split()[0])

    def stop(self) -> None:
        self.script.communicate()
