"""Reads the code blocks of one section of a guide, so that the test runs what a reader types."""

import os
import re
import subprocess
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed import check, step

REPOSITORY = Path(__file__).resolve().parents[2]
INSTALLS = (REPOSITORY / os.environ.get("CARGO_TARGET_DIR", "target") / "frameworks").resolve()
COMMAND_SECONDS = 300


@dataclass(frozen=True)
class Command:
    """A command after `$ `, and its standard output, in which `…` matches any text."""

    text: str
    output: str

    def run(self, directory: Path, environment: Mapping[str, str], prefix: Sequence[str | Path] = ()) -> str:
        """Checks the exit status and the output. Returns the standard error."""
        done = subprocess.run(
            [*prefix, "bash", "-c", self.text],
            cwd=directory,
            env=environment,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=COMMAND_SECONDS,
        )
        pattern = re.escape(self.output).replace("…\\\n", "…").replace("…", ".*")
        matches = re.fullmatch(pattern, done.stdout, re.DOTALL)
        check(done.returncode == 0 and matches, f"{self.text}: status {done.returncode}\n{done.stdout}{done.stderr}")
        return done.stderr


class Section:
    """The blocks under a second-level heading. A fence says `text install`, `LANGUAGE file=NAME` or `text`."""

    def __init__(self, page: str, heading: str) -> None:
        text = (REPOSITORY / "docs/how-to" / page).read_text()
        body = text.partition(f"\n## {heading}\n")[2].partition("\n## ")[0]
        check(body, f"{page} has no section {heading}")
        self.blocks: list[tuple[str, str]] = re.findall(r"^```(.+)\n((?s:.*?))^```$", body, re.MULTILINE)

    def install(self, name: str) -> None:
        """Fills /opt/NAME in `INSTALLS`, unless the same commands have done so before."""
        script = dict(self.blocks)["text install"]
        stamp = INSTALLS / f"{name}.stamp"
        if stamp.exists() and stamp.read_text() == script:
            return
        step(f"installing {name} in {INSTALLS}")
        INSTALLS.mkdir(parents=True, exist_ok=True)
        stamp.unlink(missing_ok=True)
        prepare = f'umask 022; mount --bind "$0" /opt; rm -rf /opt/{name}\n'
        # Tasks run as `nobody`, which cannot execute a Python in root's home directory.
        python = {"PATH": f"/usr/bin:{os.environ['PATH']}", "SHOAL_PYTHON": "/usr/bin/python3"}
        subprocess.run(
            ["unshare", "--mount", "bash", "-ec", prepare + script, INSTALLS],
            cwd=REPOSITORY,
            env=os.environ | python | {"PIP_QUIET": "1", "PIP_DISABLE_PIP_VERSION_CHECK": "1"},
            check=True,
        )
        stamp.write_text(script)

    def save_files(self, directory: Path) -> None:
        for fence, content in self.blocks:
            if name := fence.partition(" file=")[2]:
                (directory / name).write_text(content)

    def commands(self) -> list[Command]:
        transcript = "".join(content for fence, content in self.blocks if fence == "text")
        found = re.findall(r"^\$ (.*(?:\n> .*)*)\n((?:(?!\$ ).*\n)*)", transcript, re.MULTILINE)
        return [Command(text.replace("\n> ", "\n"), output) for text, output in found]
