"""An exclusive service with a sidecar, in a secure site behind NAT, through hangs, splits, restarts and an update.

Usage: exclusive.py SHOAL. Needs root. Every process ignores SIGTERM and appends its name to one file ten times a second.
"""

import itertools
import shutil
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from hosts import Cluster, Host, isolate
from sites import Site
from testbed import check, until

LEASE_SECONDS = 15

WRITER = """trap '' TERM
host=$(hostname) run=$(date +%s%N)
while :; do echo "$(date +%s.%N) $host $1 $run $MESOS_EXECUTOR_ID" >>"${0%/*}/beats"; sleep 0.1; done
"""

SERVICE = """[service.db]
command = "exec sh {directory}/writer main {version}"
site = "shop-1"
exclusive = true
standby = 2
takeover_after = "{seconds}s"
cpus = 0.1
memory = "32MiB"
sidecars.log = {{ command = "exec sh {directory}/writer sidecar", cpus = 0.1, memory = "32MiB" }}
"""


class Scenario:
    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site, self.file = cluster, site, cluster.directory / "beats"
        self.file.touch()
        self.file.chmod(0o666)
        (cluster.directory / "writer").write_text(WRITER)

    def apply(self, version: int) -> None:
        file = self.cluster.directory / "db.toml"
        file.write_text(SERVICE.format(directory=self.cluster.directory, version=version, seconds=LEASE_SECONDS))
        self.cluster.shoal("apply", file)

    def beats(self, container: str = "") -> list[list[str]]:
        """Each has a time, a host, a container, a run and a pod."""
        return [line.split() for line in self.file.read_text().split("\n")[:-1] if container in line]

    def holder(self) -> Host:
        return next(box for box in self.site.boxes if box.name == self.beats()[-1][1])

    def status(self) -> str:
        return self.cluster.shoal("site", "status", self.site.name)

    def settle(self) -> None:
        words = ["1/1", "2/2 idle  ", " healthy  "]
        until("the instance serves", lambda: all(word in self.status() for word in words), 180)

    def expect_move(self, what: str, cause: Callable[[], object]) -> None:
        """Checks that a new process starts, and that no container of the old pod writes afterwards."""
        start, old = len(self.beats()), self.beats(" main ")[-1][3]
        began = time.time()
        cause()
        until(f"{what}: a new process runs", lambda: self.beats(" main ")[-1][3] != old, 120)
        count = len(self.beats())
        until("it keeps running", lambda: len(self.beats()) > count + 40)
        beats = self.beats()[start - 1 :]
        pods = [pod for pod, _ in itertools.groupby(beat[4] for beat in beats)]
        check(len(pods) == len(set(pods)), f"{what}: two pods ran at once: {pods[:6]}")
        last, first = max(itertools.pairwise(float(beat[0]) for beat in beats), key=lambda pair: pair[1] - pair[0])
        print(f"{what}: stopped after {last - began:.1f} s, running again after {first - began:.1f} s")

    def first_start(self) -> None:
        absent = self.site.boxes[2]
        absent.stop_node()
        self.apply(1)
        reason = f"start, upgrade or remove {absent.name}"
        until("the wait is explained", lambda: reason in self.cluster.shoal("why", "db") and reason in self.status())
        check(not self.beats(), "the service started without a lease")
        absent.start_node()
        self.settle()
        until("it writes", lambda: self.beats(" main "))

    def upgrade_agents(self) -> None:
        old, binary = self.beats(" main ")[-1][3], shutil.copy(self.cluster.binary, self.cluster.directory / "shoal")
        for box in self.site.boxes:
            box.binary = Path(binary)
            box.restart_node()
        until("the keeper is upgraded", lambda: "upgraded the keeper" in self.holder().log.read_text())
        end = time.time() + LEASE_SECONDS
        until("a whole lease has passed", lambda: float(self.beats(" main ")[-1][0]) > end)
        check(self.beats(" main ")[-1][3] == old, "an upgrade of the agents restarted the service")
        print("upgrade of all agents: no restart")

    def hang(self) -> None:
        box = self.holder()
        self.expect_move("hung agent", lambda: box.signal_node(signal.SIGSTOP))
        self.expect_move("hand-back", lambda: box.signal_node(signal.SIGCONT))

    def split(self) -> None:
        box, lan = self.holder(), self.site.lan
        self.site.cut()
        self.expect_move("split of a dark site", lambda: lan.ip(f"link set {box.name} nomaster"))
        lan.ip(f"link set {box.name} master lan")
        self.expect_move("hand-back after the cut", self.site.heal)

    def kill_agent_and_keeper(self) -> None:
        box = self.holder()
        keeper = box.run("pgrep", "-f", "keeper --dir").split()
        box.stop_node(signal.SIGKILL)
        self.expect_move("dead agent and keeper", lambda: box.run("kill", "-KILL", *keeper))
        self.expect_move("hand-back", box.start_node)

    def update(self) -> None:
        self.expect_move("update", lambda: self.apply(2))


def main() -> None:
    isolate()
    directory = Path(tempfile.mkdtemp(prefix="shoal-exclusive-"))
    print(f"logs are in {directory} until the scenario passes")
    with Cluster(Path(sys.argv[1]), directory, agents=0, master_roles="master") as cluster, Site(cluster, 1) as site:
        site.join()
        it = Scenario(cluster, site)
        for step in (it.first_start, it.upgrade_agents, it.hang, it.split, it.kill_agent_and_keeper, it.update):
            step()
            it.settle()
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
