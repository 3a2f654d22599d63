"""Generates experiments from a seed."""

import random
from collections.abc import Iterator
from dataclasses import dataclass, field
from typing import Any

from nodes import AGENTS, MASTERS, NEVER_KILLED, SITE, SITE_AGENTS

SERVICES = ["web", "worker", "till"]
# The published port of `till` on the first agent of the site.
SITE_URL = "http://127.0.1.1:8080/"
# Faults up to this many seconds must not delay the scheduled job by more than its `max_lateness`.
SHORT = 10

Fault = dict[str, Any]


@dataclass
class Scenario:
    """Faults that are active at the same time."""

    faults: list[Fault]
    kills_client: bool = False
    probes: list[dict[str, Any]] = field(default_factory=list)

    def title(self) -> str:
        title = " + ".join(f"{it['action']} {it['target']} {it['duration']}" for it in self.faults)
        return title + (", client killed" if self.kills_client else "")

    def experiment(self) -> dict[str, Any]:
        probes: list[dict[str, Any]] = [{"service": service} for service in SERVICES]
        probes += [{"invariants": True}, *self.probes]
        if max(map(seconds, self.faults)) <= SHORT:
            probes.append({"job": "tick", "max_lateness": "30s"})
        steps = [{"fault": fault, "background": True} for fault in self.faults]
        return {"title": self.title(), "recover_within": "2m", "steady_state": probes, "step": steps}


def seconds(fault: Fault) -> int:
    return int(fault["duration"].removesuffix("s"))


class Generator:
    def __init__(self, seed: int, has_delay: bool) -> None:
        self._random = random.Random(seed)
        self._network = ["partition", "loss"] + ["delay"] * has_delay

    def __iter__(self) -> Iterator[Scenario]:
        """Each round has every kind of fault, in a new order."""
        while True:
            scenarios = [*self._single(), *self._concurrent(), *self._beyond_the_limit(), *self._long()]
            self._random.shuffle(scenarios)
            yield from scenarios

    def _fault(self, action: str, target: str, duration: int = 0, **keys: object) -> Fault:
        pick = self._random.choice
        duration = 1 if action == "kill" else duration or pick([1, 1, 2, 2, 3, 3, 4, 5, 7, SHORT])
        options: dict[str, Fault] = {
            "partition": {"direction": pick(["both", "both", "in", "out"])},
            "loss": {"loss": pick([10, 30, 60])},
            "delay": {"latency": pick(["50ms", "300ms"])},
            "memory": {"size": "16MiB"},
            "disk": {"size": "8MiB"},
        }
        fault = {"action": action, "target": target, "duration": f"{duration}s", "seed": self._random.getrandbits(31)}
        return fault | options.get(action, {}) | keys

    def _on_tasks(self, action: str) -> Fault:
        # Only `worker` has a CPU limit, which keeps the test light.
        return self._fault(action, "tasks", service="worker" if action == "cpu" else self._random.choice(SERVICES))

    def _on_one(self, action: str, target: str, nodes: list[str], duration: int = 0) -> Fault:
        nodes = [node for node in nodes if action != "kill" or node not in NEVER_KILLED]
        return self._fault(action, target, duration, nodes=nodes, count=1)

    def _single(self) -> Iterator[Scenario]:
        for action in ["kill", "pause", "cpu", "memory", "disk"]:
            yield Scenario([self._on_tasks(action)])
        for action in ["kill", "pause", *self._network]:
            yield Scenario([self._on_one(action, "followers", MASTERS)])
            yield Scenario([self._on_one(action, "leader", MASTERS)])
        for action in ["kill", "pause", "outage", *self._network]:
            yield Scenario([self._on_one(action, "agents", AGENTS)])
            yield Scenario([self._on_one(action, "agents", SITE_AGENTS)])
        abandoned = [self._fault(action, "tasks", 4, service="worker") for action in ["pause", "cpu", "disk"]]
        abandoned += [self._on_one(action, "agents", AGENTS, 4) for action in ["pause", "outage", "partition"]]
        abandoned += [self._on_one(action, "leader", MASTERS, 4) for action in ["pause", "partition"]]
        for fault in self._random.sample(abandoned, 3):
            yield Scenario([fault], kills_client=True)

    def _concurrent(self) -> Iterator[Scenario]:
        """The fault on a master is last, because an injection needs a leader. The limit refuses some of these."""
        pick = self._random.choice
        for _ in range(10):
            on_agents = ["kill", "pause", "outage", *self._network]
            faults = [
                self._fault(pick(["kill", "pause", "memory", "disk"]), "tasks", service="worker"),
                self._on_one(pick(on_agents), "agents", AGENTS),
                self._on_one(pick(on_agents), "agents", SITE_AGENTS),
            ]
            faults = self._random.sample(faults, pick([1, 2, 2, 3]))
            on_master = self._on_one(pick(["pause", *self._network]), pick(["leader", "followers"]), MASTERS)
            yield Scenario([*faults, on_master])

    def _cut_site(self, duration: int = 0) -> Fault:
        return self._fault("partition", "sites", duration, site=SITE, peers=["masters"], override_limit=True)

    def _beyond_the_limit(self) -> Iterator[Scenario]:
        yield Scenario([self._cut_site()], probes=[{"http": SITE_URL}])
        for action in ["pause", "partition"]:
            yield Scenario([self._fault(action, "masters", count=2, override_limit=True)])
        yield Scenario([self._fault("kill", "masters", nodes=MASTERS[1:], override_limit=True)])

    def _long(self) -> Iterator[Scenario]:
        """Long enough for the masters to replace instances, and for a standby to take over."""
        pick = self._random.choice
        lost = self._on_one(pick(["outage", "partition", "pause"]), "agents", AGENTS, 40)
        yield Scenario([lost | {"service": "web"}])
        yield Scenario([self._on_one("outage", "agents", SITE_AGENTS[1:], 25), self._cut_site(pick([20, 35]))])
