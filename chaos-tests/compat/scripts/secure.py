"""A cluster with TLS and remote sites, and a workload that uses the features of format level 2.

Agents a1 and a2 are next to the masters, a3 and a4 form the site `shop`, and a5 is the site `depot`.
"""

import json
import signal
from pathlib import Path
from typing import Any

from hosts import LoopbackCluster
from testbed import check, step, until

MASTERS = ("m1", "m2", "m3")
SITES = {"a1": None, "a2": None, "a3": "shop", "a4": "shop", "a5": "depot"}
DARK_AGENT = "a5"
WAIT = ("--wait", "--timeout", "120")
WORKLOAD = Path(__file__).with_name("secure.toml")
# Responses that stay the same across a restart and an upgrade.
STABLE_PATHS = ("/shoal/v1/secrets/%2Fdb", "/shoal/v1/kv?path=/shop/mode", "/shoal/v1/specs")


def apply_workload(cluster: LoopbackCluster) -> None:
    cluster.apply(WORKLOAD.read_text().replace("$STARTS", str(cluster.directory / "starts")), *WAIT)


def responses(cluster: LoopbackCluster) -> dict[str, Any]:
    return {path: cluster.call("GET", path) for path in STABLE_PATHS}


def until_site(cluster: LoopbackCluster, name: str, state: str) -> None:
    until(f"site {name} is {state}", lambda: cluster.call("GET", f"/shoal/v1/sites/{name}")["state"] == state)


def bootstrap(cluster: LoopbackCluster) -> None:
    step("bootstrapping a secure cluster with two remote sites")
    channels = cluster.directory / "notify.json"
    channels.touch(0o600)
    # The channel fails, so notifications stay queued.
    channels.write_text(json.dumps({"channels": [{"name": "ops", "command": "exit 1"}]}))
    for name in MASTERS:
        cluster.enrol(name, chaos=True, notify=str(channels))
    cluster.until_all_vote()
    for name, site in SITES.items():
        cluster.enrol(name, site, chaos=True, isolation=["posix"], switch_user=False)
        cluster.until_agent(name)


def populate(cluster: LoopbackCluster) -> None:
    step("secrets, tokens and the key-value store")
    for password in "first", "second":
        (cluster.directory / "value").write_text(password)
        cluster.shoal("secret", "set", "/db", "--file", "value")
    for name in "team", "revoked":
        flags = ("--role=deployer", f"--prefix=/{name}", f"--context-file={name}.toml")
        cluster.shoal("token", "create", name, "--no-expiry", *flags)
    cluster.shoal("token", "revoke", "revoked")
    cluster.shoal("kv", "put", "/shop/mode", "live")
    cluster.shoal("lock", "migration", "--", "true")

    step("the trash, and a secret that restarts its service")
    cluster.apply(
        """[service.scratch]
        command = "echo $PASSWORD > data/rows; exec sleep 100000"
        env = { PASSWORD = { secret = "other" } }
        volumes = [{ path = "data", size = "16MiB" }]
        notify = ["down", "crash-loop"]
        """
    )
    for _ in range(2):
        cluster.shoal("secret", "set", "/other", "--file", "value")
        until("/scratch runs", lambda: cluster.rows("tasks") and not cluster.rows("deployments"))
    cluster.shoal("run", "--secret-env", "PASSWORD=/other", "--", "true")
    cluster.shoal("stop", "--force", *WAIT, "/scratch")
    until("the volume is in the trash", lambda: "/scratch" in cluster.shoal("trash", "list"))
    cluster.apply('[job.fails]\ncommand = "exit 1"\nretries = 1\nbackoff.delay = "1s"')
    cluster.shoal("job", "run", "fails")

    step("a drain, services, sites, a lane and chaos")
    cluster.shoal("drain", *WAIT, "a2")
    cluster.shoal("undrain", "a2")
    apply_workload(cluster)
    cluster.shoal("run", "--lane", "quick", "--", "true")
    cluster.shoal("chaos", "inject", "pause", "tasks", "--service=front", "--duration=1s")
    until("the fault has ended", lambda: " active " not in cluster.shoal("chaos", "list"))
    (cluster.directory / "experiment.toml").write_text(
        """title = "front survives a pause"
        steady_state = [{ service = "front", min_healthy = 1 }]
        step = [{ fault = { action = "pause", target = "tasks", service = "front", duration = "1s" } }]
        """
    )
    cluster.shoal("chaos", "run", "experiment.toml")


def channels_and_leases(cluster: LoopbackCluster) -> None:
    step("a stored channel, tokens for hosts and enrollment, and a service under the masters' lease")
    webhook = f"https://{cluster.endpoints()['m1']}/nowhere"
    cluster.call("POST", "/shoal/v1/channels/create", {"name": "pager", "webhook": webhook, "problems": ["error"]})
    cluster.shoal("token", "create", "on-call", "--role=viewer", "--allow-host", "--no-expiry")
    for flag in "--enroll", "--roles=member":
        cluster.shoal("cluster", "token", "create", flag)
    cluster.apply(
        """[service.sales]
        command = "echo row >> data/rows; exec sleep 100000"
        memory = "16MiB"
        volumes = [{ path = "data", source = "sales" }]
        snapshots = { every = "1h", failover = true }
        update.watch = "0s"
        """,
        *WAIT,
    )
    until("/sales has a snapshot", lambda: cluster.shoal("volumes", "snapshot", "sales"), pause=1)


def mass_outage(cluster: LoopbackCluster) -> None:
    step("five agents fail together")
    names = [f"a{number}" for number in range(11, 16)]
    for name in names:
        cluster.enrol(name, isolation=["posix"], switch_user=False)
        cluster.until_agent(name)
    for name in names:
        cluster.stop(name, signal.SIGKILL)
    until("the masters wait", lambda: "--end-wait" in cluster.attempt("status").stdout, pause=1)
    cluster.shoal("agents", "--end-wait")
    for name in names:
        cluster.until_agent(name, "unreachable")
        cluster.shoal("gone", "--yes", name)


def darken(cluster: LoopbackCluster) -> None:
    """Stops the only agent of `depot`. Its tasks keep running."""
    step("the site depot goes dark")
    cluster.stop(DARK_AGENT, signal.SIGKILL)
    until_site(cluster, "depot", "dark")

    key = ["--recovery-key=recovery.key"] if "--recovery-key" in cluster.shoal("inspect", "--help") else []

    def has_dark_rows() -> bool:
        (cluster.directory / "probe.backup").unlink(missing_ok=True)
        cluster.shoal("backup", "probe.backup")
        sections = cluster.shoal("inspect", "probe.backup", *key)
        return " 4/29 " in sections or " 4/31 " in sections

    until("its services are paused", has_dark_rows)


def snapshots(cluster: LoopbackCluster, master: str) -> set[Path]:
    return set((cluster.directory / master / "master").glob("snapshot-" + "?" * 16))


def force_snapshots(cluster: LoopbackCluster) -> None:
    """An idle master takes a snapshot after 1 MiB of log."""
    step("writing until every master has taken a snapshot")
    before = {master: snapshots(cluster, master) for master in cluster.masters()}
    # The value repeats, so that it takes little space in a fixture.
    value = {"text": "ballast " * 80_000}
    for _ in range(3):
        cluster.call("POST", "/shoal/v1/kv/put", {"path": "/ballast", "value": value})
    cluster.shoal("kv", "delete", "/ballast")
    until(
        "the snapshots are written",
        lambda: all(snapshots(cluster, master) - old for master, old in before.items()),
    )


def halt(cluster: LoopbackCluster, master: str) -> None:
    """Restarts a master of release 0.2.0 on a snapshot with a dark site, which halts it."""
    step(f"restarting {master}, which halts")
    cluster.stop(master)
    cluster.start(master)
    until(f"{master} exits", lambda: cluster.nodes[master].poll() is not None)
    del cluster.nodes[master]
    marker = (cluster.directory / master / "halted").read_text()
    check("section 4/29" in marker, f"{master} halted for another reason: {marker}")
