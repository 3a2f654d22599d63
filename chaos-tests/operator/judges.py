"""Compares what the clients have seen during a step with what the step asked for and what Shoal has said."""

import itertools
import re
import time
from collections.abc import Callable, Iterable, Set
from typing import Any

from clients import Clients, Facts, Projects
from harms import Announcement, Harm, Judge, Kind, ViolationError, is_excused, keys_of, require
from terminal import Terminal
from truth import LIMIT_SECONDS

# How long a service may take to answer again, after a command and after the end of a fault.
CHANGE_SECONDS, RECOVERY_SECONDS = 60, 150
# How long a person watches a problem before following its remedy.
PATIENCE_SECONDS = 8
POLL_SECONDS = 0.7
# Conditions that record a past event, and so outlast its repair.
RECORDS = {"rollout_failed", "project_incomplete", "volume_writes_lost", "volume_diverged"}
RECORDS |= {"volume_loss_unacknowledged"}
# The beginnings of the remedies that the operator follows without a second thought.
REPAIRS = ("shoal restart ", "shoal volumes restore ", "shoal volumes snapshot ", "shoal volumes remove ", "shoal force-leave ")
INSPECTIONS = ("shoal why ", "shoal logs ", "shoal status ", "shoal get ", "shoal site status ", "shoal volumes snapshots ")


class Judges:
    """One is created for each step. Between two steps, every client is served and status is clear."""

    def __init__(self, clients: Clients, terminal: Terminal) -> None:
        self.clients, self.terminal = clients, terminal
        self.first = clients.facts
        # The harms that the step has asked for or consented to, and the outages that Shoal has announced.
        self.excused: set[Harm] = set()
        # For a database that may return to a snapshot, the time before which it must keep its rows.
        self.durable: dict[str, float] = {}
        # The services whose processes may be replaced.
        self.replaceable: set[str] = set()
        self.has_lost_machine = False
        self.has_fault = self.had_fault = False
        # After a failed change, Shoal compares the next one with a definition that the clients have never used.
        self.is_half_done = False
        self._followed: set[str] = set()

    def safety(self) -> None:
        """Data, Access, and the part of Truth that runs in the background."""
        for harm, evidence in list(self.clients.incidents.items()):
            floor = self.durable.get(harm.service)
            if harm.kind == Kind.LOST and floor is not None:
                gap = floor - self.clients.oldest_lost.get(harm.service, floor)
                require(gap <= 0, Judge.DATA, "a write from before the snapshot is lost", f"{harm.service}, {gap:.1f} s older")
            elif harm not in self.excused:
                raise ViolationError(harm.judge, harm.kind, f"{harm}, without consent: {evidence}")
        violations = sorted(self.clients.truth.violations)
        require(not violations, Judge.TRUTH, "status disagrees with a client", f"{violations}: {self.clients.truth.problems}")

    def watch(self, seconds: float = 0) -> Facts:
        """Judges the clients' incidents for some seconds, and then returns a new round of their requests."""
        deadline = time.monotonic() + seconds
        while (left := deadline - time.monotonic()) > 0:
            time.sleep(min(left, POLL_SECONDS))
            self.safety()
        facts = self.clients.fresh()
        self.safety()
        return facts

    def unexcused(self, facts: Facts, also: Set[Harm] = frozenset()) -> dict[Harm, str]:
        excused = self.excused | also
        return {} if self.has_fault else {harm: it for harm, it in facts.failing.items() if not is_excused(harm, excused)}

    def service(self, also: Set[Harm] = frozenset()) -> Facts:
        """Waits until every client is served, apart from the excused ones."""
        deadline = time.monotonic() + (RECOVERY_SECONDS if self.had_fault else CHANGE_SECONDS)
        while failing := self.unexcused(facts := self.watch(), also):
            if time.monotonic() > deadline:
                self.fail(failing)
            time.sleep(POLL_SECONDS)
        return facts

    def until(self, holds: Callable[[Facts], object], judge: Judge, rule: str, evidence: object) -> None:
        """Keeps judging the incidents while it waits."""
        deadline = time.monotonic() + CHANGE_SECONDS
        while not holds(self.watch(POLL_SECONDS)):
            require(time.monotonic() < deadline, judge, rule, evidence)

    def fail(self, failing: dict[Harm, str]) -> None:
        evidence = "; ".join(f"{harm} ({it})" for harm, it in sorted(failing.items()))
        pages = [it.get("/") for it in self.clients.facts.processes if Harm(Kind.STALE, it.key) in failing]
        problems = [it["message"] for it in self.clients.truth.problems]
        raise ViolationError(Judge.SERVICE, min(failing).kind, f"{evidence}{f'; pages: {pages}' * bool(pages)}; status: {problems}")

    def announcements(self, announcements: Iterable[Announcement], models: Iterable[Projects]) -> None:
        """Waits until each certain harm has occurred, to the clients from before the change or to those after it."""
        deadline, models = time.monotonic() + LIMIT_SECONDS, list(models)
        services = [it for model in models for project in model.values() for it in project.services.values()]
        protected = list({it for it in services if it.is_protected})
        pending = [it for it in announcements if it.is_certain]
        while pending:
            seen = [self.clients.observe(it) for it in models]
            exposed = self.clients.scan(protected)
            tested = {it for facts in seen for it in facts.tested} | {Harm(Kind.EXPOSED, it.key) for it in protected}
            tested |= {Harm(kind, key) for key, rows in self.clients.acknowledged.items() if rows for kind in (Kind.LOST, Kind.WRITERS)}
            occurred = {*exposed, *self.clients.incidents, *(it for facts in seen for it in facts.failing)}
            # A route that serves nobody cannot show whether it is protected.
            tested -= {Harm(Kind.EXPOSED, it.service) for it in seen[-1].failing if it.kind == Kind.ROUTE}
            if pending := [it for it in pending if it.is_refuted(tested, occurred)]:
                require(time.monotonic() < deadline, Judge.TRUTH, "an announced harm does not occur", pending[0].text)
                self.watch(POLL_SECONDS)

    def access(self) -> bool:
        """Returns whether a page is exposed, with consent."""
        exposed = self.clients.scan(self.clients.protected)
        self.clients.incidents |= exposed
        self.safety()
        return bool(exposed)

    def protections(self, before: Projects, after: Projects) -> None:
        """A route that was protected opens only with consent, even if the file has lost the key."""
        now_open = {it.key for own in after.values() for it in own.servers() if it.route and not it.guard}
        opened = [it for own in before.values() for it in own.servers() if it.is_protected and it.key in now_open]
        exposed = sorted(str(it) for it in self.clients.scan(opened) if it not in self.excused) if opened else []
        require(not exposed, Judge.ACCESS, "a route loses its protection without consent", exposed)

    def problems(self) -> list[dict[str, Any]]:
        status = self.terminal.read("shoal status")
        return list(status.get("problems", [{"condition": "status_failed"}]))

    def truth(self) -> None:
        """Waits until status names every failure, and tries the commands that it offers for a closer look."""
        while any(not it.is_served and it.explained < it.since for it in self.clients.truth.witnesses):
            self.watch(POLL_SECONDS)
        if not self.has_fault and self.clients.facts.failing:
            self.follow([it for it in self.problems() if it["condition"] not in RECORDS], INSPECTIONS)

    def follow(self, problems: list[dict[str, Any]], kinds: tuple[str, ...]) -> None:
        remedies = {it.get("next") or "" for it in problems}
        # An empty start is the last resort for a volume whose machine is gone.
        if self.has_lost_machine and not any(it.startswith("shoal volumes restore") for it in remedies):
            offers = [re.search(r"the volume (\S+) .*`shoal volumes remove`", it.get("message", "")) for it in problems]
            remedies |= {f"shoal volumes remove {it[1]}" for it in offers if it}
        for remedy in sorted(remedies - self._followed):
            if remedy.startswith(kinds):
                self._followed.add(remedy)
                # These commands ask for an older or an empty volume.
                if remedy.startswith(("shoal volumes restore ", "shoal volumes remove ")):
                    name, projects = remedy.split()[3], self.clients.projects.values()
                    self.excused |= {Harm(Kind.LOST, it) for it in keys_of("service", name, projects) or keys_of("volume", name, projects)}
                self.terminal.follow(remedy)
                if remedy.startswith("shoal restart"):
                    self.replaceable |= {it.key for it in self.first.processes}
                # A repair can mend several problems.
                if kinds == REPAIRS:
                    return

    def settle(self) -> Facts:
        """Waits until every client is served, each database has taken a write, and status is clear."""
        began = served = time.monotonic()
        limit = RECOVERY_SECONDS if self.had_fault else CHANGE_SECONDS
        for pause in itertools.chain([0.0], itertools.repeat(POLL_SECONDS)):
            facts = self.watch(pause)
            now, problems = time.monotonic(), [it for it in self.problems() if it["condition"] not in RECORDS]
            # A harm that had no excuse must pass without a remedy.
            if now - began > PATIENCE_SECONDS and (self.had_fault or self.excused or not facts.failing):
                self.follow(problems, REPAIRS)
            if facts.failing:
                served = now
                if now - began > limit:
                    self.fail(facts.failing)
                continue
            require(not problems or now - served < LIMIT_SECONDS, Judge.TRUTH, "a problem outlasts the repair", problems)
            deployments = self.terminal.read("shoal deployments").get("deployments")
            require(not deployments or now - served < limit, Judge.SERVICE, "a deployment does not end", deployments)
            unwritten = [it.key for it in facts.processes if it.key.endswith("/db") and not self.clients.acknowledged.get(it.key)]
            require(not unwritten or now - served < limit, Judge.SERVICE, "a database takes no write", unwritten)
            if not (problems or deployments or unwritten):
                break
        return facts

    def conclude(self) -> None:
        """The verdict at the end of a step."""
        facts = self.settle()
        for key in {it.service for it in self.clients.incidents if it.kind == Kind.LOST}:
            self.clients.accept_loss(key)
        self.safety()
        self.clients.incidents.clear()
        self.excused.clear()
        self.access()
        replaced = {it.key for it in self.first.processes if it not in facts.processes} - self.replaceable
        require(self.had_fault or not replaced, Judge.REPETITION, "an unchanged service was restarted", sorted(replaced))
