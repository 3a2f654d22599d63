"""Upgrades 3 masters and 2 agents one node at a time, under continuous writes.

Usage: rolling-upgrade OLD_BINARY NEW_BINARY
"""

import hashlib
import itertools
import json
import os
import subprocess
import sys
import threading
from pathlib import Path
from typing import Any

from hosts import HTTP, LoopbackCluster
from rescue import Rescue
from secure import snapshots
from testbed import CheckError, check, step, until, workspace

MASTERS = ("m1", "m2", "m3")
AGENTS = ("a1", "a2")
WAIT = ("--wait", "--timeout", "150")
# A master takes a snapshot after every 64 MiB of log.
BALLAST_BYTES = 1 << 20
BALLAST_WRITES = 200


def write_job(cluster: LoopbackCluster, master: str, name: str, description: str = "") -> None:
    job = {"name": name, "command": "true", "schedule": "R/2100-01-01T00:00:00Z/P1D"}
    cluster.call("POST", "/v1/scheduler/iso8601", {**job, "description": description}, master)


class Writer(threading.Thread):
    """Creates jobs through each master in turn, and remembers the acknowledged ones."""

    def __init__(self, cluster: LoopbackCluster) -> None:
        super().__init__(daemon=True)
        self.cluster = cluster
        self.acknowledged: list[str] = []
        self.failed = 0
        self.stopping = threading.Event()

    def run(self) -> None:
        for number, master in enumerate(itertools.cycle(MASTERS)):
            if self.stopping.wait(0.05):
                return
            try:
                write_job(self.cluster, master, f"write-{number}")
                self.acknowledged.append(f"write-{number}")
            except CheckError:
                self.failed += 1


class Upgrade:
    """The old binary is the cluster's default, so the old command line is tested throughout."""

    def __init__(self, cluster: LoopbackCluster, new: Path) -> None:
        self.cluster, self.old, self.new = cluster, cluster.binary, new
        self.writer = Writer(cluster)
        self.starts = cluster.directory / "starts"
        self.expected_starts: list[str] = []

    def deploy(self, service: str, instances: int, **keys: object) -> None:
        """Deploys a service whose instances log their process ids, and waits for them."""
        command = f"echo $$ >> {self.starts}; exec sleep 100000"
        spec = {"id": service, "cmd": command, "cpus": 0.1, "mem": 16, **keys}
        (self.cluster.directory / f"{service}.json").write_text(json.dumps(spec))
        self.cluster.shoal("apply", *WAIT, f"{service}.json")
        count = len(self.expected_starts) + instances
        until(f"{service} has started", lambda: len(self.started()) == count)
        self.expected_starts = self.started()

    def started(self) -> list[str]:
        return self.starts.read_text().split() if self.starts.exists() else []

    def verify(self) -> None:
        """Checks that writes continue, that none is lost, and that no task has restarted."""
        cluster = self.cluster
        cluster.until_caught_up()
        goal = len(self.writer.acknowledged) + 20
        until("writes are acknowledged", lambda: len(self.writer.acknowledged) >= goal)
        for agent in AGENTS:
            cluster.until_agent(agent)
        acknowledged = set(self.writer.acknowledged)
        for master in cluster.masters():
            check(cluster.nodes[master].poll() is None, f"{master} has exited")
            lost = acknowledged - {job["name"] for job in self.get(master, "jobs")["jobs"]}
            check(not lost, f"{master} has lost acknowledged writes: {sorted(lost)}")
        check(self.started() == self.expected_starts, f"tasks restarted: {self.started()}")
        for pid in self.expected_starts:
            line = Path(f"/proc/{pid}/cmdline")
            check(line.exists() and b"sleep" in line.read_bytes(), f"task process {pid} has ended")
        states = [task["state"] for task in self.get(MASTERS[0], "tasks")["tasks"]]
        check(states == ["TASK_RUNNING"] * len(self.expected_starts), f"task states: {states}")

    def get(self, master: str, route: str) -> Any:
        path = f"/shoal/v1/{route}"
        return until(
            f"{master} serves {path}", lambda: self.cluster.call("GET", path, None, master)
        )

    def epoch(self, agent: str) -> int:
        agents = self.get(MASTERS[0], "agents")["agents"]
        return next(int(row["epoch"]) for row in agents if row["name"] == agent)

    def restart(self, name: str, binary: Path) -> None:
        step(f"restarting {name} with the {'old' if binary == self.old else 'new'} binary")
        epoch = self.epoch(name) if name in AGENTS else None
        self.cluster.stop(name)
        self.cluster.start(name, binary=binary)
        if epoch is not None:
            self.cluster.until_agent(name, after_epoch=epoch)
        self.verify()

    def lead(self, master: str) -> None:
        step(f"transferring leadership to {master}")

        def leads() -> bool:
            if self.get(master, "leader")["name"] == master:
                return True
            self.cluster.shoal("quorum", "transfer", master)
            return False

        until(f"{master} leads", leads)
        self.verify()

    def upgrade(self, master: str, *arguments: str) -> str:
        address = f"--addr={self.cluster.host(master)}:{HTTP}"
        return self.cluster.shoal("upgrade", *arguments, address, binary=self.new)

    def level(self) -> int:
        status = until("m1 reports its level", lambda: self.upgrade("m1", "status", "-o", "json"))
        return int(json.loads(status)["level"])

    def finalize_is_refused(self, old_master: str) -> None:
        level = self.level()
        try:
            self.upgrade("m1", "finalize")
        except CheckError as refusal:
            step(f"refused as expected: {refusal}")
            check(old_master in str(refusal), f"the refusal does not name {old_master}")
        else:
            raise CheckError(f"finalize succeeded while {old_master} runs the old binary")
        check(self.level() == level, "a refused finalize changed the level")

    def warns_before_finalizing(self) -> None:
        app = {"id": "waiting", "cmd": "sleep 1000", "requirePorts": True, "portDefinitions": [{"port": 18080}]}
        self.cluster.call("POST", "/v2/apps", app)
        status = self.upgrade("m1", "status")
        check("warning: service /waiting waits for host port 18080" in status, f"no warning in: {status}")
        check("`shoal backup` of Shoal 0.3" in status, f"no warning about backups in: {status}")
        self.cluster.call("DELETE", "/v2/apps/waiting?force=true")

    def old_client_takes_backup(self) -> None:
        step("taking a backup with the old command line, and restoring it with the new one")
        cluster, acknowledged = self.cluster, set(self.writer.acknowledged)
        cluster.shoal("backup", "old-client.backup")
        for name in list(cluster.nodes):
            cluster.stop(name)
        cluster.shoal("restore", "old-client.backup", "--data", "m4", binary=self.new)
        cluster.start("m4", binary=self.new)
        lost = acknowledged - {job["name"] for job in self.get("m4", "jobs")["jobs"]}
        check(not lost, f"the backup lacks acknowledged writes: {sorted(lost)}")

    def force_snapshots(self) -> None:
        step("writing until every master has taken a snapshot")
        before = {master: snapshots(self.cluster, master) for master in MASTERS}
        for number in range(BALLAST_WRITES):
            if all(snapshots(self.cluster, master) - before[master] for master in MASTERS):
                return
            write_job(self.cluster, "m1", "ballast", f"{number}".ljust(BALLAST_BYTES, "."))
        raise CheckError(f"{BALLAST_WRITES} large writes caused no snapshot")

    def old_master_is_refused(self, master: str) -> None:
        step(f"starting {master} with the old binary, which must refuse the directory")
        cluster = self.cluster

        def contents() -> dict[Path, bytes]:
            files = filter(Path.is_file, (cluster.directory / master).rglob("*"))
            return {file: hashlib.sha256(file.read_bytes()).digest() for file in files}

        cluster.stop(master)
        before = contents()
        cluster.start(master, binary=self.old)
        until("the old binary exits", lambda: cluster.nodes[master].poll() is not None)
        check(cluster.nodes[master].returncode != 0, "the old binary exited with code 0")
        changed = {str(file) for file, _ in contents().items() ^ before.items()}
        check(not changed, f"the old binary changed {sorted(changed)}")
        cluster.start(master, binary=self.new)
        self.verify()

    def run(self) -> None:
        cluster = self.cluster
        step("starting the cluster with the old binary")
        for master in MASTERS:
            cluster.start(master, "--bootstrap-expect=3")
        for agent in AGENTS:
            cluster.start(agent)
            cluster.until_agent(agent)
        self.deploy("system", 2, kind="everywhere")
        volume = {"containerPath": "data", "mode": "RW", "persistent": {"size": 16}}
        self.deploy("stateful", 1, container={"volumes": [volume]})
        self.writer.start()
        self.verify()

        # Both versions lead a mixed quorum, and both launch tasks.
        self.restart("m1", self.new)
        level = self.level()
        self.lead("m2")
        self.deploy("under-old-leader", 2, kind="everywhere")
        self.lead("m1")
        self.deploy("under-new-leader", 2, kind="everywhere")
        self.restart("m2", self.new)
        self.finalize_is_refused("m3")
        self.restart("m3", self.new)

        # The old binary reads a snapshot and a log that the new one wrote.
        self.force_snapshots()
        self.restart("m2", self.old)
        self.finalize_is_refused("m2")
        self.lead("m2")
        self.restart("m2", self.new)
        check(self.level() == level, "the level changed without finalize")
        if level < 4:
            self.warns_before_finalizing()

        step(f"finalizing from level {level}")
        epochs = [self.epoch(agent) for agent in AGENTS]
        self.upgrade("m1", "finalize")
        newest = json.loads(cluster.shoal("version", "-o", "json", binary=self.new))["max_level"]
        check(self.level() == newest > level, "finalize did not raise the level to the newest")
        self.verify()
        self.deploy("on-old-agents", 2, kind="everywhere")
        check([self.epoch(agent) for agent in AGENTS] == epochs, "finalize closed a session")
        self.old_master_is_refused("m3")

        # Old agents also open new sessions at the new level.
        self.restart("a1", self.old)
        for agent in AGENTS:
            self.restart(agent, self.new)
        self.deploy("on-new-agents", 2, kind="everywhere")
        self.verify()
        self.writer.stopping.set()

        step("stopping the tasks that the old agents started")
        for app in cluster.call("GET", "/v2/apps")["apps"]:
            cluster.shoal("stop", *WAIT, app["id"])
        processes = [Path(f"/proc/{pid}") for pid in self.expected_starts]
        until("all tasks have ended", lambda: not any(map(Path.exists, processes)))
        if level >= 4:
            self.old_client_takes_backup()
        step(
            f"passed: {len(self.writer.acknowledged)} acknowledged writes kept"
            f" ({self.writer.failed} failed), {len(self.expected_starts)} tasks never restarted"
        )


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = (Path(argument).resolve() for argument in sys.argv[1:])
    try:
        with workspace("compat", "/tmp") as directory, LoopbackCluster(old, directory) as cluster:
            Upgrade(cluster, new).run()
            version = cluster.shoal("--version").split()[1]
        if version == "0.2.0":
            with workspace("compat", "/tmp") as directory, LoopbackCluster(old, directory) as cluster:
                Rescue(cluster, new).run()
    except CheckError as error:
        sys.exit(f"the rolling upgrade failed: {error}")
    if version in ("0.1.0", "0.2.0"):
        return
    if os.geteuid() != 0:
        step("skipped the cluster with containers: needs root")
        return
    for script, *verb in ["containers.py", "upgrade"], ["dark_site.py"]:
        if status := subprocess.call([sys.executable, "-B", Path(__file__).with_name(script), *verb, old, new]):
            sys.exit(status)


if __name__ == "__main__":
    main()
