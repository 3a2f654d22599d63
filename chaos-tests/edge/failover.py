"""A dark shop loses the box of its PostgreSQL and keeps selling. Then every machine is destroyed, and new ones take over.

Usage: failover.py SHOAL. Needs root, PostgreSQL and MinIO.
"""

import itertools
import sys
import time
from pathlib import Path

from disaster import destroy, recover
from hosts import Cluster, Host, isolate
from images import IMAGES, POSTGRES, save
from offsite import CREDENTIALS, Bucket, set_target
from sites import Site
from testbed import CheckError, check, step, until, workspace
from truth import Truth

BACK_WITHIN_SECONDS, LOST_SECONDS = 60, 20
COMPOSE = """name: till
services:
  db:
    image: postgres:15
    restart: unless-stopped
    ports: ["5432:5432"]
    environment: { POSTGRES_PASSWORD_FILE: /run/secrets/password }
    secrets: [password]
    volumes: ["sales:/var/lib/postgresql/data"]
    healthcheck: { test: pg_isready -h 127.0.0.1, interval: 2s, start_period: 2m }
    x-shoal:
      site: shop-1
      snapshots: { every: 10s, failover: true }
volumes:
  sales:
secrets:
  password: { file: ./password }
"""


class Shop:
    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site = cluster, site
        self.running = list(site.boxes)
        self.numbers = itertools.count()
        # When each acknowledged sale was made.
        self.sales: dict[int, float] = {}

    def query(self, sql: str, box: Host | None = None) -> str:
        server = f"host={(box or self.running[0]).address} user=postgres password=sesame connect_timeout=3"
        return self.site.run("timeout", "10", POSTGRES / "bin/psql", server, "-XAtc", sql)

    def sell(self, box: Host | None = None) -> bool:
        number = next(self.numbers)
        self.query(f"insert into sales values ({number})", box)
        self.sales[number] = time.monotonic()
        return True

    def lost(self) -> dict[int, float]:
        sales = dict(self.sales)
        stored = set(map(int, until("the database answers", lambda: self.query("select * from sales")).split()))
        return {number: moment for number, moment in sales.items() if number not in stored}

    def writers(self) -> list[Host]:
        return [box for box in self.running if box.run("sh", "-c", "pgrep -x postgres || true")]

    def deploy(self) -> None:
        files = self.cluster.directory
        save(next(it for it in IMAGES if it.tag == "postgres:15"), files / "image.tar")
        (files / "compose.yaml").write_text(COMPOSE)
        (files / "password").write_text("sesame")
        self.cluster.shoal("image", "load", files / "image.tar")
        self.cluster.shoal("apply", "--wait", files / "compose.yaml")
        until("the table exists", lambda: self.query("create table if not exists sales (id int primary key)"))
        until("the standby is ready", lambda: "1/1 idle" in self.cluster.shoal("site", "status", "shop-1"), pause=1)

    def lose_box(self) -> Host:
        step("the shop turns dark, and loses the database's box")
        self.site.cut()
        time.sleep(40)
        (box,) = self.writers()
        self.running.remove(box)
        box.power_off()
        died = time.monotonic()
        until("the shop sells again", self.sell, BACK_WITHIN_SECONDS, 0.5)
        outage, lost = time.monotonic() - died, self.lost()
        window = died - min(lost.values(), default=died)
        print(f"back after {outage:.0f} s; {len(lost)} sales of the last {window:.0f} s are lost")
        check(window <= LOST_SECONDS, "too much is lost")
        for number in lost:
            del self.sales[number]
        return box

    def return_box(self, box: Host) -> None:
        step("the old box returns in the dark, and takes no write")
        writers, end, served = self.writers(), time.monotonic() + 30, 0
        box.power_on()
        box.start_node()
        self.running.append(box)
        while time.monotonic() < end:
            check(self.writers() == writers, "the old box runs the database")
            try:
                served += self.sell(box)
            except CheckError:
                time.sleep(0.2)
        check(served and not self.lost(), "the old box does not forward to the current copy")

    def reconnect(self) -> None:
        step("the masters adopt the failover, and report what it cost")
        writers = self.writers()
        self.site.heal()

        def is_reported() -> bool:
            problems = self.cluster.get("status")["problems"]
            check({it["condition"] for it in problems} == {"volume_diverged", "volume_writes_lost"}, str(problems))
            return "1/1 idle" in self.cluster.shoal("site", "status", "shop-1")

        until("only the loss is reported", is_reported, pause=1)
        print(self.cluster.attempt("status", "till/db").stdout)
        check(not self.lost() and self.writers() == writers, "the database has failed back")

    def lose_everything(self, bucket: Bucket) -> None:
        step("every machine is destroyed")
        key, backed_up = set_target(self.cluster, bucket), time.monotonic()
        self.cluster.shoal("backup", "run")
        destroy(self.cluster, [self.site])
        recover(self.cluster, [self.site], bucket.target, key, CREDENTIALS)
        check(all(moment > backed_up for moment in self.lost().values()), "the backup lacks sales")
        until("the shop sells again", self.sell)
        until("a standby is ready", lambda: "1/1 idle" in self.cluster.shoal("site", "status", "shop-1"), pause=1)
        print(f"passed: new machines have the {sum(it < backed_up for it in self.sales.values())} sales of the backup")


def main() -> None:
    isolate()
    with (
        workspace("failover") as directory,
        Cluster(Path(sys.argv[1]), directory, 1, 0, "master", {"docker_registry": str(directory)}) as cluster,
        Site(cluster, 1) as site,
        Bucket(directory) as bucket,
    ):
        site.join()
        shop = Shop(cluster, site)
        shop.deploy()
        with Truth(cluster) as truth:
            truth.client(shop.sell, "/till/db", site.name, *(box.name for box in site.boxes))
            shop.return_box(shop.lose_box())
            shop.reconnect()
        shop.lose_everything(bucket)


if __name__ == "__main__":
    main()
