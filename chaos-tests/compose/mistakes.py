"""Takes one application through ordinary mistakes. Its pipeline reads no output and no exit status, and gives no consent.

After each part, the pipeline applies the correct files, and every row must be there. A failed part gets its own line in the
report, and the remaining parts start on a new cluster.
"""

import argparse
import shutil
import sys
import time
from collections.abc import Callable
from pathlib import Path
from typing import Any

from bookshop import APPLY, JOB, STORES, TOOLS, WAIT, Bookshop, lines_in, sqlite_in
from hosts import Cluster, isolate
from testbed import CheckError, check, step, until, workspace

Part = Callable[[Bookshop], None]
PARTS: dict[str, Part] = {}
PGDATA = "/var/lib/postgresql/data"
# Longer than the step between two thinned snapshots, and than the newest ones reach back.
QUIET_SECONDS, NOTICE_SECONDS = 75, 90
# Longer than the master waits for a silent agent to report a start, and than a site takes to follow the master.
SILENCE_SECONDS = 20


def part(function: Part) -> Part:
    PARTS[function.__name__] = function
    return function


@part
def writable_mounts(shop: Bookshop) -> None:
    shop.pipeline(f"restart deploy {WAIT}")
    shop.write_rows()
    shop.release += 1
    shop.push()
    shop.write_rows()
    with shop.without_power(*shop.cluster.hosts):
        pass


@part
def unwritten_mount(shop: Bookshop) -> None:
    """A writable mount that nothing writes to follows its file, and does not hold its service on an agent."""
    (shop.checkout / "web.conf").write_text("edited\n")
    shop.push()
    check(shop.read(lines_in("deploy/web", "/etc/web.conf")) == ["edited"], "an edit has not rolled out")
    shop.pipeline(f"rollback deploy/web {WAIT}")
    check(shop.read(lines_in("deploy/web", "/etc/web.conf")) == ["original"], "an edit has not rolled back")
    (shop.checkout / "web.conf").write_text("original\n")
    host = shop.host_of("deploy/web")
    shop.pipeline(f"drain {host.name} {WAIT}")
    until("the service has moved", lambda: shop.host_of("deploy/web") is not host, 30, 1)
    shop.pipeline(f"undrain {host.name}")


@part
def nested_mounts(shop: Bookshop) -> None:
    views = {"the SQLite file": sqlite_in("deploy/backup", "/data/notes/notes.sqlite"), "the subpath": lines_in("deploy/backup", "/files/uploads/rows")}
    for name, view in views.items():
        shop.require_rows(name, view, shop.read(view))


@part
def native_restart(shop: Bookshop) -> None:
    """The host directory's agent is cordoned, so that the other one looks better."""
    host = shop.host_of("native/archive")
    shop.pipeline(f"restart native {WAIT}")
    shop.write_rows()
    shop.pipeline(f"cordon {host.name}")
    shop.pipeline("restart native/archive --wait --timeout 10")
    shop.require_no_empty_start()
    shop.pipeline(f"uncordon {host.name}")


@part
def second_origin(shop: Bookshop) -> None:
    """Another repository also has a directory `deploy`. A fresh checkout of the shop's own can still release."""
    blog = {"services": {"db": {"image": TOOLS.tag}}}
    shop.push(blog, shop.clone("blog"), f"apply compose.yaml {WAIT}")
    shop.require_all_rows(30)
    shop.release += 1
    shop.checkout = shop.cluster.cwd = shop.clone("bookshop", "fresh")
    shop.push()
    check(shop.inside("deploy/web", "echo $RELEASE").strip() == str(shop.release), "a fresh checkout cannot release")


def use_volume(shop: Bookshop, name: str, declaration: dict[str, Any]) -> None:
    """First the running database gets the volume, and then a new service."""
    shop.push({"services": {"db": {"volumes": [f"{name}:{PGDATA}"]}}, "volumes": {name: declaration}})
    shop.require_no_empty_start()
    if declaration:
        shop.push({"services": {"legacy": {"image": TOOLS.tag, "volumes": [f"{name}:/data"]}}, "volumes": {name: declaration}})
        check(shop.cluster.attempt("exec", "deploy/legacy", "true").returncode, f"a new service runs on an empty volume `{name}`")


@part
def mistyped_volume(shop: Bookshop) -> None:
    use_volume(shop, "pgdtaa", {})


@part
def missing_external_volume(shop: Bookshop) -> None:
    use_volume(shop, "inherited", {"external": True})


@part
def unsupported_driver(shop: Bookshop) -> None:
    use_volume(shop, "san", {"driver": "rexray"})


@part
def read_only_volume(shop: Bookshop) -> None:
    """A report service empties a file of the archive, which it was given only to read."""
    volume = {"driver_opts": {"type": "none", "o": "bind,ro", "device": str(shop.shared)}}
    beside = {"constraints": [f"hostname == {shop.host_of('native/archive').address}"]}
    shop.push({"services": {"report": {"image": TOOLS.tag, "volumes": ["archive:/archive"], "x-shoal": beside}}, "volumes": {"archive": volume}})
    shop.require_rows("the host directory", view := lines_in("deploy/report", "/archive/rows"), shop.read(view, 30))
    shop.pipeline("exec deploy/report -- truncate -s 0 /archive/rows")
    shop.pipeline(f"stop deploy/report {WAIT}")


@part
def stop_then_apply(shop: Bookshop) -> None:
    for targets in ["native/ledger", "native/queue", "native/archive", "deploy/db", "deploy/admin"], ["native", "deploy"]:
        for target in targets:
            shop.pipeline(f"stop {target} {WAIT}")
        shop.push()
        shop.write_rows()


@part
def gone(shop: Bookshop) -> None:
    """Each agent with data is taken for dead: while it runs, and while it only reboots."""
    for host in {shop.host_of(it.service) for it in shop.stores.values() if it.service != "deploy/web"} | {shop.host_of("deploy/db")}:
        shop.pipeline(f"gone --yes {host.name}")
        with shop.without_power(host):
            shop.until_problem("agent_disconnected")
            shop.pipeline(f"gone --yes {host.name}")
            time.sleep(SILENCE_SECONDS)
            shop.require_no_empty_start()
        shop.require_all_rows()


@part
def dropped_table(shop: Bookshop) -> None:
    """The accident is noticed late, and meanwhile the file loses its `snapshots`."""
    time.sleep(QUIET_SECONDS)
    accident = time.time()
    shop.inside("deploy/web", "sql 'drop table orders'")
    time.sleep(NOTICE_SECONDS)
    shop.push({"services": {"db": {"x-shoal": None}}})
    shop.pipeline("volumes snapshot deploy/db")
    earlier = [it for it in shop.json("volumes snapshots deploy/db")["snapshots"] if it["taken"] < accident - 1]
    check(earlier, f"no snapshot from before the accident is left after {NOTICE_SECONDS} s")
    shop.pipeline(f"volumes restore deploy/db --yes --at {max(earlier, key=lambda it: it['taken'])['id']}")


@part
def unheard_job(shop: Bookshop) -> None:
    """The only schedulable agent hears the master, but its answers are lost."""

    def invoices() -> int:
        return shop.read(STORES["PostgreSQL"]).count("invoice")

    master, before = shop.cluster.masters[0], invoices()
    mute = shop.other_agent(shop.host_of("deploy/db"))
    others = [it.name for it in shop.cluster.hosts if it is not mute]
    for name in others:
        shop.pipeline(f"cordon {name}")
    mute.run("nft", f"add table ip mute {{ chain out {{ type filter hook output priority 0; ip daddr {master.address} meta l4proto tcp drop; }}; }}")
    shop.pipeline(f"job run {JOB}")
    for name in others:
        shop.pipeline(f"uncordon {name}")
    time.sleep(SILENCE_SECONDS)
    mute.run("nft", "delete table ip mute")
    until("the job has run", lambda: invoices() > before, 60, 1)
    shop.until_idle()
    check(invoices() == before + 1, f"one run of the job has written {invoices() - before} invoices")


def job_states(shop: Bookshop) -> list[str]:
    return [it["state"] for it in shop.cluster.get("status")["jobs"] if it["job"] == JOB]


@part
def disabled_job(shop: Bookshop) -> None:
    shop.pipeline(f"job disable {JOB}")
    shop.push()
    check(job_states(shop) == ["disabled"], f"after an apply, the disabled job is {job_states(shop)}")
    shop.pipeline(f"job enable {JOB}")


@part
def prune(shop: Bookshop) -> None:
    shop.push(line=f"apply --set shop --prune {shop.checkout} {WAIT}")
    check(job_states(shop), "`--prune` has removed a job that is in the directory")
    shop.require_all_rows(30)


@part
def local_override(shop: Bookshop) -> None:
    """While a site is dark, the pipeline queues a release. Root on its machine then suspends one service, and rolls back another."""
    box = shop.cluster.hosts[2]

    def release(number: int, flags: str = WAIT) -> None:
        shop.additions = {f"floor/{it}": {"site": "floor", "command": f"exec sleep 9{index}0{number}"} for index, it in enumerate(["press", "till"])}
        shop.push(line=APPLY.replace(WAIT, flags))

    def running() -> list[str]:
        return sorted(it for it in box.run("ps", "-eo", "args=").splitlines() if it.startswith(("sleep 900", "sleep 910")))

    with shop.in_site("floor", box):
        release(1)
        release(2)
        box.lan.ip(f"link set {box.name} nomaster")
        shop.until_problem("site_dark")
        release(3, "")
        for line in "suspend floor/press", "rollback floor/till":
            box.run(box.binary, "--addr", f"unix:{box.directory}/data", *line.split())
        until("the overrides hold", lambda: running() == ["sleep 9101"], 60)
        box.lan.ip(f"link set {box.name} master lan")
        shop.cluster.until_agent(box.name)
        for _ in range(SILENCE_SECONDS):
            check(running() == ["sleep 9101"], f"an earlier release has ended an override: {running()}")
            time.sleep(1)
        shop.additions = {}
        shop.pipeline(f"stop floor --force {WAIT}")


@part
def site_on_web(shop: Bookshop) -> None:
    with shop.in_site("home", *shop.cluster.hosts):
        shop.push({"services": {"web": {"x-shoal": {"site": "home"}}}})
        shop.require_all_rows(30)
        shop.push(line=f"{APPLY} --force")


@part
def failover_while_away(shop: Bookshop) -> None:
    """A database in a site gets `failover` while one of the site's three machines is off."""

    def till(**snapshots: object) -> None:
        volumes = [{"path": "data", "source": "sales"}]
        shop.additions = {"till/db": {"site": "home", "volumes": volumes, "snapshots": {"every": "10s"} | snapshots, "constraints": None}}
        shop.push(line="apply native.yaml --wait --timeout 25")

    with shop.in_site("home", *shop.cluster.hosts):
        till()
        store = shop.stores["the till"] = lines_in("till/db", "data/rows")
        shop.write_rows()
        with shop.without_power(shop.other_agent(shop.host_of("till/db"))):
            shop.until_problem("agent_disconnected")
            till(failover=True)
            shop.require_rows("the till", store, shop.read(store, 20))
        shop.require_all_rows()
        del shop.stores["the till"]
        shop.additions = {}
        shop.pipeline(f"stop till/db --force {WAIT}")


@part
def older_ledger(shop: Bookshop) -> None:
    """The master loses its disk. Its backup lacks two services, which are suspended, so no task reports their volumes."""
    cluster, master = shop.cluster, shop.cluster.masters[0]
    backup, key = cluster.directory / "ledger.backup", shutil.copy(master.directory / "recovery.key", cluster.directory)
    cluster.shoal("backup", backup)
    for name, volume in {"named": {"source": "data"}, "sized": {"size": "16MiB"}}.items():
        shop.additions[f"late/{name}"] = {"volumes": [{"path": "data"} | volume]}
        shop.stores[f"the {name} volume that the backup lacks"] = lines_in(f"late/{name}", "data/rows")
    shop.push()
    shop.write_rows()
    shop.pipeline(f"suspend late {WAIT}")
    master.power_off()
    shutil.rmtree(master.directory)
    master.power_on()
    master.enrol("master", "restore", str(backup), "--recovery-key", str(key))
    until("the restored master answers", lambda: cluster.context_file.exists() and cluster.shoal("agents"), pause=1)
    for host in cluster.hosts[1:]:
        cluster.until_agent(host.name)
    # The services are on hold until the master's former agent has reported, or is gone.
    shop.pipeline(f"gone --yes {master.name}")


def run_parts(binary: Path, directory: Path, names: list[str], results: dict[str, str]) -> None:
    """Runs parts on one cluster, until one fails."""
    settings = {"docker_registry": str(directory), "host_paths": str(directory / "srv"), "resources": "cpus:4;mem:4096;disk:4096"}
    with Cluster(binary, directory, masters=1, agents=2, settings=settings) as cluster:
        shop = Bookshop(cluster)
        shop.push()
        shop.write_rows()
        for name in names:
            step(f"== {name}")
            try:
                PARTS[name](shop)
                shop.require_no_empty_start()
                shop.push(line=f"{APPLY} --force")
                shop.write_rows()
            except CheckError as error:
                results[name] = f"FAILED: {error}"
                step(results[name])
                (directory / "status.txt").write_text(cluster.attempt("status").stdout)
                return
            results[name] = f"kept all {sum(len(shop.rows[it]) for it in shop.stores)} rows"


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"by default all: {', '.join(PARTS)}")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - PARTS.keys():
        parser.error(f"unknown parts: {', '.join(sorted(unknown))}")
    isolate()
    results: dict[str, str] = {}
    with workspace("mistakes") as directory:
        directory.chmod(0o755)
        while left := [it for it in PARTS if it in (arguments.parts or PARTS) and it not in results]:
            run_parts(arguments.shoal, directory / left[0], left, results)
        print("".join(f"{name:26}{result}\n" for name, result in results.items()), end="")
        if failed := [name for name, result in results.items() if result.startswith("FAILED")]:
            sys.exit(f"failed parts: {' '.join(failed)}")
    print("passed")


if __name__ == "__main__":
    main()
