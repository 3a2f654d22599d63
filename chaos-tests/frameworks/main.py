"""Installs the programs that the guides name, and tests each on a new cluster. See `run`."""

import os
import sys
import time
from collections.abc import Callable
from pathlib import Path

from guide import INSTALLS, Section
from hosts import Cluster, isolate, run
from standalone import Dask, Flink, Spark
from testbed import step, workspace
from workflow import Toil

RESOURCES = "cpus:4;mem:8192;disk:16384"
PARTS: dict[str, tuple[Section, Callable[[Cluster, Section, Path], Dask | Spark | Flink | Toil]]] = {
    "dask": (Section("data-frameworks.md", "Dask"), Dask),
    "spark": (Section("data-frameworks.md", "Spark"), Spark),
    "flink": (Section("data-frameworks.md", "Flink"), Flink),
    "toil": (Section("frameworks.md", "Run Toil"), Toil),
}


def main() -> None:
    binary, names = Path(sys.argv[1]).resolve(), sys.argv[2:] or list(PARTS)
    if unknown := set(names) - set(PARTS):
        sys.exit(f"unknown part {min(unknown)}: choose from {', '.join(PARTS)}")
    # The package registry is out of reach after `isolate`.
    for name in names:
        PARTS[name][0].install(name)
    isolate()
    run("mount", "--bind", INSTALLS, "/opt")
    with workspace("frameworks", "/var/tmp") as root:
        root.chmod(0o755)
        shoal = root / "shoal"
        run("install", binary, shoal)
        os.environ["PATH"] = f"{root}:{os.environ['PATH']}"
        # The programs leave files in /tmp.
        run("mount", "-t", "tmpfs", "tmp", "/tmp")
        for name in names:
            section, part = PARTS[name]
            start, directory = time.monotonic(), root / name
            with Cluster(shoal, directory, master_roles="master", settings={"resources": RESOURCES}) as cluster:
                part(cluster, section, directory).test()
            step(f"{name} passed in {time.monotonic() - start:.0f} s")


if __name__ == "__main__":
    main()
