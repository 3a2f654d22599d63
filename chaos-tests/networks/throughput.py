"""Compares private networks with a plain bridge and with wireguard-go. Needs root, iperf3, wg and wireguard-go."""

import argparse
import base64
import json
import os
import statistics
import subprocess
import sys
import tempfile
from dataclasses import dataclass
from pathlib import Path

from hosts import Cluster, isolate, run
from testbed import spawn, until

PORT = 7948
SERVICE = """
[service."bench/{name}"]
command = "exec sleep {seconds}"
private_network = "bench/default"
"""


@dataclass
class Route:
    """The network namespaces of a client and a server, and the address that the client dials."""

    name: str
    client: str
    server: str
    address: str

    def listen(self) -> None:
        enter = ["nsenter", f"--net={self.server}"]
        spawn([*enter, "iperf3", "--server"], Path(os.devnull))
        until("iperf3 listens", lambda: ":5201" in run(*enter, "ss", "-ltn"), 20)

    def gigabits(self, seconds: int) -> float:
        client = f"nsenter --net={self.client} iperf3 --json --connect-timeout 10000 -c {self.address} -t {seconds}"
        # The server refuses connections for a moment after each test.
        result = until(f"{self.name} connects", lambda: json.loads(run(*client.split()))["end"].get("sum_received"), 20)
        return float(result["bits_per_second"]) / 1e9


def ip(namespace: str, *commands: str) -> None:
    for command in commands:
        run("ip", "-n", namespace, *command.split())


def bridged(name: str, address: str = "192.0.2.2") -> Route:
    """Joins the namespaces NAME1 and NAME2 with a bridge that bypasses netfilter."""
    run("ip", "netns", "add", name)
    ip(name, "link add switch up type bridge")
    run("ip", "netns", "exec", name, "sysctl", "--ignore", "net.bridge.bridge-nf-call-iptables=0")
    for end in (1, 2):
        run("ip", "netns", "add", f"{name}{end}")
        ip(name, f"link add port{end} up master switch type veth peer name eth0 netns {name}{end}")
        ip(f"{name}{end}", f"address add 192.0.2.{end}/24 dev eth0", "link set eth0 up")
    return Route(name, f"/run/netns/{name}1", f"/run/netns/{name}2", address)


def between_tasks(cluster: Cluster) -> Route:
    """The duration of its `sleep` identifies each task's process."""
    tasks = {"client": 100_001, "server": 100_002}
    file = cluster.directory / "bench.toml"
    file.write_text("".join(SERVICE.format(name=name, seconds=seconds) for name, seconds in tasks.items()))
    cluster.shoal("apply", "--wait", file)
    client, server = (run("pgrep", "-xf", f"sleep {seconds}").strip() for seconds in tasks.values())
    address = run("nsenter", "--target", client, "--net", "--mount", "getent", "ahostsv4", "server").split()[0]
    return Route("shoal", f"/proc/{client}/ns/net", f"/proc/{server}/ns/net", address)


def start_tunnels(example: Path, go: str) -> tuple[Route, Route]:
    routes = bridged("shoal", "10.0.0.2"), bridged("wireguard-go", "10.0.0.2")
    keys = {end: run("wg", "genkey") for end in (1, 2)}
    for end, other in ((1, 2), (2, 1)):
        public = subprocess.check_output(["wg", "pubkey"], input=keys[other], text=True).strip()
        endpoint = f"192.0.2.{other}:{PORT}"
        # An existing TUN device selects user space, even if the kernel has WireGuard.
        ip(f"shoal{end}", "tuntap add wg mode tun")
        reader, writer = os.pipe()
        os.write(writer, base64.b64decode(keys[end]) + base64.b64decode(public))
        arguments = ["wg", f"10.0.0.{end}", f"10.0.0.{other}", endpoint]
        subprocess.Popen(["ip", "netns", "exec", f"shoal{end}", example, *arguments], stdin=reader)

        device = f"wireguard-go{end}"
        spawn(["ip", "netns", "exec", device, go, "--foreground", device], Path(os.devnull))
        until("wireguard-go has started", Path(f"/run/wireguard/{device}.sock").exists, 20)
        Path("/run/key").write_text(keys[end])
        peer = f"peer {public} endpoint {endpoint} allowed-ips 10.0.0.{other}"
        run(*f"wg set {device} private-key /run/key listen-port {PORT} {peer}".split())
        ip(device, f"address add 10.0.0.{end}/24 dev {device}", f"link set {device} up mtu 1420")
    return routes


def compare(title: str, ours: Route, baseline: Route, target: float, options: argparse.Namespace) -> bool:
    """Measures both routes in each round, in alternating order."""
    rates: dict[str, list[float]] = {ours.name: [], baseline.name: []}
    ours.listen()
    baseline.listen()
    for number in range(options.rounds):
        for route in (baseline, ours) if number % 2 else (ours, baseline):
            rates[route.name].append(route.gigabits(options.seconds))
    ratios = [a / b for a, b in zip(*rates.values(), strict=True)]
    ratio: float = statistics.median(ratios)
    print(f"{title} (load average {os.getloadavg()[0]:.1f})")
    for name, values in rates.items():
        print(f"  {name:12} {statistics.median(values):6.2f} Gbit/s, rounds:", *(f"{it:.2f}" for it in values))
    verdict = "ok" if ratio >= target else "MISSED"
    print(f"  ratio {ratio:.2f} ({min(ratios):.2f} to {max(ratios):.2f}), target {target}: {verdict}")
    return ratio >= target


def main() -> int:
    parser = argparse.ArgumentParser(prog="chaos-tests/networks/bench", description=__doc__)
    parser.add_argument("--shoal", type=Path, help="measure two tasks on one host with this binary")
    parser.add_argument("--tunnel", type=Path, help="measure between hosts with this example of shoal-wireguard")
    parser.add_argument("--wireguard-go", default="wireguard-go", metavar="PROGRAM")
    parser.add_argument("--rounds", type=int, default=8)
    parser.add_argument("--seconds", type=int, default=1, help="of each measurement")
    options = parser.parse_args()
    if not (options.shoal or options.tunnel) or min(options.rounds, options.seconds) < 1:
        parser.error("pass --shoal or --tunnel, and at least one round of one second")
    isolate()
    run("mount", "-t", "tmpfs", "run", "/run")
    passed = True
    if options.shoal:
        with tempfile.TemporaryDirectory() as directory, Cluster(options.shoal, Path(directory), agents=0) as cluster:
            passed &= compare("one host", between_tasks(cluster), bridged("bridge"), 0.9, options)
    if options.tunnel:
        passed &= compare("between hosts", *start_tunnels(options.tunnel.resolve(), options.wireguard_go), 0.8, options)
    return 0 if passed else 1


if __name__ == "__main__":
    sys.exit(main())
