"""Sites that may leave only through port 443, with three masters: every kind of connection, a new leader and a reboot.

The router of `shop-1` forwards one address to one master, that of `shop-2` balances one address over all masters, and that of
`shop-3` has an address for each master. They drop everything else.

Usage: port_forward.py SHOAL
"""

import gzip
import json
import sys
from contextlib import ExitStack
from pathlib import Path

from hosts import Cluster, Host, isolate, run
from images import Image, save
from sites import Site
from testbed import check, spawn, step, until, workspace
from upgrade import new_key

PUBLIC = "198.51.100"
TILL = """
[service.till]
sites.match = "*"
image = "till:@"
command = "echo started @ $KEY; exec sleep 9000"
env.KEY = { secret = "key-@" }
volumes = [{ path = "/data", source = "data" }]
update = { watch = "1s" }
"""
BLOCKED = """
[service.blocked]
site = "shop-1"
command = "exec sleep 9000"
ports.http = { publish = 8080 }
"""


def confine(site: Site, forwards: list[list[Host]]) -> str:
    """Gives each list of masters one public address, and returns the value of `--masters`."""
    site.run("nft", "add chain ip router forwards { type nat hook prerouting priority -100; }")
    for number, masters in enumerate(forwards, 1):
        choices = ", ".join(f"{at} : {it.address} . 7947" for at, it in enumerate(masters))
        target = f"numgen inc mod {len(masters)} map {{ {choices} }}"
        site.run("nft", f"add rule ip router forwards ip daddr {PUBLIC}.{number} tcp dport 443 dnat ip to {target}")
    site.run("nft", "add rule ip router firewall ct status dnat accept")
    site.stop_forwarding()
    return ",".join(f"{PUBLIC}.{number + 1}:443" for number in range(len(forwards)))


class Scenario:
    def __init__(self, cluster: Cluster, sites: list[Site]) -> None:
        self.cluster, self.sites, self.shoal = cluster, sites, cluster.shoal
        self.boxes = [site.boxes[0] for site in sites]
        self.masters, self.release = list(cluster.masters), 0

    def through(self, master: Host, *arguments: str | Path) -> str:
        return self.shoal("--addr", f"https://{master.address}:5050", *arguments)

    def deploy(self) -> None:
        """A new image, secret and site plan, and then logs, commands and metrics through each master."""
        self.release += 1
        number, file = str(self.release), self.cluster.directory / "file"
        save(Image(f"till:{number}", "till", [], {"/release": number}, {}), file)
        self.shoal("image", "load", file)
        file.write_text(f"secret-{number}")
        self.shoal("secret", "set", f"key-{number}", "--file", file)
        self.cluster.apply(TILL.replace("@", number), "--wait")
        for site in self.sites:
            for master in self.masters:
                name = f"till/{site.name}"
                check(f"started {number} secret-{number}" in self.through(master, "logs", name), f"{name} has no log")
                check(self.through(master, "exec", name, "--", "cat", "/release") == number, f"{name} is outdated")
                check(b"shoal_build_info" in self.scrape(site.boxes[0], master), f"{site.name} has no metrics")

    def scrape(self, box: Host, master: Host, coding: str = "identity") -> bytes:
        path = f"/shoal/v1/agents/{box.name}/metrics"
        return self.cluster.send("GET", path, master=master.name, headers={"Accept-Encoding": coding})

    def metrics(self) -> None:
        site, box = self.sites[0], self.boxes[0]

        def sent() -> int:
            return int(json.loads(site.lan.ip("-json -stats link show wan"))[0]["stats64"]["tx"]["bytes"])

        for master in self.masters:
            before, received = sent(), site.received_bytes()
            size = len(self.scrape(box, master))
            up, down = sent() - before, site.received_bytes() - received
            print(f"{size} bytes of metrics through {master.name}: {up} bytes up, {down} down")
            check(up < size / 2, "the metrics crossed the uplink uncompressed")
            check(b"shoal_build_info" in gzip.decompress(self.scrape(box, master, "gzip")), "the reply is not gzip")

    def reports(self) -> None:
        box = self.boxes[0]
        spawn(box.command("busybox", "httpd", "-f", "-p", "8080", "-h", "/run"), self.cluster.directory / "httpd.log")
        self.cluster.apply(BLOCKED)
        until("each master has the report", lambda: all("port_taken" in self.status(it) for it in self.masters))
        self.shoal("stop", "blocked")
        for box in self.boxes:
            box.run(box.binary, "--addr", f"unix:{box.directory / 'data'}", "restart", f"till/{box.name[:-2]}")
            doctor = box.run("sh", "-c", f"{box.binary} doctor --config {box.directory}/shoal.toml || true")
            check("relay to the other masters" in doctor, doctor)

        def audited() -> int:
            files = (file for it in self.masters for file in it.directory.glob("data/audit/site-*.jsonl"))
            return sum(file.read_text().count('"local restart"') for file in files)

        until("the masters have the audit entries", lambda: audited() >= len(self.boxes))

    def status(self, master: Host) -> str:
        return self.cluster.attempt("--addr", f"https://{master.address}:5050", "status", "-o", "json").stdout

    def volumes(self) -> None:
        archive = self.cluster.directory / "data.tar"
        self.shoal("exec", "till/shop-1", "--", "dd", "if=/dev/urandom", "of=/data/rows", "bs=1M", "count=2")
        for master in self.masters:
            self.through(master, "volumes", "export", "till/shop-1", archive)
            check("rows" in run("tar", "-tf", archive), "the export lacks the file")
            archive.unlink()

    def rotate(self) -> None:
        """The old CA is retired, so the later steps need renewed certificates."""

        def authorities() -> list[str]:
            return [(box.directory / "data/tls/ca.crt").read_text() for box in self.boxes]

        before = authorities()
        self.shoal("cluster", "rotate-ca")
        until("each box has the new CA", lambda: not set(before) & set(authorities()))
        self.shoal("cluster", "rotate-gossip-key")

    def upgrade(self) -> None:
        file = self.cluster.directory / "next"
        file.write_bytes(self.cluster.binary.read_bytes() + b"next")
        version = json.loads(self.shoal("version", "-o", "json"))["version"]
        run("minisign", "-S", "-s", self.cluster.directory / "key", "-m", file, "-t", f"shoal {version}")
        self.cluster.command_seconds = 900
        self.shoal("upgrade", "apply", "--wait", "--agents-only", "--healthy-for", "5s", file)

    def power_cut(self) -> None:
        """The leader dies, and the boxes reboot."""
        epochs = {it["name"]: it["epoch"] for it in self.cluster.rows("agents")}
        leader = self.masters.pop(0)
        check(leader.name in str(self.cluster.get("leader")), f"{leader.name} does not lead")
        for host in leader, *self.boxes:
            host.power_off()
        self.cluster.masters = self.masters
        for box in self.boxes:
            box.power_on()
            box.start_node()
        for box in self.boxes:
            self.cluster.until_agent(box.name, after_epoch=epochs[box.name])


def main() -> None:
    isolate()
    with workspace("port-forward") as directory, ExitStack() as stack:
        run("strip", "-o", directory / "shoal", sys.argv[1])
        settings = {"isolation": "filesystem/linux", "upgrade_keys": new_key(directory / "key")}
        cluster = stack.enter_context(Cluster(directory / "shoal", directory, 3, 0, "master", settings))
        until("all masters vote", lambda: cluster.shoal("quorum", "list").count(" true") == 3)
        masters, sites = cluster.masters, [stack.enter_context(Site(cluster, n, boxes=1)) for n in (1, 2, 3)]
        for site, forwards in zip(sites, [[masters[1:2]], [masters], [[it] for it in masters]], strict=True):
            site.join("--masters", confine(site, forwards))
        test = Scenario(cluster, sites)
        parts = test.deploy, test.metrics, test.reports, test.volumes, test.rotate, test.power_cut, test.deploy, test.upgrade
        for part in parts:
            step(part.__name__)
            part()
    print("passed")


if __name__ == "__main__":
    main()
