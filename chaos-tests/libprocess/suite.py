"""Starts clusters and checks the real v0 drivers against them. `run` installs the drivers and calls this.

Usage: suite.py SHOAL_BINARY TOOLS [TEST]...
"""

import contextlib
import http.client
import json
import queue
import shutil
import subprocess
import sys
import tempfile
import threading
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any

from testbed import CheckError, check, kill_all_in, spawn, until

SHOAL, TOOLS = sys.argv[1], Path(sys.argv[2])
PATIENCE = 120
AGENT = "127.0.30.9"
PRINCIPAL, SECRET = "batch", "correct horse"


class Cluster:
    """Masters and one agent, each on its own loopback address."""

    def __init__(self, directory: Path, masters: int, flags: list[str]) -> None:
        self.directory, self.flags = directory, flags
        self.masters = [f"127.0.30.{number + 1}" for number in range(masters)]
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.frameworks: list[subprocess.Popen[str]] = []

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


@contextlib.contextmanager
def running(masters: int, *, authenticates: bool = False) -> Iterator[Cluster]:
    directory = Path(tempfile.mkdtemp(prefix="shoal-libprocess-"))
    flags = []
    if authenticates:
        credentials = directory / "credentials.json"
        credentials.touch(0o600)
        credentials.write_text(json.dumps({"credentials": [{"principal": PRINCIPAL, "secret": SECRET}]}))
        flags = ["--credentials", str(credentials), "--authenticate", "frameworks"]
        flags += ["--zookeeper-anonymous", "read:/mesos"]
    cluster = Cluster(directory, masters, flags)
    try:
        for address in [*cluster.masters, AGENT]:
            cluster.start(address)
        until("the agent registers", lambda: cluster.state()["activated_slaves"])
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


def libmesos(cluster: Cluster, master: str, tasks: int, *credential: str) -> Framework:
    script = Path(__file__).parent / "tests/scheduler.py"
    command = [str(TOOLS / "python/bin/python"), str(script), master, str(tasks), str(cluster.directory / "ran")]
    environment = {"LD_LIBRARY_PATH": str(TOOLS / "python/lib"), "LIBPROCESS_IP": "127.0.0.1"}
    return Framework(cluster, [*command, *credential], environment)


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
        framework.expect("stopped", status="DRIVER_STOPPED")
        ran = (cluster.directory / "ran").read_text().split()
        assert sorted(ran) == sorted(f"task-{number}" for number in range(200)), ran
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


def mesos_go_executor() -> str:
    """A scheduler and an executor exchange messages before and after the agent is killed."""
    with running(1, authenticates=True) as cluster:
        framework = mesos_go(cluster, f"{cluster.masters[0]}:5050", PRINCIPAL, SECRET)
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
        return "the executor survived a restart of its agent"


def mesos_go_zookeeper() -> str:
    """The scheduler finds its master through ZooKeeper."""
    with running(3) as cluster:
        mesos_go(cluster, zookeeper_url(cluster)).expect("TASK_RUNNING", message="launched")
        return "a task was launched"


def main() -> None:
    suite = (libmesos_authentication, mesos_go_executor, mesos_go_zookeeper, libmesos_failover)
    tests = {test.__name__: test for test in suite}
    for name in sys.argv[3:] or tests:
        print(f"ok {name}: {tests[name]()}", flush=True)


if __name__ == "__main__":
    main()
