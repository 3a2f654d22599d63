"""Measures from outside how long each effect of a fault lasts."""

import json
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

import host
from nodes import NODES
from findings import Findings

INTERVAL = 0.2
# How many seconds an effect may outlive the time limit of its fault.
GRACE = 1.0

PLAN, STOPPED, TABLE, WORKER, FILE = "plan file", "stopped process", "nft table", "stress worker", "disk filler"
# What must be visible while a fault with this action is active.
EVIDENCE = {
    "pause": STOPPED,
    "outage": STOPPED,
    "partition": TABLE,
    "loss": TABLE,
    "cpu": WORKER,
    "memory": WORKER,
    "disk": FILE,
}


@dataclass(frozen=True)
class Plan:
    """A fault on one node. The default stands for an effect that belongs to no fault."""

    key: str = ""
    fault: str = "no fault"
    seconds: float = 0
    sandboxes: tuple[Path, ...] = ()


@dataclass(frozen=True)
class Effect:
    kind: str
    subject: str
    plan: Plan


class Watcher:
    def __init__(self, data: Path, findings: Findings) -> None:
        self._data = data
        self._findings = findings
        self._plans: dict[str, Plan] = {}
        # The latest fault that paused a node, by pid, or a task, by session.
        self._paused: dict[int, Plan] = {}
        self._reported: set[Effect] = set()
        # The time limits that the current experiment asks for.
        self.requested: set[int] = set()
        # When each current effect was first seen.
        self.active: dict[Effect, float] = {}
        self.seen: Counter[str] = Counter()
        self.worst_overrun: dict[str, float] = {}

    def sample(self) -> None:
        """An effect existed from the end of its first sample to the start of its last, however slow the samples are."""
        before = time.monotonic()
        effects = set(self._effects())
        after = time.monotonic()
        self.seen.update(effect.kind for effect in effects if effect not in self.active)
        self.active = {effect: self.active.get(effect, after) for effect in effects}
        for effect, since in self.active.items():
            overrun = before - since - effect.plan.seconds
            self.worst_overrun[effect.kind] = max(overrun, self.worst_overrun.get(effect.kind, 0))
            if overrun > GRACE and effect not in self._reported:
                self._reported.add(effect)
                self._findings.fail(
                    f"{effect.kind} {effect.subject} of {effect.plan.fault} "
                    f"outlived its limit of {effect.plan.seconds:g} s by more than {GRACE:g} s"
                )

    def _effects(self) -> Iterator[Effect]:
        for node in NODES:
            for path in (self._data / node / "chaos").glob("*.json"):
                yield Effect(PLAN, f"{node}/{path.name}", self._plans.get(path.stem) or self._read(path))
        for key in host.chaos_tables():
            yield Effect(TABLE, key, self._plans.get(key, Plan()))
        # A filler stays under observation after its plan file is gone.
        for plan in {effect.plan for effect in self.active}:
            for sandbox in plan.sandboxes:
                for path in sandbox.glob(f".shoal-chaos-{plan.key}"):
                    yield Effect(FILE, str(path), plan)
        workers = {effect.subject: effect for effect in self.active if effect.kind == WORKER}
        for process in host.processes():
            pid = str(process.pid)
            if process.state == "T":
                yield Effect(STOPPED, pid, self._paused.get(process.pid) or self._paused.get(process.session, Plan()))
            elif process.subcommand() == "chaos-stress":
                guard = host.read(process.parent, "cmdline").rstrip("\0").rpartition("\0")[2]
                known = workers.get(pid)
                is_known = known is not None and known.plan != Plan()
                yield workers[pid] if is_known else Effect(WORKER, pid, self._plans.get(Path(guard).stem, Plan()))

    def _read(self, path: Path) -> Plan:
        try:
            content = json.loads(path.read_text())
        except (OSError, ValueError):
            # The node is still writing the file, or the guard has removed it.
            return Plan()
        order, tasks = content["order"], content["tasks"]
        seconds = order["duration"]["secs"] + order["duration"]["nanos"] / 1e9
        if seconds not in self.requested:
            self._findings.fail(f"{order['fault']} has a limit of {seconds:g} s, not one of {sorted(self.requested)}")
        plan = Plan(path.stem, order["fault"], seconds, tuple(Path(task["sandbox"]) for task in tasks))
        if order["effect"] in ("PauseNode", "Outage"):
            self._paused[content["node"]["pid"]] = plan
        elif order["effect"] == "PauseTasks":
            self._paused.update((task["leader"]["pid"], plan) for task in tasks)
        self._plans[plan.key] = plan
        return plan
