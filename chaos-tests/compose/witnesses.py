"""The application of `consequences.py`, and what can be seen of it without asking Shoal.

Every container is a BusyBox web server that answers with its service's id. One with data writes a random mark there at its
first start, by which its volume, its copies and an empty replacement are told apart.
"""

import json
import re
import subprocess
from collections.abc import Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from hosts import Cluster, Host
from images import Image, save
from sites import Site
from testbed import check, until

WITNESS = """#!/bin/sh -e
if [ -d /data ] && [ ! -s /data/mark ]; then
  [ -z "$DATABASE" ] || echo 15 >/data/PG_VERSION
  cat /proc/sys/kernel/random/uuid >/data/mark
fi
mkdir -p /tmp/www
echo "$1" >/tmp/www/index.html
exec httpd -f -h /tmp/www -p "${2:-8000}" -r "$1@$RELEASE"
"""
REACH = """#!/bin/sh
for name; do timeout 5 wget -qO- "http://$name:8000/" 2>/dev/null & done
wait
"""
IMAGE = Image("witness:1", "witness", [], {"/bin/witness": WITNESS, "/bin/reach": REACH}, {})
SITE, JOB, SIDECAR = "shop-1", "shop_report", "/shop/proxy+metrics"
JOB_FILE = f"""[job.{JOB}]
image = "witness:1"
command = "reach"
env = {{ PEERS = "db" }}
private_network = "shop/default"
cpus = 0.05
memory = "32MiB"
"""
# The password is `first`.
USERS = "ann:$2y$05$abcdefghijklmnopqrstuu3rQZA.e/048YzLTJ55aycWHfqo0a49W\n"
ADMIN = {"container": 8000, "hostnames": ["admin.test"], "http": {"basic_auth": "shop/users"}}
# The neighbours that each client's configuration names.
USES = {
    "/shop/api": ["/shop/db", "/shop/cache", "/shop/files"],
    "/shop/proxy": ["/shop/api"],
    "/till/web": ["/till/db"],
    JOB: ["/shop/db"],
}
INSTANCES = {"/shop/db": 1, "/shop/cache": 1, "/shop/files": 1, "/shop/api": 2, "/shop/proxy": 1, "/shop/logs": 3}
INSTANCES |= {"/till/web": 1, "/till/db": 1}
# The volume of each service with data. A host directory goes by the id of its service.
DATA = {"/shop/db": "/shop/data", "/shop/files": "/shop/files", "/till/db": "/till/sales"}
# The service behind each host name or published port.
ROUTES = {"admin.test": "/shop/proxy", "shop.test": "/shop/api", "cache.test": "/shop/cache", ":8080": "/till/web"}
SIDE_PORT, SIDE_NAME = 31088, "side.test"


@dataclass(frozen=True, order=True)
class Process:
    host: str
    pid: int
    release: str


@dataclass
class Facts:
    processes: dict[str, set[Process]]
    # Pairs of a client and a service that answers it.
    connections: set[tuple[str, str]]
    # The machines that serve each route.
    routes: dict[str, set[str]]
    ingresses: set[str]
    # Whether the protected page can be read without a password.
    is_exposed: bool
    # The marks that the instances of each service see.
    marks: dict[str, set[str]]
    # The machines that have each service's data, and those that have a snapshot of it.
    originals: dict[str, set[str]]
    snapshots: dict[str, set[str]]

    def of(self, service: str) -> set[Process]:
        return self.processes.get(service, set())

    def hosts(self, service: str) -> set[str]:
        return {it.host for it in self.of(service)}


def neighbours(service: str) -> list[str]:
    return [it.rpartition("/")[2] for it in INSTANCES if it.split("/")[1] == service.split("/")[1]]


class Application:
    """The project `shop` on the hosts, and the project `till` in the site."""

    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site = cluster, site
        self.directory, self.disk = cluster.directory / "files", cluster.directory / "disk"
        self.machines = {it.name: it for it in cluster.hosts + site.boxes}
        self.off: set[str] = set()
        # The machines that have left the cluster, whether they run or not.
        self.removed: set[str] = set()
        # The mark of each service's current data.
        self.marks: dict[str, str] = {}
        cluster.cwd = self.directory

    def service(self, id: str, keys: Mapping[str, Any] | None = None, **native: Any) -> dict[str, Any]:
        peers = " ".join(it.rpartition("/")[2] for it in USES.get(id, []))
        environment = {"RELEASE": "1", "PEERS": peers, "DATABASE": "yes" * id.endswith("/db")}
        common = {"image": IMAGE.tag, "command": ["witness", id], "init": True, "restart": "always", "environment": environment}
        return common | {"x-shoal": native} | dict(keys or {})

    def write(self, **edits: Mapping[str, Any]) -> None:
        """Writes the files. Each edit adds keys to a service of `shop`, and to its tables."""
        api = {"deploy": {"replicas": 2}, "secrets": ["key"]}
        route = {"container": 8000, "hostnames": ["shop.test"]}
        shop = {
            "db": self.service("/shop/db", {"volumes": ["data:/data"]}, snapshots={"every": "20s"}),
            "cache": self.service("/shop/cache", {"expose": [8000]}),
            "files": self.service("/shop/files", {"volumes": [f"{self.disk}:/data"]}),
            "api": self.service("/shop/api", api, ports={"http": route}, constraints=["unique hostname"]),
            "proxy": self.service("/shop/proxy", ports={"admin": ADMIN}),
            "metrics": self.service(SIDECAR, {"network_mode": "service:proxy", "command": ["witness", SIDECAR, "9000"]}),
            "logs": self.service("/shop/logs", {"deploy": {"mode": "global"}}),
        }
        for name, edit in edits.items():
            shop[name] |= {key: shop[name].get(key, {}) | it if isinstance(it, dict) else it for key, it in edit.items()}
        in_site = {"site": SITE, "takeover_after": "20s"}
        till = {
            "web": self.service("/till/web", {"ports": ["8080:8000"]}, standby=2, **in_site),
            "db": self.service("/till/db", {"volumes": ["sales:/data"]}, snapshots={"every": "20s", "failover": True}, **in_site),
        }
        projects = {
            "shop": {"services": shop, "volumes": {"data": {}, "spare": {}}, "secrets": {"key": {"file": "./key"}}},
            "till": {"services": till, "volumes": {"sales": {}}},
        }
        for name, project in projects.items():
            document = {"name": name, "x-shoal": {"update": {"watch": "1s"}}} | project
            (self.directory / f"{name}.yaml").write_text(json.dumps(document, indent=1))

    def deploy(self) -> None:
        self.directory.mkdir()
        self.disk.mkdir()
        for host, rack in zip(self.cluster.hosts, "aab", strict=True):
            self.disk_of(host).mkdir()
            self.mount_disk(host)
            host.environment["SHOAL_ATTRIBUTES"] = f"rack:{rack}"
            host.restart_node()
        until("every host has its rack", lambda: json.dumps(self.cluster.get("agents")).count('"rack"') == 3, pause=1)
        self.site.join()
        for name, text in {"key": "sesame\n", "users": USERS, "job.toml": JOB_FILE}.items():
            (self.directory / name).write_text(text)
        save(IMAGE, self.directory / "image.tar")
        self.write()
        for line in "image load image.tar", "secret set shop/users --file users", "ingress enable":
            self.cluster.shoal(*line.split())
        for line in "apply till.yaml", "apply shop.yaml job.toml":
            done = self.cluster.attempt(*line.split())
            print(f"$ shoal {line}\n{done.stderr}", end="")
            check(done.returncode == 0, done.stdout)

    def disk_of(self, host: Host) -> Path:
        return host.directory.with_suffix(".disk")

    def mount_disk(self, host: Host) -> None:
        """The hosts share a file system, so each mounts its own directory at the same path."""
        if host in self.cluster.hosts:
            host.run("mount", "--bind", self.disk_of(host), self.disk)

    def power_off(self, names: list[str]) -> None:
        for name in names:
            self.machines[name].power_off()
            self.off.add(name)

    def power_on(self) -> None:
        for name in sorted(self.off):
            host = self.machines[name]
            host.power_on()
            self.mount_disk(host)
            host.start_node()
        self.off.clear()

    def running(self) -> list[Host]:
        return [it for it in self.machines.values() if it.name not in self.off]

    def processes(self) -> dict[str, set[Process]]:
        found: dict[str, set[Process]] = {}
        for host in self.running():
            table = host.run("ps", "-eww", "-o", "pid=,ppid=,args=")
            servers = re.findall(r"^ *(\d+) +(\d+) httpd .* -r (\S+)@(\S+)$", table, re.MULTILINE)
            for pid, parent, service, release in servers:
                # A server forks for each request.
                if all(parent != it[0] for it in servers):
                    found.setdefault(service, set()).add(Process(host.name, int(pid), release))
        return found

    def inside(self, process: Process, *command: str) -> str:
        """Unlike `shoal exec`, this works without a master."""
        enter = ["nsenter", "--target", str(process.pid), "--net", "--mount", "--root", "--wd"]
        return self.machines[process.host].run(*enter, *command)

    def page(self, host: Host, route: str, *flags: str) -> str:
        """What a client on the machine's LAN reads."""
        name, _, port = route.partition(":")
        command = ["curl", "-sf", "-m", "5", "-H", f"Host: {name or host.address}", *flags, f"http://{host.address}:{port or 80}/"]
        return subprocess.run([*host.lan.enter, *command], capture_output=True, text=True, check=False).stdout.strip()

    def observe(self) -> Facts:
        processes, hosts = self.processes(), self.running()
        clients = [(service, it) for service, all in processes.items() for it in all if service != SIDECAR]
        with ThreadPoolExecutor(16) as pool:
            answers = [(service, pool.submit(self.inside, it, "/bin/reach", *neighbours(service))) for service, it in clients]
            pages = {(route, it.name): pool.submit(self.page, it, route, "-u", "ann:first") for route in ROUTES for it in hosts}
            unprotected = [pool.submit(self.page, it, way) for way in ("admin.test", SIDE_NAME, f":{SIDE_PORT}") for it in hosts]
            ingresses = {it.name: pool.submit(self.page, it, "unknown.test", "--no-fail", "--include") for it in hosts}
        reached: dict[str, list[set[str]]] = {}
        for service, answer in answers:
            reached.setdefault(service, []).append(set(answer.result().split()))
        routes = {route: {it.name for it in hosts if pages[route, it.name].result() == own} for route, own in ROUTES.items()}
        return Facts(
            processes,
            {(client, server) for client, all in reached.items() for server in set.intersection(*all) if server != client},
            {route: names for route, names in routes.items() if names},
            {name for name, page in ingresses.items() if page.result()},
            any(it.result() == "/shop/proxy" for it in unprotected),
            {it: {self.inside(own, "/bin/cat", "/data/mark").strip() for own in processes[it]} for it in DATA if it in processes},
            self.holders("named/*/*/mark", "mark"),
            self.holders("snapshots/*/*/blocks"),
        )

    def run_job(self) -> set[tuple[str, str]]:
        """The connections of a run of the job."""
        output = self.cluster.shoal("job", "run", "--wait", JOB, "--", *neighbours("/shop/db"))
        return {(JOB, it) for it in output.split() if it in INSTANCES}

    def holders(self, in_volumes: str, on_disk: str = "") -> dict[str, set[str]]:
        """The remaining machines on which a file with one of these patterns contains each service's mark."""
        found: dict[str, set[str]] = {it: set() for it in DATA}
        for host in (it for it in self.machines.values() if it.name not in self.removed):
            # An agent deletes old snapshots meanwhile.
            files = [*host.directory.glob(f"data/agent/volumes/{in_volumes}"), *[self.disk_of(host) / on_disk] * bool(on_disk)]
            content = subprocess.run(["cat", "/dev/null", *files], capture_output=True, check=False).stdout
            for service, mark in self.marks.items():
                if mark.encode() in content:
                    found[service].add(host.name)
        return found
