"""The life of three boxes behind NAT: approval, a project from git, a shell, and reboots under load.

chaos-tests/install/boxes.py runs the same parts on machines with systemd.

Usage: box_life.py SHOAL [PART]...
"""

import re
import sys
import time

from box_shop import DATABASE, FINGERPRINT, NAMES, WEB, Shop, build_app
from hosts import REBOOT_COMMAND, Cluster, Host, isolate, run
from sites import Site
from testbed import check, step, until, workspace

PARTS = ["deploy_from_git", "open_shell", "prune_refusals", "prune_protected_route", "reboot_under_load", "reboot_pinned", "reboot_last_healthy", "lose_box"]


class Scenario(Shop):
    def boot_ids(self) -> set[str]:
        return {it.run("cat", "/proc/sys/kernel/random/boot_id") for it in self.cluster.hosts + self.site.boxes}

    def obey(self) -> None:
        for host in self.cluster.hosts + self.site.boxes:
            host.obey_reboot()

    def ask(self, box: Host) -> str:
        box.directory.mkdir(exist_ok=True)
        box.start_node(["cluster", "join", self.token, "--bind", "eth0", "--foreground", "--dir", box.directory])
        return str(until(f"{box.name} is waiting", lambda: re.findall(FINGERPRINT, box.log.read_text()))[0])

    def enroll(self) -> None:
        self.token = self.shoal("cluster", "token", "create", "--enroll").strip()
        self.shoal("cluster", "rotate-ca")
        self.approve([self.ask(box) for box in self.site.boxes])

    def prune_refusals(self) -> None:
        file = self.cluster.directory / "set.toml"
        apply = ["apply", "--wait", "--set", "other", "--prune", str(file)]
        service = '[service.{}]\nsite = "shop-1"\ncommand = "exec sleep 9000"\nupdate.watch = "1s"\n{}\n'.format
        port, sized = "ports.http = { publish = 8090 }", service("sized", 'volumes = [{ path = "data", size = "16MiB" }]')
        file.write_text(service("first", port) + sized)
        self.shoal(*apply)
        self.refuses("/sized stops", "maintenance", "reboot", self.site.name)
        file.write_text("")
        self.refuses("", *apply)
        file.write_text(service("renamed", port))
        plan = self.shoal("plan", "--set", "other", "--prune", file)
        check(re.search(r"/first +removed", plan) and re.search(r"/sized +removed", plan), plan)
        check("/first is pruned" in self.shoal(*apply), "the port's previous holder stays")
        check("/sized" in self.shoal("volumes"), "pruning has removed a sized volume")
        self.shoal("volumes", "remove", "sized")
        self.shoal("stop", "--wait", "renamed")
        self.cluster.apply(service("renamed", ""))
        file.write_text(service("last", ""))
        check("pruned" not in self.shoal(*apply), "a later service with the name of a member was pruned")
        for name in "renamed", "last":
            self.shoal("stop", "--wait", name)

    def prune_protected_route(self) -> None:
        file = self.cluster.directory / "routes.toml"
        apply = ["apply", "--wait", "--set", "routes", "--prune", str(file)]
        service = '[service.{}]\nsite = "shop-1"\ncommand = "exec sleep 9000"\nupdate.watch = "1s"\nports.web = {{ {} }}\n'.format
        self.shoal("ingress", "enable")
        file.write_text(service("admin", 'hostnames = ["a.test/admin"], http.allow = ["10.0.0.0/8"]'))
        self.shoal(*apply)
        # The open route is new, so only the plan of the whole change finds the harm.
        file.write_text(service("open", 'hostnames = ["a.test"]'))
        self.refuses("--accept route_unprotected:/admin", *apply)
        check("/open" not in self.shoal("services"), "a refused command has applied its files")
        self.shoal(*apply, "--force-prune")
        self.shoal("stop", "--wait", "open")
        self.shoal("ingress", "disable")

    def reboot_pinned(self) -> None:
        """No instance can move. The database needs consent, and gets a last snapshot."""
        database = self.cluster.get("named-volumes")["named_volumes"][0]["agent"]
        box = next(it for it in self.site.boxes if it.name == database)
        self.shoal("stop", "--wait", "shop/web")
        self.commit(WEB + 'constraints = ["unique hostname"]' + DATABASE)
        others = [it for it in NAMES if it != database]
        for name in others:
            self.shoal("cordon", name)
        self.refuses("/shop/db stops", "maintenance", "reboot", database)
        self.shoal("site", "set", self.site.name, "--update-window", f"{(time.gmtime().tm_hour + 5) % 24:02}:00-{(time.gmtime().tm_hour + 6) % 24:02}:00 UTC")
        self.shoal("maintenance", "reboot", database, "--allow-downtime", "--when-required")
        until("it waits for the window", lambda: "window is closed" in self.shoal("maintenance", "reboot"))
        self.shoal("site", "set", self.site.name, "--update-window", "none")
        until("it waits for the file", lambda: "reboot-required" in self.shoal("maintenance", "reboot"))
        box.run("touch", "/run/reboot-required")
        with self.load():
            until("the box is told to reboot", box.wants_reboot, 180)
            rows = next(box.directory.glob("data/agent/volumes/named/*/*/rows")).stat().st_mtime
            taken = max(it["taken"] for it in self.read("volumes", "snapshots", "shop/db")["snapshots"])
            check(taken >= int(rows), f"the newest snapshot is from {taken}, and the last write from {rows}")
            self.reboot(self.obey)
        for name in others:
            self.shoal("uncordon", name)
        with self.load():
            self.reboot(self.obey, others[0])

    def reboot_last_healthy(self) -> None:
        """Two of three instances are not ready, and none can move."""
        box = self.site.boxes[0]
        box.run("touch", "/run/ready")
        keys = 'instances = 3\nconstraints = ["unique hostname"]\nhealth = { command = "test -e /run/ready", interval = "1s", grace = "1h" }'
        self.cluster.apply(f'[service.fragile]\nsite = "shop-1"\ncommand = "exec sleep 9000"\n{keys}')
        until("one instance is healthy", lambda: re.search(r"/fragile .* 1/3", self.cluster.attempt("status").stdout))
        self.shoal("maintenance", "reboot", box.name)
        until("the box waits", lambda: "/fragile has no healthy instance" in self.shoal("maintenance", "reboot"))
        self.shoal("stop", "--force", "fragile")
        self.reboot(self.obey)

    def reboot_under_load(self) -> None:
        """The masters reboot beside the site, so the leader changes."""
        before = self.boot_ids()
        with self.load():
            self.reboot(self.obey, "--all", "--run-command", "--parallel", "2")
        check(not before & self.boot_ids(), "a machine has not rebooted")
        check(all((it.directory / "data/reboot/log").read_text() == "upgraded\n" for it in self.site.boxes), "a command has not run")

    def lose_box(self) -> None:
        """A box dies in its reboot. The rollout pauses, and a new box replaces it."""
        first = self.site.boxes[0]
        check("no /run/reboot-required" in self.reboot(self.obey, "model=nuc", "--if-required"), "a box needs no reboot")
        self.reboot(lambda: first.shut_down() if first.wants_reboot() else None, self.site.name, "--return-timeout", "5s", status=1)
        check("reboot_paused" in self.cluster.attempt("status", "-o", "json").stdout, "status does not report the pause")
        self.shoal("maintenance", "reboot", "--resume")
        until("the next box is blocked", lambda: "reboot_blocked" in self.cluster.attempt("status", "-o", "json").stdout, pause=1)
        self.shoal("maintenance", "reboot", "--cancel")
        self.site.boxes[0] = self.cluster.new_host(4, first.environment, self.site.lan)
        has_database = any(it["agent"] == NAMES[0] for it in self.cluster.get("named-volumes")["named_volumes"])
        consent = ["--accept", f"volumes_lost:{NAMES[0]}"] if has_database else []
        self.shoal("cluster", "approve", self.ask(self.site.boxes[0]), "--replace", NAMES[0], *consent)
        self.cluster.until_agent(NAMES[0])
        until("status has no problem", lambda: "No problems." in self.shoal("status"), pause=1)


def main() -> None:
    isolate()
    with workspace("box-life") as directory:
        (directory / "bin").mkdir()
        run("strip", "-o", directory / "bin/shoal", sys.argv[1])
        # The job that deploys from git runs `shoal`. Each box inherits this mount at every boot.
        run("mount", "--bind", directory / "bin", "/usr/local/sbin")
        build_app(directory / "app")
        keys = {"allow_host_access": "true", "allow_reboot": "true", "reboot_command": REBOOT_COMMAND, "pre_reboot_command": "echo upgraded"}
        with Cluster(directory / "bin/shoal", directory, 3, 0, "master", keys) as cluster, Site(cluster, 1) as site:
            until("all masters vote", lambda: cluster.shoal("quorum", "list").count(" true") == 3)
            test = Scenario(cluster, site, directory / "app")
            parts = sys.argv[2:] or PARTS
            for part in "enroll", *parts:
                step(part)
                getattr(test, part)()
    print("passed")


if __name__ == "__main__":
    main()
