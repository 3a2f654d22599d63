"""The fleet of the story: three masters, and three shops that run compose.yaml. The last shop is behind a proxy."""

import json
import re
import shutil
import time
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from client import FLOATING_ADDRESS, Client
from hosts import Cluster, Host, run
from images import IMAGES, SERVE, Image, save
from sites import ROUTER_ADDRESS, Site
from testbed import CheckError, spawn, until
from truth import Truth

PAGE = """#!/bin/sh
[ -s /run/secrets/licence ] || exit 1
printf 'Content-Type: text/plain\\r\\n\\r\\n%s %s\\n' RELEASE "$(timeout 1 redis-cli -h db incr sales 2>&1)"
"""
PROXY = f"Listen {ROUTER_ADDRESS}\nPort 3128\nConnectPort 7947\nBasicAuth till secret\nLogLevel Connect\n"


class Fleet:
    def __init__(self, binary: Path, directory: Path, stack: ExitStack) -> None:
        self.files = directory / "till"
        self.files.mkdir(parents=True)
        run("minisign", "-G", "-W", "-p", "key.pub", "-s", "key.sec", cwd=self.files)
        settings = {"docker_registry": str(self.files), "upgrade_keys": (self.files / "key.pub").read_text().split()[-1]}
        self.cluster = stack.enter_context(Cluster(binary, directory, 3, 0, "master", settings))
        self.sites = [stack.enter_context(Site(self.cluster, number)) for number in (1, 2, 3)]
        for site in self.sites[:-1]:
            site.join()
        self._join_through_proxy(self.sites[-1])
        for site in self.sites:
            self.run(f"site set {site.name} --floating-address {FLOATING_ADDRESS}")
        shutil.copy(Path(__file__).with_name("compose.yaml"), self.files)
        (self.files / "licence").write_text("valid")
        self._load(next(image for image in IMAGES if image.tag == "redis:7"))
        truth = stack.enter_context(Truth(self.cluster))
        self.clients = [
            Client(site, truth.witness(f"/till/web/{site.name}", site.name, *(box.name for box in site.boxes)))
            for site in self.sites
        ]
        self.release = "one"

    def deploy(self) -> None:
        self.publish(self.release)
        self.promote("db")
        self.promote("web")
        self.wait_for_rollout("web", "complete")
        self.settle()

    def _join_through_proxy(self, site: Site) -> None:
        site.stop_forwarding()
        (self.files / "proxy.conf").write_text(PROXY)
        spawn([*site.lan.enter, "tinyproxy", "-d", "-c", self.files / "proxy.conf"], self.cluster.directory / "proxy.log")
        site.join("--uplink-proxy", f"http://till:secret@{ROUTER_ADDRESS}:3128")

    def _load(self, image: Image) -> None:
        save(image, self.files / "image.tar")
        self.run("image load image.tar")

    def run(self, line: str) -> str:
        """Runs a command as the administrator."""
        print(f"{time.strftime('%T')} $ shoal {line}")
        output = self.cluster.shoal(*line.split(), cwd=self.files)
        print(output, end="")
        return output

    def get(self, line: str) -> Any:
        """A query for a polling loop, which it slows down."""
        time.sleep(1)
        return json.loads(self.cluster.shoal("-o", "json", *line.split()))

    def as_root(self, box: Host, line: str) -> str:
        """Runs a command on a box, without a token."""
        return box.run(box.binary, "--addr", f"unix:{box.directory / 'data'}", *line.split())

    def publish(self, release: str) -> None:
        """Builds a release, and rolls it out to the canary site."""
        files = {"/srv/cgi-bin/index.cgi": PAGE.replace("RELEASE", release), "/srv/health": "ok\n", "/bin/serve": SERVE}
        self._load(Image(f"till:{release}", "till", ["/usr/bin/redis-cli"], files, {"Cmd": ["serve"], "User": "till"}))
        (self.files / ".env").write_text(f"RELEASE={release}\n")
        self.run("apply compose.yaml")
        self.wait_for_rollout("web", "awaiting_promotion")

    def promote(self, service: str) -> None:
        self.wait_for_rollout(service, "awaiting_promotion")
        self.run(f"promote till/{service}")

    def wait_for_rollout(self, service: str, state: str) -> None:
        until(f"the rollout of {service} is {state}", lambda: self.get(f"status till/{service}")["state"] == state)

    def sign(self, name: str) -> None:
        run("minisign", "-S", "-s", "key.sec", "-m", name, "-t", f"shoal {self.version()}", cwd=self.files)

    def version(self) -> str:
        return self.cluster.shoal("--version").split()[1]

    def holder(self, site: Site) -> Host:
        """The box that has the floating address."""
        (box,) = (box for box in site.boxes if FLOATING_ADDRESS in box.run("ip", "address"))
        return box

    def processes(self) -> set[tuple[str, str]]:
        """The main process of every task."""
        found: set[tuple[str, str]] = set()
        for box in (box for site in self.sites for box in site.boxes):
            rows = re.findall(r"(\d+) +(?:redis-server|serve)$", box.run("ps", "-eo", "pid,comm"), re.MULTILINE)
            found.update((box.name, pid) for pid in rows)
        return found

    def wait_for(self, site: Site, release: str = "", sells: bool = True) -> None:
        client, since, release = self.clients[self.sites.index(site)], time.monotonic(), release or self.release
        until(f"{site.name} serves {release}", lambda: client.sees(release, since, sells))

    def settle(self) -> None:
        """Waits until every site is connected, runs the wanted processes and no others, and sells."""

        def is_settled(site: Any) -> bool:
            states = sorted(task["state"] for service in site["services"] for task in service["tasks"])
            return site["state"] == "connected" and states == ["healthy", "healthy", "healthy", "idle"]

        until("all sites have settled", lambda: all(map(is_settled, self.get("site list")["sites"])))
        for site in self.sites:
            self.wait_for(site)

    def report(self) -> None:
        """Prints what helps to understand a failure."""
        for line in ["status", "upgrade status", "status till/web", *(f"site status {it.name}" for it in self.sites)]:
            with suppress(CheckError):
                self.run(line)
