"""Follows the second part of the tutorial, while a client requests the shop's page over HTTPS from every host."""

import contextlib
import http.client
import itertools
import re
import signal
import socket
import ssl
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import Cluster, Host, isolate
from images import IMAGES, save
from testbed import CheckError, check, until
from truth import Truth

TUTORIAL = Path(__file__).resolve().parents[2] / "docs/tutorial-compose.md"
HOSTNAME = "shop.example.org"


class Shop:
    def __init__(self, cluster: Cluster, truth: Truth) -> None:
        self.cluster, self.directory = cluster, cluster.directory / "shop"
        self.directory.mkdir()
        self.rows: list[int] = []
        for name, text in re.findall(r"^```\w+\n# (\S+)\n(.*?)^```", TUTORIAL.read_text(), re.MULTILINE | re.DOTALL):
            (self.directory / name).write_text(text)
        for image in IMAGES:
            save(image, self.directory / "image.tar")
            self.run("image load image.tar")
        self.run("ingress enable")
        self.run("apply --wait compose.yaml")
        services = re.findall(r"^/shop/\S+", cluster.shoal("services"), re.MULTILINE)
        self.witness = truth.witness("/shop/web", *services, *(host.name for host in cluster.hosts))
        self.tls = ssl.create_default_context(cadata=cluster.shoal("ingress", "ca"))
        print(until("every host serves the page", self.get_all)[0], end="")

    def run(self, line: str) -> str:
        output = self.cluster.shoal(*line.split(), cwd=self.directory)
        print(f"$ shoal {line}\n{output}", end="")
        return output

    def get(self, host: Host) -> str:
        try:
            with contextlib.closing(http.client.HTTPConnection(HOSTNAME)) as connection:
                plain = socket.create_connection((host.address, 443), timeout=30)
                connection.sock = self.tls.wrap_socket(plain, server_hostname=HOSTNAME)
                connection.request("GET", "/")
                response = connection.getresponse()
                page = response.read().decode()
        except (OSError, http.client.HTTPException) as error:
            raise CheckError(f"{host.name}: {error!r}") from error
        rows = re.findall(r"row (\d+), count \d+", page)
        check(response.status == 200 and rows, f"{host.name}: {response.status} {page}")
        self.rows.append(int(rows[0]))
        return page

    def get_all(self) -> list[str]:
        return [self.get(host) for host in self.cluster.hosts]

    def request_until(self, done: threading.Event) -> tuple[list[float], list[str]]:
        """Returns the times of the successes, and the failures. No request is repeated."""
        successes, failures = [time.monotonic()], []
        hosts = itertools.cycle(self.cluster.hosts)
        while not done.wait(0.05):
            try:
                self.get(next(hosts))
                successes.append(time.monotonic())
                self.witness.record(True)
            except CheckError as error:
                self.witness.record(False)
                failures.append(f"{time.strftime('%T')} {error}")
        return successes, failures

    @contextlib.contextmanager
    def under_load(self, step: str, may_fail: bool = False) -> Iterator[None]:
        done = threading.Event()
        with ThreadPoolExecutor() as pool:
            load = pool.submit(self.request_until, done)
            try:
                yield
                served = len(self.rows)
                until("the shop serves after the step", lambda: len(self.rows) > served + 10)
            finally:
                done.set()
        successes, failures = load.result()
        gap = max(later - earlier for earlier, later in itertools.pairwise(successes))
        print(f"== {step}: {len(successes) - 1} requests served, {len(failures)} failed, longest gap {gap:.1f} s")
        check(may_fail or not failures, "\n".join(failures[:10]))

    def database_host(self) -> Host:
        volumes = self.cluster.shoal("volumes").split()
        return next(host for host in self.cluster.hosts if host.name in volumes)

    def wait_until_healthy(self) -> None:
        until("the cluster is healthy", lambda: "No problems" in self.cluster.shoal("status"))

    def restart(self, host: Host, how: signal.Signals) -> None:
        host.stop_node(how)
        start = len(host.log.read_text())
        self.get(host)
        host.start_node()
        until("the agent is back", lambda: "session with a master is open" in host.log.read_text()[start:])
        self.wait_until_healthy()


def exercise(shop: Shop) -> None:
    hosts = shop.cluster.hosts
    shop.run("status shop")
    again = shop.cluster.attempt("apply", "--wait", "compose.yaml", cwd=shop.directory)
    check(again.returncode == 0 and again.stdout.count("is unchanged") == 5, f"the second apply changed a service: {again}")
    check("warning:" not in again.stderr, f"an unchanged apply warns: {again.stderr}")
    print(again.stderr + again.stdout, end="")
    for host, port in itertools.product(hosts, (5432, 6379, 8000)):
        with socket.socket() as probe:
            check(probe.connect_ex((host.address, port)), f"{host.name} exposes port {port} to the LAN")

    with shop.under_load("update"):
        with (shop.directory / ".env").open("a") as variables:
            variables.write("GREETING=Welcome\n")
        shop.run("apply --wait compose.yaml")
    check(all(page.startswith("Welcome") for page in shop.get_all()), "an old instance still serves")

    with shop.under_load("agent restarts"):
        for host, how in zip(hosts, (signal.SIGTERM, signal.SIGKILL, signal.SIGTERM), strict=True):
            shop.restart(host, how)

    home = shop.database_host()
    for host in (host for host in hosts if host != home):
        with shop.under_load(f"drain of {host.name}"):
            shop.run(f"drain --wait {host.name}")
            shop.run(f"undrain {host.name}")

    with shop.under_load("drain of the database's host", may_fail=True):
        shop.run(f"drain --wait --move-volumes {home.name}")
    check(shop.database_host() != home, "the database has not moved")
    stored = shop.cluster.shoal("exec", "shop/web:0", "--", "psql", "-XAtc", "select id from visits").split()
    check(len(set(shop.rows)) == len(shop.rows) and set(shop.rows) <= set(map(int, stored)), "rows were lost")
    shop.run("stop --wait shop")
    print(f"passed: all {len(shop.rows)} acknowledged rows were stored")


def main() -> None:
    isolate()
    with tempfile.TemporaryDirectory() as scratch:
        binary, directory = map(Path, [*sys.argv, scratch][1:3])
        settings = {"docker_registry": scratch}
        with Cluster(binary, directory, masters=3, agents=0, settings=settings) as cluster, Truth(cluster) as truth:
            exercise(Shop(cluster, truth))


if __name__ == "__main__":
    main()
