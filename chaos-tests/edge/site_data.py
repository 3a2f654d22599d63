"""A database with a secret and a sidecar through a cut update, restores by root and restored masters.

Usage: site_data.py SHOAL. Needs root.
"""

import shutil
import sys
import time
from pathlib import Path

from hosts import Cluster, Host, isolate
from sites import Site
from testbed import CheckError, check, step, until, workspace

SERVICE = """[service.db]
site = "shop-1"
command = '''trap 'touch data/stopping; sleep 3; exit' TERM; rm -f data/stopping
while :; do echo $VERSION-$PASSWORD-$(date +%s%N) >>data/rows; sleep 0.2; done'''
env = { PASSWORD = { secret = "password" }, VERSION = "one" }
volumes = [{ path = "data", source = "rows" }]
snapshots.every = "10s"
update.watch = "1s"
sidecars.log.command = "exec sleep 4242"
"""


class Scenario:
    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site = cluster, site

    def local(self, box: Host, line: str) -> str:
        return box.run(box.binary, f"--addr=unix:{box.directory / 'data'}", *line.split())

    def refuses(self, box: Host, line: str, words: str) -> None:
        try:
            self.local(box, line)
        except CheckError as error:
            check(words in str(error).partition(": ")[2], str(error))
        else:
            raise CheckError(f"`{line}` succeeded")

    def writers(self) -> dict[Host, Path]:
        """The files that grow, by box."""
        began = time.time()
        time.sleep(1.5)
        files = [(box, it) for box in self.site.boxes for it in box.directory.glob("data/agent/volumes/named/*/*/rows")]
        return {box: file for box, file in files if file.stat().st_mtime > began}

    def writer(self, version: str, *others: Host) -> tuple[Host, Path]:
        """Waits until one box, which is none of `others`, writes rows of this version."""

        def find() -> list[tuple[Host, Path]]:
            found = list(self.writers().items())
            is_right = len(found) == 1 and found[0][1].read_text().split()[-1].startswith(f"{version}-sesame-")
            return found if is_right and found[0][0] not in others else []

        return until(f"version {version} writes", find, 90)[0]

    def cut_update(self) -> None:
        step("a cut during an update: the box restarts the last version, also after a power cut")
        box, file = self.writer("one")
        self.cluster.apply(SERVICE.replace('"one"', '"two"'))
        until("the old version stops", file.with_name("stopping").exists)
        self.site.cut()
        self.writer("one")
        box.run("pgrep", "-xf", "sleep 4242")
        box.power_off()
        box.power_on()
        box.start_node()
        self.writer("one")
        self.site.heal()
        self.writer("two")

    def dark_restore(self) -> Host:
        step("root restores the database on a neighbour, and the old box learns of it")
        until("a standby is ready", lambda: " idle" in self.cluster.shoal("site", "status", "shop-1"), pause=1)
        time.sleep(15)
        self.cluster.shoal("backup", self.cluster.directory / "backup")
        old, file = self.writer("two")
        first, other = file.read_text().split()[0], next(it for it in self.site.boxes if it != old)
        self.site.cut()
        self.refuses(other, f"volumes restore db --yes --to {other.name} --machine-is-off", "shoal suspend")
        old.power_off()
        time.sleep(10)
        self.refuses(other, "volumes restore db --yes", "--machine-is-off")
        print(self.local(other, "volumes restore db --yes --machine-is-off"), end="")
        new, file = self.writer("two", old)
        check(file.read_text().startswith(first), "the restored volume lacks its rows")
        old.power_on()
        old.start_node()
        check(all(list(self.writers()) == [new] for _ in range(15)), "the old box writes")

        step("root moves it back from a stopped instance")
        self.local(other, "suspend --wait db")
        self.local(other, f"volumes restore db --yes --to {old.name}")
        self.local(other, "resume db")
        self.writer("two", new)
        self.local(other, "suspend --wait db")
        self.local(other, f"volumes restore db --yes --to {new.name}")
        self.local(other, "resume db")
        return self.writer("two", old)[0]

    def restore_masters(self, owner: Host) -> None:
        step("masters from an older backup learn where the data is")
        master, files = self.cluster.hosts[0], self.cluster.directory
        rows = self.writer("two")[1].read_text()
        master.stop_node()
        shutil.copy(master.directory / "recovery.key", files)
        shutil.rmtree(master.directory)
        master.enrol("master", "restore", str(files / "backup"), "--recovery-key", str(files / "recovery.key"))
        self.site.heal()

        def is_adopted() -> bool:
            check(set(self.writers()) <= {owner}, "another box writes")
            conditions = {it["condition"] for it in self.cluster.get("status")["problems"]}
            return "volume_diverged" in conditions and "service_down" not in conditions

        until("the masters know the owner", lambda: owner.name in self.cluster.shoal("volumes") and is_adopted(), 240, 1)
        self.cluster.shoal("restart", "--wait", "db")
        box, file = self.writer("two")
        check(box == owner and file.read_text().startswith(rows), "the database has lost rows")
        print(self.cluster.attempt("status").stdout, self.cluster.shoal("trash"), "passed", sep="")


def main() -> None:
    isolate()
    with (
        workspace("site-data") as directory,
        Cluster(Path(sys.argv[1]), directory, agents=0, master_roles="master") as cluster,
        Site(cluster, 1) as site,
    ):
        site.join()
        (directory / "password").write_text("sesame")
        cluster.shoal("secret", "set", "password", "--file", directory / "password")
        cluster.apply(SERVICE, "--wait")
        scenario = Scenario(cluster, site)
        scenario.cut_update()
        scenario.restore_masters(scenario.dark_restore())


if __name__ == "__main__":
    main()
