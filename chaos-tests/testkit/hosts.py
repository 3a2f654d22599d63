"""A secure cluster of hosts on one LAN. Each host has its own network, mount, PID, IPC and UTS namespaces.

Needs root. The calling process is a machine on that LAN, at `LAN_ADDRESS`. It is also the hosts' default gateway
and name server address, and has no route to anywhere else.

    isolate()
    with Cluster(shoal, directory, masters=1, agents=2) as cluster:
        cluster.shoal("apply", "--wait", "web.toml")
        cluster.hosts[1].restart_node()
"""

import os
import re
import signal
import subprocess
import sys
import uuid
from collections.abc import Mapping, Sequence
from dataclasses import dataclass
from pathlib import Path

from testbed import TIMEOUT_SECONDS, check, spawn, until

LAN_ADDRESS = "192.0.2.1"

BOOT = """set -e
hostname "$1"
mount -t tmpfs -o mode=755 run /run
mkdir /run/sys
mount -t sysfs sys /run/sys
mount --rbind /sys/fs/cgroup /run/sys/fs/cgroup
mount --move /run/sys /sys
echo "nameserver $2" >/run/resolv.conf
mount --bind /run/resolv.conf /etc/resolv.conf
echo "$3" >/run/boot_id
mount --bind /run/boot_id /proc/sys/kernel/random/boot_id
ip link set lo up
echo booted
while :; do sleep 1000; done
"""


def isolate() -> None:
    """Restarts this script in its own namespaces, so that no packet leaves them and no process outlives it."""
    if os.environ.pop("TESTBED_ISOLATED", None):
        run("ip", "link", "set", "lo", "up")
        return
    environment = {name: value for name, value in os.environ.items() if not name.startswith("SHOAL_")}
    environment |= {"TESTBED_ISOLATED": "1", "no_proxy": "*"}
    unshare = ["unshare", "--net", "--pid", "--fork", "--mount-proc", "--kill-child"]
    # As process 1, the shell reaps orphans.
    script = ["bash", "-c", '"$@"; exit', "init", sys.executable, "-B", "-u", *sys.argv]
    os.execvpe("unshare", unshare + script, environment)


def run(*command: str | Path, env: Mapping[str, str] | None = None, cwd: Path | None = None) -> str:
    """Returns the output of a command, or raises `CheckError`."""
    done = subprocess.run(
        command, env=env, cwd=cwd, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=TIMEOUT_SECONDS
    )
    check(done.returncode == 0, f"{' '.join(map(str, command))}: {done.stdout}{done.stderr}")
    return done.stdout


def child_of(process: subprocess.Popen[bytes]) -> int:
    return int(until("the process has forked", lambda: run("pgrep", "-P", str(process.pid)), 10))


@dataclass(frozen=True)
class Lan:
    """A bridge called `lan`. `enter` is the prefix of commands that run in its namespace."""

    mtu: int = 1500
    names: str = "host"
    gateway: str = LAN_ADDRESS
    enter: Sequence[str] = ()

    def address(self, number: int) -> str:
        return f"{self.gateway.rpartition('.')[0]}.{number}"

    def ip(self, line: str) -> str:
        return run(*self.enter, "ip", *line.split())

    def create(self) -> None:
        self.ip("link add lan up address 02:00:00:00:01:00 type bridge")
        self.ip(f"address add {self.gateway}/24 dev lan")


class Host:
    """On the default LAN, host N is called `hostN` and has the address 192.0.2.(10 + N)."""

    def __init__(self, binary: Path, directory: Path, number: int, environment: Mapping[str, str], lan: Lan) -> None:
        self.binary = binary
        self.name = f"{lan.names}{number}"
        self.address = lan.address(10 + number)
        self.directory = directory / self.name
        self.log = directory / f"{self.name}.log"
        self.log.touch()
        self.environment = dict(environment)
        self.lan = lan
        self._hardware = f"02:00:00:00:00:{number:02x}"
        self.power_on()

    def power_on(self) -> None:
        """Boots the host, without starting its node."""
        unshare = ["unshare", "--net", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
        boot = ["bash", "-c", BOOT, "init", self.name, self.lan.gateway, str(uuid.uuid4())]
        self._machine = subprocess.Popen(unshare + boot, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        line = self._machine.stdout.readline() if self._machine.stdout else b""
        check(line == b"booted\n", f"{self.name} did not boot: {line!r}")
        self._init = child_of(self._machine)
        peer = f"eth0 mtu {self.lan.mtu} address {self._hardware} netns {self._init}"
        self.lan.ip(f"link add {self.name} up mtu {self.lan.mtu} master lan type veth peer name {peer}")
        self.run("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        self.run("ip", "link", "set", "eth0", "up")
        self.run("ip", "route", "add", "default", "via", self.lan.gateway)

    def power_off(self) -> None:
        """Cuts the power: no process gets to send another packet."""
        if self._machine.poll() is None:
            self.lan.ip(f"link delete {self.name}")
            os.kill(self._init, signal.SIGKILL)
            self._machine.wait()
            self._remove_cgroups()

    def _remove_cgroups(self) -> None:
        """The hosts share the machine's cgroups, in which a task's is named after its node."""
        for node in set(re.findall(r"node started .*\bid=(\w+)", self.log.read_text())):
            groups = ["/sys/fs/cgroup", "-depth", "-type", "d", "-path", f"*/{node}.*"]
            subprocess.run(["find", *groups, "-delete"], capture_output=True, check=False)

    def command(self, *command: str | Path) -> list[str | Path]:
        """The command line that runs a command on this host."""
        return ["nsenter", "--target", str(self._init), "--net", "--mount", "--pid", "--ipc", "--uts", *command]

    def run(self, *command: str | Path) -> str:
        return run(*self.command(*command), env=self.environment)

    def start_node(self, arguments: Sequence[str | Path] = ()) -> None:
        arguments = arguments or ["node", "--config", self.directory / "shoal.toml"]
        self._node = spawn(self.command(self.binary, *arguments), self.log, self.environment)

    def signal_node(self, how: signal.Signals) -> None:
        os.kill(child_of(self._node), how)
        # nsenter stops when its child does.
        if how == signal.SIGCONT:
            self._node.send_signal(how)

    def stop_node(self, how: signal.Signals = signal.SIGTERM) -> None:
        """Stops the node's process. Its tasks, keeper and data plane keep running."""
        os.kill(child_of(self._node), how)
        self._node.wait(TIMEOUT_SECONDS)

    def restart_node(self, how: signal.Signals = signal.SIGTERM) -> None:
        self.stop_node(how)
        self.start_node()

    def enrol(self, roles: str, *verb: str, bind: str = "") -> None:
        flags = ["--bind", bind or self.address, "--name", self.name, "--roles", roles, "--foreground"]
        self.start_node(["cluster", *verb, *flags, "--dir", self.directory])


class Cluster:
    """The masters come first in `hosts`. `settings` holds configuration keys for every node."""

    def __init__(
        self,
        binary: Path,
        directory: Path,
        masters: int = 1,
        agents: int = 2,
        master_roles: str = "master,agent",
        settings: Mapping[str, str] | None = None,
        mtu: int = 1500,
    ) -> None:
        self.binary, self.directory = binary.resolve(), directory.resolve()
        self.directory.mkdir(parents=True, exist_ok=True)
        self.directory.chmod(0o755)
        lan = Lan(mtu)
        lan.create()
        common = os.environ | {"XDG_CONFIG_HOME": str(self.directory), "XDG_CACHE_HOME": str(self.directory)}
        of_nodes = common | {f"SHOAL_{key.upper()}": value for key, value in (settings or {}).items()}
        self.hosts = [Host(self.binary, self.directory, n + 1, of_nodes, lan) for n in range(masters + agents)]
        self.masters = self.hosts[:masters]
        self.agents = self.hosts if "agent" in master_roles else self.hosts[masters:]
        first = self.hosts[0]
        self.environment = common | {"SHOAL_CONTEXT": str(first.directory / "admin.toml")}
        first.enrol(master_roles, "init")
        until(f"{first.log} shows a running cluster", lambda: "format level reached" in first.log.read_text())
        master_token, agent_token = re.findall(r"shoal_join_\S+", first.log.read_text())
        for host in self.masters[1:]:
            host.enrol(master_roles, "join", master_token)
        for host in self.hosts[masters:]:
            host.enrol("agent", "join", agent_token)
        until("all agents have registered", self._has_all_agents)

    def _has_all_agents(self) -> bool:
        return all("the session with a master is open" in host.log.read_text() for host in self.agents)

    def shoal(self, *arguments: str | Path, cwd: Path | None = None) -> str:
        """Runs a command as the administrator, from the LAN."""
        return run(self.binary, *arguments, env=self.environment, cwd=cwd)

    def __enter__(self) -> "Cluster":
        return self

    def __exit__(self, *_: object) -> None:
        for host in self.hosts:
            host.power_off()
        run("ip", "link", "delete", "lan")
