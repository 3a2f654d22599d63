"""Starts clusters and checks the real v0 drivers against them. `run` installs the drivers and calls this.

Usage: suite.py SHOAL_BINARY TOOLS [TEST]...
"""

import contextlib
import json
import os
import queue
import re
import signal
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from hosts import HTTP, LoopbackCluster
from testbed import spawn, until, workspace

SHOAL, TOOLS = Path(sys.argv[1]), Path(sys.argv[2])
PATIENCE = 120
MASTERS, AGENT = ("m1", "m2", "m3"), "a1"
RESOURCES = "cpus:2;mem:1024;disk:1024;ports:0"
GATEWAY = "127.0.30.10:5055"
PRINCIPAL, SECRET = "batch", "correct horse"


def state(cluster: LoopbackCluster) -> Any:
    assert all(cluster.nodes[name].poll() is None for name in [*cluster.masters(), AGENT]), "a node has exited"
    return cluster.call("GET", "/state")


def master_at(cluster: LoopbackCluster, address: str) -> str:
    return next(name for name in MASTERS if cluster.host(name) == address)


def create_token(cluster: LoopbackCluster) -> None:
    flags = ["--role=deployer", "--allow-root", f"--addr=https://{cluster.host('m1')}:{HTTP}"]
    cluster.shoal("token", "create", "batch", *flags, "--context-file=new.toml")
    (cluster.directory / "new.toml").replace(cluster.directory / "batch.toml")


def start_gateway(cluster: LoopbackCluster, *flags: str) -> None:
    log = cluster.directory / "gateway.log"
    log.write_text("")
    flags += (f"--context={cluster.directory / 'batch.toml'}", f"--credentials={write_credentials(cluster.directory)}")
    cluster.nodes["gateway"] = spawn([SHOAL, "mesos-gateway", "--listen", GATEWAY, *flags], log, cluster.variables())
    cluster.until_logged("gateway", "the gateway is listening")


def subscriptions(cluster: LoopbackCluster) -> list[str]:
    """The masters at which the gateway has subscribed, in order."""
    addresses = re.findall(r"subscribed .*https://([\d.]+)", (cluster.directory / "gateway.log").read_text())
    return [master_at(cluster, address) for address in addresses]


def until_subscribed(cluster: LoopbackCluster, count: int) -> None:
    until("the gateway subscribes", lambda: len(subscriptions(cluster)) >= count, PATIENCE)


def write_credentials(directory: Path) -> str:
    credentials = directory / "credentials.json"
    credentials.touch(0o600)
    credentials.write_text(json.dumps({"credentials": [{"principal": PRINCIPAL, "secret": SECRET}]}))
    return str(credentials)


@contextlib.contextmanager
def running(masters: int, *, authenticates: bool = False) -> Iterator[LoopbackCluster]:
    """Plain masters and one agent."""
    with workspace("libprocess") as directory, LoopbackCluster(SHOAL, directory, RESOURCES) as cluster:
        flags = ["--libprocess", f"--bootstrap-expect={masters}"]
        if authenticates:
            flags += ["--credentials", write_credentials(directory), "--authenticate", "frameworks"]
            flags += ["--zookeeper-anonymous", "read:/mesos"]
        for name in MASTERS[:masters]:
            cluster.flags[name] = flags + ([f"--zookeeper={cluster.host(name)}:2181"] if masters > 1 else [])
        cluster.flags[AGENT] = ["--libprocess", "--switch-user=false"]
        for name in cluster.flags:
            cluster.start(name)
        until("the agent registers", lambda: state(cluster)["activated_slaves"])
        yield cluster


@contextlib.contextmanager
def secure(masters: int, *agent_flags: str) -> Iterator[LoopbackCluster]:
    """Secure masters, one agent and a gateway."""
    with workspace("libprocess") as directory, LoopbackCluster(SHOAL, directory, RESOURCES) as cluster:
        cluster.flags[AGENT] = list(agent_flags)
        for name in (*MASTERS[:masters], AGENT):
            cluster.enrol(name)
        cluster.until_agent(AGENT)
        cluster.until_all_vote()
        create_token(cluster)
        start_gateway(cluster)
        yield cluster


class Framework:
    """A process that prints one JSON object per event."""

    def __init__(self, cluster: LoopbackCluster, command: list[str], environment: dict[str, str]) -> None:
        with open(cluster.directory / "frameworks.log", "ab") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True, env=environment)
        cluster.nodes[f"framework-{self.process.pid}"] = self.process
        self.events: queue.Queue[dict[str, Any]] = queue.Queue()
        self.seen: list[dict[str, Any]] = []
        threading.Thread(target=self.read, daemon=True).start()

    def read(self) -> None:
        for line in self.process.stdout or ():
            self.events.put(json.loads(line))
        self.events.put({"event": "exited"})

    def expect(self, event: str, **fields: object) -> dict[str, Any]:
        while True:
            found = self.events.get(timeout=PATIENCE)
            self.seen.append(found)
            if found.items() >= dict(fields, event=event).items():
                return found
            assert found["event"] not in ("error", "stopped", "exited"), f"expected {event}: {self.seen[-3:]}"

    def send(self, line: str) -> None:
        print(line, file=self.process.stdin, flush=True)


def libmesos(cluster: LoopbackCluster, master: str, tasks: int, *credential: str, **variables: str) -> Framework:
    script = Path(__file__).parent / "tests/scheduler.py"
    command = [str(TOOLS / "python/bin/python"), str(script), master, str(tasks), str(cluster.directory / "ran")]
    environment = {"LD_LIBRARY_PATH": str(TOOLS / "python/lib"), "LIBPROCESS_IP": "127.0.0.1"}
    return Framework(cluster, [*command, *credential], environment | variables)


def mesos_go(cluster: LoopbackCluster, master: str, *credential: str) -> Framework:
    return Framework(cluster, [str(TOOLS / "framework"), "-logtostderr", master, *credential], {})


def zookeeper_url(cluster: LoopbackCluster) -> str:
    return "zk://" + ",".join(f"{cluster.host(name)}:2181" for name in cluster.masters()) + "/mesos"


def libmesos_failover() -> str:
    """200 tasks run exactly once each, although the driver's master is killed twice."""
    with running(3, authenticates=True) as cluster:
        framework = libmesos(cluster, zookeeper_url(cluster), 200, PRINCIPAL, SECRET)
        master, gaps = framework.expect("registered")["master"], []
        for finished in (50, 120):
            framework.expect("TASK_FINISHED", finished=finished)
            moves = [event for event in framework.seen if "master" in event]
            address = moves[-1]["master"].split("@")[1].split(":")[0]
            cluster.stop(master_at(cluster, address), signal.SIGKILL)
            killed = time.monotonic()
            master = framework.expect("reregistered")["master"]
            gaps.append(f"{time.monotonic() - killed:.1f} s")
            assert address not in master, master
            cluster.start(master_at(cluster, address))
        check_ran_once(cluster, framework, 200)
        until("the framework is removed", lambda: state(cluster)["completed_frameworks"])
        lost = sum(event["event"] == "TASK_LOST" for event in framework.seen)
        return f"200 tasks ran once each; registered again after {' and '.join(gaps)}; {lost} launches repeated"


def libmesos_authentication() -> str:
    """CRAM-MD5 admits only the right secret."""
    with running(1, authenticates=True) as cluster:
        master = cluster.endpoints()["m1"]
        for credential in ((PRINCIPAL, "wrong"), ("unknown", SECRET)):
            libmesos(cluster, master, 1, *credential).expect("error", message="Master refused authentication")
        assert "is not authenticated" in libmesos(cluster, master, 1).expect("error")["message"]
        assert not (cluster.directory / "ran").exists()
        libmesos(cluster, master, 3, PRINCIPAL, SECRET).expect("TASK_FINISHED", finished=3)
        until("the framework is removed", lambda: state(cluster)["completed_frameworks"])
        assert [it["principal"] for it in state(cluster)["completed_frameworks"]] == [PRINCIPAL]
        return "a wrong secret, an unknown principal and no credential are refused"


def exercise_executor(cluster: LoopbackCluster, master: str) -> None:
    framework = mesos_go(cluster, master, PRINCIPAL, SECRET)
    framework.expect("TASK_RUNNING", message="launched")
    framework.send("before")
    framework.expect("message", message="echo before")
    cluster.stop(AGENT, signal.SIGKILL)
    cluster.start(AGENT)
    framework.expect("TASK_RUNNING", message="reregistered")
    framework.send("after")
    framework.expect("message", message="echo after")
    framework.send("kill")
    framework.expect("TASK_KILLED", message="by the executor")


def mesos_go_executor() -> str:
    """A scheduler and an executor exchange messages before and after the agent is killed."""
    with running(1, authenticates=True) as cluster:
        exercise_executor(cluster, cluster.endpoints()["m1"])
        return "the executor survived a restart of its agent"


def mesos_go_zookeeper() -> str:
    """The scheduler finds its master through ZooKeeper."""
    with running(3) as cluster:
        mesos_go(cluster, zookeeper_url(cluster)).expect("TASK_RUNNING", message="launched")
        return "a task was launched"


def check_ran_once(cluster: LoopbackCluster, framework: Framework, tasks: int) -> None:
    framework.expect("stopped", status="DRIVER_STOPPED")
    ran = (cluster.directory / "ran").read_text().split()
    assert sorted(ran) == sorted(f"task-{number}" for number in range(tasks)), ran


def gateway_failover() -> str:
    """200 tasks run once each, although the gateway's master is killed twice and frozen once."""
    with secure(3) as cluster:
        framework, gaps = libmesos(cluster, GATEWAY, 200, PRINCIPAL, SECRET, FAILOVER_TIMEOUT="0"), []
        for finished, fault in ((30, signal.SIGKILL), (90, signal.SIGKILL), (160, signal.SIGSTOP)):
            framework.expect("TASK_FINISHED", finished=finished)
            masters, began = subscriptions(cluster), time.monotonic()
            cluster.nodes[masters[-1]].send_signal(fault)
            until_subscribed(cluster, len(masters) + 1)
            gaps.append(f"{time.monotonic() - began:.1f} s")
            if fault == signal.SIGSTOP:
                cluster.nodes[masters[-1]].send_signal(signal.SIGCONT)
            else:
                cluster.stop(masters[-1], signal.SIGKILL)
                cluster.start(masters[-1])
        check_ran_once(cluster, framework, 200)
        until("the framework is removed", lambda: '"libmesos"' not in cluster.shoal("frameworks", "-o", "json"))
        lost = sum(event["event"] == "TASK_LOST" for event in framework.seen)
        return f"200 tasks ran once each; subscribed again after {', '.join(gaps)}; {lost} launches repeated"


def gateway_authentication() -> str:
    """Only the right secret and user pass. A driver learns that its gateway has restarted or stopped."""
    refused = "Master refused authentication"
    with secure(1) as cluster:
        libmesos(cluster, cluster.endpoints()["m1"], 1)
        cluster.until_logged("m1", "shoal mesos-gateway")
        for credential in ((PRINCIPAL, "wrong"), ("unknown", SECRET)):
            libmesos(cluster, GATEWAY, 1, *credential).expect("error", message=refused)
        assert "is not authenticated" in libmesos(cluster, GATEWAY, 1).expect("error")["message"]
        assert not subscriptions(cluster)
        framework = libmesos(cluster, GATEWAY, 0, PRINCIPAL, SECRET)
        framework.expect("registered")
        cluster.stop("gateway", signal.SIGKILL)
        start_gateway(cluster)
        framework.send("reconcile")
        assert "restart the framework" in framework.expect("error")["message"]
        framework = libmesos(cluster, GATEWAY, 0, PRINCIPAL, SECRET)
        framework.expect("registered")
        cluster.nodes["gateway"].terminate()
        assert "the gateway has stopped" in framework.expect("error")["message"]
        assert cluster.nodes["gateway"].wait() == 0
        start_gateway(cluster, "--uid", str(os.getuid() + 1))
        libmesos(cluster, GATEWAY, 1, PRINCIPAL, SECRET).expect("error", message=refused)
        cluster.until_logged("gateway", f"the scheduler runs as uid {os.getuid()}")
        return "wrong and missing credentials and another user are refused; drivers abort when the gateway restarts"


def gateway_token() -> str:
    """A framework survives the replacement of its token, and aborts if there is none."""
    rejected = "the masters reject the gateway's token"
    with secure(1) as cluster:
        framework = libmesos(cluster, GATEWAY, 60, PRINCIPAL, SECRET)
        framework.expect("TASK_FINISHED", finished=5)
        cluster.shoal("token", "revoke", "batch")
        cluster.until_logged("gateway", "cannot subscribe")
        assert rejected in libmesos(cluster, GATEWAY, 1, PRINCIPAL, SECRET).expect("error")["message"]
        create_token(cluster)
        check_ran_once(cluster, framework, 60)
        framework = libmesos(cluster, GATEWAY, 0, PRINCIPAL, SECRET)
        framework.expect("registered")
        cluster.shoal("token", "revoke", "batch")
        assert rejected in framework.expect("error")["message"]
        return "60 tasks ran once each across a new token; a revoked token aborts new and running drivers"


def gateway_executor() -> str:
    """A v0 executor runs in a secure cluster only while its agent requires no executor tokens."""
    with secure(1, "--libprocess", "--require-executor-tokens=false") as cluster:
        exercise_executor(cluster, GATEWAY)
        cluster.stop(AGENT, signal.SIGKILL)
        cluster.flags[AGENT].pop()
        cluster.start(AGENT)
        mesos_go(cluster, GATEWAY, PRINCIPAL, SECRET)
        cluster.until_logged(AGENT, "require_executor_tokens = false")
        return "the executor survived a restart of its agent, and is refused by default"


def main() -> None:
    suite = (libmesos_authentication, mesos_go_executor, mesos_go_zookeeper, libmesos_failover)
    gateway = (gateway_authentication, gateway_token, gateway_executor, gateway_failover)
    tests = {test.__name__: test for test in suite + gateway}
    for name in sys.argv[3:] or tests:
        print(f"ok {name}: {tests[name]()}", flush=True)


if __name__ == "__main__":
    main()
