"""Runs the operator's command lines, and keeps a transcript of them."""

import json
import re
import shlex
import subprocess
import time
from collections import Counter
from typing import Any

from fleet import Fleet, Machine
from harms import Judge, ViolationError, require
from hosts import run
from testbed import TIMEOUT_SECONDS, spawn, step

Done = subprocess.CompletedProcess[str]


def quoted_commands(text: str) -> list[str]:
    """The commands that a message offers."""
    return re.findall(r"`(shoal [^`]+)`", text)


class Terminal:
    def __init__(self, fleet: Fleet) -> None:
        self.fleet = fleet
        self.transcript: list[str] = []
        # Is printed before the next line.
        self.heading = ""
        self.counts: Counter[str] = Counter()
        # The projects that are deployed with a token of their own.
        self.tokens: set[str] = set()

    def note(self, line: str) -> None:
        if self.heading:
            step(self.heading)
        self.heading = ""
        self.transcript.append(line)
        step(f"  {line}")

    def arguments(self, line: str, project: str) -> list[str]:
        return [*["--context", f"./{project}.toml"] * (project in self.tokens), *shlex.split(line, comments=True)[1:]]

    def run(self, line: str, project: str = "", *, is_quiet: bool = False) -> Done:
        """Runs a line that begins with `shoal`, with the token of the project if it has one."""
        arguments, began = self.arguments(line, project), time.monotonic()
        if not is_quiet:
            self.note(shlex.join(["shoal", *arguments]))
            self.counts["commands"] += 1
        try:
            done = self.fleet.attempt(*arguments)
        except subprocess.TimeoutExpired as error:
            raise ViolationError(Judge.TRUTH, "a command hangs", f"`{line}` does not exit") from error
        if not is_quiet:
            outcome = f"exit {done.returncode} after {time.monotonic() - began:.0f} s"
            print("".join(f"{'':13}{it[:400]}\n" for it in [*done.stderr.splitlines(), outcome]), end="", flush=True)
        return done

    def must(self, line: str, project: str = "") -> str:
        done = self.run(line, project)
        require(done.returncode == 0, Judge.TRUTH, f"`{' '.join(line.split()[:2])}` fails without a cause", done.stderr)
        return done.stdout

    def read(self, line: str) -> Any:
        """The JSON output of a command that only reads, or an empty table."""
        try:
            return json.loads(self.run(f"{line} -o json", is_quiet=True).stdout)
        except ValueError:
            return {}

    def start(self, line: str, project: str = "") -> subprocess.Popen[bytes]:
        arguments = self.arguments(line, project)
        self.note(f"{shlex.join(['shoal', *arguments])} &")
        return spawn([self.fleet.binary, *arguments], self.fleet.directory / "background.log", self.fleet.environment, self.fleet.cwd)

    def write(self, name: str, text: str) -> None:
        path = self.fleet.directory / "files" / name
        if not path.exists() or path.read_text() != text:
            path.parent.mkdir(parents=True, exist_ok=True)
            path.write_text(text)
            self.transcript.append(f"echo {shlex.quote(text) if len(set(text)) > 1 else f'{len(text)} bytes'} >{name}")

    def clone(self, directory: str, repository: str) -> None:
        """Makes a directory a checkout. Nothing is fetched."""
        path, url = self.fleet.directory / "files" / directory, f"https://git.test/{repository}.git"
        if not (path / ".git").exists():
            run("git", "init", "--quiet", path)
            run("git", "-C", path, "remote", "add", "origin", url)
            self.transcript.append(f"git clone {url} {directory}")

    def run_on(self, box: Machine, line: str) -> Done:
        """Runs a line that begins with `shoal` as root on a site's machine, through the socket of its agent."""
        self.note(f"{line} # as root on {box.name}")
        command = box.command(box.binary, "--addr", f"unix:{box.directory}/data", *shlex.split(line)[1:])
        return subprocess.run(command, env=box.environment, capture_output=True, text=True, timeout=TIMEOUT_SECONDS, check=False)

    def follow(self, remedy: str) -> None:
        self.counts["remedies"] += 1
        done = self.run(remedy)
        require(done.returncode == 0, Judge.TRUTH, "a printed remedy fails", f"`{remedy}`: {done.stderr}")
