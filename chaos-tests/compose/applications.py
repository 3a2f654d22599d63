"""Deploys the Compose projects in `projects` on three secure hosts, each with a pipeline's token.

After an edit, a rename, drains and a reboot, real clients must find all that they have stored.
"""

import http.client
import os
import re
import shutil
import socket
import sys
import tempfile
import time
import urllib.parse
import urllib.request
import xmlrpc.client
from abc import ABC, abstractmethod
from collections.abc import Callable
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path
from typing import Any

from application_images import ETCD, MARIADB, MOSQUITTO, wordpress
from hosts import Cluster, isolate, run
from images import library_path, save
from testbed import CheckError, check, until
from truth import Truth


class Application(ABC):
    name: str
    ports: str
    # The old and the new name of a service with data.
    renamed: tuple[str, str]
    rename_flags: tuple[str, ...] = ()

    def __init__(self, cluster: Cluster, packages: Path) -> None:
        self.cluster, self.packages = cluster, packages
        self.address = cluster.hosts[0].address
        self.directory, self.context = cluster.directory / self.name, cluster.directory / f"{self.name}.toml"
        self.stored: set[str] = set()
        shutil.copytree(Path(__file__).with_name("projects") / self.name, self.directory)
        grants = f"--role deployer --prefix /{self.name} --allow-container-root --publish-ports {self.ports}"
        cluster.shoal("token", "create", f"ci-{self.name}", *grants.split(), "--context-file", self.context)

    @abstractmethod
    def write(self, word: str) -> None: ...

    @abstractmethod
    def read(self) -> set[str]: ...

    @abstractmethod
    def edit(self) -> None: ...

    def pipeline(self, *arguments: str) -> str:
        return self.cluster.shoal("--context", self.context, *arguments, "--wait", "--timeout=170", cwd=self.directory)

    def apply(self, *flags: str) -> str:
        return self.pipeline("apply", *flags, "compose.yaml")

    def deploy(self) -> None:
        self.apply()

    def replace(self, file: str, old: str, new: str) -> None:
        text, count = re.subn(rf"\b{old}\b", new, (self.directory / file).read_text())
        check(count, f"{file} does not contain {old}")
        (self.directory / file).write_text(text)

    def rename(self) -> None:
        self.replace("compose.yaml", *self.renamed)
        try:
            self.apply(*self.rename_flags)
        except CheckError as error:
            check("--remove-orphans" in str(error), str(error))
        else:
            raise CheckError(f"{self.name}: two services were allowed to share a volume")
        self.apply("--remove-orphans", *self.rename_flags)
        check(f"/{self.name}/{self.renamed[0]}" not in self.cluster.shoal("services").split(), "the orphan remains")

    def reapply(self) -> None:
        output = self.apply()
        check(set(re.findall(r"^/\S+ (.*)", output, re.MULTILINE)) == {"is unchanged"}, output)

    def verify(self, step: str) -> None:
        """Each write is idempotent, so it can be repeated until the application is back."""

        def exchange() -> set[str]:
            self.write(step)
            return self.read()

        self.stored.add(step)
        found = until(f"{self.name} answers after {step}", exchange, pause=1)
        check(found == self.stored, f"{self.name} has {found} after {step}, and not {self.stored}")

    def client(self, program: str, *arguments: str) -> str:
        return run(self.packages / "usr/bin" / program, *arguments, env=os.environ | library_path(self.packages))


class Blog(Application):
    """An upload is a row in MariaDB and a file in WordPress's volume."""

    name, ports, renamed = "blog", "8080", ("db", "database")

    def request(self, path: str, body: str | None = None) -> tuple[str, http.client.HTTPMessage]:
        url = f"http://{self.address}:8080{path}"
        try:
            with urllib.request.urlopen(url, body.encode() if body else None) as response:
                return response.read().decode(), response.headers
        except (OSError, http.client.HTTPException) as error:
            raise CheckError(f"{url}: {error!r}") from error

    def call(self, method: str, argument: dict[str, Any]) -> Any:
        answer, _ = self.request("/xmlrpc.php", xmlrpc.client.dumps((0, "admin", "example", argument), method))
        check(answer.startswith("<?xml"), answer[:500])
        return xmlrpc.client.loads(answer)[0][0]

    def deploy(self) -> None:
        self.apply()
        until("WordPress offers its installation", lambda: self.request("/wp-admin/install.php"), pause=1)
        form = "user_name=admin&admin_password=example&admin_password2=example&admin_email=admin@example.test"
        page, headers = self.request("/wp-admin/install.php?step=2", form)
        check("Success!" in page and "X-Powered-By" in headers, page)

    def write(self, word: str) -> None:
        self.call("wp.uploadFile", {"name": f"{word}.txt", "type": "text/plain", "bits": word.encode()})

    def read(self) -> set[str]:
        uploads = self.call("wp.getMediaLibrary", {"number": 100})
        return {self.request(urllib.parse.urlparse(upload["link"]).path)[0] for upload in uploads}

    def edit(self) -> None:
        self.replace("compose.yaml", "UTC", "Europe/Paris")
        self.replace("uploads.ini", "On", "Off")
        self.apply()
        until("the edit has arrived", lambda: "X-Powered-By" not in self.request("/wp-login.php")[1], pause=1)


class Broker(Application):
    name, ports, renamed = "broker", "1883-1884", ("mqtt", "messages")
    # The rename leaves the anonymous volume of /mosquitto/log behind.
    rename_flags = ("--accept", "volume_replaced:/broker/messages")
    port = "1883"

    def write(self, word: str) -> None:
        self.client("mosquitto_pub", "-h", self.address, "-p", self.port, "-q", "1", "-r", "-t", word, "-m", word)

    def read(self) -> set[str]:
        limits = ["-C", str(len(self.stored)), "-W", "10"]
        return set(self.client("mosquitto_sub", "-h", self.address, "-p", self.port, "-t", "#", *limits).split())

    def edit(self) -> None:
        self.port = "1884"
        self.replace("config/mosquitto.conf", "1883", self.port)
        self.apply()


class Store(Application):
    name, ports, renamed = "store", "2381-2383", ("etcd3", "third")

    def etcdctl(self, member: int, *arguments: str) -> str:
        return self.client("etcdctl", f"--endpoints={self.address}:238{member}", *arguments)

    def write(self, word: str) -> None:
        self.etcdctl(1, "put", f"/{word}", word)

    def read(self) -> set[str]:
        """The values that all three members have."""
        answers = [self.etcdctl(member, "get", "--prefix", "/", "--print-value-only") for member in (1, 2, 3)]
        return set.intersection(*(set(answer.split()) for answer in answers))

    def edit(self) -> None:
        self.replace("compose.yaml", "10000", "5000")
        check("is unchanged" not in self.apply(), "the edit has not reached every member")


def exercise(cluster: Cluster, truth: Truth, applications: list[Application]) -> None:
    began = time.monotonic()

    def step(name: str, action: Callable[[Application], None] = lambda _: None) -> None:
        with ThreadPoolExecutor() as pool:
            list(pool.map(action, applications))
            list(pool.map(lambda application: application.verify(name), applications))
        print(f"== {name}: all data is present after {time.monotonic() - began:.0f} s")

    step("deploy", lambda application: application.deploy())
    for it in applications:
        services = [name for name in cluster.shoal("services").split() if name.startswith(f"/{it.name}/")]
        truth.client(it.read, *services, f"/{it.name}/{it.renamed[1]}", *(host.name for host in cluster.hosts))
    step("edit", lambda application: application.edit())
    step("rename", Application.rename)
    for host in cluster.hosts:
        cluster.shoal("drain", "--wait", "--move-volumes", host.name)
        step(f"drain-{host.name}")
        cluster.shoal("undrain", host.name)
    for host in cluster.hosts:
        host.power_off()
    for host in cluster.hosts:
        host.power_on()
        host.start_node()
    step("reboot")
    truth.repaired()
    step("reapply", Application.reapply)
    until("the cluster is healthy", lambda: "No problems" in cluster.shoal("status"), pause=1)
    print(f"{cluster.shoal('volumes')}passed")


def main() -> None:
    isolate()
    socket.setdefaulttimeout(120)
    with tempfile.TemporaryDirectory() as registry, tempfile.TemporaryDirectory() as scratch:
        packages, binary, directory = (Path(path).resolve() for path in [*sys.argv, scratch][1:4])
        for image in (wordpress(packages), MARIADB, MOSQUITTO, ETCD):
            save(image, Path(registry, f"{image.tag}.tar"), packages)
        settings = {"docker_registry": registry}
        with Cluster(binary, directory, masters=3, agents=0, settings=settings) as cluster, Truth(cluster) as truth:
            exercise(cluster, truth, [Blog(cluster, packages), Broker(cluster, packages), Store(cluster, packages)])


if __name__ == "__main__":
    main()
