"""The harms that clients can see, the judge of each, and the harms that each of Shoal's findings announces."""

import itertools
import re
from collections.abc import Iterable, Set
from dataclasses import dataclass
from enum import StrEnum
from typing import Any

from projects import FINITE, Project, Service


class Judge(StrEnum):
    DATA = "Data"
    SERVICE = "Service"
    ACCESS = "Access"
    TRUTH = "Truth"
    REPETITION = "Repetition"


class Kind(StrEnum):
    LOST = "has lost acknowledged writes"
    WRITERS = "has two writers in one directory"
    SERVERS = "has two servers"
    DOWN = "lacks instances"
    STALE = "does not run as it was last applied"
    PORT = "does not answer at its port"
    ROUTE = "does not answer at its route"
    NEIGHBOUR = "does not answer its neighbour"
    EXPOSED = "serves a protected page without credentials"


@dataclass(frozen=True, order=True)
class Harm:
    """`service` and `client` are keys of services."""

    kind: Kind
    service: str
    client: str = ""

    @property
    def judge(self) -> Judge:
        is_data = self.kind in (Kind.LOST, Kind.WRITERS, Kind.SERVERS)
        return Judge.DATA if is_data else Judge.ACCESS if self.kind == Kind.EXPOSED else Judge.SERVICE

    def __str__(self) -> str:
        return f"{self.service} {self.kind} {self.client}".strip()


class ViolationError(Exception):
    """`rule` is the same in every run that shows this violation."""

    def __init__(self, judge: Judge, rule: str, evidence: str) -> None:
        super().__init__(f"{judge}: {evidence}")
        self.rule = f"{judge}: {rule}"


def require(holds: object, judge: Judge, rule: str, evidence: object = "") -> None:
    if not holds:
        raise ViolationError(judge, rule, f"{rule}: {evidence}")


def is_excused(harm: Harm, excused: Set[Harm]) -> bool:
    """A service that stops cannot answer, and neither can the routes that it authenticates."""
    stopped = {it.service for it in excused if it.kind == Kind.DOWN}
    project, _, role = harm.service.partition("/")
    needed = {harm.service, *[f"{project}/auth"] * (harm.kind == Kind.ROUTE), *[f"{project}/web"] * (role == "sidecar")}
    return harm in excused or harm.judge == Judge.SERVICE and bool(needed & stopped)


@dataclass(frozen=True)
class Announcement:
    """If it is certain, at least one of `harms` must occur. `consent` is the value of `--accept` that it names."""

    text: str
    harms: frozenset[Harm]
    is_certain: bool = True
    consent: str = ""

    def excuses(self, line: str) -> set[Harm]:
        """The harms that this command may cause. A warning alone excuses only an outage, and for an apply not every one."""
        words = line.split()
        if ("--accept", self.consent) in itertools.pairwise(words):
            return set(self.harms)
        outages = {it for it in self.harms if it.judge == Judge.SERVICE}
        severe = {it for it in outages if it.kind == Kind.NEIGHBOUR or it.kind == Kind.DOWN and it.service.endswith("/db")}
        return outages - severe if words[1] == "apply" else outages

    @property
    def blocks_deployment(self) -> bool:
        """Whether a new instance cannot start, or a one-shot cannot reach its database. Servers start without their peers."""
        return any(it.kind == Kind.STALE or it.client.partition("/")[2] in FINITE for it in self.harms)

    def is_refuted(self, tested: Set[Harm], occurred: Set[Harm]) -> bool:
        """Whether a client could have seen one of the harms, and has not. A service that is down has them all."""
        down = {it.service for it in occurred if it.kind == Kind.DOWN}
        has_occurred = any(it in occurred or it.service in down for it in self.harms)
        return self.is_certain and bool(self.harms & tested) and not has_occurred


# The harms that each code announces for the services and volumes that its finding names.
CODES = {
    "volumes_lost": [Kind.LOST],
    "volume_replaced": [Kind.LOST],
    "image_volume_discarded": [Kind.LOST],
    "host_directory_left": [Kind.LOST],
    "second_writer": [Kind.WRITERS, Kind.SERVERS],
    "service_stops": [Kind.DOWN],
    "cannot_start": [Kind.STALE],
    "secret_missing": [Kind.STALE],
    "route_removed": [Kind.ROUTE, Kind.PORT],
    "route_unavailable": [Kind.ROUTE],
    "site_changed": [Kind.ROUTE, Kind.PORT],
    "connection_broken": [Kind.NEIGHBOUR],
    "cut_off_by_site": [Kind.NEIGHBOUR],
    "loopback_split": [Kind.NEIGHBOUR],
    "route_unprotected": [Kind.EXPOSED],
    "protection_bypassed": [Kind.EXPOSED],
}


def keys_of(kind: str, name: str, projects: Iterable[Project]) -> set[str]:
    """The service that Shoal calls so, or that keeps its rows in this volume. A project's other volumes are caches."""
    services = [it for project in projects for it in project.services.values()]
    if kind == "volume":
        return {it.key for it in services if it.store and name.startswith(f"/{it.project}/") and not name.endswith("-cache")}
    return {it.key for it in services if (kind, name) == ("service", it.id)}


def consents(document: dict[str, Any]) -> list[str]:
    """The values of `--accept` that a refused dry run asks for."""
    refusal = document.get("refusal")
    return list(refusal["accept"]) if isinstance(refusal, dict) and refusal.get("code") == "needs_consent" else []


def harms_to(keys: list[str], kinds: Iterable[Kind]) -> frozenset[Harm]:
    harms = {Harm(kind, key) for kind in kinds for key in keys if kind != Kind.NEIGHBOUR}
    pairs = {Harm(kind, server, client) for kind in kinds for server in keys for client in keys if kind == Kind.NEIGHBOUR}
    return frozenset(harms | pairs)


def same_site_pairs(projects: Iterable[Project]) -> set[Harm]:
    """The connections between services that share a site, or have none, in every version of their project."""
    pairs = [(one, other) for project in projects for one in project.services.values() for other in project.services.values()]
    same, split = ({Harm(Kind.NEIGHBOUR, a.key, b.key) for a, b in pairs if (a.site == b.site) == it} for it in (True, False))
    return same - split


def is_named_by_file(service: Service, message: str) -> bool:
    return f"{service.project}/compose.yaml" in message and f"services.{service.name}." in message


def announced(findings: list[dict[str, Any]], projects: list[Project]) -> list[Announcement]:
    """A note announces no harm, except that a protected port has another way in."""
    result = []
    for finding in findings:
        code = finding["code"]
        if code in CODES and (finding["severity"] == "warning" or code == "protection_bypassed"):
            named = sorted({key for it in finding["objects"] for key in keys_of(it["kind"], it["name"], projects)})
            # A finding about a file names the key of its service.
            named = named or [it.key for own in projects for it in own.services.values() if is_named_by_file(it, finding["message"])]
            # These findings make the same statement about each of their services.
            groups = [[it] for it in named] if code in ("service_stops", "route_removed", "volumes_lost") else [named]
            # The finding names the services on both sides of the border. Those on one side still reach each other.
            spared = same_site_pairs(projects) if code == "cut_off_by_site" else set()
            text, consent = f"{code}: {finding['message']}", finding.get("consent") or ""
            # An update that cannot start needs a consent only if it first stops the old instance.
            kinds = CODES[code] + [Kind.DOWN] * bool(code == "cannot_start" and consent)
            result += [Announcement(text, harms_to(it, kinds) - spared, consent=consent) for it in groups]
    return result


# Release 0.4.0 has neither dry runs nor codes. Any of these words beside a service's name counts in its favour.
WORDS = {
    r"stop|cannot (start|run|move|migrate)|no agent|blocked": [Kind.DOWN, Kind.STALE],
    r"no longer|503|served": [Kind.ROUTE, Kind.PORT],
}


def announced_in_words(output: str, projects: Iterable[Project]) -> list[Announcement]:
    services, result = [it for project in projects for it in project.services.values()], []
    for line in output.splitlines():
        named = [it.key for it in services if re.search(rf"{it.id}\b", line) or is_named_by_file(it, line)]
        kinds = [kind for words, own in WORDS.items() if re.search(words, line) for kind in own]
        harms = harms_to(named, kinds)
        if named and re.search(r"reach|same (agent|host)", line):
            harms |= harms_to([it.key for it in services], [Kind.NEIGHBOUR])
        result += [Announcement(line, harms, is_certain=False)] * bool(harms)
    return result
