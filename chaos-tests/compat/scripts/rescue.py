"""Upgrades a secure cluster of release 0.2.0 that has a dark site and a halted master."""

import json
from pathlib import Path

import secure
from hosts import HTTP, LoopbackCluster
from secure import DARK_AGENT, MASTERS, SITES
from testbed import CheckError, check, step, until


class Rescue:
    def __init__(self, cluster: LoopbackCluster, new: Path) -> None:
        self.cluster, self.old, self.new = cluster, cluster.binary, new
        secure.bootstrap(cluster)
        secure.populate(cluster)
        self.responses = secure.responses(cluster)
        self.pids = self.started()

    def started(self) -> list[str]:
        return (self.cluster.directory / "starts").read_text().split()

    def verify(self) -> None:
        """Checks that the data is intact, that no task has restarted, and that writes work."""
        cluster = self.cluster
        cluster.until_caught_up()
        until("a write succeeds", lambda: cluster.shoal("kv", "put", "/probe", "1"))
        for master in cluster.masters():
            check(cluster.nodes[master].poll() is None, f"{master} has exited")
            for path, expected in self.responses.items():
                found = cluster.call("GET", path, master=master)
                # The export of 0.2.0 omits the delivery that its jobs have by default.
                job = found.get("document", {}).get("job", {}).get("fails", {})
                check(job.pop("delivery", "once") == "once", f"{master} has changed the delivery of a job")
                # The key-value store reports its current revision with every read.
                same = all(found[key] == expected[key] for key in expected if key != "zxid")
                check(same, f"{master} answers {path} with {found}, not {expected}")
        check(self.started() == self.pids, f"tasks restarted: {self.started()}")
        for pid in self.pids:
            check(Path(f"/proc/{pid}").exists(), f"task process {pid} has ended")
        check("/scratch" in cluster.shoal("trash", "list"), "the trash is empty")
        for name, is_valid in ("team", True), ("revoked", False):
            headers = {"Authorization": f"Bearer {cluster.context(name)['token']}"}
            try:
                works = bool(cluster.call("GET", "/shoal/v1/tokens/self", headers=headers))
            except CheckError:
                works = False
            check(works == is_valid, f"token {name} is {'accepted' if works else 'refused'}")

    def restart(self, name: str, binary: Path) -> None:
        step(f"starting {name} with the {'old' if binary == self.old else 'new'} binary")
        if name in self.cluster.nodes:
            self.cluster.stop(name)
        self.cluster.start(name, binary=binary)
        if name in SITES:
            self.cluster.until_agent(name)
        self.verify()

    def run(self) -> None:
        cluster = self.cluster
        secure.darken(cluster)
        secure.force_snapshots(cluster)
        secure.halt(cluster, "m1")
        unreadable = secure.snapshots(cluster, "m1")
        cluster.until_caught_up()
        cluster.shoal("backup", "old.backup")
        cluster.shoal("inspect", "old.backup", binary=self.new)

        self.restart("m1", self.new)
        check(not (cluster.directory / "m1/halted").exists(), "the halt marker is still there")
        until("m1 replaces its snapshot", lambda: not secure.snapshots(cluster, "m1") & unreadable)
        # The old binary reads the snapshot that the new one wrote.
        self.restart("m1", self.old)
        for master in MASTERS:
            self.restart(master, self.new)

        step("finalizing")
        until("the level rises", lambda: cluster.shoal("upgrade", "finalize", binary=self.new))
        cluster.binary = self.new
        secure.force_snapshots(cluster)
        for name in (*MASTERS, *SITES):
            if name != DARK_AGENT:
                self.restart(name, self.new)
        secure.until_site(cluster, "depot", "dark")
        self.restart(DARK_AGENT, self.old)
        secure.until_site(cluster, "depot", "connected")
        self.restart(DARK_AGENT, self.new)
        secure.apply_workload(cluster)
        self.verify()
        self.restore()
        step(f"passed: the data is intact, and {len(self.pids)} tasks never restarted")

    def restore(self) -> None:
        step("restoring the backup that the old binary took while the site was dark")
        cluster = self.cluster
        for name in list(cluster.nodes):
            cluster.stop(name)
        flags = ("--dir=m4.d", "--name=m4", "--roles=master", f"--bind={cluster.host('m4')}")
        key = "--recovery-key=recovery.key"
        cluster.shoal("cluster", "restore", "old.backup", key, *flags, f"--http-port={HTTP}")
        cluster.start("m4")
        cluster.until_caught_up()
        secret = secure.STABLE_PATHS[0]
        check(cluster.call("GET", secret) == self.responses[secret], "the secret differs")
        level = json.loads(cluster.shoal("upgrade", "status", "-o", "json"))["level"]
        check(level == 2, f"the restored cluster has format level {level}")
