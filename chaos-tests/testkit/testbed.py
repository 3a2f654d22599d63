"""Starts, awaits and kills the processes of the Python suites. Their scripts put this directory in PYTHONPATH."""

import contextlib
import http.client
import json
import os
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Callable, Iterator, Mapping, Sequence
from pathlib import Path
from typing import TypeVar

T = TypeVar("T")

TIMEOUT_SECONDS = 180


class CheckError(Exception):
    """A command failed, or the cluster is not in the expected state."""


def check(holds: object, problem: str) -> None:
    if not holds:
        raise CheckError(problem)


def step(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


def until(
    what: str,
    probe: Callable[[], T],
    seconds: float = TIMEOUT_SECONDS,
    pause: float = 0.1,
    tolerate: tuple[type[Exception], ...] = (CheckError,),
) -> T:
    """Polls until the probe returns a true value. An exception in `tolerate` counts as false."""
    deadline = time.monotonic() + seconds
    while True:
        try:
            if value := probe():
                return value
            last = repr(value)
        except tolerate as error:
            last = str(error)
        check(time.monotonic() < deadline, f"timed out waiting until {what}: {last}")
        time.sleep(pause)


def spawn(
    command: Sequence[str | Path], log: Path, env: Mapping[str, str] | None = None, cwd: Path | None = None
) -> subprocess.Popen[bytes]:
    """Starts a process that appends its output to a log."""
    with log.open("ab") as output:
        return subprocess.Popen(command, cwd=cwd, env=env, stdin=subprocess.DEVNULL, stdout=output, stderr=output)


def request(
    connection: http.client.HTTPConnection,
    method: str,
    path: str,
    body: object = None,
    headers: Mapping[str, str] | None = None,
) -> bytes:
    """Sends `body` as JSON and closes the connection. Returns a successful response, or raises `CheckError`."""
    text = None if body is None else json.dumps(body)
    try:
        with contextlib.closing(connection):
            connection.request(method, path, text, {"Content-Type": "application/json", **(headers or {})})
            response = connection.getresponse()
            content = response.read()
    except (OSError, http.client.HTTPException) as error:
        raise CheckError(f"{method} {path}: {error!r}") from error
    check(response.status < 300, f"{method} {path}: {response.status} {content[:500]!r}")
    return content


@contextlib.contextmanager
def workspace(suite: str, parent: str | Path | None = None) -> Iterator[Path]:
    """A new directory, which stays after a failure. SIGTERM counts as a failure, and unwinds the stack."""
    directory = Path(tempfile.mkdtemp(prefix=f"shoal-{suite}-", dir=parent)).resolve()
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    step(f"data and logs are in {directory}")
    yield directory
    shutil.rmtree(directory)


def kill_all_in(directory: Path) -> None:
    """Kills the keepers and tasks below a directory, which outlive their agent."""
    for process in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(OSError):
            arguments = (process / "cmdline").read_bytes().split(b"\0")
            paths = [(process / "cwd").readlink(), *(Path(os.fsdecode(a)) for a in arguments)]
            if any(directory in path.parents for path in paths):
                os.kill(int(process.name), signal.SIGKILL)
