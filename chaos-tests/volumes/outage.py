"""Compares the outage of a move with the final pass of rsync. docs/bench.md describes the method."""

import argparse
import filecmp
import os
import random
import subprocess
import time
from pathlib import Path

from hosts import isolate
from main import AGENTS, Database
from testbed import check, until, workspace

PAGE, MIB, FILES = 8192, 1 << 20, 2
# After SIGTERM, the instance waits until the benchmark has changed its data.
SERVICE = """
[service.db]
command = '''
trap 'touch data/stopping; until [ -e data/changed ]; do sleep 0.02; done; exit' TERM
touch data/started; sleep 100000 & wait'''
memory = "32MiB"
kill_timeout = "120s"
volumes = [{ path = "data", size = "8GiB" }]
"""


def change(volume: Path) -> None:
    """Overwrites a random 1% of the pages of each file."""
    for path in volume.glob("table*"):
        pages = path.stat().st_size // PAGE
        with path.open("r+b") as file:
            for page in random.sample(range(pages), pages // 100):
                os.pwrite(file.fileno(), os.urandom(PAGE), page * PAGE)
            os.fsync(file)


def rsync(source: Path, target: Path) -> float:
    """Returns the seconds until the copy is durable."""
    started = time.monotonic()
    flags = ["-aHAX", "--delete", "--inplace", "--no-whole-file"]
    subprocess.run(["rsync", *flags, f"{source}/", target], check=True)
    subprocess.run(["sync", "--file-system", target], check=True)
    return time.monotonic() - started


def measure(cluster: Database, mebibytes: int) -> None:
    def started_on(agent: str) -> list[Path]:
        return [it.parent for it in cluster.data.glob(f"{agent}/**/volumes/roles/*/*/*/started")]

    cluster.deploy(SERVICE)
    [source] = until("the instance starts", lambda: started_on("agent*"))
    agent = next(agent for agent in AGENTS if agent not in source.parts)
    (source / "started").unlink()
    for number in range(FILES):
        with (source / f"table{number}").open("wb") as file:
            file.writelines(os.urandom(MIB) for _ in range(mebibytes // FILES))
    baseline = cluster.directory / "rsync"
    rsync(source, baseline)

    cluster.run(f"volumes move db --to {agent} --detach")
    until("the early passes end", (source / "stopping").exists, 1200)
    change(source)
    stopped = time.time()
    (source / "changed").touch()
    [target] = until("the instance starts on the target", lambda: started_on(agent), 600)
    outage = (target / "started").stat().st_mtime - stopped

    [old] = until("the source is in the trash", lambda: list(cluster.data.glob("**/volumes/trash/*/data")))
    reference = rsync(old, baseline)
    for path in baseline.glob("table*"):
        check(filecmp.cmp(path, target / path.name, shallow=False), f"{path.name} differs")
    print(f"move {outage:.2f} s, rsync {reference:.2f} s, ratio {outage / reference:.2f}, load {os.getloadavg()[0]:.1f}")


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--mebibytes", type=int, default=2048)
    arguments = parser.parse_args()
    isolate()
    with workspace("outage") as directory, Database(arguments.shoal, directory) as cluster:
        measure(cluster, arguments.mebibytes)


if __name__ == "__main__":
    main()
