"""Compares the memory and the descriptors of long-lived processes after the warm-up and at the end."""

import re
from contextlib import suppress
from pathlib import Path
from statistics import median

import host
from hosts import DevCluster
from nodes import MASTERS, NEVER_KILLED, NODES

INTERVAL = 2
# The run is cut into this many periods. The first is the warm-up, and the last is compared with the second.
PERIODS = 6
ALLOWED_DESCRIPTORS = 4
# An agent holds two log files and up to three cgroup events for each task, and faults move tasks between agents.
DESCRIPTORS_PER_TASK = 5
ALLOWED_MIB = 4
# A master keeps Raft entries, events and completed tasks up to limits that an hour of this load does not reach.
ALLOWED_MASTER_MIB = 16
PEER_PORT = 7947
# Each other node has up to three connections to a master's peer port, and faults move them between masters.
PEER_CONNECTIONS = 3 * (len(NODES) - 1)
TCP_ESTABLISHED = "01"


def count_descriptors(name: str, pid: int) -> int:
    """The open descriptors of a process, without the connections that other nodes may have to a master."""
    targets = []
    for path in Path(f"/proc/{pid}/fd").iterdir():
        with suppress(FileNotFoundError):
            targets.append(str(path.readlink()))
    if name not in MASTERS:
        return len(targets)
    rows = [line.split() for line in Path("/proc/net/tcp").read_text().splitlines()[1:]]
    peers = {f"socket:[{row[9]}]" for row in rows if row[1].endswith(f":{PEER_PORT:04X}") and row[3] == TCP_ESTABLISHED}
    return len(targets) - min(len(peers.intersection(targets)), PEER_CONNECTIONS)


class Growth:
    def __init__(self, cluster: DevCluster) -> None:
        self._pids = {node: cluster.starts(node)[0] for node in NEVER_KILLED}
        for process in host.processes():
            for node in NEVER_KILLED:
                if process.parent == self._pids[node] and process.subcommand() == "keeper":
                    self._pids[f"{node} keeper"] = process.pid
        self._mib: dict[str, list[float]] = {name: [] for name in self._pids}
        self._descriptors: dict[str, list[int]] = {name: [] for name in self._pids}
        self._exited: set[str] = set()
        self._tasks: dict[str, list[int]] = {name: [] for name in self._pids}

    def sample(self) -> None:
        parents = [process.parent for process in host.processes()]
        for name, pid in self._pids.items():
            # The rest of the resident set is the binary, which the kernel pages in and out.
            anonymous = re.search(r"RssAnon:\s*(\d+)", host.read(pid, "status"))
            if anonymous is None:
                self._exited.add(name)
                continue
            self._mib[name].append(int(anonymous[1]) / 1024)
            self._descriptors[name].append(count_descriptors(name, pid))
            self._tasks[name].append(parents.count(self._pids.get(f"{name} keeper", -1)))

    def judge(self) -> tuple[list[str], list[str]]:
        """Returns the figures and the problems."""
        figures, problems = [], [f"{name} exited, although no fault killed it" for name in sorted(self._exited)]
        for name, samples in self._mib.items():
            if len(samples) < PERIODS:
                problems.append(f"{name} has only {len(samples)} samples of its memory")
                continue
            periods = [slice(len(samples) * at // PERIODS, len(samples) * (at + 1) // PERIODS) for at in range(PERIODS)]
            mib = [median(samples[period]) for period in periods]
            # Connections and tasks come and go. A leak raises the minimum.
            descriptors = [min(self._descriptors[name][period]) for period in periods]
            figures.append(
                f"{name:16} MiB {' '.join(f'{it:5.1f}' for it in mib)}"
                f"   descriptors {' '.join(f'{it:3}' for it in descriptors)}"
            )
            if mib[-1] - mib[1] > (ALLOWED_MASTER_MIB if name in MASTERS else ALLOWED_MIB):
                problems.append(f"the memory of {name} grew from {mib[1]:.1f} to {mib[-1]:.1f} MiB")
            gained_tasks = max(0, min(self._tasks[name][periods[-1]]) - min(self._tasks[name][periods[1]]))
            if descriptors[-1] - descriptors[1] > ALLOWED_DESCRIPTORS + DESCRIPTORS_PER_TASK * gained_tasks:
                problems.append(f"the descriptors of {name} grew from {descriptors[1]} to {descriptors[-1]}")
        return figures, problems
