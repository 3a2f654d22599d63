"""PostgreSQL under load on three ordinary hosts: a power cut, a partition, lost masters, a reboot and a dropped table.

Usage: survival.py SHOAL. Needs root, PostgreSQL and MinIO.
"""

import contextlib
import itertools
import json
import signal
import sys
import threading
import time
from pathlib import Path

from hosts import Cluster, Host, isolate, run
from images import IMAGES, POSTGRES, save
from offsite import Bucket, set_target
from testbed import CheckError, check, step, until, workspace

BACK_WITHIN_SECONDS, LOST_SECONDS = 120, 30
DATABASE = """
    image: postgres:15
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/password }
    secrets: [password]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 2m }"""
COMPOSE = f"""name: till
secrets:
  password: {{ file: ./password }}
services:
  db:{DATABASE}
    ports: ["5432:5432"]
    volumes: ["sales:/var/lib/postgresql/data"]
    x-shoal:
      snapshots: {{ every: 10s, failover: true }}
"""
YESTERDAY = f"""  yesterday:{DATABASE}
    ports: ["5433:5432"]
    volumes: ["yesterday:/var/lib/postgresql/data"]
"""


class Till:
    """One client on each host keeps selling through that host's published port."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.numbers = cluster, itertools.count()
        self.running = list(cluster.hosts)
        # For each acknowledged sale: when it began and ended, and the start time of the server that took it.
        self.sales: dict[int, tuple[float, float, str]] = {}
        self.stopped = threading.Event()

    def query(self, sql: str, host: Host | None = None, port: int = 5432) -> str:
        host = host or self.running[0]
        server = f"host={host.address} port={port} user=postgres password=sesame connect_timeout=3"
        return host.run("timeout", "10", POSTGRES / "bin/psql", server, "-XAtqc", sql).strip()

    def sell(self, host: Host) -> None:
        while not self.stopped.wait(0.2):
            number, began = next(self.numbers), time.monotonic()
            with contextlib.suppress(CheckError):
                server = self.query(f"insert into sales values ({number}) returning pg_postmaster_start_time()", host)
                self.sales[number] = began, time.monotonic(), server

    def sells(self, seconds: float = BACK_WITHIN_SECONDS) -> float:
        """Waits for a new sale, and returns how long that took."""
        now = time.monotonic()
        until("the till sells", lambda: any(it[0] > now for it in list(self.sales.values())), seconds)
        return time.monotonic() - now

    def take_lost(self) -> list[float]:
        """The times of the acknowledged sales that the database lacks."""
        sales = dict(self.sales)
        stored = set(map(int, until("the database answers", lambda: self.query("select * from sales")).split()))
        return sorted(self.sales.pop(it)[0] for it in sales if it not in stored)

    def check_one_writer(self) -> None:
        """No server takes a sale after its successor has taken one."""
        spans: dict[str, tuple[float, float]] = {}
        for began, ended, server in list(self.sales.values()):
            first, last = spans.get(server, (ended, began))
            spans[server] = min(first, ended), max(last, began)
        for earlier, later in itertools.pairwise(sorted(spans.values())):
            check(earlier[1] < later[0], f"two servers took sales at once: {spans}")

    def writers(self) -> list[Host]:
        return [it for it in self.running if it.run("sh", "-c", "pgrep -x postgres || true")]

    def apply(self, more: str = "", volumes: str = "") -> None:
        file = self.cluster.directory / "compose.yaml"
        file.write_text(f"{COMPOSE}{more}volumes:\n  sales:\n{volumes}")
        self.cluster.shoal("apply", "--wait", file)

    def deploy(self) -> None:
        files = self.cluster.directory
        save(next(it for it in IMAGES if it.tag == "postgres:15"), files / "image.tar")
        (files / "password").write_text("sesame")
        self.cluster.shoal("image", "load", files / "image.tar")
        until("all masters vote", lambda: self.cluster.shoal("quorum", "list").count(" true ") == 3)
        self.apply()
        until("the table exists", lambda: self.query("create table if not exists sales (id int primary key)") == "")
        for host in self.cluster.hosts:
            threading.Thread(target=self.sell, args=[host], daemon=True).start()

    def settle(self, *conditions: str) -> None:
        def is_calm() -> bool:
            problems = self.cluster.get("status")["problems"]
            check({it["condition"] for it in problems} == set(conditions), str(problems))
            return True

        until("the status shows only the records", is_calm, 180, 1)
        self.sells()
        time.sleep(25)

    def lose_host(self) -> None:
        step("the database's host loses its power")
        (host,) = self.writers()
        plan = self.cluster.attempt("plan", "--lose", host.name).stdout
        check("another agent starts it from a snapshot" in plan, f"the plan hides the failover: {plan}")
        self.running.remove(host)
        host.power_off()
        died = time.monotonic()
        outage, lost = self.sells(), self.take_lost()
        window = died - min(lost, default=died)
        print(f"back after {outage:.0f} s; {len(lost)} sales of the last {window:.0f} s are lost")
        check(window <= LOST_SECONDS, "too much is lost")
        writers = self.writers()
        host.power_on()
        host.start_node()
        self.running.append(host)
        self.settle("volume_diverged", "volume_writes_lost")
        check(self.writers() == writers and not self.take_lost(), "the database has failed back")

    def partition(self) -> None:
        step("its new host is cut off, with clients on both sides")
        (host,) = self.writers()
        self.running.sort(key=lambda it: it is host)
        run("ip", "link", "set", host.name, "nomaster")
        cut, server = time.monotonic(), self.query("select pg_postmaster_start_time()", host)

        def sales(is_old: bool) -> list[float]:
            return [it[0] - cut for it in list(self.sales.values()) if it[0] > cut and (it[2] == server) == is_old]

        until("the other side sells", lambda: sales(False), BACK_WITHIN_SECONDS)
        check(sales(True) and host not in self.writers(), "the cut-off side sold nothing, or still runs the database")
        print(f"the old server sold until {max(sales(True)):.0f} s, and the new one from {min(sales(False)):.0f} s")
        run("ip", "link", "set", host.name, "master", "lan")
        self.settle("volume_diverged", "volume_writes_lost", "volume_loss_unacknowledged")
        self.check_one_writer()
        check(cut - min(self.take_lost()) <= LOST_SECONDS, "too much is lost")
        periods = json.loads(self.cluster.shoal("volumes", "acknowledge", "till/db", "-o", "json"))["acknowledged"]
        check(len(periods) == 2, f"not one period for each failover: {periods}")

    def lose_majority(self) -> None:
        step("it stops without a majority of the masters, and returns with all its data")
        others = [it for it in self.running if it not in self.writers()]
        plan = self.cluster.attempt("plan", *(word for it in others for word in ("--lose", it.name))).stdout
        check("its lease for `snapshots.failover` expires" in plan, f"the plan hides the stop: {plan}")
        for stopped in others, self.running:
            for host in stopped:
                host.stop_node()
            until("the lease ends", lambda: not self.writers(), 40)
            for host in stopped:
                host.start_node()
            self.settle("volume_diverged", "volume_writes_lost")
            check(not self.take_lost(), "sales are lost")

    def reboot(self) -> None:
        step("an orderly reboot that outlasts the lease loses nothing")
        (host,) = self.writers()
        host.stop_node(signal.SIGPWR)
        host.power_off()
        time.sleep(50)
        host.power_on()
        host.start_node()
        self.sells()
        check(self.writers() == [host] and not self.take_lost(), "the database has failed over")

    def drop_table(self, bucket: Bucket) -> None:
        step("a dropped table returns from the off-site backup, and yesterday's copy runs beside it")
        set_target(self.cluster, bucket)
        backed_up = time.monotonic()
        self.cluster.shoal("backup", "run")
        self.query("drop table sales")
        print(self.cluster.shoal("backup", "restore", "till/db", "--replace"), end="")
        self.sells()
        check(all(it > backed_up for it in self.take_lost()), "the backup lacks sales")
        points = json.loads(self.cluster.shoal("volumes", "restore-points", "till", "-o", "json"))["restore_points"]
        point = next(it["id"] for it in reversed(points) if it["kind"] == "backup")
        self.cluster.shoal("volumes", "restore", "till/db", "--at", point, "--into", "till/yesterday")
        self.apply(YESTERDAY, "  yesterday:\n")
        old = int(until("the copy answers", lambda: self.query("select count(*) from sales", port=5433)))
        self.sells()
        check(0 < old < int(self.query("select count(*) from sales")) and not self.take_lost(), "the copy is not separate")
        self.check_one_writer()
        print(f"passed: the copy has {old} of {len(self.sales)} sales")


def main() -> None:
    isolate()
    with (
        workspace("survival") as directory,
        Cluster(Path(sys.argv[1]), directory, masters=3, agents=0) as cluster,
        Bucket(directory) as bucket,
    ):
        till = Till(cluster)
        try:
            till.deploy()
            till.settle()
            till.lose_host()
            till.partition()
            till.lose_majority()
            till.reboot()
            till.drop_table(bucket)
        finally:
            till.stopped.set()


if __name__ == "__main__":
    main()
