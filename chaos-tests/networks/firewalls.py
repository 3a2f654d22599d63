"""Agents beside the real ufw, firewalld and Docker, in both start orders, through reloads and a network restart.

Usage: firewalls.py SHOAL. Needs root and `.ci/tools firewalls`.
"""

import shutil
import socket
import sys
import threading
import time
from pathlib import Path

import echo
from hosts import LAN_ADDRESS, Cluster, Host, isolate, run
from tasks import Task, apply, ask, service
from testbed import check, spawn, step, until, workspace

DEFINITIONS = Path(__file__).resolve().parents[2] / "node/packaging/host"
DENIED_BY_UFW, DENIED_BY_DOCKER = "192.0.2.201", "192.0.2.202"
# Longer than the agent takes to repair its rules.
REPAIR_SECONDS = 5


class Machine:
    """A host with a private /etc, one container, and a guest on a second network."""

    def __init__(self, cluster: Cluster, host: Host, number: int) -> None:
        self.cluster, self.host, self.task = cluster, host, Task(f"{host.name}-0")
        self.shell(f"""
            for it in ufw default firewalld docker sysctl.d; do
              mkdir -p /run/etc/$it; cp -a /etc/$it /run/etc; mount --bind /run/etc/$it /etc/$it
            done
            rm -f /etc/sysctl.d/* /etc/docker/daemon.json
            cp {DEFINITIONS}/ufw /etc/ufw/applications.d/shoal
            cp {DEFINITIONS}/*.xml /etc/firewalld/services
            sysctl net.ipv4.ip_forward=0
            ip netns add guest
            ip link add guests up type veth peer name eth0 netns guest
            ip address add 10.8.{number}.1/24 dev guests
            ip -n guest link set eth0 up
            ip -n guest address add 10.8.{number}.2/24 dev eth0
            ip -n guest route add default via 10.8.{number}.1""")
        run("ip", "route", "add", f"10.8.{number}.0/24", "via", host.address)

    def shell(self, script: str) -> str:
        return self.host.run("sh", "-ec", script)

    def daemon(self, line: str, probe: str) -> None:
        spawn(self.host.command(*line.split()), self.host.log.with_suffix(".daemons.log"), self.host.environment)
        until(f"`{probe}` succeeds", lambda: self.shell(probe), 90, 1)

    def deploy(self) -> None:
        apply(self.cluster, service(self.cluster, self.host.name, self.host.address, 'private_network = "default"'))

    def reaches(self, address: str) -> bool:
        return ask(self.task.open(), address, seconds=2) == "lan"

    def expect_online(self) -> None:
        until(f"the container on {self.host.name} reaches the LAN", lambda: self.reaches(LAN_ADDRESS), 30)

    def calls_lan(self, prefix: str) -> bool:
        return self.shell(f"{prefix} busybox nc -w 2 {LAN_ADDRESS} {echo.PORT} || true") == "lan"

    def routes(self) -> bool:
        return self.calls_lan("ip netns exec guest")

    def doctor(self) -> str:
        return self.shell(f"{self.host.binary} doctor --config {self.host.directory}/shoal.toml || true")

    def start_docker(self) -> None:
        self.daemon("dockerd --data-root=/run/images --storage-driver=vfs --exec-opt=native.cgroupdriver=cgroupfs", "docker info")
        self.shell("tar -c $(command -v busybox) | docker import - box; docker network create project")
        self.expect_docker()

    def expect_docker(self) -> None:
        for network in ("bridge", "project"):
            check(self.calls_lan(f"docker run --rm --pull=never --network={network} box"), f"Docker's {network} is cut off")

    def start_ufw(self) -> None:
        self.shell(f"ufw allow Shoal; ufw allow 'Shoal Tasks'; ufw route deny to {DENIED_BY_UFW}; ufw --force enable")
        self.shell(f"iptables -I DOCKER-USER -d {DENIED_BY_DOCKER} -j DROP")


def forwarding(machine: Machine) -> None:
    step("a host that did not route forwards only for containers")
    machine.deploy()
    for command in ("true", "nft flush ruleset", "ip link set shoal0 down; ip address flush shoal0", "ip link delete shoal0"):
        machine.shell(command)
        time.sleep(REPAIR_SECONDS)
        machine.expect_online()
        check(not machine.routes(), f"the host routes after `{command}`")
    machine.host.stop_node()
    machine.shell("nft flush ruleset")
    machine.host.start_node()
    until("a restarted agent closes the host", lambda: not machine.routes(), 30)
    machine.shell("echo net.ipv4.ip_forward=1 >/etc/sysctl.d/router.conf")
    until("the host routes on request", machine.routes, 30)
    machine.shell("rm /etc/sysctl.d/router.conf")
    time.sleep(REPAIR_SECONDS)
    fix = "sysctl net.ipv4.ip_forward=0"
    check(machine.routes() and fix in machine.doctor(), "doctor does not report open forwarding")
    machine.shell(fix)
    machine.expect_online()
    machine.start_docker()
    check(not machine.routes() and fix not in machine.doctor(), "doctor's fix leaves the host open")


def denials(machines: list[Machine]) -> None:
    for command in ("true", "ufw reload", "ufw default reject routed", "ufw disable; ufw --force enable"):
        step(f"explicit denials win after `{command}`")
        for machine in machines:
            machine.shell(command)
        time.sleep(REPAIR_SECONDS)
        for machine in machines:
            machine.expect_online()
            for address in (DENIED_BY_UFW, DENIED_BY_DOCKER):
                check(not machine.reaches(address), f"{machine.host.name} reaches {address}")


def firewalld(machine: Machine) -> None:
    step("doctor's fix lets containers through firewalld")
    machine.shell("mkdir /run/dbus")
    machine.daemon("dbus-daemon --system --nofork --nopidfile", "ls /run/dbus")
    machine.daemon("firewalld --nofork --nopid --log-file /run/firewalld.log", "firewall-cmd --state")
    machine.shell("firewall-cmd --permanent --add-service=shoal --add-service=shoal-tasks; firewall-cmd --reload")
    machine.deploy()
    fix = [it for it in machine.doctor().split("`") if it.startswith("firewall-cmd")]
    check(fix and not machine.reaches(LAN_ADDRESS), "doctor and the container disagree")
    machine.shell("; ".join(fix))
    machine.expect_online()
    check("firewall-cmd" not in machine.doctor(), "doctor still reports firewalld")


def main() -> None:
    isolate()
    with workspace("firewalls") as directory, Cluster(Path(sys.argv[1]), directory) as cluster:
        Path(shutil.copy(echo.__file__, directory)).chmod(0o644)
        threading.Thread(target=echo.serve, args=(b"lan",), daemon=True).start()
        for address in (DENIED_BY_UFW, DENIED_BY_DOCKER):
            run("ip", "address", "add", f"{address}/24", "dev", "lan")
        docker_first, shoal_first, zoned = machines = [Machine(cluster, it, at) for at, it in enumerate(cluster.hosts)]
        forwarding(shoal_first)
        check(shoal_first.reaches(DENIED_BY_UFW) and shoal_first.reaches(DENIED_BY_DOCKER), "the addresses are unreachable")
        shoal_first.start_ufw()
        docker_first.start_docker()
        docker_first.start_ufw()
        docker_first.deploy()
        denials([docker_first, shoal_first])
        docker_first.expect_docker()
        firewalld(zoned)

        step("the cluster works with only the packages' ports open")
        for machine in machines:
            for other in machines:
                machine.task.wait_for(other.host.name, other.task.name)
            check(ask(socket.socket(), machine.host.address, 9, 1) == "silent", f"{machine.host.name} has no firewall")
        until("the status is clean", lambda: "No problems." in cluster.shoal("status"), 90, 1)
        print("passed")


if __name__ == "__main__":
    main()
