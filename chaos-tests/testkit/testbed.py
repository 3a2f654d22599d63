"""Starts, awaits and kills the processes of the Python suites. Their scripts put this directory in PYTHONPATH."""

import contextlib
import os
import signal
import subprocess
import time
from collections.abc import Callable, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

TIMEOUT_SECONDS = 180


class CheckError(Exception):
    """A command failed, or the cluster is not in the expected state."""


def check(holds: object, problem: str) -> None:
    if not holds:
        raise CheckError(problem)


def until(what: str, probe: Callable[[], T], seconds: float = TIMEOUT_SECONDS, pause: float = 0.1) -> T:
    """Polls until the probe returns a true value. A `CheckError` counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if value := probe():
                return value
            last = repr(value)
        except CheckError as error:
            last = str(error)
        check(time.monotonic() < deadline, f"timed out waiting until {what}: {last}")
        time.sleep(pause)


def spawn(
    command: Sequence[str | Path], log: Path, env: Mapping[str, str] | None = None, cwd: Path | None = None
) -> subprocess.Popen[bytes]:
    """Starts a process that appends its output to a log."""
    with log.open("ab") as output:
        return subprocess.Popen(command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def start_dev(
    shoal: str | Path, flags: Sequence[str | Path], log: Path, env: Mapping[str, str]
) -> subprocess.Popen[bytes]:
    """Starts `shoal dev` and waits until it announces its API."""
    log.write_text("")
    dev = spawn([shoal, "dev", *flags], log, env)
    until(f"{log} announces the API", lambda: "\napi " in log.read_text() or dev.poll() is not None, 60)
    check(dev.poll() is None, f"the cluster did not start:\n{log.read_text()}")
    return dev


def kill_all_in(directory: Path) -> None:
    """Kills the keepers and tasks below a directory, which outlive their agent."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            arguments = (process / "cmdline").read_bytes().split(b"\0")
            paths = [(process / "cwd").readlink(), *(Path(os.fsdecode(a)) for a in arguments)]
            if any(directory in path.parents for path in paths):
                os.kill(int(process.name), signal.SIGKILL)
