"""Checks that `shoal status` agrees with what clients see.

with Truth(cluster) as truth:
    shop = truth.witness("/shop/web", "/shop/db", "host2")
    shop.record(succeeded)  # after each request
    truth.repaired()        # after the last fault has been undone

A scenario fails if a client has failed for 45 s while status names no problem for its service, its agent or its site, or
if such a problem outlasts the repair by 45 s. A status that fails or reports a lost quorum is truthful.
"""

import json
import re
import subprocess
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from typing import Any, Self

from hosts import BaseCluster, run
from testbed import CheckError, check, until

LIMIT_SECONDS = 45
POLL_SECONDS = 2
# It describes an earlier deployment, so it neither explains an outage nor ends with one.
HISTORY = "rollout_failed"


def page(url: str) -> str:
    return run("curl", "--fail", "--silent", "--max-time", "5", url)


@dataclass
class Witness:
    """One client. `names` are its service, and the services, agents and sites on which that depends."""

    names: tuple[str, ...]
    is_served: bool = True
    # The first and the latest request with that result.
    since: float = 0
    latest: float = 0
    # When status last named a problem for it.
    explained: float = 0
    # When status last did not call its service down.
    up: float = 0

    def record(self, is_served: bool) -> None:
        now = time.monotonic()
        if is_served != self.is_served or now - self.latest > LIMIT_SECONDS:
            self.since = now
        self.is_served, self.latest = is_served, now

    def concerns(self, problem: dict[str, Any]) -> bool:
        words = [problem.get("object"), *(it["name"] for it in problem.get("objects", []))]
        if problem["kind"] not in ("service", "rollout", "job"):
            words += re.findall(r"[\w/-]+", problem["message"])
        return problem["condition"] != HISTORY and (problem["kind"] == "leader" or any(it in words for it in self.names))

    def unexplained_seconds(self) -> float:
        return 0 if self.is_served else self.latest - max(self.since, self.explained)


class Truth:
    def __init__(self, cluster: BaseCluster) -> None:
        self.cluster = cluster
        self.witnesses: list[Witness] = []
        self.problems: list[dict[str, Any]] = []
        self.violations: set[str] = set()
        self._polled = 0.0
        self._done = threading.Event()
        self._thread = threading.Thread(target=self._poll, daemon=True)

    def witness(self, *names: str) -> Witness:
        self.witnesses.append(Witness(names))
        return self.witnesses[-1]

    def client(self, request: Callable[[], object], *names: str) -> None:
        """Starts a client that repeats a request. It is served if the request returns a true value."""
        witness = self.witness(*names)

        def repeat() -> None:
            while not self._done.wait(POLL_SECONDS):
                try:
                    witness.record(bool(request()))
                except (CheckError, OSError):
                    witness.record(False)

        threading.Thread(target=repeat, daemon=True).start()

    def _status(self) -> list[dict[str, Any]]:
        try:
            return list(json.loads(self.cluster.attempt("status", "-o", "json").stdout)["problems"])
        except (ValueError, KeyError, subprocess.TimeoutExpired):
            return [{"kind": "leader", "condition": "status_failed", "message": "`shoal status` fails"}]

    def _poll(self) -> None:
        while not self._done.wait(POLL_SECONDS):
            began = time.monotonic()
            self.problems = self._status()
            for witness in self.witnesses:
                service, named = witness.names[0], list(filter(witness.concerns, self.problems))
                if named:
                    witness.explained = time.monotonic()
                if witness.unexplained_seconds() >= LIMIT_SECONDS:
                    self.violations.add(f"the client of {service} fails, and status names no problem for it")
                is_down = any((it["condition"], it.get("object")) == ("service_down", service) for it in named)
                if not is_down:
                    witness.up = began
                if witness.is_served and witness.latest - max(witness.since, witness.up) >= LIMIT_SECONDS:
                    self.violations.add(f"the client of {service} is served, and status calls it down")
            self._polled = began

    def named(self) -> list[dict[str, Any]]:
        """The current problems that concern a client."""
        return [it for it in self.problems if any(witness.concerns(it) for witness in self.witnesses)]

    def repaired(self) -> None:
        """Waits until all clients are served, and then until their problems have ended."""
        began = time.monotonic()
        until("all clients are served", lambda: all(it.is_served and it.latest > began for it in self.witnesses))
        served = time.monotonic()

        def is_clear() -> bool:
            check(not self.named(), f"these problems outlast the repair: {self.named()}")
            return self._polled > served

        until("status has no problem", is_clear, LIMIT_SECONDS)
        self.verify()

    def verify(self) -> None:
        check(self._thread.is_alive(), "status is no longer polled")
        check(not self.violations, "; ".join(sorted(self.violations)))

    def __enter__(self) -> Self:
        self._thread.start()
        return self

    def __exit__(self, error: object, *_: object) -> None:
        try:
            if error is None:
                self.verify()
        finally:
            self._done.set()
