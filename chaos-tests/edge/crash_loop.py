"""Counts the uplink bytes, disk writes and flushes of a Compose container's restarts. Needs root, nftables and loop devices."""

import json
import sys
import time
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from hosts import Cluster, isolate, run
from images import Image, save
from sites import Site
from testbed import check, until, workspace

COMPOSE = """name: shop
x-shoal: {site: shop-1}
services:
  idle:
    image: busy:1
    command: [sleep, "1000000"]
    deploy: {placement: {constraints: ["node.hostname == shop-1-2"]}}
  crash:
    image: busy:1
    command: [sh, -c, "sleep 3; exit 1"]
    restart: always
    deploy: {placement: {constraints: ["node.hostname == shop-1-1"]}}
"""
RESTARTS = 6
IDLE_BYTES_PER_SECOND = 7e6 / 86_400
# For one exit and one start. A commit of ext4's journal takes two flushes. A slow start sends one more update.
LIMITS = {"uplink bytes": 6_000, "own flushes": 16, "neighbour's flushes": 1, "neighbour's bytes": 46_000}


@contextmanager
def disk(directory: Path) -> Iterator[Path]:
    """Mounts a disk whose journal commits only for a sync. Yields the file with its counters."""
    file = directory.with_suffix(".disk")
    directory.mkdir()
    run("truncate", "-s", "4G", file)
    run("mkfs.ext4", "-q", "-J", "size=16", file)
    run("mount", "-o", "loop,commit=600,noinit_itable", file, directory)
    try:
        (directory / "lost+found").rmdir()
        yield Path("/sys/dev/block", run("mountpoint", "-d", directory).strip(), "stat")
    finally:
        run("umount", "--lazy", directory)


def await_starts(site: Site, count: int) -> int:
    def starts() -> int:
        return len(list(site.boxes[0].directory.glob("data/agent/slaves/*/frameworks/*/executors/shop_crash.*")))

    until(f"the container has started {count} times", lambda: starts() >= count, 300)
    return starts()


def counters(site: Site, own: Path, neighbour: Path) -> dict[str, float]:
    link = json.loads(site.lan.ip("-json -stats link show wan"))[0]["stats64"]
    return {
        "uplink bytes": link["rx"]["bytes"] + link["tx"]["bytes"] - IDLE_BYTES_PER_SECOND * time.monotonic(),
        "own flushes": int(own.read_text().split()[15]),
        "neighbour's flushes": int(neighbour.read_text().split()[15]),
        "neighbour's bytes": int(neighbour.read_text().split()[6]) * 512,
    }


def main() -> None:
    isolate()
    with (
        workspace("crash-loop") as directory,
        disk(directory / "shop-1-1") as own,
        disk(directory / "shop-1-2") as neighbour,
        Cluster(Path(sys.argv[1]), directory, 1, 0, "master", {"docker_registry": str(directory)}) as cluster,
        Site(cluster, 1) as site,
    ):
        site.join()
        save(Image("busy:1", "app", [], {}, {}), directory / "image.tar")
        cluster.shoal("image", "load", directory / "image.tar")
        (directory / "compose.yaml").write_text(COMPOSE)
        cluster.shoal("apply", directory / "compose.yaml")
        await_starts(site, 3)
        run("sync", "--file-system", site.boxes[1].directory)
        first, before = await_starts(site, 4), counters(site, own, neighbour)
        last, after = await_starts(site, first + RESTARTS), counters(site, own, neighbour)
        costs = {name: round((after[name] - before[name]) / (last - first), 1) for name in LIMITS}
        print(f"one restart: {costs}")
        check(all(costs[name] <= limit for name, limit in LIMITS.items()), f"a restart costs more than {LIMITS}")


if __name__ == "__main__":
    main()
