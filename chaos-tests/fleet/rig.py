"""A `Cluster` that one machine can carry with a hundred nodes, and what an outside observer sees of it."""

import contextlib
import os
import subprocess
from collections import Counter
from collections.abc import Iterator, Mapping, Sequence
from dataclasses import dataclass, field
from pathlib import Path

from hosts import LAN_ADDRESS, Cluster, Host, Lan, run
from sites import Site
from testbed import check

# The program of every container. Its argument is the service.
SERVER = "serve"
CGROUP = os.environ.get("FLEET_CGROUP")
# These limits apply to all namespaces together, so only the machine's owner can raise them.
KERNEL_LIMITS = {
    "net.ipv4.neigh.default.gc_thresh2": 8192,
    "net.ipv4.neigh.default.gc_thresh3": 16384,
    "net.core.netdev_max_backlog": 8192,
    "fs.inotify.max_user_instances": 512,
}


@dataclass(frozen=True)
class Size:
    masters: int
    agents: int
    sites: int

    @property
    def nodes(self) -> int:
        return self.masters + self.agents + 3 * self.sites


@dataclass(frozen=True)
class Process:
    name: str
    parent: int
    cpu_ticks: int


@dataclass(frozen=True)
class Container:
    service: str
    host: Host
    pid: int
    is_serving: bool = field(compare=False)


def check_kernel_limits() -> None:
    """Call it before `isolate`: a new network namespace does not show these settings."""
    low = [f"{name}={value}" for name, value in KERNEL_LIMITS.items() if int(run("sysctl", "-n", name)) < value]
    check(not low, f"a large fleet needs: sysctl {' '.join(low)}")


def process_table() -> dict[int, Process]:
    table = {}
    for pid in filter(str.isdigit, os.listdir("/proc")):
        with contextlib.suppress(FileNotFoundError, ProcessLookupError), open(f"/proc/{pid}/stat") as file:
            name, _, rest = file.read().partition("(")[2].rpartition(")")
            fields = rest.split()
            table[int(pid)] = Process(name, int(fields[1]), int(fields[11]) + int(fields[12]))
    return table


class Machine(Host):
    """A host that costs the shared kernel no more than a real one costs its switch, and has its own share of CPU time."""

    def __init__(self, fleet: "Fleet", number: int, environment: Mapping[str, str], lan: Lan) -> None:
        is_central = lan.gateway == LAN_ADDRESS
        self.neighbours = fleet.size.masters + fleet.size.agents if is_central else 0
        self.cgroup = Path(CGROUP, f"{lan.names}{number}") if CGROUP else None
        if self.cgroup:
            self.cgroup.mkdir(exist_ok=True)
            # Masters would have their own CPUs.
            (self.cgroup / "cpu.shares").write_text("16384" if is_central and number <= fleet.size.masters else "1024")
        super().__init__(fleet.binary, fleet.directory, number, environment, lan)

    def power_on(self) -> None:
        """The bridge would copy each ARP request, and each packet for a dead host, to every host."""
        super().power_on()
        self.lan.ip(f"link set {self.name} type bridge_slave flood off")
        run(*self.lan.enter, "bridge", "fdb", "replace", self.hardware, "dev", self.name, "master", "static")
        entries = (f"{self.lan.address(11 + n)} lladdr {self.hardware[:-2]}{n + 1:02x}" for n in range(self.neighbours))
        batch = "".join(f"neighbour replace {it} dev eth0\n" for it in entries)
        subprocess.run(self.command("ip", "-batch", "-"), input=batch, text=True, check=True)

    def command(self, *command: str | Path) -> list[str | Path]:
        join = ["sh", "-c", f'echo $$ >{self.cgroup}/cgroup.procs && exec "$@"', "sh"] if self.cgroup else []
        return [*join, *super().command(*command)]


def link_bytes(host: Host) -> tuple[int, int]:
    """The bytes that a host has sent and received, with Ethernet headers."""
    counters = Path(f"/proc/{host.init}/net/dev").read_text().partition(" eth0:")[2].split()
    return int(counters[8]), int(counters[0])


class Fleet(Cluster):
    """Masters and agents on one LAN, and sites of three boxes behind NAT."""

    def __init__(self, binary: Path, directory: Path, size: Size, images: Path) -> None:
        self.size = size
        self.sites: list[Site] = []
        if CGROUP:
            # The observer is outside this group, and so keeps enough CPU time.
            Path(CGROUP, "cpu.shares").write_text("16384")
        for switch in Path("/proc/sys/net/bridge").glob("bridge-nf-call-*"):
            switch.write_text("0")
        settings = {"docker_registry": str(images), "resources": "cpus:4;mem:4096;disk:8192;ports:[31000-32000]"}
        super().__init__(binary, directory, size.masters, size.agents, "master", settings)
        for number in range(1, size.sites + 1):
            self.sites.append(site := Site(self, number))
            # The usual address may belong to an agent.
            site.set_public_address(200 + number)
            site.join()
        self.boxes = [box for site in self.sites for box in site.boxes]

    def new_host(self, number: int, environment: Mapping[str, str], lan: Lan) -> Host:
        return Machine(self, number, environment, lan)

    def _hosts_by_namespace(self) -> dict[str, Host]:
        found = {}
        for host in self.hosts + self.boxes:
            with contextlib.suppress(FileNotFoundError):
                found[os.readlink(f"/proc/{host.init}/ns/pid")] = host
        return found

    def containers(self) -> set[Container]:
        table, hosts, found = process_table(), self._hosts_by_namespace(), set()
        serving = {it.parent for it in table.values() if it.name == "httpd"}
        for pid, process in table.items():
            if process.name == SERVER and process.parent in table and table[process.parent].name != SERVER:
                # A process may exit at any point here.
                with contextlib.suppress(FileNotFoundError, ProcessLookupError, KeyError, IndexError):
                    service, ancestor = Path(f"/proc/{pid}/cmdline").read_text().split("\0")[2], process.parent
                    while not (host := hosts.get(os.readlink(f"/proc/{ancestor}/ns/pid"))):
                        ancestor = table[ancestor].parent
                    found.add(Container(service, host, pid, pid in serving))
        return found

    def cpu_milliseconds(self) -> Counter[Host]:
        """Of the running Shoal processes on each host, without containers and check commands."""
        hosts, total = self._hosts_by_namespace(), Counter[Host]()
        for pid, process in process_table().items():
            with contextlib.suppress(FileNotFoundError, ProcessLookupError, KeyError):
                if os.path.samefile(f"/proc/{pid}/exe", self.binary):
                    total[hosts[os.readlink(f"/proc/{pid}/ns/pid")]] += process.cpu_ticks * 1000 // os.sysconf("SC_CLK_TCK")
        return total

    @contextlib.contextmanager
    def partition(self, side: Sequence[Host], others: Sequence[Host], sites: Sequence[Site] = ()) -> Iterator[None]:
        """Drops all packets between `side` and the rest. The observer reaches all."""
        here = ", ".join(it.name for it in side)
        there = ", ".join([it.name for it in others] + [it.name for it in sites])
        table = f"table bridge {others[0].name}"
        rules = f"iifname {{ {here} }} oifname {{ {there} }} drop; iifname {{ {there} }} oifname {{ {here} }} drop;"
        run("nft", f"{table} {{ chain forward {{ type filter hook forward priority 0; {rules} }}; }}")
        try:
            side[0].run("sh", "-c", f"busybox ping -c1 -W5 {LAN_ADDRESS} && ! busybox ping -c1 -W1 {others[0].address}")
            yield
        finally:
            run("nft", f"delete {table}")

    def __exit__(self, *_: object) -> None:
        for site in self.sites:
            Lan().ip(f"link delete {site.name}")
            site.__exit__()
        super().__exit__()
