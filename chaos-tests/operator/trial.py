"""One run: a cluster from a seed, and its steps until the first violation."""

import json
import time
import traceback
from collections.abc import Iterator
from dataclasses import asdict, dataclass, field
from pathlib import Path

import steps_data
import steps_jobs
import steps_machines
import steps_projects
from draws import Draws, InapplicableError
from driver import STEPS, Operator
from files import IMAGE, IMAGE_WITH_VOLUME
from fleet import Fleet
from harms import ViolationError
from testbed import step
from truth import Truth

# Importing a module adds its steps.
MODULES = steps_data, steps_jobs, steps_machines, steps_projects

Candidates = Iterator[tuple[int, list[str]]]


@dataclass
class Taken:
    number: int
    kind: str
    seconds: float = 0
    transcript: list[str] = field(default_factory=list)

    def __str__(self) -> str:
        return f"{self.number}:{self.kind}"


@dataclass
class Result:
    seed: int
    steps: list[Taken] = field(default_factory=list)
    counts: dict[str, int] = field(default_factory=dict)
    # Both are empty if the run has passed.
    rule: str = ""
    evidence: str = ""

    def save(self, file: Path) -> None:
        file.write_text(json.dumps(asdict(self)))

    @staticmethod
    def load(file: Path) -> "Result":
        fields = json.loads(file.read_text())
        return Result(**fields | {"steps": [Taken(**it) for it in fields["steps"]]})


def candidates(seed: int, count: int, named: list[str], skipped: list[str]) -> Candidates:
    """The number of each step, and the kinds of which it takes the first that applies."""
    for index, word in enumerate(named, 1):
        number, _, kind = word.rpartition(":")
        yield int(number or index), [kind]
    for index in range(len(named) + 1, count + 1):
        weights = {name: weight for name, (_, weight) in STEPS.items() if name not in skipped}
        yield index, ["create"] * (index <= 2) + Draws(f"{seed}/{index}").order("kind", weights)


def take(op: Operator, result: Result, number: int, kinds: list[str]) -> None:
    for kind in kinds:
        taken, began = Taken(number, kind), time.monotonic()
        op.begin(number, Draws(f"{result.seed}/{number}/{kind}"))
        op.terminal.transcript = taken.transcript
        op.terminal.heading = f"step {taken}"
        result.steps.append(taken)
        try:
            STEPS[kind][0](op)
        except InapplicableError:
            if taken.transcript:
                raise
            result.steps.pop()
            continue
        op.judges.conclude()
        taken.seconds = round(time.monotonic() - began, 1)
        return


def keep_evidence(op: Operator) -> None:
    for name in "status", "tasks", "events":
        (op.fleet.directory / f"{name}.txt").write_text(op.fleet.attempt(name).stdout)


def run_seed(binary: Path, first_binary: Path, directory: Path, seed: int, steps: Candidates, avoided: set[str], hold: float) -> Result:
    """The cluster starts with `first_binary`, and its upgrades install `binary`."""
    result = Result(seed)
    with Fleet(first_binary, directory, Draws(str(seed))) as fleet, Truth(fleet) as truth:
        op = Operator(fleet, truth, binary, avoided)
        try:
            for line in f"shoal image load {IMAGE}.tar", f"shoal image load {IMAGE_WITH_VOLUME}.tar", "shoal ingress enable":
                op.terminal.must(line)
            if Draws(str(seed)).chance("labels", 0.5) and "--traefik-labels" in fleet.shoal("ingress", "enable", "--help"):
                op.terminal.must("shoal ingress enable --traefik-labels")
                op.translates_labels = True
            for number, kinds in steps:
                take(op, result, number, kinds)
        except ViolationError as violation:
            result.rule, result.evidence = violation.rule, str(violation)
        except Exception as error:
            traceback.print_exc()
            result.rule, result.evidence = f"a step cannot be completed: {type(error).__name__}", repr(error)
        if result.rule:
            step(f"FAILED {result.evidence}")
            keep_evidence(op)
            time.sleep(hold)
        op.clients.stop()
        truth.violations.clear()
        result.counts = {**op.terminal.counts, "writes": op.clients.writes}
    return result
