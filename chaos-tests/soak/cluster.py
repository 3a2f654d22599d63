"""The secure development cluster under test, and its API."""

import http.client
import json
import os
import ssl
import subprocess
import time
import tomllib
from pathlib import Path
from typing import Any

from testbed import start_dev

MASTERS = ["master1", "master2", "master3"]
AGENTS = [f"agent{number}" for number in range(1, 7)]
SITE = "site-1"
SITE_AGENTS = [f"{SITE}-{letter}" for letter in "abc"]
NODES = MASTERS + AGENTS + SITE_AGENTS
RESOURCES = "cpus:4;mem:4096;disk:8192;ports:[20000-29999]"
# These nodes get every fault but `kill`, so their memory and descriptors can be compared over the whole run.
NEVER_KILLED = [MASTERS[0], AGENTS[0], SITE_AGENTS[0]]


class ApiError(Exception):
    """A request got no answer, or another status than 200."""


class Cluster:
    def __init__(self, shoal: Path, directory: Path) -> None:
        self.shoal = shoal
        self.data = directory / "data"
        self.log = directory / "dev.log"
        context = self.data / "admin.toml"
        self.environment = os.environ | {"XDG_CONFIG_HOME": str(directory), "XDG_CACHE_HOME": str(directory)}
        flags = f"--tls --zookeeper --masters {len(MASTERS)} --agents {len(AGENTS)} --sites 1"
        environment = self.environment | {"SHOAL_ZOOKEEPER_ANONYMOUS": "write:/soak"}
        self.dev = start_dev(shoal, [*flags.split(), "--resources", RESOURCES, "--data", self.data], self.log, environment)
        self.environment["SHOAL_CONTEXT"] = str(context)
        settings = tomllib.loads(context.read_text())
        self.masters: list[str] = [address.removeprefix("https://") for address in settings["addresses"]]
        self._tls = ssl.create_default_context(cadata=settings["ca"])
        self._headers = {"Authorization": f"Bearer {settings['token']}", "Content-Type": "application/json"}

    def run(self, *arguments: str | Path) -> subprocess.CompletedProcess[str]:
        command = [self.shoal, *arguments]
        return subprocess.run(command, env=self.environment, capture_output=True, text=True, timeout=180)

    def send(self, master: str, path: str, body: object = None) -> bytes:
        """Sends one request to one master: a GET if it has no body."""
        connection = http.client.HTTPSConnection(master, timeout=3, context=self._tls)
        try:
            if body is None:
                connection.request("GET", f"/shoal/v1/{path}", headers=self._headers)
            else:
                connection.request("POST", f"/shoal/v1/{path}", json.dumps(body), self._headers)
            response = connection.getresponse()
            content = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise ApiError(f"{path}: {error!r}") from error
        finally:
            connection.close()
        if response.status != 200:
            raise ApiError(f"{path}: {response.status} {content.decode(errors='replace').strip()}")
        return content

    def get(self, path: str, patience: float = 20) -> Any:
        """Asks the masters in turn until one answers."""
        deadline = time.monotonic() + patience
        while True:
            for master in self.masters:
                try:
                    return json.loads(self.send(master, path))
                except ApiError:
                    if time.monotonic() > deadline:
                        raise
            time.sleep(0.25)

    def starts(self, node: str) -> list[int]:
        """The pid of each start of a node."""
        lines = (line.split() for line in self.log.read_text().splitlines())
        return [int(words[3]) for words in lines if words[:3] == ["node", node, "pid"]]

    def stop(self) -> int:
        self.dev.terminate()
        try:
            return self.dev.wait(60)
        except subprocess.TimeoutExpired:
            self.dev.kill()
            return self.dev.wait()
