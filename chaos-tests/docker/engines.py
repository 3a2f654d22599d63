"""Docker and Shoal behind one interface, each on a host of its own."""

import contextlib
import http.client
import json
import os
import socket
import subprocess
import urllib.parse
import uuid
from collections.abc import Iterator
from pathlib import Path
from typing import Protocol

from hosts import Cluster, Host, Lan, run
from projects import Project
from testbed import CheckError, check, until


class Engine(Protocol):
    host: Host

    def start(self) -> None: ...
    def up(self, project: Project) -> str: ...
    def restart(self, project: Project) -> str: ...
    def down(self, project: Project) -> str: ...


class Docker:
    def __init__(self, directory: Path) -> None:
        self.directory, self.socket = directory, directory / "socket"
        self.cgroup = f"differential-{uuid.uuid4()}"
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(directory), "DOCKER_HOST": f"unix://{self.socket}"}
        settings = {
            "hosts": [f"unix://{self.socket}"],
            "data-root": str(directory / "data"),
            "deprecated-key-path": str(directory / "key.json"),
            "cgroup-parent": f"/{self.cgroup}",
            "default-address-pools": [{"base": "10.128.0.0/12", "size": 24}],
        }
        (directory / "daemon.json").write_text(json.dumps(settings))
        Lan().create()
        self.host = Host(Path("dockerd"), directory, 1, self.environment, Lan())

    def request(self, path: str, body: bytes | None = None) -> bytes:
        with contextlib.closing(http.client.HTTPConnection("docker")) as connection:
            try:
                connection.sock = socket.socket(socket.AF_UNIX)
                connection.sock.connect(str(self.socket))
                connection.request("POST" if body else "GET", path, body)
                response = connection.getresponse()
            except OSError as error:
                raise CheckError(f"{error}: {self.host.log.read_text()[-500:]}") from error
            check(response.status == 200, f"{path}: {response.status}")
            return response.read()

    def start(self) -> None:
        self.host.start_node(["--config-file", self.directory / "daemon.json"])
        until("Docker answers", lambda: self.request("/_ping"), pause=1)

    def running(self, project: Project) -> list[str]:
        """The services of the containers that run or are about to restart."""
        filters = urllib.parse.quote(json.dumps({"label": [f"com.docker.compose.project={project.name}"]}))
        containers = json.loads(self.request(f"/containers/json?filters={filters}"))
        return sorted(container["Labels"]["com.docker.compose.service"] for container in containers)

    def compose(self, project: Project, *arguments: str) -> str:
        return run("docker-compose", *arguments, env=self.environment, cwd=project.directory)

    def up(self, project: Project) -> str:
        return self.compose(project, "up", "--detach", "--pull=never", "--remove-orphans")

    def restart(self, project: Project) -> str:
        return self.compose(project, "restart", project.app)

    def down(self, project: Project) -> str:
        return self.compose(project, "down")


class Shoal:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.host = cluster, cluster.hosts[0]

    def start(self) -> None:
        before = len(self.host.log.read_text())
        self.host.start_node()
        until("the agent is back", lambda: "session with a master is open" in self.host.log.read_text()[before:])

    def command(self, project: Project, *arguments: str) -> str:
        """Returns the output with its warnings."""
        line = ["sh", "-c", 'exec "$@" 2>&1', "sh", str(self.cluster.binary), *arguments, "--wait", "--timeout=120"]
        return run(*line, env=self.cluster.environment, cwd=project.directory)

    def up(self, project: Project) -> str:
        # Docker starts a renamed service on new anonymous volumes without asking.
        service = "db" if "sidecar" in project.shape else "new-app"
        consent = [f"--accept=volume_replaced:/{project.name}/{service}"] if project.app == "new_app" else []
        return self.command(project, "apply", "--remove-orphans", *consent, "compose.yaml")

    def restart(self, project: Project) -> str:
        service = "db" if "sidecar" in project.shape else project.app.replace("_", "-")
        return self.command(project, "restart", f"{project.name}/{service}")

    def down(self, project: Project) -> str:
        return self.command(project, "stop", project.name)


@contextlib.contextmanager
def docker(directory: Path, images: Path) -> Iterator[Docker]:
    engine = Docker(directory)
    try:
        engine.start()
        for archive in images.iterdir():
            engine.request("/images/load", archive.read_bytes())
        yield engine
    finally:
        engine.host.power_off()
        run("ip", "link", "delete", "lan")
        groups = ["/sys/fs/cgroup", "-depth", "-type", "d", "-path", f"*/{engine.cgroup}*"]
        subprocess.run(["find", *groups, "-delete"], capture_output=True, check=False)


@contextlib.contextmanager
def shoal(binary: Path, directory: Path, images: Path) -> Iterator[Shoal]:
    settings = {
        "docker_registry": str(images),
        "resources": "cpus:100;mem:100000",
        "allow_privileged": "true",
        "allowed_devices": "/dev/zero",
    }
    with Cluster(binary, directory, agents=0, settings=settings) as cluster:
        yield Shoal(cluster)
