"""Compares the failover of Shoal's floating address with keepalived's. Usage: floating_vs_keepalived.py SHOAL [ROUNDS]

Both run on the same three hosts, each with its own address. A trial cuts the power of the holder, and a client on
the LAN measures the longest time without an HTTP response. keepalived has its default timers and priority, and a
server on each host. Shoal's figure includes its proxy, which still tries the instance on the dead host.
"""

import random
import statistics
import sys
import tempfile
import time
from pathlib import Path

from floating_rig import PORT, deploy, holder, outage
from hosts import Cluster, Host, isolate
from testbed import check, spawn, until

SHOAL, KEEPALIVED, DIRECT_PORT = "192.0.2.100", "192.0.2.101", 9080
CONFIG = f"""vrrp_instance till {{
    interface eth0
    virtual_router_id 1
    virtual_ipaddress {{
        {KEEPALIVED}
    }}
}}
"""


def start_keepalived(host: Host, directory: Path) -> None:
    log = directory / f"{host.name}-keepalived.log"
    flags = ["--dont-fork", "--vrrp", "--log-console", "--no-syslog"]
    spawn(host.command("keepalived", *flags, "--use-file", directory / "keepalived.conf"), log)
    ports = {"PORT_HTTP": str(DIRECT_PORT), "PORT_ECHO": str(DIRECT_PORT)}
    spawn(host.command(sys.executable, directory / "server.py"), log, host.environment | ports)


def trial(cluster: Cluster, address: str, port: int) -> float:
    # Outlasts an election, and varies the time since the last heartbeat.
    time.sleep(5 + random.random())
    victim = holder(cluster.agents, address)
    seconds = outage([], address, port, victim.power_off, 12)
    victim.power_on()
    victim.start_node()
    start_keepalived(victim, cluster.directory)
    until("the host is back", lambda: "No problems" in cluster.shoal("status"))
    return seconds


def main() -> None:
    isolate()
    rounds = int(sys.argv[2]) if sys.argv[2:] else 10
    settings = {"floating_address": SHOAL}
    with (
        tempfile.TemporaryDirectory() as directory,
        Cluster(Path(sys.argv[1]), Path(directory), agents=3, master_roles="master", settings=settings) as cluster,
    ):
        deploy(cluster)
        line = f"{SHOAL} on {holder(cluster.agents, SHOAL).name}"
        until("`shoal status` names the holder", lambda: line in cluster.shoal("status"))
        (cluster.directory / "keepalived.conf").write_text(CONFIG)
        for host in cluster.agents:
            start_keepalived(host, cluster.directory)
        pairs = [(trial(cluster, SHOAL, PORT), trial(cluster, KEEPALIVED, DIRECT_PORT)) for _ in range(rounds)]
    for name, times in zip(["Shoal", "keepalived"], zip(*pairs, strict=True), strict=True):
        print(f"{name}: median {statistics.median(times):.2f} s, {min(times):.2f} to {max(times):.2f} s")
    check(all(own < 5 for own, _ in pairs), "a failover took 5 s or more")


if __name__ == "__main__":
    main()
