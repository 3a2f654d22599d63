"""Starts clusters and checks the real v0 drivers against them. `run` installs the drivers and calls this.

Usage: suite.py SHOAL_BINARY TOOLS [TEST]...
"""

import contextlib
import http.client
import json
import os
import queue
import re
import shutil
import signal
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypeVar

from testbed import CheckError, check, kill_all_in, spawn, until

SHOAL, TOOLS = sys.argv[1], Path(sys.argv[2])
PATIENCE = 120
AGENT = "127.0.30.9"
GATEWAY = "127.0.30.10:5055"
PRINCIPAL, SECRET = "batch", "correct horse"


class Cluster:
    """Masters and one agent, each on its own loopback address."""

    def __init__(self, directory: Path, masters: int, flags: list[str]) -> None:
        self.directory, self.flags = directory, flags
        self.masters = [f"127.0.30.{number + 1}" for number in range(masters)]
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.frameworks: list[subprocess.Popen[str]] = []

    def start_all(self) -> None:
        for address in [*self.masters, AGENT]:
            self.start(address)
        until("the agent registers", lambda: self.state()["activated_slaves"])

    def start(self, address: str) -> None:
        command = [SHOAL, "node", "--name", "n" + address.rsplit(".", 1)[1], "--bind", address, "--libprocess"]
        command += ["--data", str(self.directory / address), "--join", f"{self.masters[0]}:7946"]
        command += ["--gossip-encryption", "off"]
        if address == AGENT:
            command += ["--roles", "agent", "--resources", "cpus:2;mem:1024;disk:1024", "--switch-user=false"]
        else:
            command += ["--roles", "master", "--bootstrap-expect", str(len(self.masters)), *self.flags]
            if len(self.masters) > 1:
                command += ["--zookeeper", f"{address}:2181"]
        self.nodes[address] = spawn(command, self.directory / f"{address}.log")

    def kill(self, address: str) -> None:
        self.nodes[address].kill()
        self.nodes.pop(address).wait()

    def state(self) -> Any:
        assert all(node.poll() is None for node in self.nodes.values()), "a node has exited"
        master = next(address for address in self.masters if address in self.nodes)
        with contextlib.closing(http.client.HTTPConnection(master, 5050, timeout=10)) as connection:
            try:
                connection.request("GET", "/state")
                response = connection.getresponse()
                check(response.status == 200, f"GET /state: {response.status}")
                return json.load(response)
            except OSError as error:
                raise CheckError(f"GET /state: {error}") from error

    def stop(self) -> None:
        for framework in self.frameworks:
            framework.kill()
            framework.wait()
        for address in list(self.nodes):
            self.kill(address)
        kill_all_in(self.directory)


class SecureCluster(Cluster):
    """The same nodes from `shoal cluster init` and `join`, and a gateway. `flags` are variables of the agent."""

    def start_all(self) -> None:
        self.directory.chmod(0o755)
        self.join_tokens: list[str] = []
        for address in [*self.masters, AGENT]:
            self.start(address)
        until("the agent registers", lambda: json.loads(self.admin("agents"))["agents"])
        until("all masters vote", lambda: self.admin("quorum", "list").count('"voter": true') == len(self.masters))
        self.create_token()
        self.start_gateway()

    def start(self, address: str) -> None:
        home, log = self.directory / address, self.directory / f"{address}.log"
        command = ["env", "SHOAL_RESOURCES=cpus:2;mem:1024;disk:1024", *self.flags] if address == AGENT else []
        if home.exists():
            self.nodes[address] = spawn([*command, SHOAL, "node", "--config", home / "shoal.toml"], log)
            return
        command += [SHOAL, "cluster", *(["join", self.join_tokens[address == AGENT]] if self.join_tokens else ["init"])]
        command += ["--name", "n" + address.rsplit(".", 1)[1], "--bind", address, "--dir", str(home), "--foreground"]
        command += ["--roles", "agent" if address == AGENT else "master", "-o", "json"]
        report = self.directory / f"{address}.json"
        with report.open("wb") as output, log.open("ab") as errors:
            self.nodes[address] = subprocess.Popen(command, stdin=subprocess.DEVNULL, stdout=output, stderr=errors)
        until(f"{address} is set up", lambda: report.read_text().endswith("}\n"))
        self.join_tokens = self.join_tokens or [it["token"] for it in json.loads(report.read_text())["join_tokens"]]

    def admin(self, *arguments: str) -> str:
        command = [SHOAL, "--context", str(self.directory / self.masters[0] / "admin.toml"), "-o", "json", *arguments]
        result = subprocess.run(command, capture_output=True, text=True, check=False)
        check(result.returncode == 0, result.stderr)
        return result.stdout

    def create_token(self) -> None:
        new = self.directory / "new.toml"
        self.admin("token", "create", "batch", "--role", "deployer", "--allow-root", "--context-file", str(new))
        new.replace(self.directory / "batch.toml")

    def start_gateway(self, *flags: str) -> None:
        log = self.directory / "gateway.log"
        log.write_text("")
        command = [SHOAL, "mesos-gateway", "--listen", GATEWAY, "--context", str(self.directory / "batch.toml")]
        self.nodes[GATEWAY] = spawn([*command, "--credentials", write_credentials(self.directory), *flags], log)
        self.until_logged("gateway", "the gateway is listening")

    def until_logged(self, name: str, words: str) -> None:
        until(f"{name} logs {words}", lambda: words in (self.directory / f"{name}.log").read_text())

    def subscriptions(self) -> list[str]:
        """The masters at which the gateway has subscribed, in order."""
        return re.findall(r"subscribed .*https://([\d.]+)", (self.directory / "gateway.log").read_text())

    def until_subscribed(self, count: int) -> None:
        until("the gateway subscribes", lambda: len(self.subscriptions()) >= count, PATIENCE)


def write_credentials(directory: Path) -> str:
    credentials = directory / "credentials.json"
    credentials.touch(0o600)
    credentials.write_text(json.dumps({"credentials": [{"principal": PRINCIPAL, "secret": SECRET}]}))
    return str(credentials)


def running(masters: int, *, authenticates: bool = False) -> contextlib.AbstractContextManager[Cluster]:
    directory = Path(tempfile.mkdtemp(prefix="shoal-libprocess-"))
    flags = []
    if authenticates:
        flags = ["--credentials", write_credentials(directory), "--authenticate", "frameworks"]
        flags += ["--zookeeper-anonymous", "read:/mesos"]
    return started(Cluster(directory, masters, flags))


def secure(masters: int, *variables: str) -> contextlib.AbstractContextManager[SecureCluster]:
    return started(SecureCluster(Path(tempfile.mkdtemp(prefix="shoal-libprocess-")), masters, list(variables)))


C = TypeVar("C", bound=Cluster)


@contextlib.contextmanager
def started(cluster: C) -> Iterator[C]:
    directory = cluster.directory
    try:
        cluster.start_all()
        yield cluster
    except BaseException:
        print(f"the logs are in {directory}", file=sys.stderr)
        raise
    finally:
        cluster.stop()
    shutil.rmtree(directory, ignore_errors=True)


class Framework:
    """A process that prints one JSON object per event."""

    def __init__(self, cluster: Cluster, command: list[str], environment: dict[str, str]) -> None:
        with open(cluster.directory / "frameworks.log", "ab") as log:
            pipe = subprocess.PIPE
            self.process = subprocess.Popen(command, stdin=pipe, stdout=pipe, stderr=log, text=True, env=environment)
        cluster.frameworks.append(self.process)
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


def libmesos(cluster: Cluster, master: str, tasks: int, *credential: str, **variables: str) -> Framework:
    script = Path(__file__).parent / "tests/scheduler.py"
    command = [str(TOOLS / "python/bin/python"), str(script), master, str(tasks), str(cluster.directory / "ran")]
    environment = {"LD_LIBRARY_PATH": str(TOOLS / "python/lib"), "LIBPROCESS_IP": "127.0.0.1"}
    return Framework(cluster, [*command, *credential], environment | variables)


def mesos_go(cluster: Cluster, master: str, *credential: str) -> Framework:
    return Framework(cluster, [str(TOOLS / "framework"), "-logtostderr", master, *credential], {})


def zookeeper_url(cluster: Cluster) -> str:
    return "zk://" + ",".join(f"{address}:2181" for address in cluster.masters) + "/mesos"


def libmesos_failover() -> str:
    """200 tasks run exactly once each, although the driver's master is killed twice."""
    with running(3, authenticates=True) as cluster:
        framework = libmesos(cluster, zookeeper_url(cluster), 200, PRINCIPAL, SECRET)
        master, gaps = framework.expect("registered")["master"], []
        for finished in (50, 120):
            framework.expect("TASK_FINISHED", finished=finished)
            moves = [event for event in framework.seen if "master" in event]
            address = moves[-1]["master"].split("@")[1].split(":")[0]
            cluster.kill(address)
            killed = time.monotonic()
            master = framework.expect("reregistered")["master"]
            gaps.append(f"{time.monotonic() - killed:.1f} s")
            assert address not in master, master
            cluster.start(address)
        check_ran_once(cluster, framework, 200)
        until("the framework is removed", lambda: cluster.state()["completed_frameworks"])
        lost = sum(event["event"] == "TASK_LOST" for event in framework.seen)
        return f"200 tasks ran once each; registered again after {' and '.join(gaps)}; {lost} launches repeated"


def libmesos_authentication() -> str:
    """CRAM-MD5 admits only the right secret."""
    with running(1, authenticates=True) as cluster:
        master = f"{cluster.masters[0]}:5050"
        for credential in ((PRINCIPAL, "wrong"), ("unknown", SECRET)):
            libmesos(cluster, master, 1, *credential).expect("error", message="Master refused authentication")
        assert "is not authenticated" in libmesos(cluster, master, 1).expect("error")["message"]
        assert not (cluster.directory / "ran").exists()
        libmesos(cluster, master, 3, PRINCIPAL, SECRET).expect("TASK_FINISHED", finished=3)
        until("the framework is removed", lambda: cluster.state()["completed_frameworks"])
        assert [it["principal"] for it in cluster.state()["completed_frameworks"]] == [PRINCIPAL]
        return "a wrong secret, an unknown principal and no credential are refused"


def exercise_executor(cluster: Cluster, master: str) -> None:
    framework = mesos_go(cluster, master, PRINCIPAL, SECRET)
    framework.expect("TASK_RUNNING", message="launched")
    framework.send("before")
    framework.expect("message", message="echo before")
    cluster.kill(AGENT)
    cluster.start(AGENT)
    framework.expect("TASK_RUNNING", message="reregistered")
    framework.send("after")
    framework.expect("message", message="echo after")
    framework.send("kill")
    framework.expect("TASK_KILLED", message="by the executor")


def mesos_go_executor() -> str:
    """A scheduler and an executor exchange messages before and after the agent is killed."""
    with running(1, authenticates=True) as cluster:
        exercise_executor(cluster, f"{cluster.masters[0]}:5050")
        return "the executor survived a restart of its agent"


def mesos_go_zookeeper() -> str:
    """The scheduler finds its master through ZooKeeper."""
    with running(3) as cluster:
        mesos_go(cluster, zookeeper_url(cluster)).expect("TASK_RUNNING", message="launched")
        return "a task was launched"


def check_ran_once(cluster: Cluster, framework: Framework, tasks: int) -> None:
    framework.expect("stopped", status="DRIVER_STOPPED")
    ran = (cluster.directory / "ran").read_text().split()
    assert sorted(ran) == sorted(f"task-{number}" for number in range(tasks)), ran


def gateway_failover() -> str:
    """200 tasks run once each, although the gateway's master is killed twice and frozen once."""
    with secure(3) as cluster:
        framework, gaps = libmesos(cluster, GATEWAY, 200, PRINCIPAL, SECRET, FAILOVER_TIMEOUT="0"), []
        for finished, fault in ((30, signal.SIGKILL), (90, signal.SIGKILL), (160, signal.SIGSTOP)):
            framework.expect("TASK_FINISHED", finished=finished)
            masters, began = cluster.subscriptions(), time.monotonic()
            cluster.nodes[masters[-1]].send_signal(fault)
            cluster.until_subscribed(len(masters) + 1)
            gaps.append(f"{time.monotonic() - began:.1f} s")
            if fault == signal.SIGSTOP:
                cluster.nodes[masters[-1]].send_signal(signal.SIGCONT)
            else:
                cluster.kill(masters[-1])
                cluster.start(masters[-1])
        check_ran_once(cluster, framework, 200)
        until("the framework is removed", lambda: '"libmesos"' not in cluster.admin("frameworks"))
        lost = sum(event["event"] == "TASK_LOST" for event in framework.seen)
        return f"200 tasks ran once each; subscribed again after {', '.join(gaps)}; {lost} launches repeated"


def gateway_authentication() -> str:
    """Only the right secret and user pass. A driver learns that its gateway has restarted or stopped."""
    refused = "Master refused authentication"
    with secure(1) as cluster:
        libmesos(cluster, f"{cluster.masters[0]}:5050", 1)
        cluster.until_logged(cluster.masters[0], "shoal mesos-gateway")
        for credential in ((PRINCIPAL, "wrong"), ("unknown", SECRET)):
            libmesos(cluster, GATEWAY, 1, *credential).expect("error", message=refused)
        assert "is not authenticated" in libmesos(cluster, GATEWAY, 1).expect("error")["message"]
        assert not cluster.subscriptions()
        framework = libmesos(cluster, GATEWAY, 0, PRINCIPAL, SECRET)
        framework.expect("registered")
        cluster.kill(GATEWAY)
        cluster.start_gateway()
        framework.send("reconcile")
        assert "restart the framework" in framework.expect("error")["message"]
        framework = libmesos(cluster, GATEWAY, 0, PRINCIPAL, SECRET)
        framework.expect("registered")
        cluster.nodes[GATEWAY].terminate()
        assert "the gateway has stopped" in framework.expect("error")["message"]
        assert cluster.nodes[GATEWAY].wait() == 0
        cluster.start_gateway("--uid", str(os.getuid() + 1))
        libmesos(cluster, GATEWAY, 1, PRINCIPAL, SECRET).expect("error", message=refused)
        cluster.until_logged("gateway", f"the driver runs as uid {os.getuid()}")
        return "wrong and missing credentials and another user are refused; drivers abort when the gateway restarts"


def gateway_token() -> str:
    """A framework survives the replacement of its token, and aborts if there is none."""
    rejected = "the masters reject the gateway's token"
    with secure(1) as cluster:
        framework = libmesos(cluster, GATEWAY, 60, PRINCIPAL, SECRET)
        framework.expect("TASK_FINISHED", finished=5)
        cluster.admin("token", "revoke", "batch")
        cluster.until_logged("gateway", "cannot subscribe")
        assert rejected in libmesos(cluster, GATEWAY, 1, PRINCIPAL, SECRET).expect("error")["message"]
        cluster.create_token()
        check_ran_once(cluster, framework, 60)
        framework = libmesos(cluster, GATEWAY, 0, PRINCIPAL, SECRET)
        framework.expect("registered")
        cluster.admin("token", "revoke", "batch")
        assert rejected in framework.expect("error")["message"]
        return "60 tasks ran once each across a new token; a revoked token aborts new and running drivers"


def gateway_executor() -> str:
    """A v0 executor runs in a secure cluster only while its agent requires no executor tokens."""
    with secure(1, "SHOAL_LIBPROCESS=true", "SHOAL_REQUIRE_EXECUTOR_TOKENS=false") as cluster:
        exercise_executor(cluster, GATEWAY)
        cluster.kill(AGENT)
        cluster.flags.pop()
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
