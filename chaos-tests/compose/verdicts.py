"""Compares findings with the facts before and after a change. Each function yields the mismatches, in both directions."""

from collections.abc import Iterator, Set
from dataclasses import dataclass
from typing import Any

from witnesses import DATA, INSTANCES, JOB, ROUTES, SIDECAR, USES, Facts

CLASSES = ("data", "connections", "exposure", "needs")
# The codes of warnings that this module, or the step that expects them, compares with facts.
JUDGED = {
    *("volumes_lost", "volume_replaced", "snapshots_lost", "host_directory_left", "second_writer"),
    *("connection_broken", "cut_off_by_site", "route_removed", "route_unavailable", "protection_bypassed"),
    *("service_stops", "cannot_start", "secret_missing", "majority_lost"),
}

Finding = dict[str, Any]


def names(finding: Finding, *kinds: str) -> list[str]:
    return [it["name"] for it in finding["objects"] if it["kind"] in kinds]


def differ(what: str, announced: Set[object], real: Set[object]) -> Iterator[str]:
    if announced - real:
        yield f"{what}: announced, but did not happen: {sorted(announced - real, key=str)}"
    if real - announced:
        yield f"{what}: happened, but was not announced: {sorted(real - announced, key=str)}"


@dataclass
class Comparison:
    findings: list[Finding]
    before: Facts
    after: Facts
    # The services that the command itself replaces, scales or removes.
    targets: Set[str]
    # The machines that have lost their power, or have left the cluster.
    lost: Set[str]
    has_job: bool

    def coded(self, *codes: str) -> list[Finding]:
        return [it for it in self.findings if it["code"] in codes]

    def named(self, code: str, *kinds: str) -> set[str]:
        return {name for it in self.coded(code) for name in names(it, *kinds or ["service"])}

    def mismatches(self) -> list[str]:
        unjudged = {it["code"] for it in self.findings if it["class"] in CLASSES and it["severity"] != "note"} - JUDGED
        return [*differ("warnings", unjudged, set()), *self.services(), *self.connections(), *self.routes(), *self.data()]

    def services(self) -> Iterator[str]:
        stuck = self.named("cannot_start") | self.named("secret_missing")
        changed = {it for it in INSTANCES if self.before.of(it) != self.after.of(it)}
        yield from differ("replaced instances", self.targets - stuck, changed & (self.targets | stuck))
        others = changed - self.targets
        fewer = {it for it in others if len(self.after.of(it)) < len(self.before.of(it))}
        moved = {it for it in others - fewer if self.after.hosts(it) != self.before.hosts(it)}
        yield from differ("fewer instances", self.named("service_stops"), fewer)
        yield from differ("moves", self.named("instances_move"), moved)
        yield from differ("restarts", set(), others - fewer - moved)
        if self.after.hosts(SIDECAR) != self.after.hosts("/shop/proxy"):
            yield "the sidecar is not beside its service"

    def connections(self) -> Iterator[str]:
        def runs(client: str) -> bool:
            return self.has_job if client == JOB else bool(self.after.of(client))

        broken = {it for it in self.before.connections - self.after.connections if runs(it[0])}
        announced = set()
        for finding in self.coded("connection_broken", "cut_off_by_site"):
            first, *others = names(finding, "service", "job")
            announced |= {(it, first) for it in others}
            if finding["code"] == "cut_off_by_site":
                announced |= {(first, it) for it in others if it != JOB}
        # A service that stops is announced only to the clients that name it.
        unused = {(client, server) for client, server in broken if not runs(server) and server not in USES.get(client, [])}
        # A job cannot run without the masters.
        yield from differ("broken connections", {it for it in announced if self.has_job or it[0] != JOB}, broken - unused)

    def routes(self) -> Iterator[str]:
        before, after = self.before, self.after
        failing = {route for route, service in ROUTES.items() if service in self.named("route_unavailable")}
        announced = self.named("route_removed", "route") | failing & before.routes.keys()
        yield from differ("lost routes", announced, before.routes.keys() - after.routes.keys())
        closed = before.ingresses - after.ingresses
        if closed and not self.coded("route_removed"):
            yield f"the ingress has stopped on {sorted(closed)} without an announcement"
        if not closed and any(not it["objects"] for it in self.coded("route_removed")):
            yield "the ingress was to stop listening somewhere, and has not"
        for route in before.routes.keys() & after.routes.keys():
            expected = before.routes[route] - (self.lost if route.startswith(":") else closed)
            yield from differ(f"machines that stop serving {route}", set(), expected - after.routes[route])
        exposed = {"/shop/proxy"} if after.is_exposed and not before.is_exposed else set()
        yield from differ("bypassed passwords", self.named("protection_bypassed"), exposed)

    def data(self) -> Iterator[str]:
        before, after = self.before, self.after
        held = [it for it in DATA if before.originals[it]]
        lost = {it for it in held if before.originals[it] <= self.lost or not after.originals[it]}
        yield from differ("lost data", self.named("volumes_lost", "volume", "service"), {DATA[it] for it in lost})
        emptied = {it for it in before.marks.keys() & after.marks.keys() if before.marks[it] != after.marks[it]}
        announced = self.named("host_directory_left") | self.named("volume_replaced")
        yield from differ("starts without their data", announced - lost, emptied - lost)
        unused = {DATA[it] for it in held if after.originals[it] and not after.of(it)}
        yield from differ("volumes that become unused", self.named("volume_unused", "volume") - unused, set())
        shared = {DATA[it] for it in held if len(after.of(it)) > max(1, len(before.of(it)))}
        yield from differ("second writers", self.named("second_writer", "volume"), shared)

    def snapshots(self) -> Iterator[str]:
        """After machines have left permanently."""
        kept = [it for it in DATA if self.before.originals[it] - self.lost]
        uncovered = {DATA[it] for it in kept if self.before.snapshots[it] and self.before.snapshots[it] <= self.lost}
        yield from differ("lost snapshots", self.named("snapshots_lost", "volume"), uncovered)

    def outcome(self, service: str) -> tuple[str, str, int, int] | None:
        before, after = self.before.of(service), self.after.of(service)
        if before == after:
            return None
        kept_data = service in DATA and self.before.marks.get(service) == self.after.marks.get(service)
        word = "stops" if not after else "shrinks" if len(after) < len(before) else "fails_over" if kept_data else "moves"
        return service, word, len(before), len(after)

    def loss(self, loss: dict[str, Any]) -> Iterator[str]:
        """The tables of `shoal plan --lose`, apart from the majorities."""
        yield from differ("lost machines", set(loss["machines"]), self.lost)
        rows = {(it["service"], it["outcome"], it["before"], it["after"]) for it in loss["services"]}
        yield from differ("outcomes", rows, {it for it in map(self.outcome, INSTANCES) if it})
        held = [(service, agent) for service in DATA for agent in self.before.originals[service] & self.lost]
        real = sorted((agent, bool(self.before.snapshots[service] - self.lost)) for service, agent in held)
        if sorted((it["agent"], bool(it["copy"])) for it in loss["data"]) != real:
            yield f"data, by its agent and whether it has a copy: announced {loss['data']}, but found {real}"
        holders = {it for service, _ in held for it in self.before.snapshots[service] - self.lost}
        yield from differ("holders of copies", {it["copy"]["agent"] for it in loss["data"] if it["copy"]} - holders, set())
