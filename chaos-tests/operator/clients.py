"""The users of the projects. They keep reading, writing and trying doors in the background, and record each harm."""

import base64
import os
import threading
import time
from collections.abc import Callable, Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from functools import partial

from files import TRUSTED_HOST
from fleet import TASK_PORTS, Fleet, Machine
from harms import Harm, Kind
from probes import Process, datagram, get, listening_ports, processes
from projects import PEERS, Project, Service
from testbed import check, until
from truth import Truth, Witness

# Between two rounds of requests. A judge that waits for the next round cuts the pause short.
PAUSE_SECONDS, SHORTEST_PAUSE_SECONDS = 1.0, 0.05
LOOPBACK = "127.0.0.1"

Projects = Mapping[str, Project]
# A request, and what is wrong if it returns false.
Request = tuple[Harm, str, Callable[[], bool]]


@dataclass(frozen=True)
class Facts:
    began: float
    processes: list[Process]
    # Every harm that the requests could have shown, and the evidence of those that they did show.
    tested: set[Harm]
    failing: dict[Harm, str]

    def of(self, key: str) -> list[Process]:
        return [it for it in self.processes if it.key == key]


def is_from(key: str, page: str | None) -> bool:
    return (page or "").split()[:1] == [key]


def credentials(password: str) -> dict[str, str]:
    return {"Authorization": f"Basic {base64.b64encode(f'ann:{password}'.encode()).decode()}", "X-Token": "sesame"}


class Clients:
    def __init__(self, fleet: Fleet, truth: Truth) -> None:
        self.fleet, self.truth = fleet, truth
        # What should be served, and the services whose pages need credentials.
        self.projects: Projects = {}
        self.protected: list[Service] = []
        # For each database, when the request for each acknowledged row began and when it ended.
        self.acknowledged: dict[str, dict[str, tuple[float, float]]] = {}
        self.writes = 0
        # Whether routes should be served. Without the ingress they are for Traefik, of which status knows nothing.
        self.has_ingress = True
        # The harms that count even if they pass, with their evidence. A loss also has the time of its oldest row.
        self.incidents: dict[Harm, str] = {}
        self.oldest_lost: dict[str, float] = {}
        self.facts = Facts(0, [], set(), {})
        self._witnesses: dict[Harm, Witness] = {}
        self._last_machines: dict[str, set[str]] = {}
        self._second_writers: set[str] = set()
        self._pool = ThreadPoolExecutor(24)
        self._done, self._wanted = threading.Event(), threading.Event()
        self._thread = threading.Thread(target=self._repeat, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._done.set()
        self._thread.join()

    def fresh(self) -> Facts:
        """The first round that begins after this call."""
        now = time.monotonic()
        self._wanted.set()
        until("the clients have finished a round", lambda: self.facts.began > now or not self._thread.is_alive(), pause=0.05)
        check(self._thread.is_alive(), "the clients have failed")
        return self.facts

    def _repeat(self) -> None:
        while not self._done.wait(SHORTEST_PAUSE_SECONDS):
            self._wanted.wait(PAUSE_SECONDS)
            self._wanted.clear()
            began, projects, protected = time.monotonic(), self.projects, self.protected
            facts = self.observe(projects, began)
            list(self._pool.map(partial(self._use_database, facts), projects.values()))
            self._count_writers(facts)
            exposed = self._failures([it for service in protected for it in self._at_the_route(service)])
            self.incidents |= {harm: it for harm, it in exposed.items() if any(own.key == harm.service for own in self.protected)}
            self._testify(projects, facts)
            self.facts = facts

    def _failures(self, requests: list[Request]) -> dict[Harm, str]:
        results = self._pool.map(lambda it: it[2](), requests)
        return {harm: evidence for (harm, evidence, _), is_right in zip(requests, results, strict=True) if not is_right}

    def observe(self, projects: Projects, began: float = 0) -> Facts:
        facts = Facts(began, processes(self.fleet.all_machines), set(), {})
        requests = [it for own in projects.values() for service in own.servers() for it in self._requests(own, service, facts)]
        return Facts(began, facts.processes, {it[0] for it in requests}, self._failures(requests))

    def _lan(self, machine: Machine) -> int:
        """A process on the machine's LAN."""
        return int(self.fleet.site.namespace.parts[2]) if machine.is_remote else os.getpid()

    def _entries(self, service: Service) -> list[Machine]:
        return [it for it in self.fleet.agents_of(service.site) if it.is_on and it.is_plugged]

    def visit(self, service: Service, machine: Machine, headers: Mapping[str, str], source: str = "") -> bool:
        """Whether the ingress of this machine serves the page."""
        port, path = 443 if service.route == "tls" else 80, "/app" if service.route == "path" else "/"
        return is_from(service.key, get(self._lan(machine), machine.address, port, path, {"Host": service.hostname, **headers}, source))

    def admitted(self, project: Project) -> list[str]:
        """The routes with a password that admit that of this project."""
        guarded = [it for it in project.servers() if it.is_protected and it.guard in ("password", "labels")]
        headers = credentials(project.password)
        return [f"{it.key} at {own.name}" for it in guarded for own in self._entries(it) if self.visit(it, own, headers)]

    def _requests(self, project: Project, service: Service, facts: Facts) -> Iterator[Request]:
        key, own, wanted = service.key, facts.of(service.key), project.count(service.role)
        running = f"its processes are on {[it.machine.name for it in own]}, and it should have {wanted}"
        yield Harm(Kind.DOWN, key), running, lambda: sum(is_from(key, it.get("/")) for it in own) >= wanted
        stale = f"{running}, each with the page {service.page}"
        yield Harm(Kind.STALE, key), stale, lambda: len(own) <= wanted and all((it.get("/") or "").split() == service.page for it in own)
        for index, role in enumerate(PEERS.get(service.role, [])):
            server = f"{project.name}/{role}"
            for client in own if project.count(role) else []:
                if client.machine.is_plugged:
                    request = partial(lambda it, server, path: is_from(server, it.get(path)), client, server, f"/via/{index}/")
                    yield Harm(Kind.NEIGHBOUR, server, key), f"from {client.machine.name}", request
        entries = self._entries(service)
        for machine in entries if service.route else []:
            visit = partial(self.visit, service, machine, credentials(project.password), machine.lan.address(TRUSTED_HOST))
            yield Harm(Kind.ROUTE, key), f"at {machine.name}", visit
        port = project.port(service.role)
        machines = {"": [], "random": [], "fixed": [it.machine for it in own if it.machine.is_plugged]}.get(service.port, entries)
        for machine in machines:
            yield Harm(Kind.PORT, key), f"at {machine.name}:{port}", partial(self._has_port, service, machine, port)

    def _has_port(self, service: Service, machine: Machine, port: int) -> bool:
        if service.port == "udp":
            return is_from(service.key, datagram(self._lan(machine), machine.address, port))
        return self._answers(service.key, machine, LOOPBACK if service.port == "loopback" else machine.address, port)

    def _answers(self, key: str, machine: Machine, address: str, port: int, seconds: float = 3) -> bool:
        return is_from(key, get(machine.init if address == LOOPBACK else self._lan(machine), address, port, seconds=seconds))

    def _use_database(self, facts: Facts, project: Project) -> None:
        """Writes a row through a neighbour, and reads all rows from each server and from the backup service."""
        key = f"{project.name}/db"
        rows = self.acknowledged.setdefault(key, {})
        for client in facts.of(f"{project.name}/web")[:1]:
            began, row = time.time(), f"row-{time.time_ns()}"
            if client.get(f"/via/0/put/{row}") == key:
                rows[row] = began, time.time()
                self.writes += 1
        for server in facts.of(key) + facts.of(f"{project.name}/backup"):
            if (page := server.get("/rows")) is None:
                continue
            stored = set(page.split())
            if missing := rows.keys() - stored:
                self.oldest_lost[key] = min(self.oldest_lost.get(key, time.time()), *(rows[it][1] for it in missing))
                evidence = f"{server.key} on {server.machine.name} lacks {len(missing)} of {len(rows)} rows"
                self.incidents.setdefault(Harm(Kind.LOST, key), evidence)
            if marks := {f"{key} {it}" for it in stored if it.startswith("second-writer")} - self._second_writers:
                self._second_writers |= marks
                self.incidents[Harm(Kind.WRITERS, key)] = f"a second server opened the rows on {server.machine.name}"

    def _count_writers(self, facts: Facts) -> None:
        for key in {it.key for it in facts.processes if it.key.endswith("/db")}:
            if len(servers := [it.machine.name for it in facts.of(key) if it.exists()]) > 1:
                self.incidents[Harm(Kind.SERVERS, key)] = f"it runs on {servers}"

    def rows(self, key: str) -> list[str]:
        return [row for it in self.fresh().of(key)[:1] for row in (it.get("/rows") or "").split()]

    def accept_loss(self, key: str) -> None:
        """Continues with the rows that the database has now."""
        stored, rows = set(self.rows(key)), self.acknowledged.get(key, {})
        self.acknowledged[key] = {row: times for row, times in list(rows.items()) if row in stored}
        self.fresh()
        self.incidents.pop(Harm(Kind.LOST, key), None)
        self.oldest_lost.pop(key, None)

    def _at_the_route(self, service: Service) -> Iterator[Request]:
        for machine in self._entries(service):
            forged = credentials("wrong") | {"X-Token": "wrong", "X-Forwarded-For": machine.lan.address(TRUSTED_HOST)}
            request = partial(lambda *them: not self.visit(service, *them), machine, forged)
            yield Harm(Kind.EXPOSED, service.key), f"by its route at {machine.name}", request

    def _by_every_way(self, service: Service, project: Project, facts: Facts) -> Iterator[Request]:
        def is_closed(machine: Machine, address: str, port: int) -> bool:
            return not self._answers(service.key, machine, address, port, 0.5)

        harm = Harm(Kind.EXPOSED, service.key)
        for machine in self._entries(service):
            # The credentials that the other kinds of protection ask for must not help.
            headers = credentials(project.password)
            headers.pop({"forward": "X-Token", "allowlist": ""}.get(service.guard, "Authorization"), None)
            source = machine.lan.address(TRUSTED_HOST) * (service.guard != "allowlist")
            request = partial(lambda *them: not self.visit(service, *them), machine, headers, source)
            yield harm, f"by its route at {machine.name}", request
            for host in service.hostname.upper(), f"{service.hostname}.", f"{service.hostname}:80":
                request = partial(lambda *them: not self.visit(service, *them), machine, {"Host": host})
                yield harm, f"as {host} at {machine.name}", request
            own = [it for it in facts.of(service.key) if it.machine is machine]
            for it in {project.port(service.role), *listening_ports(machine), *(TASK_PORTS if own else [])}:
                yield harm, f"at {machine.name}:{it}", partial(is_closed, machine, machine.address, it)
            yield harm, f"at {LOOPBACK} on {machine.name}", partial(is_closed, machine, LOOPBACK, project.port(service.role))
            for process in own:
                if (address := process.address()) != machine.address:
                    machine.lan.ip(f"route replace {address} via {machine.address}")
                    yield harm, f"at {address}, routed through {machine.name}", partial(is_closed, machine, address, process.port)

    def scan(self, services: list[Service]) -> dict[Harm, str]:
        """Tries every address and port without credentials. Returns the pages that were served."""
        facts = self.observe({})
        scanned = [it for it in services if it.project in self.projects]
        return self._failures([it for own in scanned for it in self._by_every_way(own, self.projects[own.project], facts)])

    def _testify(self, projects: Projects, facts: Facts) -> None:
        """Gives each path to `Truth`, with the objects that a problem may name to explain its failure."""
        for key in {it.key for it in facts.processes}:
            self._last_machines[key] = {it.machine.name for it in facts.of(key)}
        witnesses = {}
        for harm in (it for it in facts.tested if it.kind in (Kind.PORT, Kind.NEIGHBOUR, *[Kind.ROUTE] * self.has_ingress)):
            name, role = harm.service.split("/")
            services = projects[name].services
            # The pod's health check uses this path, so a pod in which it fails gets no clients.
            if harm.client.endswith("/sidecar") and services[role].has_check:
                continue
            # Neither the file nor a proxy has this port, and the connection never leaves the machine's loopback interface.
            is_undeclared = (projects[name].form, projects[name].network) == ("compose", "host") and not services[role].has_check
            if is_undeclared and services[role].flaw == "wrong_port":
                continue
            roles = [role, *harm.client.split("/")[1:], *["auth"] * (services[role].guard == "forward")]
            involved = [services["web" if it == "sidecar" else it] for it in roles if it in services]
            machines = [machine for it in involved for machine in self._last_machines.get(it.key, [])]
            witness = witnesses[harm] = self._witnesses.get(harm) or Witness(())
            witness.names = (*(it.id for it in involved), *machines, *(it.site for it in involved if it.site))
            witness.record(harm not in facts.failing)
        self._witnesses = witnesses
        self.truth.witnesses = list(witnesses.values())
