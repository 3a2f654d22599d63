"""`shoal stop` stops a site's services before their dependencies. Needs root and nftables."""

import sys
from pathlib import Path

from hosts import Cluster, isolate
from sites import Site
from testbed import check, until, workspace

SERVICE = """[service."{project}/{name}"]
command = "trap 'sleep {delay}; echo {name} >>{log}; exit' TERM; while :; do sleep 1; done"
kill_timeout = "30s"
depends_on = {needs}
{place}
"""


def stop_project(cluster: Cluster, project: str, place: str) -> None:
    log = cluster.directory / f"{project}.stops"
    log.touch()
    log.chmod(0o666)
    names = ["db", "api", "web"]
    parts = []
    for at, name in enumerate(names):
        needs = [f"/{project}/{it}" for it in names[:at][-1:]]
        parts.append(SERVICE.format(project=project, name=name, delay=3 * at, log=log, needs=needs, place=place))
    cluster.apply("".join(parts), "--wait")
    print(cluster.shoal("stop", project))
    until("all services have stopped", lambda: len(log.read_text().split()) == len(names))
    check(log.read_text().split() == names[::-1], f"with `{place}`, the order was {log.read_text().split()}")


def main() -> None:
    isolate()
    with (
        workspace("stop-order") as directory,
        Cluster(Path(sys.argv[1]), directory, agents=0, master_roles="master") as cluster,
        Site(cluster, 1) as site,
    ):
        site.join()
        stop_project(cluster, "one", f'site = "{site.name}"')
        stop_project(cluster, "many", f'sites.match = "{site.name}"')


if __name__ == "__main__":
    main()
