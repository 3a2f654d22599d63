"""Times the recovery of Shoal, Nomad and Docker Swarm from a power cut of 5 of their 15 workers.

Each system has one server and its default timers. It runs `web`, with nine replicas, and `single`, with one. A replica answers on
a fixed port of its own worker. The cut takes three replicas of `web`, and `single`. Only a client on the LAN judges the result.
"""

import argparse
import contextlib
import http.client
import io
import json
import os
import random
import statistics
import tarfile
import time
from collections.abc import Iterator, Sequence
from pathlib import Path

from compare import Machine, call, machine, start_docker
from hosts import Cluster, Host, Lan, power_off_together, run
from images import pack
from testbed import CheckError, check, request, until

WORKERS = 15
# The port and the replicas of each service.
SERVICES = {"web": (31001, 9), "single": (31002, 1)}
IMAGE = "probe:1"

# Nothing may dial out: no update check, no cloud metadata, no Consul, no Vault and no Docker.
NOMAD = {
    "disable_update_check": True,
    "disable_anonymous_signature": True,
    "consul": {"auto_advertise": False, "server_auto_join": False, "client_auto_join": False},
    "plugin": {"raw_exec": {"config": {"enabled": True}}},
}
NOMAD_CLIENT = {
    "enabled": True,
    "network_interface": "eth0",
    "cpu_total_compute": 4000,
    "options": {
        "fingerprint.denylist": "env_aws,env_gce,env_azure,env_digitalocean,consul,vault",
        "driver.allowlist": "raw_exec",
    },
}


def write_project(directory: Path) -> tuple[Path, Path]:
    """Returns the Compose file and the image for Shoal and Swarm. Swarm's virtual addresses would need IPVS."""
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w", dereference=True) as root:
        root.add("/bin/busybox", "busybox")
        root.add(directory / "www", "www")
    (directory / "images").mkdir()
    pack(IMAGE, {}, layer.getvalue(), image := directory / "images" / f"{IMAGE}.tar")
    services = {
        name: {
            "image": IMAGE,
            "command": ["/busybox", "httpd", "-f", "-p", "8000", "-h", "/www"],
            "ports": [{"target": 8000, "published": port, "mode": "host"}],
            "deploy": {"replicas": replicas, "endpoint_mode": "dnsrr"},
        }
        for name, (port, replicas) in SERVICES.items()
    }
    (file := directory / "compose.yaml").write_text(json.dumps({"version": "3.8", "services": services}, indent=1))
    return file, image


@contextlib.contextmanager
def bare_hosts(directory: Path) -> Iterator[list[Host]]:
    """The hosts of a `Cluster`, without Shoal."""
    Lan().create()
    hosts = [Host(Path("nomad"), directory, number + 1, os.environ, Lan()) for number in range(1 + WORKERS)]
    try:
        yield hosts
    finally:
        for host in hosts:
            host.power_off()
        Lan().ip("link delete lan")


@contextlib.contextmanager
def shoal(work: Machine, binary: Path) -> Iterator[list[Host]]:
    file, image = write_project(work.directory)
    settings = {"docker_registry": str(image.parent)}
    with Cluster(binary, work.directory, agents=WORKERS, master_roles="master", settings=settings) as cluster:
        cluster.shoal("apply", file)
        yield cluster.agents


@contextlib.contextmanager
def nomad(work: Machine, _: Path) -> Iterator[list[Host]]:
    """Runs plain processes, which start sooner than containers."""
    with bare_hosts(work.directory) as hosts:
        server, *workers = hosts
        for host in hosts:
            role: dict[str, object] = {"client": NOMAD_CLIENT | {"servers": [server.address]}}
            if host is server:
                role = {"server": {"enabled": True, "bootstrap_expect": 1}}
            file = work.directory / f"{host.name}.json"
            file.write_text(json.dumps(NOMAD | role | {"data_dir": str(host.directory), "bind_addr": host.address}))
            host.start_node(["agent", "-config", file])
            until("Nomad has a leader", lambda: call(server.address, 4646, "GET", "/v1/status/leader"))

        def states() -> list[str]:
            return [it["Status"] for it in call(server.address, 4646, "GET", "/v1/nodes")]

        until("Nomad's clients are ready", lambda: states() == ["ready"] * WORKERS, pause=1)
        for name, (port, replicas) in SERVICES.items():
            config = {"command": "/bin/busybox", "args": ["httpd", "-f", "-p", str(port), "-h", f"{work.directory}/www"]}
            group = {
                "Name": name,
                "Count": replicas,
                "Networks": [{"ReservedPorts": [{"Label": "http", "Value": port}]}],
                "Tasks": [{"Name": name, "Driver": "raw_exec", "Config": config}],
            }
            call(server.address, 4646, "PUT", "/v1/jobs", {"Job": {"ID": name, "Type": "service", "TaskGroups": [group]}})
        yield workers


@contextlib.contextmanager
def swarm(work: Machine, _: Path) -> Iterator[list[Host]]:
    file, image = write_project(work.directory)
    with bare_hosts(work.directory) as (server, *workers):
        manager = start_docker(work, server)
        run(*manager, "swarm", "init", "--advertise-addr", server.address, "--availability", "drain")
        token = run(*manager, "swarm", "join-token", "--quiet", "worker").strip()
        for worker in workers:
            docker = start_docker(work, worker)
            run(*docker, "load", "--input", image)
            run(*docker, "swarm", "join", "--token", token, server.address)
        run(*manager, "stack", "deploy", "--resolve-image=never", "--compose-file", file, "shop")
        yield workers


def answering(workers: Sequence[Host], service: str) -> list[Host]:
    def answers(worker: Host) -> bool:
        try:
            return request(http.client.HTTPConnection(worker.address, SERVICES[service][0], timeout=1), "GET", "/") == b"ok"
        except CheckError:
            return False

    return list(filter(answers, workers))


def is_whole(workers: Sequence[Host], service: str) -> bool:
    return len(answering(workers, service)) == SERVICES[service][1]


def recovery(workers: list[Host]) -> tuple[float, float]:
    """The seconds from the cut until `single` answers, and until all replicas do."""
    until("all replicas answer", lambda: all(is_whole(workers, it) for it in SERVICES), pause=1)
    # Deployments complete, and the cut falls anywhere between two heartbeats.
    time.sleep(random.uniform(20, 35))
    web, (single,) = answering(workers, "web"), answering(workers, "single")
    order = [single, *random.sample([it for it in workers if it is not single], WORKERS - 1)]
    victims = [it for it in order if it in web][:3] + [it for it in order if it not in web][:2]
    survivors = [it for it in workers if it not in victims]
    cut = power_off_together(victims)
    seconds: dict[str, float] = {}
    while waiting := set(SERVICES) - set(seconds):
        check(time.monotonic() < cut + 120, f"not recovered after 120 s: {waiting}")
        seconds |= {it: time.monotonic() - cut for it in waiting if is_whole(survivors, it)}
        time.sleep(0.1)
    check(all(is_whole(survivors, it) for it in SERVICES), "a replica has stopped again")
    return seconds["single"], max(seconds.values())


def main() -> None:
    systems = {it.__name__: it for it in (shoal, nomad, swarm)}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("binary", type=Path)
    parser.add_argument("systems", nargs="*", default=list(systems), metavar="|".join(systems))
    parser.add_argument("--runs", type=int, default=7, help="each has a new cluster")
    options = parser.parse_intermixed_args()
    medians = {}
    for name in options.systems:
        runs = []
        for _ in range(options.runs):
            with machine() as work:
                (work.directory / "www").mkdir()
                (work.directory / "www/index.html").write_text("ok")
                with systems[name](work, options.binary) as workers:
                    runs.append(recovery(workers))
            print(f"{name}: single {runs[-1][0]:.1f} s, all {runs[-1][1]:.1f} s, load {os.getloadavg()[0]:.1f}", flush=True)
        columns = list(zip(*runs, strict=True))
        medians[name] = [statistics.median(it) for it in columns]
        print(f"| {name} |", *(f"{statistics.median(it):.1f} s ({min(it):.1f} to {max(it):.1f}) |" for it in columns), flush=True)
    for name, theirs in medians.items():
        check(all(a <= b for a, b in zip(medians.get("shoal", theirs), theirs, strict=True)), f"{name} recovers before Shoal")


if __name__ == "__main__":
    main()
