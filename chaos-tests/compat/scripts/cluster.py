"""Runs a cluster of real `shoal node` processes on private loopback addresses.

A node's name gives its role: `m1` is a master, `a1` is an agent.
"""

import contextlib
import http.client
import json
import random
import shutil
import signal
import subprocess
import tempfile
import time
from collections.abc import Iterator
from pathlib import Path
from typing import Any, TypeVar

from testbed import TIMEOUT_SECONDS, CheckError, check, kill_all_in, spawn, until

C = TypeVar("C", bound="Cluster")

HTTP, AGENT_HTTP, GOSSIP, PEER = 15050, 15051, 17946, 17947
# The gossip key of chaos-tests/testkit/fixture/src/nodes.rs, which starts nodes on recorded directories.
KEY = "c2hvYWwga2V5IG9mIGEgdGVzdCwgMzIgYnl0ZXMgISE=\n"
RESOURCES = "cpus:4;mem:4096;disk:8192;ports:[31000-31099]"


def step(text: str) -> None:
    print(f"{time.strftime('%H:%M:%S')} {text}", flush=True)


class Cluster:
    def __init__(self, directory: Path, binary: Path) -> None:
        self.directory = directory
        # The binary of the command line, and of nodes that are started without another.
        self.binary = binary
        self.nodes: dict[str, subprocess.Popen[bytes]] = {}
        self.network = f"127.{random.randint(100, 250)}.{random.randint(0, 250)}"
        (directory / "key").touch(0o600)
        (directory / "key").write_text(KEY)

    def host(self, name: str) -> str:
        return f"{self.network}.{int(name[1:]) + (0 if name[0] == 'm' else 10)}"

    def masters(self) -> list[str]:
        return sorted(name for name in list(self.nodes) if name[0] == "m")

    def node_flags(self, name: str) -> list[str]:
        host = self.host(name)
        roles = ["--roles=master"] if name[0] == "m" else ["--roles=agent", f"--resources={RESOURCES}"]
        return [
            f"--name={name}",
            f"--data={self.directory / name}",
            f"--http={host}:{HTTP}",
            f"--agent-http={host}:{AGENT_HTTP}",
            f"--gossip={host}:{GOSSIP}",
            f"--peer={host}:{PEER}",
            f"--gossip-key-file={self.directory / 'key'}",
            "--gossip-profile=lan",
            *(f"--join={self.host(seed)}:{GOSSIP}" for seed in ("m1", "m2", "m3")),
            *roles,
        ]

    def client_environment(self) -> dict[str, str]:
        addresses = ",".join(f"{self.host(name)}:{HTTP}" for name in self.masters())
        return {"SHOAL_ADDR": addresses or f"{self.host('m1')}:{HTTP}"}

    def credentials(self) -> dict[str, str]:
        return {}

    def start(self, name: str, *flags: str, binary: Path | None = None) -> None:
        command = [str(binary or self.binary), "node", *self.node_flags(name), *flags]
        self.nodes[name] = spawn(command, self.directory / f"{name}.log", {"PATH": "/usr/bin:/bin"}, self.directory)

    def stop(self, name: str, how: signal.Signals = signal.SIGTERM) -> None:
        """Stops a node. An agent's keeper and tasks keep running."""
        node = self.nodes.pop(name)
        node.send_signal(how)
        node.wait(TIMEOUT_SECONDS)

    def kill_tasks(self, name: str = "") -> None:
        """Kills the keeper and the tasks of a stopped node, or those of all nodes."""
        kill_all_in(self.directory / name)

    def shoal(self, *arguments: str, binary: Path | None = None) -> str:
        """Runs a command against the running masters and returns its standard output."""
        done = subprocess.run(
            [str(binary or self.binary), *arguments],
            cwd=self.directory,
            env=self.client_environment(),
            stdin=subprocess.DEVNULL,
            capture_output=True,
            text=True,
            timeout=2 * TIMEOUT_SECONDS,
            check=False,
        )
        output = (done.stdout + done.stderr).strip()
        check(done.returncode == 0, f"shoal {' '.join(arguments)}: {output}")
        return done.stdout

    def connect(self, master: str | None = None) -> http.client.HTTPConnection:
        return http.client.HTTPConnection(self.host(master or self.masters()[0]), HTTP, timeout=60)

    def call(
        self,
        method: str,
        path: str,
        body: object = None,
        master: str | None = None,
        headers: dict[str, str] | None = None,
    ) -> Any:
        """Calls the API and returns the JSON of a successful response."""
        headers = {"Content-Type": "application/json", **self.credentials(), **(headers or {})}
        try:
            with contextlib.closing(self.connect(master)) as connection:
                text = None if body is None else json.dumps(body)
                connection.request(method, path, text, headers)
                response = connection.getresponse()
                data = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise CheckError(f"{method} {path}: {error}") from error
        check(response.status < 300, f"{method} {path}: {response.status} {data[:500]!r}")
        return json.loads(data) if data else None

    def rows(self, kind: str, query: str = "") -> list[dict[str, Any]]:
        return list(self.call("GET", f"/shoal/v1/{kind}{query}")[kind])

    def until_agent(self, name: str, status: str = "connected", after_epoch: int = -1) -> None:
        until(
            f"agent {name} is {status}",
            lambda: any(
                (row["name"], row["status"]) == (name, status) and row["epoch"] > after_epoch
                for row in self.rows("agents")
            ),
        )

    def until_caught_up(self) -> None:
        """Waits until every running master serves a linearizable read."""
        until(
            "all masters have caught up",
            lambda: all(self.call("GET", "/shoal/v1/agents", master=m) for m in self.masters()),
        )


@contextlib.contextmanager
def running(kind: type[C], binary: Path) -> Iterator[C]:
    """Yields an empty cluster and kills all its processes afterwards. A failure keeps the logs."""
    directory = Path(tempfile.mkdtemp(prefix="shoal-compat-", dir="/tmp"))
    cluster = kind(directory, binary)
    signal.signal(signal.SIGTERM, signal.default_int_handler)
    step(f"data and logs are in {directory}")
    try:
        yield cluster
    finally:
        for name in list(cluster.nodes):
            cluster.stop(name, signal.SIGKILL)
        cluster.kill_tasks()
    shutil.rmtree(directory)
