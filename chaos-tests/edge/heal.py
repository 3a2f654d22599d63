"""A secure site behind NAT reports its true coverage, and heals around a failing box and two dead ones.

Needs root, nftables, curl and BusyBox.
"""

import argparse
import json
import re
import subprocess
import time
from collections.abc import Callable, Iterator
from contextlib import contextmanager
from pathlib import Path

from hosts import LAN_ADDRESS, Cluster, Host, isolate
from sites import Site
from testbed import check, spawn, until, workspace
from truth import Truth

SERVICE = """[service.till]
command = '''broken={directory}/broken-$(hostname)
[ -e $broken ] && sleep 1 && exit 1
hostname >index.html; busybox httpd -f -p $PORT_HTTP &
until [ -e $broken ]; do sleep 1; done; exit 1'''
site = "shop-1"
standby = {standby}
takeover_after = "15s"
ports.http = {{ publish = 8080, publish_on = [{publish_on}] }}
update = {{ watch = "1s" }}
"""

JOB = """[job.close]
command = "cat prices >>{directory}/runs"
schedule = "R/2020-01-01T00:00:00Z/PT15S"
site = "shop-1"
fetch = ["http://{server}:8000/prices"]
"""


def timed(what: str, condition: Callable[[], object]) -> None:
    began = time.monotonic()
    until(what, condition, pause=0.5)
    print(f"{time.monotonic() - began:5.1f} s: {what}")


class Scenario:
    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site, self.directory = cluster, site, cluster.directory

    def apply(self, template: str, standby: int = 2, publish_on: str = "") -> None:
        text = template.format(directory=self.directory, server=LAN_ADDRESS, standby=standby, publish_on=publish_on)
        self.cluster.apply(text, "--force")

    def status(self, *flags: str) -> str:
        return self.cluster.shoal("site", "status", self.site.name, *flags)

    def expect(self, line: str) -> None:
        """Waits until both a master and an agent print this."""
        token = self.cluster.context()["token"]
        agent = ["env", f"SHOAL_TOKEN={token}", f"SHOAL_ADDR=https://{self.site.boxes[0].address}:5050"]
        timed(line, lambda: line in self.status() and line in self.site.run(*agent, self.cluster.binary, "site", "status"))
        check(json.loads(self.status("-o", "json"))["covered"] == line.startswith("Every"), self.status())

    def get(self, box: Host) -> str:
        """The name of the box that serves a request to this one."""
        return self.site.visit("curl", "-fsS", "-m", "3", f"http://{box.address}:8080/").strip()

    def boxes(self) -> list[Host]:
        """The box of the instance comes first."""
        name = until("the till answers", lambda: self.get(self.site.boxes[0]))
        return sorted(self.site.boxes, key=lambda box: box.name != name)

    def coverage(self) -> None:
        first, second, _ = self.site.boxes
        (self.directory / "www").mkdir()
        second.run("busybox", "httpd", "-p", "8080", "-h", self.directory / "www")
        self.apply(SERVICE)
        self.expect(f"port 8080 of /till is closed on {second.name}")
        second.run("kill", re.findall(r"pid=(\d+)", second.run("ss", "-Hltnp", "sport = 8080"))[0])
        self.expect("Every service is covered")
        self.apply(SERVICE, publish_on=f'"hostname == {first.address}"')
        self.expect(f"losing {first.name} would close port 8080")
        self.apply(SERVICE, publish_on='"rack == none"')
        self.expect("no running agent publishes port 8080")
        self.apply(SERVICE)
        self.expect("Every service is covered")
        holder, other, _ = self.boxes()
        holder.run("nft", "add table ip wall; add chain ip wall in { type filter hook input priority 0; }")
        holder.run("nft", f"add rule ip wall in ip saddr {other.address} tcp dport 31000-32000 drop")
        self.site.run("sh", "-c", f"! curl -fs -m 3 http://{other.address}:8080/")
        self.expect(f"fails on {other.name}: cannot connect to the instance")
        holder.run("nft", "delete table ip wall")
        self.expect("Every service is covered")

    def cut(self) -> None:
        """A job keeps its file during a cut, and a standby covers a crash loop."""
        runs, prices = self.directory / "runs", self.directory / "www" / "prices"
        runs.touch()
        runs.chmod(0o666)
        spawn(["busybox", "httpd", "-f", "-p", "8000", "-h", prices.parent], self.directory / "www.log", self.cluster.environment)
        self.apply(JOB)
        self.expect("failed to fetch")
        prices.write_text("old\n")
        self.expect("Every service is covered")
        prices.write_text("newer\n")
        # The first run catches up on a past time, so any holder may take it. Each holder renews only its own copy.
        timed("two runs fetch the current file", lambda: runs.read_text().count("newer") >= 2)
        with self.crash_loop_in_the_dark():
            runs.write_text("")
            timed("a run takes the last copy", lambda: "newer" in runs.read_text())

    def short(self) -> None:
        self.apply(SERVICE)
        self.expect("Every service is covered")
        with self.crash_loop_in_the_dark() as sick:
            timed("the failing box routes to the standby", lambda: self.get(sick) != sick.name)

    @contextmanager
    def crash_loop_in_the_dark(self) -> Iterator[Host]:
        """Yields the failing box once a standby serves. Afterwards the uplink returns, and the instance moves."""
        sick, other, _ = self.boxes()
        self.site.cut()
        (self.directory / f"broken-{sick.name}").touch()
        timed("a standby covers the crash loop", lambda: self.get(other) != sick.name)
        yield sick
        self.site.heal()
        self.apply(SERVICE, standby=0)
        self.settle("masters move the instance", other)
        (self.directory / f"broken-{sick.name}").unlink()

    def settle(self, what: str, box: Host) -> None:
        """Waits until only a healthy instance is left. No request may fail meanwhile."""

        def is_settled() -> bool:
            self.get(box)
            return [it["state"] for it in json.loads(self.status("-o", "json"))["services"][0]["tasks"]] == ["healthy"]

        began = time.monotonic()
        until(what, is_settled, pause=0.3, tolerate=())
        print(f"{time.monotonic() - began:5.1f} s: {what}")

    def last_box(self) -> None:
        *dead, last = self.boxes()
        for box in dead:
            box.power_off()
        timed("the last box serves, without a declared standby", lambda: self.get(last) == last.name)
        for box in dead:
            box.power_on()
            box.start_node()
        self.settle("the temporary standby is removed", last)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--short", action="store_true", help="only a crash loop during a cut; skipped without root")
    options = parser.parse_args()
    if options.short and subprocess.run(["unshare", "--net", "true"], capture_output=True).returncode != 0:
        print("SKIP the heal scenario: needs root")
        return
    isolate()
    with (
        workspace("heal") as directory,
        Cluster(options.shoal, directory, agents=0, master_roles="master") as cluster,
        Site(cluster, 1) as site,
        Truth(cluster) as truth,
    ):
        site.watch(truth, "/till")
        site.join()
        scenario = Scenario(cluster, site)
        try:
            for part in [scenario.short] if options.short else [scenario.coverage, scenario.cut, scenario.last_box]:
                part()
        finally:
            print(scenario.status())


if __name__ == "__main__":
    main()
