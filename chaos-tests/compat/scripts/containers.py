"""Runs the features of format level 3 on secure hosts in namespaces. Needs root, BusyBox and libfaketime.

Usage: containers.py record BINARY DIRECTORY
       containers.py upgrade OLD_BINARY NEW_BINARY
"""

import json
import shutil
import sys
from pathlib import Path
from typing import Any

import images
from hosts import Cluster, Host, isolate, run
from testbed import CheckError, check, step, until, workspace
from truth import Truth, page

WAIT = ("--wait", "--timeout", "170")


def rows(cluster: Cluster, kind: str) -> Any:
    return json.loads(cluster.shoal("-o", "json", kind))[kind]


def until_connected(cluster: Cluster) -> None:
    wanted = ["connected"] * (len(cluster.hosts) - 1)
    until("all agents are connected", lambda: [row["status"] for row in rows(cluster, "agents")] == wanted)


def apply_projects(cluster: Cluster) -> None:
    for project in sorted((cluster.directory / "projects").iterdir()):
        cluster.shoal("apply", *WAIT, project)


def deploy(cluster: Cluster) -> None:
    step("a site, loaded images, the ingress, and the projects")
    master = cluster.hosts[0]
    cluster.hosts.append(Host(cluster.binary, cluster.directory, 4, master.environment, master.lan))
    cluster.hosts[-1].enrol("agent", "join", cluster.shoal("cluster", "token", "create", "--site=store").strip())
    until_connected(cluster)
    # Both images are BusyBox. 0.3.0 gives a volume to the data directory of an image with a database's name.
    for tag, volume in ("app:1", "/var/app"), ("postgres:15", "/var/lib/postgresql/data"):
        config = {"Cmd": ["sleep", "100000"], "Volumes": {volume: {}}}
        images.save(images.Image(tag, "app", [], {}, config, [volume]), cluster.directory / "image.tar")
        cluster.shoal("image", "load", cluster.directory / "image.tar")
    cluster.shoal("networks", "set-range", "10.96.0.0/16")
    cluster.shoal("ingress", "enable")
    shutil.copytree(Path(__file__).with_name("projects"), cluster.directory / "projects")
    apply_projects(cluster)


def volumes(cluster: Cluster) -> None:
    step("volumes: a resize, moves, snapshots, and a restore after a power cut")
    service = """[service.notes]
        command = "echo row | tee data/rows named/rows; exec sleep 100000"
        volumes = [{ path = "data", size = "16MiB" }, { path = "named", source = "drafts" }]
        update.watch = "0s"
        """
    lost = cluster.hosts[2]
    cluster.shoal("cordon", lost.name)
    cluster.apply(service, *WAIT)
    cluster.shoal("uncordon", lost.name)
    cluster.apply(service.replace("16MiB", "32MiB"), *WAIT)
    cluster.shoal("volumes", "move", "notes", "--to", lost.name)
    cluster.shoal("volumes", "snapshot", "notes")
    lost.power_off()
    until("/notes is restored", lambda: cluster.shoal("volumes", "restore", "notes", "--machine-is-off"))
    lost.power_on()
    lost.start_node()
    until_connected(cluster)
    cluster.shoal("stop", "--force", *WAIT, "notes")
    until("the named volume is removed", lambda: cluster.shoal("volumes", "remove", "drafts"))


def operations(cluster: Cluster) -> None:
    step("a team, a ZooKeeper user, a constrained run, site settings and overrides")
    cluster.shoal("team", "set", "/team", "--roles=team", "--max-priority=10", "--kv-quota=8MiB")
    cluster.shoal("kv", "user", "create", "kafka", "--role=deployer", "--prefix=/kafka")
    cluster.shoal("run", "--constraint", "hostname == host2", "--", "true")
    cluster.shoal("site", "set", "store", "--bandwidth=8MiB", "--local-tokens=true", "--floating-address=192.0.2.100")
    for seconds in 100000, 200000:
        cluster.apply(f'[service.scale]\ncommand = "exec sleep {seconds}"\nsite = "store"\nupdate.watch = "0s"', *WAIT)
    box = cluster.hosts[-1]
    local = (cluster.binary, f"--addr=unix:{box.directory / 'data'}")
    box.run(*local, "job", "run", "--wait", "stock")
    box.run(*local, "suspend", "till")
    until("the suspension is reported", lambda: "local_override" in status(cluster, "till"))
    cluster.shoal("site", "clear", "till")
    until("the rollback is accepted", lambda: box.run(*local, "rollback", "--wait", "scale"))
    until("the rollback is reported", lambda: "local_override" in status(cluster, "scale"))


def status(cluster: Cluster, name: str) -> str:
    """The command exits with an error if there are problems."""
    try:
        return cluster.shoal("-o", "json", "status", name)
    except CheckError as error:
        return str(error)


def clock_jump(cluster: Cluster) -> None:
    step("the master's clock is half an hour ahead, and is corrected")
    cluster.apply('[job.tick]\ncommand = "true"\nschedule = "R//PT5S"')
    master, usual = cluster.hosts[0], cluster.hosts[0].environment
    library = str(next(Path("/usr/lib").glob("*/faketime/libfaketimeMT.so.1")))

    def successes() -> int:
        return next(int(job["successCount"]) for job in rows(cluster, "jobs") if job["name"] == "tick")

    def run_twice() -> None:
        goal = until("the master answers", lambda: successes() + 2)
        until("the job runs", lambda: successes() >= goal, pause=1)

    for variables in {"LD_PRELOAD": library, "FAKETIME": "+30m", "FAKETIME_DONT_FAKE_MONOTONIC": "1"}, {}:
        master.environment = usual | variables
        master.restart_node()
        run_twice()
    cluster.shoal("job", "remove", "tick")


def record(cluster: Cluster, release: Path) -> None:
    volumes(cluster)
    operations(cluster)
    clock_jump(cluster)
    until_connected(cluster)
    apply_projects(cluster)
    packed, master = cluster.directory / "packed", cluster.hosts[0]
    shutil.copytree(cluster.directory / "projects", packed / "projects")
    shutil.copy(master.directory / "recovery.key", packed)
    cluster.shoal("backup", packed / "backup")
    for host in cluster.hosts:
        host.stop_node()
    run("cp", "-a", master.directory / "data", packed / "m1")
    # The rest of an agent's directory is mostly images and sandboxes.
    for number, host in enumerate(cluster.hosts[1:], 1):
        (packed / f"a{number}").mkdir()
        files = ("identity", "agent/checkpoint", "agent/keeper/journal")
        run("cp", "--parents", *files, packed / f"a{number}", cwd=host.directory / "data")
    names = sorted(path.name for path in packed.iterdir())
    run("tar", "-czSf", release / "containers.tar.gz", "--sort=name", "--numeric-owner", *names, cwd=packed)


def upgrade(cluster: Cluster, new: Path) -> None:
    def observe() -> tuple[set[str], str]:
        return {task["id"] for task in rows(cluster, "tasks")}, run("pgrep", "-f", "^(/bin/)?(sleep 100000|httpd -f)")

    def verify(what: str) -> None:
        until_connected(cluster)
        apply_projects(cluster)
        after = observe()
        check(after == before, f"tasks restarted after {what}: {before} became {after}")
        for host in cluster.agents:
            served = page(f"http://{host.address}:8080/")
            check(served == "hello\n", f"{host.name} serves {served!r} after {what}")
        step(f"{len(after[0])} tasks kept their processes after {what}")

    before, cluster.binary = observe(), new
    verify("upgrading the command line")
    with Truth(cluster) as truth:
        truth.client(lambda: page(f"http://{cluster.agents[0].address}:8080/"), "/shop/web", "host2", "host3")
        for host in cluster.hosts:
            sessions = host.log.read_text().count("the session with a master is open")
            host.binary = new
            host.restart_node()
            if host not in cluster.masters:
                until_session(host, sessions + 1)
            verify(f"upgrading {host.name}")
            if host is cluster.agents[0]:
                cluster.shoal("upgrade", "finalize", cwd=cluster.directory)
                verify("finalizing")
        truth.repaired()


def until_session(host: Host, count: int) -> None:
    until(f"{host.name} reconnects", lambda: host.log.read_text().count("the session with a master is open") >= count)


def main() -> None:
    if len(sys.argv) != 4:
        sys.exit(__doc__)
    isolate()
    action = {"record": record, "upgrade": upgrade}[sys.argv[1]]
    with workspace("compat", "/tmp") as directory:
        (directory / "registry").mkdir()
        settings = {"docker_registry": str(directory / "registry"), "resources": "cpus:4;mem:4096;disk:8192"}
        with Cluster(Path(sys.argv[2]), directory, master_roles="master", settings=settings) as cluster:
            deploy(cluster)
            action(cluster, Path(sys.argv[3]).resolve())


if __name__ == "__main__":
    main()
