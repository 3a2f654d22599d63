"""Runs secure fleets of real nodes through faults, and prints their costs and recovery times as a Markdown table.

A fleet runs a shop for every ten agents, a container on every agent, and a till in every site. The verdict comes from the process
table and from clients, and `shoal status` must agree with them.
"""

import argparse
import contextlib
import http.client
import json
import math
import os
import random
import statistics
import threading
import time
from collections import Counter
from collections.abc import Callable, Iterator, Sequence
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import Host, isolate, power_off_together
from images import Image, save
from rig import SERVER, Container, Fleet, Size, check_kernel_limits, link_bytes
from testbed import CheckError, check, request, step, until, workspace
from truth import LIMIT_SECONDS, Truth

SIZES = {size.nodes: size for size in (Size(3, 14, 1), Size(3, 64, 11), Size(3, 100, 5))}
SMOKE = Size(1, 2, 1)
REPLICAS = 4
TILL_PORT = 8080
MAX_IDLE_BYTES_PER_SECOND = 4000
MAX_IDLE_GROWTH = 1.2
MAX_RECOVERY_SECONDS = 45
# The deployment opens every tunnel. WireGuard renews such a session once after 120 s, and that one expires after 180 s.
TUNNEL_EXPIRY_SECONDS = 300
# A partition outlasts the agents' sessions.
CUT_SECONDS = 40

# The delay lets the observer see a container that stops before its replacement serves.
SERVE = '#!/bin/sh\ntrap exit TERM\necho "$1" >/srv/index.html\nsleep 1\nhttpd -f -p 8000 -h /srv &\nwait\n'
PAGE = "#!/bin/sh\necho\nexec timeout 4 wget -qO- http://api:8000/\n"
IMAGE = Image("fleet:1", "fleet", [], {f"/bin/{SERVER}": SERVE, "/srv/cgi-bin/page": PAGE}, {})


def service(name: str, **keys: object) -> dict[str, object]:
    health = {"test": ["CMD", "wget", "-qO/dev/null", "http://127.0.0.1:8000/"], "interval": "10s"}
    return {"image": IMAGE.tag, "command": [SERVER, name], "restart": "always", "healthcheck": health, **keys}


class Scenario:
    """`figures` is the fleet's column of the table. `misses` lists the limits that it has exceeded."""

    def __init__(self, fleet: Fleet, figures: dict[str, str], misses: list[str], idle_seconds: float) -> None:
        self.fleet, self.figures, self.misses, self.idle_seconds = fleet, figures, misses, idle_seconds
        self.shops = {f"shop{n}": TILL_PORT + n for n in range(1, max(1, fleet.size.agents // 10) + 1)}
        self.live = list(fleet.agents)
        self.idle_bytes = 0.0

    def record(self, label: str, value: float, unit: str, limit: float = math.inf) -> None:
        self.figures[label] = f"{value:.{2 if unit == 'kB/s' else 0 if unit == '' else 1}f} {unit}".strip()
        step(f"{label}: {self.figures[label]}")
        if value > limit:
            self.misses.append(f"{self.fleet.size.nodes} nodes: {label}: {self.figures[label]}, limit {limit:g}")

    def wanted(self) -> Counter[str]:
        shops = {f"/{shop}/{name}": REPLICAS for shop in self.shops for name in ("web", "api")}
        return Counter(shops | {"/monitor/exporter": len(self.live), "/till/till": 2 * len(self.fleet.sites)})

    def has_containers(self) -> bool:
        found, wanted = Counter(it.service for it in self.fleet.containers()), self.wanted()
        check(found == wanted, f"missing {dict(wanted - found)}, surplus {dict(found - wanted)}")
        return True

    def serves(self, agent: Host, shop: str) -> bool:
        """The page passes through the published port, `web`, the private network and `api`."""
        try:
            page = request(http.client.HTTPConnection(agent.address, self.shops[shop], timeout=5), "GET", "/cgi-bin/page")
        except CheckError:
            return False
        return page.decode().strip() == f"/{shop}/api"

    def has_pages(self) -> bool:
        pages = [(agent, shop) for agent in self.live for shop in self.shops]
        with ThreadPoolExecutor(8) as pool:
            served = pool.map(lambda page: self.serves(*page), pages)
            failed = [f"{shop} on {agent.name}" for (agent, shop), ok in zip(pages, served, strict=True) if not ok]
        check(not failed, f"{len(failed)} pages are not served: {failed[:5]}")
        for site in self.fleet.sites:
            urls = [f"http://{box.address}:{TILL_PORT}/" for box in site.boxes]
            check(site.run("curl", "-sS", "-m", "5", *urls).split() == ["/till/till"] * len(urls), f"{site.name} has no till")
        return True

    def has_true_status(self) -> bool:
        """It counts the running containers and names exactly the dead agents. Without those, it has no problem."""
        status, healthy = json.loads(self.fleet.attempt("status", "-o", "json").stdout or "{}"), Counter[str]()
        check("services" in status, "`shoal status` fails")
        for row in status["services"]:
            healthy["/till/till" if "till" in row["service"] else row["service"]] += row["healthy"]
        wanted = self.wanted()
        check(healthy == wanted, f"status omits {dict(wanted - healthy)}, and invents {dict(healthy - wanted)}")
        causes = [it for it in status["problems"] if it["cause"] == it["id"]]
        dead = {it.name for it in self.fleet.agents if it not in self.live}
        named = {it["name"] for cause in causes for it in cause["objects"] if it["kind"] == "agent"}
        messages = [it["message"] for it in causes]
        check(named == dead and (dead or not causes), f"{len(dead)} agents are dead, and status says {messages}")
        return True

    def settle(self) -> float:
        """Waits for the right containers, pages and status. Returns the moment at which the containers first ran."""
        until("the right containers run", self.has_containers, pause=0.25)
        moment = time.monotonic()
        until("every page is served", self.has_pages, pause=1)
        until("status is true", self.has_true_status, LIMIT_SECONDS, pause=1)
        until("the right containers still run", self.has_containers, LIMIT_SECONDS)
        return moment

    @contextlib.contextmanager
    def cpu(self, label: str) -> Iterator[None]:
        before, began = self.fleet.cpu_milliseconds(), time.monotonic()
        yield
        used, seconds = self.fleet.cpu_milliseconds() - before, time.monotonic() - began
        self.record(f"{label}: CPU time of an agent", statistics.mean(used[it] for it in self.live) / seconds, "ms/s")
        self.record(f"{label}: CPU time of the busiest master", max(used[it] for it in self.fleet.masters) / seconds, "ms/s")

    @contextlib.contextmanager
    def client(self) -> Iterator[list[float]]:
        """Requests five pages a second from random live agents, and yields the moments at which failed requests ended."""
        failures: list[float] = []
        done = threading.Event()
        with Truth(self.fleet) as truth, ThreadPoolExecutor(32) as pool:
            witnesses = {shop: truth.witness(f"/{shop}/web", f"/{shop}/api") for shop in self.shops}

            def visit(agent: Host, shop: str) -> None:
                is_served = self.serves(agent, shop)
                if agent in self.live:
                    witnesses[shop].record(is_served)
                    failures.extend([] if is_served else [time.monotonic()])

            def repeat() -> None:
                while not done.wait(0.2):
                    pool.submit(visit, random.choice(self.live), random.choice(list(self.shops)))

            thread = threading.Thread(target=repeat)
            thread.start()
            try:
                yield failures
            finally:
                done.set()
                thread.join()

    def deploy(self) -> None:
        projects: dict[str, dict[str, object]] = {}
        for shop, port in self.shops.items():
            web = service(f"/{shop}/web", deploy={"replicas": REPLICAS}, ports=[f"{port}:8000"])
            projects[shop] = {"services": {"web": web, "api": service(f"/{shop}/api", deploy={"replicas": REPLICAS})}}
        projects["monitor"] = {"services": {"exporter": service("/monitor/exporter", deploy={"mode": "global"})}}
        till = service("/till/till", deploy={"replicas": 2}, ports=[f"{TILL_PORT}:8000"])
        projects["till"] = {"x-shoal": {"sites": {"match": "shop-*"}}, "services": {"till": till}}
        began = time.monotonic()
        for name, project in projects.items():
            (file := self.fleet.directory / f"{name}.yaml").write_text(json.dumps({"name": name} | project, indent=1))
            self.fleet.shoal("apply", file)
        self.record("Containers", self.wanted().total(), "")
        self.record("First deployment, until all containers run", self.settle() - began, "s")

    def idle(self) -> None:
        """no client and no change"""
        time.sleep(0 if self.fleet.size == SMOKE else TUNNEL_EXPIRY_SECONDS)
        before, began = list(map(link_bytes, self.live)), time.monotonic()
        with self.cpu("Idle"):
            time.sleep(self.idle_seconds)
            after, seconds = list(map(link_bytes, self.live)), time.monotonic() - began
        pairs = list(zip(before, after, strict=True))
        self.idle_bytes, received = (statistics.mean(new[n] - old[n] for old, new in pairs) / seconds for n in (0, 1))
        check(self.idle_bytes > 0, "the agents' links count no bytes")
        # The few seconds of the smoke test say nothing about the rate.
        limit = math.inf if self.fleet.size == SMOKE else MAX_IDLE_BYTES_PER_SECOND / 1000
        self.record("Idle: an agent sends", self.idle_bytes / 1000, "kB/s", limit)
        self.record("Idle: an agent receives", received / 1000, "kB/s")

    def power_off(self, victims: Sequence[Host]) -> float:
        self.live = [it for it in self.live if it not in victims]
        return power_off_together(victims)

    def power_on(self, victims: Sequence[Host]) -> float:
        """Returns the seconds from the start of the nodes until the right containers run."""
        for host in victims:
            host.power_on()
        began = time.monotonic()
        for host in victims:
            host.start_node()
        self.live = list(self.fleet.agents)
        return self.settle() - began

    def disconnected(self) -> int:
        return sum(it["status"] != "connected" for it in self.fleet.get("agents")["agents"])

    def hosts_of(self, name: str) -> list[Host]:
        return list({it.host for it in self.fleet.containers() if it.service == name})

    def third(self) -> None:
        """a third of the agents lose power, with every replica of one service"""
        order = dict.fromkeys(self.hosts_of("/shop1/api") + random.sample(self.live, len(self.live)))
        victims = list(order)[: math.ceil(len(self.live) / 3)]
        with self.client() as failures, self.cpu("A third lost"):
            cut = self.power_off(victims)
            replaced = self.settle()
        self.record("A third lost: last failed request", max(failures, default=cut) - cut, "s", MAX_RECOVERY_SECONDS)
        self.record("A third lost: all containers run again", replaced - cut, "s")
        self.record("The third boots, until its containers run", self.power_on(victims), "s")

    def cut_and_heal(self, label: str, side: Sequence[Host]) -> None:
        """A container may stop only if enough others of its service serve. Three isolated agents return after all others."""
        previous, harmed = self.fleet.containers(), set[Container]()
        load = Counter(it.host for it in previous)
        late = sorted((it for it in self.live if it not in side), key=lambda it: load[it])[-3:]
        early = [it for it in self.fleet.hosts if it not in side and it not in late]

        def observe(seconds: float, is_done: Callable[[], bool] = lambda: False) -> None:
            nonlocal previous
            deadline = time.monotonic() + seconds
            while time.monotonic() < deadline and not is_done():
                time.sleep(0.25)
                current = self.fleet.containers()
                short = self.wanted() - Counter(it.service for it in current if it.is_serving)
                harmed.update(it for it in previous - current if it.is_serving and it.service in short)
                previous = current

        def until_reconnected(but: int) -> None:
            until(f"all agents but {but} are connected", lambda: self.disconnected() <= but, pause=0.5)

        def reconnected() -> float:
            until_reconnected(0)
            moment = time.monotonic()
            # Whatever the masters stop because of the cut has stopped by then.
            time.sleep(10)
            self.settle()
            return moment

        with self.client(), ThreadPoolExecutor(1) as pool:
            with self.fleet.partition(late, [*side, *early], self.fleet.sites):
                with self.fleet.partition(side, early, self.fleet.sites):
                    observe(CUT_SECONDS)
                returned = pool.submit(until_reconnected, len(late))
                observe(math.inf, returned.done)
                returned.result()
            healed, settled = time.monotonic(), pool.submit(reconnected)
            observe(math.inf, settled.done)
        self.record(f"{label}: the last agents reconnect after their heal", settled.result() - healed, "s")
        for container in harmed:
            step(f"{container.service} on {container.host.name} was stopped")
        self.record(f"{label}: containers stopped without a replacement", len(harmed), "", 0)

    def masters(self) -> None:
        """the masters reach only each other for 40 s"""
        self.cut_and_heal("Masters cut off", self.fleet.masters)

    def partition(self) -> None:
        """the leader and half of the agents reach only each other for 40 s"""
        address = self.fleet.call("GET", "/state")["leader"].partition("@")[2].partition(":")[0]
        (leader,) = (it for it in self.fleet.masters if it.address == address)
        self.cut_and_heal("Partition", [leader, *self.live[::2]])

    def dark(self) -> None:
        """all sites lose their uplinks, and then one agent its power"""
        for site in self.fleet.sites:
            site.cut()
        until("the sites are dark", lambda: self.disconnected() == len(self.fleet.boxes), pause=1)
        victims = self.hosts_of("/shop1/api")[:1]
        cut = self.power_off(victims)
        until("the containers are replaced", self.has_containers, pause=0.25)
        self.record("One agent lost while all sites are dark, until replaced", time.monotonic() - cut, "s", MAX_RECOVERY_SECONDS)
        for site in self.fleet.sites:
            site.heal()
        self.power_on(victims)


PARTS = {it.__name__: it for it in (Scenario.idle, Scenario.third, Scenario.masters, Scenario.partition, Scenario.dark)}


def measure(options: argparse.Namespace, size: Size, figures: dict[str, str], misses: list[str]) -> float:
    """Returns the bytes that an idle agent sends in a second, or 0 without that part."""
    # The syncs of a hundred nodes would queue for one disk.
    with workspace("fleet", "/dev/shm") as directory:
        (images := directory / "images").mkdir()
        save(IMAGE, images / f"{IMAGE.tag}.tar")
        with Fleet(options.shoal, directory, size, images) as fleet:
            step(f"{size.nodes} nodes have joined")
            scenario = Scenario(fleet, figures, misses, options.idle)
            try:
                scenario.deploy()
                for part in options.parts:
                    step(f"{part}: {PARTS[part].__doc__}")
                    PARTS[part](scenario)
            except CheckError:
                print(fleet.attempt("status").stdout)
                raise
    return scenario.idle_bytes


def main() -> None:
    parts = "parts:\n" + "\n".join(f"  {name:10} {part.__doc__}" for name, part in PARTS.items())
    parser = argparse.ArgumentParser(description=__doc__, epilog=parts, formatter_class=argparse.RawDescriptionHelpFormatter)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("parts", nargs="*", default=list(PARTS), metavar="PART", help="default: all")
    parser.add_argument("--nodes", type=int, choices=SIZES, action="append", help="can be repeated; default: 20 and 100")
    parser.add_argument("--idle", type=float, default=60, metavar="SECONDS", help="the measurement, after a rest of five minutes")
    parser.add_argument("--smoke", action="store_true", help=f"only deploy on {SMOKE.nodes} nodes, and idle for a second")
    options = parser.parse_intermixed_args()
    if unknown := set(options.parts) - set(PARTS):
        parser.error(f"unknown parts: {', '.join(unknown)}")
    sizes = [SIZES[it] for it in sorted(options.nodes or [20, 100])]
    if options.smoke:
        sizes, options.parts, options.idle = [SMOKE], ["idle"], 1
    if sizes[-1].nodes > 20 and "TESTBED_ISOLATED" not in os.environ:
        check_kernel_limits()
    isolate()
    table: dict[int, dict[str, str]] = {size.nodes: {} for size in sizes}
    misses: list[str] = []
    try:
        idle = [measure(options, size, table[size.nodes], misses) for size in sizes]
    finally:
        print("\n| Measurement |", *(f"{nodes} nodes |" for nodes in table))
        print("|" + " --- |" * (1 + len(table)))
        for label in table[sizes[0].nodes]:
            print(f"| {label} |", *(f"{column.get(label, '')} |" for column in table.values()))
    if max(idle) > MAX_IDLE_GROWTH * idle[0]:
        misses.append(f"an idle agent's traffic grows by a factor of {max(idle) / idle[0]:.2f}, limit {MAX_IDLE_GROWTH}")
    check(not misses, "; ".join(misses))


if __name__ == "__main__":
    main()
