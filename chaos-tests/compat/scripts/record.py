"""Records the fixtures of a release with that release's binary.

Usage: record BINARY DIRECTORY [EARLIER_BINARY]

It skips each cluster whose recording is complete. The binary of an earlier release adds an unfinalized cluster.
"""

import functools
import json
import shutil
import signal
import subprocess
import sys
from collections.abc import Callable
from pathlib import Path

import framework
import secure
from hosts import GOSSIP, LoopbackCluster, isolate
from tap import TAP, Tap, exec_lines
from testbed import CheckError, check, step, until, workspace

SPECS = Path(__file__).with_name("specs")
WAIT = ("--wait", "--timeout", "60")
NEVER = "R/2100-01-01T00:00:00Z/P1D"


class Starter:
    """Starts nodes, with each master behind the tap."""

    def __init__(self, cluster: LoopbackCluster, tap: Tap) -> None:
        self.cluster = cluster
        for name in "m1", "m2", "m3", "m4", "m5":
            tap.listen(cluster.host(name))

    def __call__(self, name: str, *flags: str) -> None:
        if name[0] == "m":
            flags += (f"--advertise-peer={self.cluster.host(name)}:{TAP}", "--domain=west/w1")
        else:
            # Control groups would put paths of this machine into the keeper's journal.
            flags += ("--isolation=posix", "--oversubscribe=50")
        self.cluster.start(name, *flags)


def edited(cluster: LoopbackCluster, spec: str, old: str, new: str) -> str:
    """Writes a variant of a spec file and returns its path."""
    text = (SPECS / spec).read_text()
    check(old in text, f"{spec} does not contain {old!r}")
    (cluster.directory / spec).write_text(text.replace(old, new))
    return spec


def apply_specs(cluster: LoopbackCluster) -> None:
    for spec in sorted(SPECS.iterdir()):
        cluster.shoal("apply", *WAIT, str(spec))


def apply(cluster: LoopbackCluster, spec: dict[str, object], *flags: str) -> None:
    (cluster.directory / "spec.json").write_text(json.dumps(spec))
    cluster.shoal("apply", *flags, "spec.json")


def until_deployed(cluster: LoopbackCluster) -> None:
    until("no deployment is running", lambda: not cluster.rows("deployments"))
    until("no instance is queued", lambda: not cluster.call("GET", "/v2/queue")["queue"])
    until(
        "all tasks are running",
        lambda: all(task["state"] == "TASK_RUNNING" for task in cluster.rows("tasks")),
    )


def until_job(cluster: LoopbackCluster, name: str, counter: str, count: int) -> None:
    until(
        f"job {name} has {count} {counter}",
        lambda: any(j["name"] == name and j[counter] >= count for j in cluster.rows("jobs")),
    )


def task_of(cluster: LoopbackCluster, service: str) -> str:
    return str(cluster.call("GET", f"/v2/apps{service}")["app"]["tasks"][0]["id"])


def services(cluster: LoopbackCluster) -> None:
    step("services: scaling, rolling updates, canaries, rollbacks")
    for count in "5", "1", "2":
        cluster.shoal("scale", *WAIT, "/shop/web", count)
    cluster.shoal("apply", *WAIT, edited(cluster, "web.toml", "cpus = 0.1", "cpus = 0.2"))
    cluster.shoal("rollback", *WAIT, "/shop/web")
    partial = edited(cluster, "web.toml", "cpus = 0.1", "cpus = 0.3")
    cluster.shoal("apply", "--indexes", "0", *WAIT, partial)
    cluster.shoal("apply", *WAIT, str(SPECS / "web.toml"))
    for ending in ("resume", "/shop/api"), ("rollback", "--force", "/shop/api"):
        seconds = str(200000 + len(ending))
        cluster.shoal("apply", "--stops", "1", edited(cluster, "api.toml", "100000", seconds))
        until(
            "the canary is waiting",
            lambda: any(row["state"] == "stopped" for row in cluster.rows("deployments")),
        )
        cluster.shoal(*ending)
        until_deployed(cluster)
    # This update fails and rolls back automatically.
    cluster.shoal("apply", edited(cluster, "api.toml", "exec sleep 100000", "exit 1"))
    until_deployed(cluster)

    step("services: volumes, system services, pods, restart policies")
    for service in "/db", "/logs", "/search":
        cluster.shoal("restart", *WAIT, service)
    for count in "2", "1":
        cluster.shoal("scale", *WAIT, "/db", count)
    cluster.call("DELETE", f"/v2/apps/db/tasks/{task_of(cluster, '/db')}?wipe=true")
    cluster.shoal("kill", task_of(cluster, "/shop/web"))
    cluster.shoal("suspend", *WAIT, "/queue/worker")
    cluster.shoal("apply", *WAIT, edited(cluster, "db.toml", '"/db"', '"/cache"'))
    cluster.shoal("stop", *WAIT, "/cache")
    small = {"cpus": 0.1, "mem": 16}
    policy = {"backoffSeconds": 0.1, "restart": {"failures": 2}}
    apply(cluster, {"id": "/crash", "cmd": "exit 1", **small, **policy})
    until("/crash has failed twice", lambda: "2 failures" in cluster.shoal("why", "/crash"))
    cluster.shoal("stop", "--force", *WAIT, "/crash")

    step("services: autoscaling, preemption")
    idle = {"cmd": "exec sleep 100000", **small}
    scale = {"min": 1, "max": 3, "cpuPercent": 50, "windowSeconds": 1}
    apply(cluster, {"id": "/elastic", **idle, "instances": 3, "scale": scale}, *WAIT)
    until(
        "/elastic has scaled down",
        lambda: cluster.call("GET", "/v2/apps/elastic")["app"]["instances"] == 1,
    )
    for name, instances, level in ("/batch", 2, 0), ("/urgent", 1, 5):
        large = {"cpus": 2.5, "instances": instances, "priority": {"level": level}}
        apply(cluster, {"id": name, **idle, **large}, *WAIT)
    for name in "/elastic", "/batch", "/urgent":
        cluster.shoal("stop", "--force", *WAIT, name)


def jobs(cluster: LoopbackCluster) -> None:
    step("jobs: schedules, dependencies, retries, edits")
    cluster.shoal("job", "run", "backup")
    until_job(cluster, "report", "successes", 1)
    cluster.shoal("apply", edited(cluster, "backup.toml", "echo saved", "exit 1"))
    apply(cluster, {"name": "tick", "command": "true", "schedule": "R//PT2S", "epsilon": "PT30S"})
    until_job(cluster, "tick", "successes", 2)
    apply(cluster, {"name": "tick", "command": "false", "schedule": "R//PT3S", "retries": 0})
    until_job(cluster, "tick", "errors", 1)
    for action in "rerun", "disable", "enable":
        cluster.shoal("job", action, "tick")
    cluster.shoal("job", "pause")
    cluster.shoal("job", "resume")
    cluster.shoal("job", "remove", "tick")
    apply(cluster, {"name": "edge", "command": "true", "schedule": "R//PT2S", "delivery": "local"})
    until_job(cluster, "edge", "successes", 2)
    cluster.shoal("job", "remove", "edge")
    apply(cluster, {"name": "slow", "command": "sleep 1000", "schedule": NEVER})
    cluster.shoal("job", "run", "slow")
    until_job(cluster, "slow", "running", 1)
    apply(cluster, {"name": "slow", "command": "sleep 2000", "schedule": NEVER})
    cluster.shoal("job", "kill", "slow")


def roles(cluster: LoopbackCluster) -> None:
    step("roles: weights, quotas, reservations, frameworks, one-off runs")
    cluster.shoal("weights", "set", framework.ROLE, "2")
    cluster.shoal("quota", "set", "ops", "--limit", "mem:512")
    cluster.shoal("reserve", "--role", "ops", "a2", "disk:32")
    cluster.shoal("volumes", "create", "--role", "ops", "--size", "32", "a2", "notes")
    cluster.shoal("volumes", "destroy", "a2", "notes")
    cluster.shoal("unreserve", "--role", "ops", "a2", "disk:32")
    cluster.shoal("quota", "remove", "ops")
    agent = next(row["id"] for row in cluster.rows("agents") if row["name"] == "a1")
    framework.exercise(cluster, agent)
    cluster.shoal("quota", "set", framework.ROLE, "--guarantee", "cpus:1", "--limit", "cpus:3")
    cluster.shoal("run", "--count", "3", "--", "echo", "hello")
    cluster.shoal("run", "--detach", "--cpus", "100", "--name", "large", "--", "true")
    cluster.call("POST", "/shoal/v1/runs/2/kill")


def operations(cluster: LoopbackCluster, start: Starter) -> None:
    step("operations: a new agent, drains, maintenance")
    start("a3")
    cluster.until_agent("a3")
    cluster.shoal("drain", *WAIT, "--grace", "1", "a2")
    cluster.shoal("undrain", "a2")
    cluster.shoal("drain", "--keep-tasks", "a1")
    cluster.shoal("undrain", "a1")
    cluster.shoal("maintenance", "schedule", "--in", "3600", "--for", "7200", "a2")
    cluster.shoal("maintenance", "down", "a2")
    cluster.shoal("maintenance", "up", "a2")
    cluster.until_agent("a2")
    cluster.shoal("maintenance", "schedule", "--in", "86400", "a1")
    cluster.shoal("maintenance", "cancel", "a1")

    step("operations: an agent restart, an agent loss, a leader failure")
    cluster.stop("a1")
    start("a1")
    cluster.shoal("scale", *WAIT, "/shop/web", "6")
    cluster.stop("a3", signal.SIGKILL)
    cluster.kill_tasks("a3")
    cluster.until_agent("a3", "unreachable")
    cluster.shoal("gone", "--yes", "a3")
    leader = cluster.call("GET", "/shoal/v1/leader")["name"]
    cluster.stop(leader, signal.SIGKILL)
    cluster.until_caught_up()
    start(leader)
    cluster.until_caught_up()
    cluster.shoal("quorum", "transfer", leader)
    cluster.until_caught_up()


def archive(cluster: LoopbackCluster, target: Path) -> None:
    """Stops all nodes and archives their data directories. Tasks keep running."""
    for agent in "a1", "a2":
        cluster.until_agent(agent)
    apply_specs(cluster)
    # The last record of one keeper's journal is this task's exit, which its agent never sees.
    flag = cluster.directory / f"exit-{target.name}"
    command = f"until test -e {flag}; do sleep 0.1; done; rm {flag}; exit 7"
    cluster.shoal("run", "--detach", "--name", "last", "--", "sh", "-c", command)
    until("the task is placed", lambda: any(t["name"] == "last" for t in cluster.rows("tasks")))
    until_deployed(cluster)
    paths = ("/v2/apps", "/v2/pods", "/v1/scheduler/jobs", "/shoal/v1/tasks")
    responses = {path: cluster.call("GET", path) for path in paths}
    (cluster.directory / "responses.json").write_text(json.dumps(responses, indent=1))
    (cluster.directory / "backup").unlink(missing_ok=True)
    cluster.shoal("backup", "backup")
    names = sorted(cluster.nodes, reverse=True)
    for name in names:
        cluster.stop(name)
    journals = [cluster.directory / agent / "agent/keeper/journal" for agent in ("a1", "a2")]
    before = [journal.read_bytes() for journal in journals]
    flag.touch()
    until("the exit is journaled", lambda: [j.read_bytes() for j in journals] != before)
    pack(cluster, target, *names)


def pack(cluster: LoopbackCluster, target: Path, *names: str) -> None:
    tar = ["tar", "--create", "--gzip", "--sparse", "--sort=name", "--numeric-owner"]
    tar += ["--warning=no-file-ignored", f"--file={target}", "backup", "responses.json", *names]
    subprocess.run(tar, cwd=cluster.directory, check=True)


def archive_secure(cluster: LoopbackCluster, target: Path) -> None:
    """Stops all nodes, and archives their data directories with the credentials."""
    (cluster.directory / "responses.json").write_text(json.dumps(secure.responses(cluster), indent=1))
    (cluster.directory / "backup").unlink(missing_ok=True)
    cluster.shoal("backup", "backup")
    for name in sorted(cluster.nodes, reverse=True):
        cluster.stop(name)
    credentials = ("admin.toml", "team.toml", "revoked.toml", "recovery.key")
    pack(cluster, target, *credentials, *secure.MASTERS, *secure.SITES)


def record_secure(cluster: LoopbackCluster, release: Path) -> None:
    secure.bootstrap(cluster)
    secure.populate(cluster)
    secure.channels_and_leases(cluster)
    secure.mass_outage(cluster)
    # Removing a service whose agent is dark leaves a trash label next to the dark services.
    cluster.apply(
        """[service.archive]
        command = "exec sleep 100000"
        site = "depot"
        standby = 0
        volumes = [{ path = "data", size = "16MiB" }]
        """,
        *WAIT,
    )
    secure.darken(cluster)
    archive_secure(cluster, release / "secure.tar.gz")


def record_unfinalized(cluster: LoopbackCluster, release: Path, earlier: Path) -> None:
    step("a cluster of an earlier release, of which all nodes but a2 are upgraded")
    new, cluster.binary = cluster.binary, earlier
    for name in "m1", "m2", "m3":
        cluster.flags[name] = ["--bootstrap-expect=3"]
        cluster.start(name)
    for name in "a1", "a2":
        cluster.flags[name] = ["--isolation=posix"]
        cluster.start(name)
        cluster.until_agent(name)
    apply_specs(cluster)
    cluster.binary = new
    for name in "m1", "m2", "m3", "a1":
        cluster.stop(name)
        cluster.start(name)
        cluster.until_caught_up()
    until("a1 is upgraded", lambda: len({row["version"] for row in cluster.rows("agents")}) == 2)
    cluster.shoal("restart", *WAIT, "/logs")
    cluster.shoal("job", "run", "backup")
    until_job(cluster, "report", "successes", 1)
    archive(cluster, release / "unfinalized.tar.gz")


def record(cluster: LoopbackCluster, release: Path) -> None:
    tap = Tap()
    start = Starter(cluster, tap)
    for name in "m1", "m2", "m3":
        start(name, "--bootstrap-expect=3")
    for name in "a1", "a2":
        start(name)
        cluster.until_agent(name)
    apply_specs(cluster)
    exchanges = exec_lines(cluster, task_of(cluster, "/shop/web"))
    services(cluster)
    jobs(cluster)
    roles(cluster)
    operations(cluster, start)
    archive(cluster, release / "bootstrapped.tar.gz")

    step("a service that the backup does not know")
    names = ("m1", "m2", "m3", "a1", "a2")
    for name in names:
        start(name)
    cluster.until_caught_up()
    apply(cluster, {"id": "/late", "cmd": "exec sleep 100000", "cpus": 0.1, "mem": 16}, *WAIT)
    late = task_of(cluster, "/late")
    for name in reversed(names):
        cluster.stop(name)

    step("restore: a new master from the backup, and a second that receives its snapshot")
    cluster.shoal("restore", "backup", "--data", "m4")
    seed = f"--join={cluster.host('m4')}:{GOSSIP}"
    start("m4")
    for name in "a1", "a2", "m5":
        start(name, seed)
    until("m5 is promoted", lambda: cluster.shoal("quorum", "promote", "m5"))
    for name in "a1", "a2":
        cluster.until_agent(name)
    cluster.shoal("kill", late)
    cluster.shoal("restart", *WAIT, "/shop/web")
    cluster.shoal("scale", *WAIT, "/shop/api", "1")
    cluster.shoal("job", "run", "backup")
    until_job(cluster, "report", "successes", 1)
    archive(cluster, release / "restored.tar.gz")
    (release / "traffic.txt").write_text("\n".join([*tap.lines(), *exchanges, ""]))
    shutil.copytree(SPECS, release / "specs")


def main() -> None:
    if len(sys.argv) not in (3, 4):
        sys.exit(__doc__)
    isolate()
    binary, release, *earlier = (Path(argument).resolve() for argument in sys.argv[1:])
    release.mkdir(parents=True, exist_ok=True)
    parts: dict[str, Callable[[LoopbackCluster, Path], None]] = {"restored": record, "secure": record_secure}
    if earlier:
        parts["unfinalized"] = functools.partial(record_unfinalized, earlier=earlier[0])
    try:
        for name, part in parts.items():
            if not (release / f"{name}.tar.gz").exists():
                with workspace("compat", "/tmp") as directory, LoopbackCluster(binary, directory) as cluster:
                    part(cluster, release)
    except CheckError as error:
        sys.exit(f"recording failed: {error}")
    for script in "containers.py", "copies.py":
        subprocess.run([sys.executable, "-B", Path(__file__).with_name(script), "record", binary, release], check=True)
    step(f"recorded {release}")


if __name__ == "__main__":
    main()
