"""Each fault must send one message when it begins and one when it ends, and a quiet period none.

A mismatch fails the run, but the remaining parts still follow.
"""

import argparse
import contextlib
import http.client
import json
import sys
import threading
import time
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from hosts import Cluster, Host, Lan, isolate, run
from images import Image, save
from observers import RECEIVER, Inbox, Monitor
from sites import Site
from testbed import CheckError, check, request, step, until, workspace

# The server stays down while /tmp/broken exists, and the container keeps running.
WEB = """#!/bin/sh
echo hello >/tmp/index.html
while :; do
  httpd -f -p 8000 -h /tmp &
  echo $! >/tmp/pid
  wait
  while [ -e /tmp/broken ]; do sleep 1; done
done
"""
FORWARD = r"""#!/bin/sh
while read -r line && [ ${#line} -gt 1 ]; do :; done
printf 'GET / HTTP/1.0\r\n\r\n' | nc web 8000 2>/dev/null | grep . || printf 'HTTP/1.0 502 Bad Gateway\r\n\r\n'
"""
IMAGE = Image("shop:1", "shop", [], {"/bin/web": WEB, "/bin/forward": FORWARD}, {})
SERVICES = """
[service.db]
command = "exec sleep inf"
constraints = ["hostname == host5"]

[service.worker]
command = "exec sleep inf"
instances = 2
constraints = ["unique hostname", "hostname != shop-1-1", "hostname != shop-1-2", "hostname != shop-1-3"]

[service.till]
command = "exec sleep inf"
site = "shop-1"
standby = 1
"""
# Shoal's own timeouts, which no scale shortens: to notice a dead node, and to end a notification.
DETECTION_SECONDS = 180
# An agent reports an idle tunnel to a dead peer after three minutes, and the messages about that take longer.
FAULT_SECONDS = 270
# A change of leader may delay a heartbeat by less than this.
HEARTBEAT_GAP_SECONDS = 30


@dataclass(frozen=True)
class Expected:
    alert: str
    severity: str
    # The condition that Shoal's own channel reports. Without one, the cluster has no leader, and the heartbeat stops.
    condition: str | None


class Trial:
    def __init__(self, cluster: Cluster, site: Site, member: Host, inbox: Inbox, monitor: Monitor) -> None:
        self.cluster, self.site, self.member, self.inbox, self.monitor = cluster, site, member, inbox, monitor
        self.mismatches: list[str] = []
        self.part = ""
        self.quiet_minutes = 0.0

    def expect(self, what: str, found: object, wanted: object) -> None:
        if found != wanted:
            self.mismatches.append(f"{self.part}: {what}: {found}, and not {wanted}")
            step(f"MISMATCH {self.mismatches[-1]}")

    def wait(self, minutes: float) -> None:
        """Lets this much time of the rules pass."""
        time.sleep(60 * minutes * self.monitor.scale)

    def await_messages(self, expected: Expected, status: str, event: str) -> None:
        def have_arrived() -> bool:
            events = {it["event"] for it in list(self.inbox.notifications.values())}
            return any(it["status"] == status for it in self.inbox.alerts) and (not expected.condition or event in events)

        # `fault` reports a message that is missing.
        with contextlib.suppress(CheckError):
            until(f"the {status} messages", have_arrived, DETECTION_SECONDS + 15 * 60 * self.monitor.scale, 1)

    def settle(self) -> None:
        def is_empty(found: list[Any]) -> bool:
            check(not found, str(found))
            return True

        until("status has no problem", lambda: is_empty(self.cluster.get("status")["problems"]), 300, 1)
        nodes = len(self.cluster.hosts) + len(self.site.boxes) + 1
        until("every node is scraped", lambda: len(self.monitor.query("shoal_build_info")) == nodes, 300, 1)
        until("no alert is pending", lambda: is_empty(self.monitor.active()), 20 * 60 * self.monitor.scale, 1)

    def fault(self, expected: Expected, begin: Callable[[], object], end: Callable[[], object]) -> None:
        start = time.monotonic()
        begin()
        self.await_messages(expected, "firing", "problem")
        # Longer than the effects take to fire.
        self.wait(7)
        time.sleep(max(0, start + FAULT_SECONDS - time.monotonic()))
        step(f"active: {sorted({(it['alertname'], it['cause'], it['alertstate'], it.get('effect', '')) for it in self.monitor.active()})}")
        self.expect("Alertmanager during the fault", [it["status"] for it in self.inbox.alerts], ["firing"])
        step("repairing")
        repair = time.monotonic()
        end()
        self.await_messages(expected, "resolved", "resolved")
        self.settle()
        self.wait(3)

        self.expect("Alertmanager", [it["status"] for it in self.inbox.alerts], ["firing", "resolved"])
        sent = {(it["labels"]["alertname"], it["labels"]["severity"]) for one in self.inbox.alerts[:1] for it in one["alerts"]}
        self.expect("the first message", sent, {(expected.alert, expected.severity)})
        if expected.condition:
            events = [(it["event"], it["condition"]) for it in self.inbox.notifications.values()]
            self.expect("the channel", events, [("problem", expected.condition), ("resolved", expected.condition)])
            self.expect_heartbeats(start)
        else:
            late = [it for it in self.inbox.heartbeats if start + 10 < it < repair]
            self.expect("heartbeats without a quorum", len(late), 0)
            self.expect_heartbeats(time.monotonic() - 2 * HEARTBEAT_GAP_SECONDS)

    def expect_heartbeats(self, start: float) -> None:
        silence = self.inbox.longest_silence(start, time.monotonic())
        self.expect(f"a gap of {silence:.0f} s between heartbeats is too long", silence > HEARTBEAT_GAP_SECONDS, False)

    def power_cut(self, expected: Expected, hosts: list[Host], meanwhile: Callable[[], object] = lambda: None) -> None:
        def begin() -> None:
            for host in hosts:
                host.power_off()
            meanwhile()

        def end() -> None:
            for host in hosts:
                host.power_on()
                host.start_node()

        self.fault(expected, begin, end)


def dead_agent(trial: Trial) -> None:
    """It takes `db` down, and leaves `worker` degraded."""
    trial.power_cut(Expected("ShoalCriticalProblem", "critical", "agent_disconnected"), [trial.cluster.agents[1]])


def dead_member(trial: Trial) -> None:
    trial.power_cut(Expected("ShoalProblem", "warning", "member_failed"), [trial.member])


def full_disk(trial: Trial) -> None:
    filler = trial.cluster.agents[1].directory / "filler"

    def fill() -> None:
        run("sh", "-c", '! cat /dev/zero >"$0"', filler)

    trial.fault(Expected("ShoalAgentDiskFull", "critical", "agent_disk_full"), fill, filler.unlink)


def broken_backend(trial: Trial) -> None:
    def inside(script: str) -> Callable[[], object]:
        return lambda: trial.cluster.shoal("exec", "shop/web", "--", "sh", "-c", script)

    expected = Expected("ShoalCriticalProblem", "critical", "service_unreachable")
    trial.fault(expected, inside("touch /tmp/broken; kill $(cat /tmp/pid)"), inside("rm /tmp/broken"))


def lost_quorum(trial: Trial) -> None:
    trial.power_cut(Expected("ShoalNoLeader", "critical", None), trial.cluster.masters[:2])


def power_cut(trial: Trial) -> None:
    """Prometheus restarts during the outage, and can then discover no target."""

    def restart() -> None:
        with contextlib.suppress(CheckError):
            until("the outage is reported", lambda: trial.inbox.alerts)
        trial.monitor.restart_prometheus()
        # The alert that was sent before the restart expires.
        trial.wait(3)

    everything = [*trial.cluster.hosts, trial.member, *trial.site.boxes]
    trial.power_cut(Expected("ShoalClusterDown", "critical", None), everything, restart)


def dead_master(trial: Trial) -> None:
    """The first master also relays the metrics of the site."""
    trial.power_cut(Expected("ShoalQuorumAtRisk", "critical", "master_missing"), trial.cluster.masters[:1])


def dark_site(trial: Trial) -> None:
    trial.fault(Expected("ShoalSiteDark", "warning", "site_dark"), trial.site.cut, trial.site.heal)


def quiet(trial: Trial) -> None:
    start = time.monotonic()
    time.sleep(60 * trial.quiet_minutes)
    trial.expect("messages", (len(trial.inbox.alerts), len(trial.inbox.notifications)), (0, 0))
    trial.expect_heartbeats(start)


STEPS = [dead_agent, dead_member, full_disk, broken_backend, lost_quorum, power_cut, dead_master, dark_site, quiet]
PARTS = {it.__name__: it for it in STEPS}


def deploy(cluster: Cluster) -> None:
    """Starts the services, and a client that calls the proxy every second."""
    save(IMAGE, cluster.directory / "image.tar")
    cluster.shoal("image", "load", cluster.directory / "image.tar")
    common = {"image": IMAGE.tag, "init": True, "restart": "always", "x-shoal": {"constraints": ["hostname == host4"]}}
    services = {
        "web": common | {"command": ["web"], "expose": [8000]},
        "proxy": common | {"command": ["nc", "-ll", "-p", "80", "-e", "/bin/forward"], "ports": ["8080:80"], "depends_on": ["web"]},
    }
    (cluster.directory / "shop.yaml").write_text(json.dumps({"name": "shop", "services": services}))
    cluster.shoal("apply", "--wait", cluster.directory / "shop.yaml")
    cluster.apply(SERVICES, "--wait")

    def visit() -> bytes:
        return request(http.client.HTTPConnection(cluster.agents[0].address, 8080, timeout=3), "GET", "/")

    def client() -> None:
        while True:
            with contextlib.suppress(CheckError):
                visit()
            time.sleep(1)

    until("the proxy answers", visit)
    threading.Thread(target=client, daemon=True).start()


def exercise(directory: Path, arguments: argparse.Namespace) -> list[str]:
    """Returns the mismatches."""
    with contextlib.ExitStack() as stack:
        # Each node has its own disk, so that the free space of this machine raises no alert. One is small enough to fill.
        for name in [*(f"host{it}" for it in range(1, 7)), *(f"shop-1-{it}" for it in range(1, 4))]:
            (directory / name).mkdir()
            size = "256m" if name == "host5" else "8g"
            run("mount", "-t", "tmpfs", "-o", f"size={size},mode=755", "disk", directory / name)
            stack.callback(run, "umount", "--lazy", directory / name)
        cluster = stack.enter_context(Cluster(arguments.shoal, directory, masters=3, agents=2, master_roles="master"))
        site = stack.enter_context(Site(cluster, 1))
        site.join()
        member = Host(cluster.binary, cluster.directory, 6, cluster.hosts[0].environment, Lan())
        stack.callback(member.power_off)
        token = cluster.shoal("cluster", "token", "create", "--roles", "member").strip()
        member.enrol("member", "join", token)
        deploy(cluster)
        inbox = Inbox()
        for channel in (
            {"name": "ops", "webhook": f"{RECEIVER}/channel", "problems": ["error", "warning"], "events": []},
            {"name": "pulse", "heartbeat": f"{RECEIVER}/heartbeat", "every_seconds": 2},
        ):
            cluster.call("POST", "/shoal/v1/channels/create", channel)
        trial = Trial(cluster, site, member, inbox, stack.enter_context(Monitor(cluster, arguments.scale)))
        trial.quiet_minutes = arguments.quiet_minutes
        trial.settle()
        for trial.part in arguments.parts or PARTS:
            step(f"== {trial.part}")
            PARTS[trial.part](trial)
            trial.expect("rules that failed", trial.monitor.failed_rules()[:1], [])
            inbox.alerts.clear()
            inbox.notifications.clear()
        return trial.mismatches


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all")
    parser.add_argument("--scale", type=float, default=1 / 3, help="the factor for all durations of the rules; at least 0.25")
    parser.add_argument("--quiet-minutes", type=float, default=60, help="the length of the quiet period, which is not scaled")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - PARTS.keys():
        parser.error(f"unknown parts: {', '.join(unknown)}")
    isolate()
    with workspace("monitoring") as directory:
        if mismatches := exercise(directory, arguments):
            sys.exit("\n".join([f"{len(mismatches)} mismatches:", *mismatches]))
    print("passed")


if __name__ == "__main__":
    main()
