"""`shoal upgrade apply` on three masters and two sites: refusals, broken binaries, a cut, a power cut and a package.

Usage: upgrade.py SHOAL [DIRECTORY]
"""

import hashlib
import json
import shutil
import sys
import tempfile
import time
from pathlib import Path
from typing import Any

from hosts import Cluster, Host, isolate, run
from sites import Site
from testbed import CheckError, check, until

SERVICES = """
[service.till]
command = "exec busybox httpd -f -p $PORT_HTTP"
site = "shop-1"
instances = 3
cpus = 0.05
memory = "32MiB"
ports.http = { publish = 8080 }

[service.ledger]
command = "exec busybox sleep 100000"
site = "shop-1"
exclusive = true
cpus = 0.05
memory = "32MiB"
"""
TRIAL = "starting a new binary on trial"


def new_key(file: Path) -> str:
    run("minisign", "-G", "-W", "-s", file, "-p", f"{file}.pub")
    return Path(f"{file}.pub").read_text().split()[-1]


def binaries(host: Host) -> set[str]:
    """The file names that the node, the keeper and the data plane execute."""
    inodes = host.run("sh", "-c", "for p in $(pgrep -x shoal); do stat -L -c %i /proc/$p/exe; done").split()
    files = {str(it.stat().st_ino): it.name for it in [host.binary, *host.directory.glob("*/upgrade/shoal-*")]}
    return {files.get(it, "deleted") for it in inodes}


class Scenario:
    def __init__(self, cluster: Cluster, large: Site, small: Site) -> None:
        self.cluster, self.large, self.small, self.directory = cluster, large, small, cluster.directory
        self.version = json.loads(cluster.shoal("version", "-o", "json"))["version"]
        self.good = self.sign(self.rebuild("good"))
        self.installed = {f"shoal-{hashlib.sha256(self.good.read_bytes()).hexdigest()}"}

    def rebuild(self, name: str) -> Path:
        """The same program with another digest."""
        file = self.directory / name
        shutil.copy(self.cluster.binary, file)
        with file.open("a") as output:
            output.write(name)
        return file

    def sign(self, file: Path, version: str = "", key: str = "key") -> Path:
        run("minisign", "-S", "-s", self.directory / key, "-m", file, "-t", f"shoal {version or self.version}")
        return file

    def broken(self, *flags: str) -> Path:
        file, source = self.directory / "broken", Path(__file__).with_name("broken_shoal.c")
        run("cc", f'-DVERSION="{self.version}"', *flags, "-o", file, source)
        return self.sign(file)

    def fails(self, error: str, *arguments: str | Path) -> None:
        try:
            output = self.cluster.shoal("upgrade", "apply", "--wait", *arguments)
        except CheckError as failure:
            check(error in str(failure), f"expected '{error}': {failure}")
        else:
            raise CheckError(f"expected '{error}': {output}")

    def rollout(self) -> Any:
        return json.loads(self.cluster.shoal("upgrade", "status", "-o", "json"))["rollout"]

    def tasks(self) -> list[str]:
        return [box.run("sh", "-c", "pgrep -x busybox || true") for box in self.large.boxes]

    def refusals(self) -> None:
        file = self.broken()
        new_key(self.directory / "other")
        self.fails("not by a key in upgrade_keys", self.sign(file, key="other"))
        self.fails("is a downgrade", self.sign(file, "0.2.9"))
        self.fails("was signed as 0.2.9", file, "--allow-downgrade")
        self.fails("neither a site", self.sign(file), "--canary", "shop-9")
        content = bytearray(file.read_bytes())
        content[18] ^= 62 ^ 183  # Swaps x86_64 and aarch64.
        file.write_bytes(content)
        self.fails("does not match", file)
        self.fails("has no binary for", self.sign(file))

    def broken_binaries(self) -> None:
        self.fails("prints no version", self.sign(Path(shutil.copy("/bin/false", self.directory))))
        self.fails("exited during its trial", self.broken())
        self.fails("did not respond", self.broken("-DHANG"), "--agents-only", "--canary", "shop-1")
        hosts = self.cluster.hosts + self.large.boxes + self.small.boxes
        check(sum(it.log.read_text().count(TRIAL) for it in hosts) == 2, "a broken binary reached a second node")
        check("upgrade_halted" in self.cluster.shoal("status", "-o", "json"), "the status shows no problem")
        self.cluster.shoal("upgrade", "cancel")
        check("upgrade_halted" not in self.cluster.shoal("status", "-o", "json"), "the problem outlasts `cancel`")

    def good_binary(self) -> None:
        self.small.cut()
        before = self.large.received_bytes()
        self.cluster.command_seconds = 660
        self.fails("shop-2-1 is deferred", self.good, "--healthy-for", "5s", "--health-timeout", "30s")
        check("catching up" in self.cluster.shoal("upgrade", "wait"), "the dark site is not deferred")
        ratio = (self.large.received_bytes() - before) / self.good.stat().st_size
        print(f"the uplink carried {ratio:.2f} times the binary")
        check(ratio < 0.4, "the boxes did not share one compressed download")
        check(all("has run a task" in it.log.read_text() for it in self.large.boxes), "a trial started no task")
        hosts = self.cluster.hosts + self.large.boxes
        until("every process runs the new binary", lambda: all(binaries(it) == self.installed for it in hosts))

    def interrupted_trials(self) -> None:
        box = self.small.boxes[0]
        self.small.heal()
        until("the dark site catches up", lambda: TRIAL in box.log.read_text())
        self.small.cut()
        until("the trial runs", lambda: "node started" in box.log.read_text().split(TRIAL)[1])
        until("the cut ends the trial", lambda: "did not become healthy" in box.log.read_text())
        check("upgraded the keeper" not in box.log.read_text(), "an unconfirmed binary became the keeper")
        self.small.heal()
        until("the second trial starts", lambda: box.log.read_text().count(TRIAL) == 2)
        self.small.cut()
        check(self.reboot(box) == {box.binary.name}, "an unconfirmed binary runs after a power cut")
        self.small.heal()
        until("the third trial succeeds", lambda: self.rollout()["state"] == "complete")

    def crash_loop(self) -> None:
        box = self.small.boxes[0]
        file = self.broken(f'-DTRIAL="{self.good}"')
        self.cluster.shoal("upgrade", "apply", file, "--agents-only", "--canary", "shop-2", "--healthy-for", "5s")

        def supervise() -> bool:
            if not box.run("sh", "-c", "pgrep -f '^[^ ]+ node( |$)' || true").strip():
                box.start_node()
            return "returned to the previous binary" in (self.rollout()["reason"] or "")

        until("the crash loop halts the upgrade", supervise)
        until("the box runs the previous binary", lambda: binaries(box) == self.installed)
        self.cluster.shoal("upgrade", "apply", "--wait", self.good)

    def packages(self) -> None:
        box = self.small.boxes[0]
        check(self.reboot(box) == self.installed, "the package did not launch the confirmed binary")
        link = next(box.directory.glob("*/upgrade/shoal"))
        # The dynamic loader prints the path of each program that it starts.
        started = run("env", f"SHOAL_DATA={link.parents[1]}", "LD_SHOW_AUXV=1", box.binary, "version")
        check(all(it in started for it in self.installed), "a command did not run the confirmed binary")
        box.binary = self.rebuild("next-package")
        check(self.reboot(box) == {box.binary.name}, "a later package did not win")
        until("the box reports its package", lambda: len({it["digest"] for it in self.rollout()["nodes"]}) == 2)
        check(self.rollout()["state"] == "complete", "the upgrade replaces a later package")
        check(link.samefile(box.binary), "the link does not lead to the later package")

    def reboot(self, box: Host) -> set[str]:
        box.power_off()
        starts = box.log.read_text().count("node started")
        box.power_on()
        box.start_node()
        until("the node starts", lambda: box.log.read_text().count("node started") > starts)
        return until("the processes are listed", lambda: binaries(box))


def main(directory: Path) -> None:
    package, settings = directory / "package", {"upgrade_keys": new_key(directory / "key")}
    run("strip", "-o", package, sys.argv[1])
    with (
        Cluster(package, directory, masters=3, agents=0, master_roles="master", settings=settings) as cluster,
        Site(cluster, 1) as large,
        Site(cluster, 2, boxes=1) as small,
    ):
        large.join()
        small.join()
        (directory / "services.toml").write_text(SERVICES)
        cluster.shoal("apply", "--wait", directory / "services.toml")
        test = Scenario(cluster, large, small)
        tasks = test.tasks()
        check(len("".join(tasks).split()) == 4, f"expected four processes: {tasks}")
        trials = (test.refusals, test.broken_binaries, test.good_binary, test.interrupted_trials)
        for step in (*trials, test.crash_loop, test.packages):
            start = time.monotonic()
            step()
            check(test.tasks() == tasks, f"a task restarted during {step.__name__}")
            print(f"{step.__name__}: passed in {time.monotonic() - start:.0f} s")


if __name__ == "__main__":
    isolate()
    with tempfile.TemporaryDirectory() as temporary:
        main(Path(sys.argv[2] if sys.argv[2:] else temporary))
