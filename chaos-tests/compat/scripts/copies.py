"""Records the volume snapshots and the off-site repository of a release, and restores those of all releases. Needs root.

Usage: copies.py record BINARY DIRECTORY
       copies.py restore BINARY

Each archive holds restore points of one service. Its `points.json` lists the files of the last two, oldest first.
"""

import hashlib
import io
import json
import os
import stat
import sys
import tarfile
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

import images
from hosts import LoopbackCluster, isolate, run
from testbed import CheckError, check, step, until, workspace

RELEASES = Path(__file__).resolve().parents[1] / "releases"
SERVICE = """[service.db]
command = "for it in sized named; do test -e $it/is-$it || touch $it/is-$it; done; exec sleep 100000"
memory = "16MiB"
volumes = [{ path = "sized", size = "64MiB" }, { path = "named", source = "files" }]
update.watch = "0s"
"""
IMAGE = "recorded:1"
AGENT_KEYS: dict[str, Any] = {"isolation": ["posix"], "switch_user": False}


def volume(cluster: LoopbackCluster, agent: str, name: str) -> Path:
    """The directory of a volume, without its copies."""
    root = cluster.directory / agent / "agent/volumes"
    found = [it.parent for it in root.rglob(f"is-{name}") if it.relative_to(root).parts[0] not in ("snapshots", "staging", "trash")]
    check(len(found) == 1, f"{agent} has these directories for the volume {name}: {found}")
    return found[0]


def describe(path: Path) -> str:
    status = path.lstat()
    line = f"{stat.filemode(status.st_mode)} {status.st_uid}:{status.st_gid}"
    if path.is_symlink():
        return f"{line} -> {path.readlink()}"
    if not path.is_file():
        return line
    attributes = [f"{name}={os.getxattr(path, name).decode()}" for name in os.listxattr(path) if name.startswith("user.")]
    digest = hashlib.sha256(path.read_bytes()).hexdigest()
    return " ".join([line, f"links={status.st_nlink}", f"modified={int(status.st_mtime)}", digest, *attributes])


def files(cluster: LoopbackCluster, agent: str) -> dict[str, str]:
    roots = {name: volume(cluster, agent, name) for name in ("sized", "named")}
    return {f"{name}/{it.relative_to(root)}": describe(it) for name, root in roots.items() for it in sorted(root.rglob("*"))}


def fill(sized: Path, named: Path) -> None:
    # The table has several blocks, so that the two points share most of it.
    (sized / "table").write_text("".join(f"row {number:<250}\n" for number in range(2000)))
    with (sized / "sparse").open("wb") as file:
        file.seek(4 << 20)
        file.write(b"after the hole")
    (sized / "dropped").write_text("only in the older point\n")
    (named / "private").mkdir(0o700)
    (named / "empty directory").mkdir()
    (named / "empty").touch()
    (named / "private/café.sh").write_text("#!/bin/sh\n")
    (named / "private/café.sh").chmod(0o750)
    os.setxattr(named / "private/café.sh", "user.origin", b"recorded")
    for path in named / "private", named / "private/café.sh":
        os.chown(path, 999, 998)
    (named / "hard").hardlink_to(named / "private/café.sh")
    (named / "soft").symlink_to("private/café.sh")


def edit(sized: Path, named: Path) -> None:
    with (sized / "table").open("r+b") as file:
        file.seek(100_000)
        file.write(b"changed")
    (sized / "dropped").unlink()
    (named / "added").write_text("only in the newer point\n")


def deploy(cluster: LoopbackCluster) -> None:
    cluster.until_agent("a1")
    until("the cluster has its newest level", lambda: "not finalized" not in cluster.shoal("upgrade", "status"))
    cluster.apply(SERVICE, "--wait")


def capture(cluster: LoopbackCluster, *command: str) -> None:
    """Runs the command that creates a restore point after each of two changes on `a1`."""
    points = []
    for change in fill, edit:
        change(*until("/db has started", lambda: [volume(cluster, "a1", name) for name in ("sized", "named")]))
        points.append(files(cluster, "a1"))
        until("the restore point is stored", lambda: cluster.shoal(*command), pause=1)
    (cluster.directory / "points.json").write_text(json.dumps(points, indent=1))


def pack(cluster: LoopbackCluster, target: Path, *names: str) -> None:
    flags = ("--sort=name", "--numeric-owner", "--xattrs", "--warning=no-file-ignored")
    run("tar", "-czSf", target, *flags, "points.json", *names, cwd=cluster.directory)


def record_snapshots(cluster: LoopbackCluster, target: Path) -> None:
    """Archives the master and the agent with the snapshots. The agent with the volumes counts as lost."""
    cluster.start("m1", "--bootstrap-expect=1")
    cluster.start("a1", "--isolation=posix")
    deploy(cluster)
    cluster.start("a2", "--isolation=posix")
    cluster.until_agent("a2")
    capture(cluster, "volumes", "snapshot", "db")
    for name in "m1", "a1", "a2":
        cluster.stop(name)
    pack(cluster, target, "m1", "a2")


def record_offsite(cluster: LoopbackCluster, target: Path) -> None:
    cluster.enrol("m1")
    cluster.enrol("a1", **AGENT_KEYS)
    deploy(cluster)
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        archive.addfile(tarfile.TarInfo("empty"))
    images.pack(IMAGE, {}, layer.getvalue(), cluster.directory / "image.tar")
    cluster.shoal("image", "load", "image.tar")
    (cluster.directory / "offsite").mkdir()
    cluster.shoal("backup", "set", cluster.directory / "offsite", "--every=1000h")
    capture(cluster, "backup", "run")
    cluster.shoal("backup", "verify")
    cluster.stop("m1")
    pack(cluster, target, "offsite", "recovery.key")


def compare(cluster: LoopbackCluster, point: int) -> None:
    wanted = json.loads((cluster.directory / "points.json").read_text())[point]
    differences = set(files(cluster, "a2").items()) ^ set(wanted.items())
    check(not differences, f"the files of point {point} differ: {sorted(differences)}")


def go_back(cluster: LoopbackCluster, kind: str) -> None:
    """Finalizes the upgrade, and replaces the data with the last but one `snapshot` or `backup`."""
    until("the upgrade is finalized", lambda: cluster.shoal("upgrade", "finalize"), pause=1)
    points = json.loads(cluster.shoal("-o", "json", "volumes", "restore-points", "db"))["restore_points"]
    older = [it["id"] for it in points if it["kind"] == kind][-2]
    cluster.shoal("volumes", "restore", "db", "--at", older, "--yes")
    compare(cluster, 0)


def restore_snapshots(cluster: LoopbackCluster) -> None:
    cluster.start("m1")
    cluster.start("a2", "--isolation=posix")
    until("/db is restored", lambda: cluster.shoal("volumes", "restore", "db", "--machine-is-off"), pause=1)
    compare(cluster, 1)
    go_back(cluster, "snapshot")


def restore_offsite(cluster: LoopbackCluster) -> None:
    key = cluster.directory / "recovery.key"
    cluster.enrol("m1", first=("restore", str(cluster.directory / "offsite"), f"--recovery-key={key}", "--all-machines-lost"))
    cluster.enrol("a2", **AGENT_KEYS)
    cluster.until_agent("a2")
    for verb in "verify", "restore":
        cluster.shoal("backup", verb)
    compare(cluster, 1)
    check(any(IMAGE in line and "a2" in line for line in cluster.shoal("image", "list").splitlines()), f"a2 lacks {IMAGE}")
    go_back(cluster, "backup")


def record(binary: Path, release: Path) -> None:
    recorders: dict[str, Callable[[LoopbackCluster, Path], None]] = {"snapshots": record_snapshots, "offsite": record_offsite}
    if release.name == "0.3.0":
        del recorders["offsite"]
    for name, recorder in recorders.items():
        target = release / f"{name}.tar.gz"
        if not target.exists():
            with workspace("compat", "/tmp") as directory, LoopbackCluster(binary, directory) as cluster:
                recorder(cluster, target)
            step(f"recorded {target}")


def restore(binary: Path) -> None:
    restorers = {"snapshots.tar.gz": restore_snapshots, "offsite.tar.gz": restore_offsite}
    archives = sorted(archive for name in restorers for archive in RELEASES.glob(f"*/{name}"))
    check({archive.name for archive in archives} == set(restorers), f"{RELEASES} lacks an archive")

    def restore_one(number: int, archive: Path) -> None:
        with LoopbackCluster(binary, root / f"{archive.parent.name}-{archive.name.partition('.')[0]}") as cluster:
            # A recorded cluster has a network from 127.100 on, which the restored one still dials.
            cluster.network = f"127.99.{number}"
            run("tar", "-xzf", archive, "--xattrs", "--numeric-owner", cwd=cluster.directory)
            try:
                restorers[archive.name](cluster)
            except CheckError as error:
                raise CheckError(f"{archive}: {error}") from error
        step(f"both points of {archive.relative_to(RELEASES)} have all their files")

    # The restores mostly wait.
    with workspace("compat") as root, ThreadPoolExecutor(len(archives)) as pool:
        root.chmod(0o755)
        list(pool.map(restore_one, range(len(archives)), archives))


def main() -> None:
    if (sys.argv[1:2], len(sys.argv)) not in ((["record"], 4), (["restore"], 3)):
        sys.exit(__doc__)
    isolate()
    paths = [Path(argument).resolve() for argument in sys.argv[2:]]
    try:
        if sys.argv[1] == "record":
            record(paths[0], paths[1])
        else:
            restore(paths[0])
    except CheckError as error:
        sys.exit(f"failed: {error}")


if __name__ == "__main__":
    main()
