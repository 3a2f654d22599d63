"""Upgrades a cluster while a site with a Compose project, snapshots and the ingress is dark. Needs root and BusyBox.

From 0.4.0, a password protects the project's route, and the cluster has off-site backups. In the end, new machines
recover from the backup that the old release wrote.

Usage: dark_site.py OLD_BINARY NEW_BINARY
"""

import json
import shutil
import sys
from pathlib import Path

import images
from disaster import destroy, recover, recovery_key
from hosts import Cluster, Host, isolate, run
from sites import Site
from testbed import check, step, until, workspace

PROJECT = """
name: till
x-shoal: { site: shop-1 }
services:
  db:
    image: app:1
    command: [sh, -c, "cat /run/secrets/password >>/data/starts; exec httpd -f -p 8000 -h /data"]
    stop_grace_period: 1s
    secrets: [password]
    volumes: ["data:/data"]
    x-shoal: { snapshots: { every: 10s } }
  web:
    image: app:1
    command: [nc, -ll, -p, "8000", -e, nc, db, "8000"]
    stop_grace_period: 1s
    deploy: { replicas: 2 }
    x-shoal: { ports: { http: { container: 8000, hostnames: [till.test] } } }
volumes: { data: {} }
secrets: { password: { file: password } }
"""
PROTECTED_PROJECT = PROJECT.replace("[till.test]", "[till.test], http: { basic_auth: till/users }")
# The password is `first`.
USERS = "ann:$2y$05$abcdefghijklmnopqrstuu3rQZA.e/048YzLTJ55aycWHfqo0a49W\n"


class Upgrade:
    def __init__(self, cluster: Cluster, site: Site, new: Path) -> None:
        self.cluster, self.site, self.new = cluster, site, new
        self.boxes = list(site.boxes)
        self.has_level_4 = cluster.shoal("--version").split()[1] != "0.3.0"

    def apply(self) -> None:
        self.cluster.shoal("apply", "--wait", "--timeout=170", self.cluster.directory / "compose.yaml")

    def until_served(self, starts: int) -> None:
        """Reads the database's file through each box's ingress. It has a line for each start."""

        def is_served() -> bool:
            for box in self.boxes:
                page = self.read(box, "--fail", "--user", "ann:first")
                check(page == "sesame\n" * starts, f"{box.name} serves {page!r}")
            return True

        until(f"all boxes serve the data of {starts} starts", is_served, pause=1)
        for box in self.boxes if self.has_level_4 else ():
            status = self.read(box, "--output", "/dev/null", "--write-out", "%{http_code}")
            check(status == "401", f"{box.name} answers {status} without the password")

    def read(self, box: Host, *flags: str) -> str:
        return self.site.run("curl", "-sS", "-m5", "-HHost: till.test", *flags, f"http://{box.address}/starts")

    def until_site(self, state: str) -> None:
        until(f"the site is {state}", lambda: self.cluster.get("sites/shop-1")["state"] == state, pause=1)

    def until_snapshot(self) -> None:
        def snapshots() -> set[str]:
            return {it["id"] for it in json.loads(self.cluster.shoal("-o", "json", "volumes", "snapshots"))["snapshots"]}

        before = snapshots()
        until("two more snapshots are stored", lambda: len(snapshots() - before) >= 2, pause=2)

    def processes(self) -> set[str]:
        """The servers, without the children that they fork for connections."""
        found = run("pgrep", "-d,", "-f", "^(/bin/)?(httpd -f|nc -ll)").strip()
        parents = dict(line.split() for line in run("ps", "-o", "pid=,ppid=", "-p", found).splitlines())
        servers = {pid for pid, parent in parents.items() if parent not in parents}
        check(len(servers) == 3, f"the project has these processes: {parents}")
        return servers

    def upgrade(self, host: Host) -> None:
        starts = host.log.read_text().count("node started")
        host.binary = self.new
        host.restart_node()
        until(f"{host.name} has started", lambda: host.log.read_text().count("node started") > starts)

    def deploy(self) -> Host:
        """Returns the database's box."""
        step("the old release deploys the project")
        directory = self.cluster.directory
        self.site.join()
        images.save(images.Image("app:1", "app", [], {}, {}, []), directory / "image.tar")
        self.cluster.shoal("image", "load", directory / "image.tar")
        self.cluster.shoal("ingress", "enable")
        (directory / "users").write_text(USERS)
        self.cluster.shoal("secret", "set", "/till/users", "--file", directory / "users")
        (directory / "compose.yaml").write_text(PROTECTED_PROJECT if self.has_level_4 else PROJECT)
        (directory / "password").write_text("sesame\n")
        self.apply()
        self.until_served(1)
        self.until_snapshot()
        return next(box for box in self.boxes if any(box.directory.glob("data/agent/volumes/named/*/*/starts")))

    def back_up(self) -> None:
        step("the old release backs up off-site")
        target = self.cluster.directory / "offsite"
        target.mkdir()
        self.cluster.shoal("backup", "set", target, "--every=1000h")
        self.cluster.shoal("backup", "run")
        shutil.copytree(target, target.with_name("offsite-old"))

    def lose_everything(self) -> None:
        step("new machines recover from the backup of the old release")
        key = recovery_key(self.cluster)
        destroy(self.cluster, [self.site])
        recover(self.cluster, [self.site], str(self.cluster.directory / "offsite-old"), key, {})
        self.boxes = list(self.site.boxes)
        self.until_served(2)

    def run(self) -> None:
        owner = self.deploy()
        if self.has_level_4:
            self.back_up()
        step("the master is upgraded and finalized while the site is dark")
        self.site.cut()
        self.until_site("dark")
        self.cluster.binary = self.new
        self.upgrade(self.cluster.hosts[0])
        self.cluster.until_caught_up()
        # The master records its new version a moment after it has started.
        until("the level rises", lambda: self.cluster.shoal("upgrade", "finalize", cwd=self.cluster.directory))
        self.until_served(1)

        step("the database's box is upgraded in the dark, and loses power")
        self.upgrade(owner)
        self.until_served(1)
        owner.power_off()
        owner.power_on()
        owner.start_node()
        self.until_served(2)

        step("the site returns with both versions, and the other boxes are upgraded")
        self.site.heal()
        self.until_site("connected")
        self.apply()
        self.until_snapshot()
        before = self.processes()
        for box in set(self.boxes) - {owner}:
            self.upgrade(box)
            self.until_served(2)
        until("status has no problem", lambda: "No problems." in self.cluster.shoal("status"), pause=2)
        after = self.processes()
        check(after == before, f"tasks restarted: {before} became {after}")
        for verb in ("run", "verify") if self.has_level_4 else ():
            self.cluster.shoal("backup", verb)

        step("the database's box is lost, and a snapshot is restored")
        owner.power_off()
        self.boxes.remove(owner)
        restore = ("volumes", "restore", "/till/db", "--yes", "--machine-is-off")
        until("the database is restored", lambda: self.cluster.shoal(*restore), pause=2)
        self.until_served(3)
        if self.has_level_4:
            self.lose_everything()
        step("passed")


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    isolate()
    with workspace("compat", "/tmp") as directory:
        (directory / "registry").mkdir()
        settings = {"docker_registry": str(directory / "registry")}
        with (
            Cluster(Path(sys.argv[1]), directory, agents=0, master_roles="master", settings=settings) as cluster,
            Site(cluster, 1) as site,
        ):
            Upgrade(cluster, site, Path(sys.argv[2]).resolve()).run()


if __name__ == "__main__":
    main()
