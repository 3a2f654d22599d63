"""Clients that keep working during the faults, and check afterwards what the cluster acknowledged."""

import base64
import json
from collections import Counter
from dataclasses import dataclass
from pathlib import Path

from findings import Findings
from hosts import DevCluster
from nodes import MASTERS, READ_PATIENCE
from testbed import CheckError

# The writer cycles through this many secrets. Each keeps 10 versions, so the ledger stops growing.
SECRETS = 64
VERSIONS_KEPT = 10


@dataclass(frozen=True)
class Write:
    secret: str
    version: int
    value: str


class Writer:
    """Stores a counter in secrets, at each master in turn."""

    def __init__(self, cluster: DevCluster, findings: Findings) -> None:
        self._cluster = cluster
        self._findings = findings
        self.attempts = 0
        self.acknowledged: list[Write] = []
        self.verified = 0
        self.lost: set[Write] = set()

    def write(self) -> None:
        self.attempts += 1
        secret = f"soak-{self.attempts % SECRETS}"
        value = base64.b64encode(str(self.attempts).encode()).decode()
        master = MASTERS[self.attempts % len(MASTERS)]
        try:
            response = self._cluster.send("POST", f"/shoal/v1/secrets/{secret}/set", {"value": value}, master)
        except CheckError:
            return
        self.acknowledged.append(Write(secret, json.loads(response)["version"], value))

    def verify_new(self) -> None:
        for write in self.acknowledged[self.verified :]:
            self._verify(write)
            self.verified += 1

    def verify_retained(self) -> None:
        """Reads every version that the cluster still has to keep. Call it after the last write."""
        names = {write.secret for write in self.acknowledged}
        latest = {name: self._cluster.get(f"secrets/{name}", READ_PATIENCE)["version"] for name in names}
        for write in self.acknowledged:
            if write.version > latest[write.secret] - VERSIONS_KEPT:
                self._verify(write)

    def _verify(self, write: Write) -> None:
        try:
            found = self._cluster.get(f"secrets/{write.secret}?version={write.version}", seconds=10)["value"]
        except CheckError as error:
            found = str(error)
        if found != write.value and write not in self.lost:
            self.lost.add(write)
            self._findings.fail(f"acknowledged {write} is lost: found {found}")


class LaneClient:
    """Runs numbered tasks in the lane. Each task appends its number to a file."""

    def __init__(self, cluster: DevCluster, marks: Path) -> None:
        self._cluster = cluster
        self._marks = marks
        self.results: dict[int, str] = {}
        marks.touch()

    def submit(self) -> None:
        number = len(self.results)
        batch = {"command": ["sh", "-c", f'echo {number} >>"$0"', str(self._marks)], "wait_seconds": 5}
        master = MASTERS[number % len(MASTERS)]
        self.results[number] = "unknown"
        try:
            lines = self._cluster.send("POST", "/shoal/v1/lanes/quick/run", batch, master).splitlines()
        except CheckError:
            return
        for line in map(json.loads, lines):
            if line["type"] == "task":
                self.results[number] = "succeeded" if line.get("exit_code") == 0 else line["result"]

    def problems(self) -> list[str]:
        runs = Counter(map(int, self._marks.read_text().split()))
        allowed = {"succeeded": [1], "not_started": [0]}
        return [
            f"lane task {number} has the result `{result}`, and ran {runs[number]} times"
            for number, result in self.results.items()
            if runs[number] not in allowed.get(result, [0, 1])
        ]
