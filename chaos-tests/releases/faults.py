"""Injects each operator mistake and host fault once, then seeded pairs, and checks that status is truthful.

Clients enter at host1, the master. `web` runs on host2, and needs `db` on host3. `plain` runs there in the host's network.
"""

import argparse
import json
import random
import shutil
import signal
import time
from collections.abc import Callable, Sequence
from contextlib import ExitStack, suppress
from pathlib import Path
from typing import Any

from hosts import Cluster, Host, isolate
from testbed import CheckError, check, step, until, workspace
from truth import Truth
from visitor import HOSTNAME, Visitor

# How long a fault lasts if no client notices it.
HOLD_SECONDS = 20

# The service, and the keys that an operator gets wrong.
MISTAKES: dict[str, tuple[str, dict[str, Any]]] = {
    "exits": ("web", {"command": "exit 1"}),
    "misspelled-program": ("plain", {"command": ["/absent"]}),
    "never-listens": ("plain", {"command": "exec sleep 1000"}),
    "crashes-often": ("plain", {"command": "exec timeout 4 /usr/bin/python3 $SERVER"}),
    "loopback": ("web", {"env": {"LISTEN": "127.0.0.1"}}),
    "loopback-on-host": ("plain", {"env": {"LISTEN": "127.0.0.1"}}),
    "loopback-database": ("db", {"env": {"LISTEN": "127.0.0.1"}}),
    "wrong-port": ("plain", {"command": "PORT_HTTP=9000 exec /usr/bin/python3 $SERVER"}),
    "wrong-database": ("web", {"env": {"DATABASE": "absent"}}),
    "wrong-network": ("db", {"private_network": "other"}),
    "wrong-data": ("web", {"env": {"DATA": "/absent"}}),
    "wrong-check": ("web", {"health": {"http": "/absent", "grace": "10m"}}),
    "never-ready": ("plain", {"ready": {"http": "/absent"}}),
    "too-large": ("web", {"memory": "9000GiB"}),
    "wrong-constraint": ("plain", {"constraints": ["hostname == absent"]}),
    "missing-secret": ("db", {"env": {"KEY": {"secret": "shop/absent"}}}),
    "wrong-publisher": ("plain", {"ports": {"http": {"publish": 8081, "publish_on": ["rack == absent"]}}}),
    "no-database": ("db", {"instances": 0}),
}

Fault = Callable[[Sequence[Host], ExitStack], None]


def shell(number: int, inject: str, undo: str) -> Fault:
    def repair(host: Host) -> None:
        # The other fault of a pair may have rebooted the host.
        with suppress(CheckError):
            host.run("sh", "-c", undo)

    def fault(hosts: Sequence[Host], repairs: ExitStack) -> None:
        hosts[number - 1].run("sh", "-c", inject)
        repairs.callback(repair, hosts[number - 1])

    return fault


def firewall(number: int, rule: str) -> Fault:
    chain = "add table inet fault; add chain inet fault in { type filter hook input priority 0; }"
    return shell(number, f"nft '{chain}; add rule inet fault in iifname eth0 {rule}'", "nft delete table inet fault")


def freeze(number: int, pattern: str) -> Fault:
    """The other fault of a pair may have left no such process."""
    return shell(number, f"pkill -STOP -f '{pattern}' || true", f"pkill -CONT -f '{pattern}'")


def kill_node(number: int) -> Fault:
    def fault(hosts: Sequence[Host], repairs: ExitStack) -> None:
        hosts[number - 1].stop_node(signal.SIGKILL)
        repairs.callback(hosts[number - 1].start_node)

    return fault


def power_cut(hosts: Sequence[Host], repairs: ExitStack) -> None:
    hosts[2].power_off()
    repairs.callback(hosts[2].start_node)
    repairs.callback(hosts[2].power_on)


BRIDGE = "ip link set $(ip -brief link show type bridge | cut -d ' ' -f 1)"
FAULTS: dict[str, Fault] = {
    "task-ports-dropped": firewall(3, "tcp dport 31000-32000 drop"),
    "task-ports-rejected": firewall(3, "tcp dport 31000-32000 reject with tcp reset"),
    "tunnel-dropped": firewall(3, "udp dport 7948 drop"),
    "bridge-down": shell(2, f"{BRIDGE} down", f"{BRIDGE} up"),
    "firewall-flushed": shell(2, "nft flush ruleset", "true"),
    "program-hangs": freeze(3, "[s]erver.py"),
    "data-plane-hangs": freeze(1, "[d]ataplane"),
    "partition": firewall(2, "drop"),
    "agent-killed": kill_node(2),
    "master-killed": kill_node(1),
    "power-cut": power_cut,
}
NAMES = [*MISTAKES, *FAULTS]


def deploy(cluster: Cluster, mistakes: Sequence[str] = ()) -> None:
    """Updates stop first and never roll back, so that each mistake takes effect."""
    server = str(cluster.directory / "server.py")
    services: dict[str, dict[str, Any]] = {
        "web": {"ports": {"http": {"container": 8000, "hostnames": [HOSTNAME]}}, "health": {"http": "/health"}},
        "db": {"ports": {"http": {"container": 8000}}},
        "plain": {"ports": {"http": {"publish": 8081}}},
    }
    for name, keys in services.items():
        keys["command"] = "exec /usr/bin/python3 $SERVER"
        keys["update"] = {"auto_rollback": False, "min_healthy": "0%", "surge": "0%", "watch": "1s"}
        keys["env"] = {"SERVER": server, "DATA": server, "DATABASE": "db" if name == "web" else ""}
        keys["constraints"] = [f"hostname == {'host2' if name == 'web' else 'host3'}"]
        keys["private_network"] = [] if name == "plain" else "default"
    for name, wrong in (MISTAKES[it] for it in mistakes):
        services[name] |= wrong | {"env": services[name]["env"] | wrong.get("env", {})}
    file = cluster.directory / "shop.json"
    file.write_text(json.dumps({"service": {f"shop/{name}": keys for name, keys in services.items()}}))
    flags = [] if mistakes else ["--wait"]
    if "wrong-network" in mistakes:
        flags += ["--accept", "connection_broken:/shop/db"]
    until("the file is applied", lambda: cluster.shoal("apply", *flags, file), 60, 2)


def experiment(cluster: Cluster, truth: Truth, names: Sequence[str]) -> None:
    with ExitStack() as repairs:
        if mistakes := [it for it in names if it in MISTAKES]:
            deploy(cluster, mistakes)
            repairs.callback(deploy, cluster)
        for fault in (FAULTS[it] for it in names if it in FAULTS):
            fault(cluster.hosts, repairs)
        began, longest = time.monotonic(), 0.0
        while time.monotonic() < began + HOLD_SECONDS or any(
            not it.is_served and not any(map(it.concerns, truth.problems)) for it in truth.witnesses
        ):
            longest = max(longest, *(it.unexplained_seconds() for it in truth.witnesses))
            check(not truth.violations, f"{names}: {truth.violations}; status has {truth.problems}")
            time.sleep(0.5)
        failing = [it.names[0] for it in truth.witnesses if not it.is_served]
        messages = "".join(f"\n  {it['message']}" for it in truth.named())
        step(f"{' + '.join(names)}: failing {failing}, unexplained for {longest:.0f} s{messages}")
    truth.repaired()


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--only", nargs="*", choices=NAMES, default=NAMES, help="the faults to inject alone")
    parser.add_argument("--pairs", type=int, default=20)
    parser.add_argument("--seed", type=int, default=1)
    arguments = parser.parse_args()
    isolate()
    generator = random.Random(arguments.seed)
    pairs = [sorted(generator.sample(NAMES, 2), key=NAMES.index) for _ in range(arguments.pairs)]
    with workspace("faults") as directory, Cluster(arguments.shoal, directory) as cluster, Truth(cluster) as truth:
        shutil.copy(Path(__file__).with_name("server.py"), directory)
        cluster.shoal("ingress", "enable")
        deploy(cluster)
        entrance = cluster.hosts[0].address
        Visitor(truth.witness("/shop/web", "host1", "host2"), f"{entrance}:80", 0.5)
        Visitor(truth.witness("/shop/plain", "host1", "host3"), f"{entrance}:8081", 0.5)
        truth.repaired()
        for names in [[it] for it in arguments.only] + pairs:
            experiment(cluster, truth, names)
        step(f"passed: {len(arguments.only)} faults, and {len(pairs)} pairs of seed {arguments.seed}")


if __name__ == "__main__":
    main()
