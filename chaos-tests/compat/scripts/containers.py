"""Runs the features of format levels 3 to 5 on secure hosts in namespaces. Needs root, BusyBox, and for 0.4.0 tini.

A recording also needs `.ci/tools oidc` and libfaketime.

Usage: containers.py record BINARY DIRECTORY
       containers.py upgrade OLD_BINARY NEW_BINARY
"""

import json
import re
import shutil
import sys
from pathlib import Path
from typing import Any

import images
from hosts import REBOOT_COMMAND, Cluster, Host, isolate, run
from oidc import AUDIENCE, PIPELINE, Provider, Workstation
from testbed import CheckError, check, step, until, workspace
from truth import Truth, page

WAIT = ("--wait", "--timeout", "170")
# Each agent mounts its own file system there.
HOST_DIRECTORY = "/srv"
USERS = "ann:$2y$05$abcdefghijklmnopqrstuu3rQZA.e/048YzLTJ55aycWHfqo0a49W\n"


def numbers(text: str) -> list[int]:
    return [int(number) for number in re.findall(r"\d+", text)]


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
    version = cluster.shoal("--version").split()[1]
    if version != "0.3.0":
        (cluster.directory / "users").write_text(USERS)
        cluster.shoal("secret", "set", "/team/users", "--file", cluster.directory / "users")
        cluster.shoal("ingress", "wildcard", "set", "*.apps.test", "--prefix=/team", "--issuer=private")
    if version not in ("0.3.0", "0.4.0"):
        cluster.shoal("ingress", "enable", "--traefik-labels")
        for host in cluster.agents:
            host.run("mount", "-t", "tmpfs", "srv", HOST_DIRECTORY)
    for newer in Path(__file__).parent.glob("projects-*"):
        if numbers(newer.name) <= numbers(version):
            shutil.copytree(newer, cluster.directory / "projects", symlinks=True, dirs_exist_ok=True)
    apply_projects(cluster)


def volumes(cluster: Cluster) -> None:
    step("volumes: a resize, moves, snapshots, and restores in place and after a power cut")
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
    cluster.shoal("volumes", "restore", "notes", "--yes")
    cluster.shoal("volumes", "restore", "notes", "--into=drafts-before", "--path=named")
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


def releases(cluster: Cluster) -> None:
    step("a project: a carry-over, a local edit, a failed release, a rollback, a restart and a suspension")
    project = cluster.directory / "wiki"
    (project / "pages").mkdir(parents=True)

    def release(number: int, command: str = "exec httpd -f -p 8000", status: int = 0) -> None:
        (project / "pages/index").write_text(f"page {number}\n")
        web = {
            "image": "app:1",
            "restart": "always",
            "stop_grace_period": "1s",
            "command": ["sh", "-c", f"echo {number} >> /var/app/starts; {command}"],
            "ports": ["8083:8000"],
            "volumes": ["./pages:/pages"],
            "x-shoal": {"update": {"watch": "2s"}, "image": {"keep_volumes": number > 1}},
        }
        (project / "compose.yaml").write_text(json.dumps({"services": {"web": web}, "x-shoal": {"mounts": {"./pages": "volume"}}}))
        cluster.shoal("apply", *WAIT, project, status=status)

    for number in 1, 2, 3:
        release(number)
    release(4, "exit 1", status=1)
    until("the rollback has ended", lambda: not rows(cluster, "deployments"))
    release(5)
    for verb in "rollback", "restart", "suspend", "resume":
        cluster.shoal(verb, *WAIT, "wiki")
    cluster.shoal("stop", "--volumes", *WAIT, "wiki")


def indexes(cluster: Cluster) -> None:
    step("a service with a finished index, and one at its restart limit")
    cluster.apply(
        """[service.shards]
        command = "exit $SHOAL_INSTANCE_INDEX"
        instances = 2
        restart = { per_index = true, on_success = false, on_apply = false, max_failures = 2 }
        """
    )
    until("index 1 gives up", lambda: "index 1 reached the restart limit" in status(cluster, "shards"), pause=1)


def directories(cluster: Cluster) -> None:
    step("a service that leaves its host directory, and is pruned from its set")
    service = f"""[service.mover]
        command = "exec sleep 100000"
        volumes = [{{ path = "data", host = "{HOST_DIRECTORY}" }}]
        update.watch = "0s"
        """
    for host in cluster.agents:
        cluster.apply(f'{service}constraints = ["hostname == {host.name}"]', *WAIT, "--set=tools", f"--revision={host.name}")
    cluster.apply('[job.sweep]\ncommand = "true"', *WAIT, "--set=tools", "--prune")

    step("a service that fails before its dependency has passed its check")
    box = {"image": "app:1", "restart": "always", "stop_grace_period": "1s", "volumes": ["state:/state"]}
    health = {"test": "test -e /state/ready", "interval": "1s", "start_period": "90s"}
    db = box | {"command": ["sh", "-c", "until test -e /state/tried; do sleep 1; done; sleep 3; touch /state/ready; exec sleep 9000"]}
    web = box | {"command": ["sh", "-c", "touch /state/tried; test -e /state/ready && exec sleep 9000"], "depends_on": ["db"]}
    project = {"name": "slow", "services": {"db": db | {"healthcheck": health}, "web": web}, "volumes": {"state": {}}}
    (cluster.directory / "slow.yaml").write_text(json.dumps(project | {"x-shoal": {"update": {"watch": "1s"}}}))
    cluster.shoal("apply", *WAIT, cluster.directory / "slow.yaml")
    cluster.shoal("stop", "--volumes", *WAIT, "slow")


def reboot(cluster: Cluster) -> None:
    step("a reboot")
    host = cluster.hosts[2]
    cluster.shoal("maintenance", "reboot", "--allow-downtime", host.name)
    until(f"{host.name} reboots", host.wants_reboot)
    host.obey_reboot()
    cluster.shoal("maintenance", "reboot", "--wait")


def access(cluster: Cluster) -> None:
    step("single sign-on, an issuer, host names, NFS exports, confinement and off-site backups")
    with Provider(cluster) as provider:
        provider.register()
        provider.rule("ci", f"--audience={AUDIENCE}", f"--subject={PIPELINE}", "--role=deployer", "--prefix=/team")
        runner = Workstation(cluster, "runner")
        runner.shoal("login", *runner.flags, id_token=provider.pipeline_token())
        # A master that is restored from the backup would contact the provider.
        cluster.shoal("sso", "rule", "remove", "ci")
        cluster.shoal("sso", "provider", "remove", "corp")
        # No port selects the issuer, so it gets no order.
        cluster.shoal("ingress", "issuer", "set", "company", f"--acme={provider.issuer}/directory", "--prefix=/team")
    cluster.shoal("team", "set", "/team", "--nfs=192.0.2.1:/srv/uploads")
    for state in "on", "off":
        cluster.shoal("cluster", "confine-images", state)
    (cluster.directory / "offsite").mkdir()
    cluster.shoal("backup", "set", cluster.directory / "offsite", "--every=1000h", "--keep=2", "--keep-daily=7")
    for words in "run", "verify", "restore --rehearse", "pause":
        cluster.shoal("backup", *words.split())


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
    directories(cluster)
    volumes(cluster)
    reboot(cluster)
    operations(cluster)
    releases(cluster)
    indexes(cluster)
    access(cluster)
    clock_jump(cluster)
    until_connected(cluster)
    apply_projects(cluster)
    packed, master = cluster.directory / "packed", cluster.hosts[0]
    shutil.copytree(cluster.directory / "projects", packed / "projects", symlinks=True)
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
        check(after == before, f"tasks restarted after {what}: {sorted(before[0] ^ after[0]) or (before[1], after[1])}")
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
    if sys.argv[1] == "record" and Path(sys.argv[3], "containers.tar.gz").exists():
        return
    isolate()
    action = {"record": record, "upgrade": upgrade}[sys.argv[1]]
    with workspace("compat", "/tmp") as directory:
        (directory / "registry").mkdir()
        settings = {"docker_registry": str(directory / "registry"), "resources": "cpus:4;mem:4096;disk:8192"}
        settings["host_paths"] = HOST_DIRECTORY
        if sys.argv[1] == "record":
            settings |= {"allow_reboot": "true", "reboot_command": REBOOT_COMMAND}
        with Cluster(Path(sys.argv[2]), directory, master_roles="master", settings=settings) as cluster:
            deploy(cluster)
            action(cluster, Path(sys.argv[3]).resolve())


if __name__ == "__main__":
    main()
