"""The clusters of all Python suites. `BaseCluster` has the command line and the API, and its subclasses run the nodes.

Cluster          Secure hosts in namespaces, for tests of networks, containers and power cuts. Needs root.
DevCluster       `shoal dev`, which restarts a node that exits.
LoopbackCluster  Nodes on loopback addresses, each with its own binary and flags.

    isolate()
    with Cluster(shoal, directory, masters=1, agents=2) as cluster:
        cluster.shoal("apply", "--wait", "web.toml")
        cluster.hosts[1].restart_node()
"""

import http.client
import json
import os
import random
import re
import signal
import ssl
import subprocess
import sys
import time
import tomllib
import uuid
from abc import ABC, abstractmethod
from collections.abc import Mapping, Sequence
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass
from pathlib import Path
from typing import Any, Self

from testbed import TIMEOUT_SECONDS, CheckError, check, kill_all_in, request, spawn, until

LAN_ADDRESS = "192.0.2.1"
# The ports of a `LoopbackCluster`.
HTTP, AGENT_HTTP, GOSSIP, PEER = 15050, 15051, 17946, 17947
# The gossip key of chaos-tests/testkit/fixture/src/nodes.rs, which starts nodes on recorded directories.
GOSSIP_KEY = "c2hvYWwga2V5IG9mIGEgdGVzdCwgMzIgYnl0ZXMgISE=\n"

# The `reboot_command` for a `Host`. See `Host.obey_reboot`.
REBOOT_COMMAND = "touch /run/reboot"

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
    unshare = ["unshare", "--net", "--ipc", "--pid", "--fork", "--mount-proc", "--kill-child"]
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
    """On the default LAN, host N is called `hostN` and has the address 192.0.2.(10 + N). `init` is its first process."""

    def __init__(self, binary: Path, directory: Path, number: int, environment: Mapping[str, str], lan: Lan) -> None:
        self.binary = binary
        self.name = f"{lan.names}{number}"
        self.address = lan.address(10 + number)
        self.directory = directory / self.name
        self.log = directory / f"{self.name}.log"
        self.log.touch()
        self.environment = dict(environment)
        self.lan = lan
        self.hardware = f"02:00:00:00:00:{number:02x}"
        self.power_on()

    def ledger(self) -> bytes:
        """The log and the snapshots on a master's disk."""
        files = [*self.directory.glob("data/master/log-*"), *self.directory.glob("data/master/snapshot-*")]
        check(bool(files), f"{self.name} has no ledger")
        return b"".join(file.read_bytes() for file in files)

    def power_on(self) -> None:
        """Boots the host, without starting its node."""
        unshare = ["unshare", "--net", "--ipc", "--uts", "--pid", "--fork", "--mount-proc", "--kill-child"]
        boot = ["bash", "-c", BOOT, "init", self.name, self.lan.gateway, str(uuid.uuid4())]
        self._machine = subprocess.Popen(unshare + boot, stdout=subprocess.PIPE, stderr=subprocess.STDOUT)
        line = self._machine.stdout.readline() if self._machine.stdout else b""
        check(line == b"booted\n", f"{self.name} did not boot: {line!r}")
        self.init = child_of(self._machine)
        peer = f"eth0 mtu {self.lan.mtu} address {self.hardware} netns {self.init}"
        self.lan.ip(f"link add {self.name} up mtu {self.lan.mtu} master lan type veth peer name {peer}")
        self.run("ip", "address", "add", f"{self.address}/24", "dev", "eth0")
        self.run("ip", "link", "set", "eth0", "up")
        self.run("ip", "route", "add", "default", "via", self.lan.gateway)

    def power_off(self) -> None:
        """Cuts the power: no process gets to send another packet."""
        if self._machine.poll() is None:
            self.lan.ip(f"link delete {self.name}")
            os.kill(self.init, signal.SIGKILL)
            self._machine.wait()
            self._remove_cgroups()

    def _remove_cgroups(self) -> None:
        """The hosts share the machine's cgroups, in which a task's is named after its node."""
        for node in set(re.findall(r"node started .*\bid=(\w+)", self.log.read_text())):
            groups = ["/sys/fs/cgroup", "-depth", "-type", "d", "-path", f"*/{node}.*"]
            subprocess.run(["find", *groups, "-delete"], capture_output=True, check=False)

    def command(self, *command: str | Path) -> list[str | Path]:
        """The command line that runs a command on this host."""
        return ["nsenter", "--target", str(self.init), "--net", "--mount", "--pid", "--ipc", "--uts", *command]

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

    def shut_down(self) -> None:
        self.signal_node(signal.SIGPWR)
        self._node.wait(TIMEOUT_SECONDS)
        self.power_off()

    def boot(self) -> None:
        self.power_on()
        self.start_node()

    def wants_reboot(self) -> bool:
        return Path("/proc", str(self.init), "root", "run/reboot").exists()

    def obey_reboot(self) -> None:
        """Reboots if the node has run `REBOOT_COMMAND`."""
        if self.wants_reboot():
            self.shut_down()
            self.boot()

    def enrol(self, roles: str, *verb: str, bind: str = "") -> None:
        flags = ["--bind", bind or self.address, "--name", self.name, "--roles", roles, "--foreground"]
        self.start_node(["cluster", *verb, *flags, "--dir", self.directory])


def power_off_together(hosts: Sequence[Host]) -> float:
    """Cuts the power of hosts on one LAN at the same moment, and returns its `time.monotonic`."""
    unplug = "".join(f"link set {host.name} nomaster\n" for host in hosts)
    subprocess.run([*hosts[0].lan.enter, "ip", "-batch", "-"], input=unplug, text=True, check=True)
    moment = time.monotonic()
    with ThreadPoolExecutor(len(hosts)) as pool:
        list(pool.map(lambda host: host.power_off(), hosts))
    return moment


class BaseCluster(ABC):
    """The administrator's access to a cluster. The cluster is secure if `context_file` exists."""

    command_seconds: float = TIMEOUT_SECONDS
    request_seconds: float = 60

    def __init__(self, binary: Path, directory: Path, context_file: str) -> None:
        self.binary, self.directory = binary.resolve(), directory.resolve()
        self.directory.mkdir(parents=True, exist_ok=True)
        # Tasks of a secure cluster run as `nobody`.
        self.directory.chmod(0o755)
        self.context_file = self.directory / context_file
        self.cwd: Path | None = self.directory

    @abstractmethod
    def endpoints(self) -> dict[str, str]:
        """The HOST:PORT of each master's API, by the master's name."""

    @abstractmethod
    def __exit__(self, *_: object) -> None:
        """Stops all nodes and tasks."""

    def __enter__(self) -> Self:
        return self

    def variables(self, settings: Mapping[str, str] | None = None) -> dict[str, str]:
        """An environment with these configuration keys, and without the user's own."""
        inherited = {name: value for name, value in os.environ.items() if not name.startswith("SHOAL_")}
        own = {"XDG_CONFIG_HOME": str(self.directory), "XDG_CACHE_HOME": str(self.directory), "no_proxy": "*"}
        return inherited | own | {f"SHOAL_{key.upper()}": value for key, value in (settings or {}).items()}

    @property
    def environment(self) -> dict[str, str]:
        """The environment of the administrator's commands."""
        if self.context_file.exists():
            return self.variables({"context": str(self.context_file)})
        return self.variables({"addr": ",".join(self.endpoints().values())})

    def context(self, name: str = "admin") -> dict[str, Any]:
        return tomllib.loads(self.context_file.with_stem(name).read_text())

    def tls(self) -> ssl.SSLContext:
        return ssl.create_default_context(cadata=self.context()["ca"])

    def attempt(
        self, *arguments: str | Path, cwd: Path | None = None, binary: Path | None = None
    ) -> subprocess.CompletedProcess[str]:
        """Runs a command that may fail."""
        return subprocess.run(
            [binary or self.binary, *arguments],
            env=self.environment,
            cwd=cwd or self.cwd,
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=self.command_seconds,
        )

    def shoal(self, *arguments: str | Path, cwd: Path | None = None, binary: Path | None = None, status: int = 0) -> str:
        """Returns the output of a command, or raises `CheckError` if it exits with another status."""
        done = self.attempt(*arguments, cwd=cwd, binary=binary)
        check(done.returncode == status, f"shoal {' '.join(map(str, arguments))}: {done.stdout}{done.stderr}")
        return done.stdout

    def apply(self, text: str, *flags: str) -> None:
        (self.directory / "spec.toml").write_text(text)
        self.shoal("apply", *flags, self.directory / "spec.toml")

    def connect(self, master: str | None = None) -> http.client.HTTPConnection:
        """Connects to this master, or to the first."""
        endpoints = self.endpoints()
        master = master or min(endpoints, default="")
        check(master in endpoints, f"master {master} is not running")
        if self.context_file.exists():
            return http.client.HTTPSConnection(endpoints[master], timeout=self.request_seconds, context=self.tls())
        return http.client.HTTPConnection(endpoints[master], timeout=self.request_seconds)

    def send(
        self, method: str, path: str, body: object = None, master: str | None = None, headers: dict[str, str] | None = None
    ) -> bytes:
        """Sends one request to one master."""
        token = {"Authorization": f"Bearer {self.context()['token']}"} if self.context_file.exists() else {}
        return request(self.connect(master), method, path, body, token | (headers or {}))

    def call(
        self, method: str, path: str, body: object = None, master: str | None = None, headers: dict[str, str] | None = None
    ) -> Any:
        """As `send`, but decodes the response."""
        return json.loads(self.send(method, path, body, master, headers) or "null")

    def get(self, route: str, seconds: float = 0) -> Any:
        """Reads a native route from the first master that answers. Asks all masters again for `seconds`."""

        def answers() -> list[Any]:
            errors = []
            for master in self.endpoints():
                try:
                    return [self.call("GET", f"/shoal/v1/{route}", master=master)]
                except CheckError as error:
                    errors.append(f"{master}: {error}")
            raise CheckError("; ".join(errors))

        return until("a master answers", answers, seconds, 0.25)[0]

    def rows(self, kind: str) -> list[dict[str, Any]]:
        return list(self.call("GET", f"/shoal/v1/{kind}")[kind])

    def until_agent(self, name: str, status: str = "connected", after_epoch: int = -1) -> None:
        def matches(row: dict[str, Any]) -> bool:
            return (row["name"], row["status"]) == (name, status) and row["epoch"] > after_epoch

        until(f"agent {name} is {status}", lambda: any(map(matches, self.rows("agents"))))

    def until_caught_up(self) -> None:
        """Waits until every master serves a linearizable read."""
        until(
            "all masters have caught up",
            lambda: all(self.call("GET", "/shoal/v1/agents", master=master) for master in self.endpoints()),
        )


class Cluster(BaseCluster):
    """Secure hosts on one LAN. Each has its own network, mount, PID, IPC and UTS namespaces.

    The calling process is a machine on that LAN, at `LAN_ADDRESS`. It is also the hosts' default gateway and name
    server address, and has no route to anywhere else. The masters come first in `hosts`. `settings` holds configuration
    keys for every node.
    """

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
        super().__init__(binary, directory, "host1/admin.toml")
        self.cwd = None
        lan = Lan(mtu)
        lan.create()
        of_nodes = self.variables(settings)
        self.hosts = [self.new_host(n + 1, of_nodes, lan) for n in range(masters + agents)]
        self.masters = self.hosts[:masters]
        self.agents = self.hosts if "agent" in master_roles else self.hosts[masters:]
        first = self.hosts[0]
        first.enrol(master_roles, "init")
        until(f"{first.log} shows a running cluster", lambda: "format level reached" in first.log.read_text())
        master_token, agent_token = re.findall(r"shoal_join_\S+", first.log.read_text())
        for host in self.masters[1:]:
            host.enrol(master_roles, "join", master_token)
        for host in self.hosts[masters:]:
            host.enrol("agent", "join", agent_token)
        until("all agents have registered", self._has_all_agents)

    def new_host(self, number: int, environment: Mapping[str, str], lan: Lan) -> Host:
        return Host(self.binary, self.directory, number, environment, lan)

    def _has_all_agents(self) -> bool:
        return all("the session with a master is open" in host.log.read_text() for host in self.agents)

    def endpoints(self) -> dict[str, str]:
        return {host.name: f"{host.address}:5050" for host in self.masters}

    def __exit__(self, *_: object) -> None:
        for host in self.hosts:
            host.power_off()
        run("ip", "link", "delete", "lan")


class DevCluster(BaseCluster):
    """`shoal dev` with these flags. `settings` holds configuration keys for every node."""

    def __init__(self, binary: Path, directory: Path, *flags: str, settings: Mapping[str, str] | None = None) -> None:
        super().__init__(binary, directory, "data/admin.toml")
        self.data, self.log = self.directory / "data", self.directory / "dev.log"
        self.dev = spawn([self.binary, "dev", *flags, "--data", self.data], self.log, self.variables(settings))
        until(f"{self.log} announces the API", lambda: self._announced() or self.dev.poll() is not None, 60)
        check(self.dev.poll() is None, f"the cluster did not start:\n{self.log.read_text()}")
        urls = self.context()["addresses"] if "--tls" in flags else self._announced()
        self._endpoints = {f"master{number}": url.partition("//")[2] for number, url in enumerate(urls, 1)}

    def _announced(self) -> list[str]:
        return re.findall(r"\napi (https?://[\d.:]+)", self.log.read_text())

    def endpoints(self) -> dict[str, str]:
        return self._endpoints

    def starts(self, node: str) -> list[int]:
        """The pid of each start of a node."""
        return [int(pid) for pid in re.findall(rf"^node {node} pid (\d+)", self.log.read_text(), re.MULTILINE)]

    def kill_node(self, node: str) -> None:
        """Kills a node with its keeper and tasks. It stays down until `start_node`."""
        self.shoal("dev", "kill", node, "--data", self.data)

    def start_node(self, node: str) -> None:
        self.shoal("dev", "start", node, "--data", self.data)

    def stop(self) -> int:
        """Returns the exit status of `shoal dev`, which is killed if it takes more than a minute."""
        self.dev.terminate()
        try:
            return self.dev.wait(60)
        except subprocess.TimeoutExpired:
            self.dev.kill()
            return self.dev.wait()

    def panics(self) -> list[Path]:
        return [log for log in self.data.rglob("*.log") if b"panicked at" in log.read_bytes()]

    def __exit__(self, *_: object) -> None:
        status = self.stop()
        kill_all_in(self.data)
        check(status == 0, f"`shoal dev` exited with {status}")
        check(not self.panics(), f"these logs have a panic: {self.panics()}")


class LoopbackCluster(BaseCluster):
    """Starts empty, on a random loopback network. A node's name gives its role: `m1` is a master, `a1` is an agent.

    Add the nodes of a plain cluster with `start`, and those of a secure cluster with `enrol`.
    """

    def __init__(
        self, binary: Path, directory: Path, resources: str = "cpus:4;mem:4096;disk:8192;ports:[31000-31099]"
    ) -> None:
        super().__init__(binary, directory, "admin.toml")
        self.resources = resources
        # A suite may add its own processes, to have them killed with the cluster.
        self.nodes: dict[str, subprocess.Popen[Any]] = {}
        # Flags for every start of the node with this name.
        self.flags: dict[str, list[str]] = {}
        self.network = f"127.{random.randint(100, 250)}.{random.randint(0, 250)}"
        (self.directory / "key").touch(0o600)
        (self.directory / "key").write_text(GOSSIP_KEY)

    def host(self, name: str) -> str:
        return f"{self.network}.{int(name[1:]) + (0 if name[0] == 'm' else 10)}"

    def masters(self) -> list[str]:
        """The running masters."""
        return sorted(name for name in list(self.nodes) if name[0] == "m")

    def endpoints(self) -> dict[str, str]:
        return {name: f"{self.host(name)}:{HTTP}" for name in self.masters() or ["m1"]}

    @property
    def environment(self) -> dict[str, str]:
        scheme = "https://" if self.context_file.exists() else ""
        return super().environment | {"SHOAL_ADDR": ",".join(scheme + it for it in self.endpoints().values())}

    def enrol(self, name: str, site: str | None = None, first: Sequence[str] = ("init",), **keys: object) -> None:
        """Sets up `m1` with `shoal cluster` and `first`, or another node with `join`, and starts it with these keys."""
        setup = self.directory / f"{name}.d"
        setup.mkdir()
        keys["data"] = str(self.directory / name)
        if name[0] != "m":
            keys["resources"] = self.resources
        (setup / "shoal.toml").write_text("".join(f"{key} = {json.dumps(value)}\n" for key, value in keys.items()))
        ports = {"http": HTTP, "agent-http": AGENT_HTTP, "gossip": GOSSIP, "peer": PEER}
        flags = [f"--dir={setup}", f"--name={name}", f"--bind={self.host(name)}"]
        flags += [f"--{key}-port={port}" for key, port in ports.items()]
        if name == "m1":
            self.shoal("cluster", *first, "--roles=master", *flags)
            for file in setup / "admin.toml", *setup.glob("recovery.key"):
                file.rename(self.directory / file.name)
        else:
            role = "--roles=master" if name[0] == "m" else "--roles=agent"
            create = ("cluster", "token", "create", f"--site={site}" if site else role)
            token = until("a join token is issued", lambda: self.shoal(*create)).strip()
            self.shoal("cluster", "join", token, *flags)
        self.start(name)

    def until_all_vote(self) -> None:
        until("all masters vote", lambda: self.shoal("quorum", "list").count(" true") == len(self.masters()))

    def _configuration(self, name: str) -> list[str]:
        if self.context_file.exists():
            return [f"--config={self.directory / f'{name}.d/shoal.toml'}"]
        host = self.host(name)
        return [
            f"--name={name}",
            f"--data={self.directory / name}",
            f"--http={host}:{HTTP}",
            f"--agent-http={host}:{AGENT_HTTP}",
            f"--gossip={host}:{GOSSIP}",
            f"--peer={host}:{PEER}",
            f"--gossip-key-file={self.directory / 'key'}",
            "--gossip-profile=lan",
            *(f"--join={self.host(seed)}:{GOSSIP}" for seed in ("m1", "m2", "m3")),
            *(["--roles=master"] if name[0] == "m" else ["--roles=agent", f"--resources={self.resources}"]),
        ]

    def start(self, name: str, *flags: str, binary: Path | None = None) -> None:
        """The node inherits no variable, so that none reaches a recorded directory."""
        command = [str(binary or self.binary), "node", *self._configuration(name), *self.flags.get(name, []), *flags]
        self.nodes[name] = spawn(command, self.directory / f"{name}.log", {"PATH": "/usr/bin:/bin"}, self.directory)

    def stop(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        """Stops a node. An agent's keeper and tasks keep running."""
        node = self.nodes.pop(name)
        node.send_signal(how)
        node.wait(TIMEOUT_SECONDS)

    def kill_tasks(self, name: str) -> None:
        """Kills the keeper and the tasks of a stopped node."""
        kill_all_in(self.directory / name)

    def until_logged(self, name: str, words: str) -> None:
        until(f"{name} logs {words}", lambda: words in (self.directory / f"{name}.log").read_text())

    def __exit__(self, *_: object) -> None:
        for name in list(self.nodes):
            self.stop(name, signal.SIGKILL)
        kill_all_in(self.directory)
