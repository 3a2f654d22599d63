"""Starts and breaks the servers under test: a Shoal cluster or a ZooKeeper ensemble."""

import os
import socket
import ssl
import subprocess
import tempfile
from abc import ABC, abstractmethod
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path
from typing import Self

from hosts import DevCluster
from testbed import until

SHOAL = os.environ["TEST_SHOAL"]
# ZooKeeper's super user, with the password `test`.
SUPER_DIGEST = "super:D/InIHSb7yEEbrWz8b9l71RjZJU="
JAVA_FLAGS = ["-Xmx128m", "-XX:+UseSerialGC", "-XX:TieredStopAtLevel=1", "-XX:-UsePerfData"]
# All ZooKeeper servers dial from 127.0.0.1, so nftables distinguishes them by their group id.
FIRST_GROUP = 50_000
JARS = "/usr/share/java/zookeeper.jar:/usr/share/java/slf4j-nop.jar"


def dial(address: str) -> socket.socket:
    host, port = address.split(":")
    return socket.create_connection((host, int(port)), timeout=15)


def word(address: str, command: str, tls: ssl.SSLContext | None = None) -> str:
    """The answer to a four-letter word, or an empty string."""
    try:
        with dial(address) as plain, tls.wrap_socket(plain, server_hostname=address.split(":")[0]) if tls else plain as link:
            link.sendall(command.encode())
            return link.makefile().read()
    except OSError:
        return ""


class Servers(ABC):
    def __init__(self, size: int, port: int) -> None:
        self.directory = Path(tempfile.mkdtemp(dir=os.environ["TEST_DIR"]))
        self.addresses = [f"127.0.0.{index + 1}:{port}" for index in range(size)]
        self.hosts = ",".join(self.addresses)
        self._tls: ssl.SSLContext | None = None

    @abstractmethod
    def kill(self, index: int) -> None: ...

    @abstractmethod
    def start(self, index: int) -> None: ...

    @abstractmethod
    def _drop_rules(self, index: int) -> str: ...

    @abstractmethod
    def __exit__(self, *_: object) -> None: ...

    def __enter__(self) -> Self:
        return self

    def wait(self) -> None:
        until("every server", lambda: all("Mode: " in word(address, "srvr", self._tls) for address in self.addresses))

    def leader(self) -> int:
        def leaders() -> list[int]:
            return [index for index, it in enumerate(self.addresses) if "Mode: leader" in word(it, "srvr", self._tls)]

        return until("a leader", leaders)[0]

    @contextmanager
    def leader_killed(self) -> Iterator[None]:
        index = self.leader()
        self.kill(index)
        try:
            yield
        finally:
            self.start(index)
            self.wait()

    @contextmanager
    def cut_off(self, index: int) -> Iterator[None]:
        """Drops all of a server's traffic, except on its client port."""
        port = self.addresses[index].split(":")[1]
        rules = f"tcp dport {port} accept; tcp sport {port} accept; {self._drop_rules(index)}"
        table = f"table ip cut {{ chain output {{ type filter hook output priority 0; {rules} }}; }}"
        subprocess.run(["nft", table], check=True)
        try:
            yield
        finally:
            subprocess.run(["nft", "delete table ip cut"], check=True)
            self.wait()


class ZooKeeper(Servers):
    """The main class runs without `zkServer.sh`, which would enable JMX."""

    def __init__(self, size: int, port: int, java_flags: list[str] = JAVA_FLAGS) -> None:
        super().__init__(size, port)
        self._java_flags = java_flags
        self._processes: dict[int, subprocess.Popen[bytes]] = {}
        peers = [f"server.{it + 1}=127.0.0.{it + 1}:{port + 700}:{port + 1700}" for it in range(size) if size > 1]
        for index in range(size):
            data = self.directory / str(index)
            data.mkdir()
            (data / "myid").write_text(str(index + 1))
            settings = f"""tickTime=2000 initLimit=10 syncLimit=2 dataDir={data} forceSync=no admin.enableServer=false
                clientPort={port} clientPortAddress=127.0.0.{index + 1} 4lw.commands.whitelist=*"""
            (data / "zoo.cfg").write_text("\n".join(settings.split() + peers))
            self.start(index)
        self.wait()

    def start(self, index: int) -> None:
        properties = ["extendedTypesEnabled=true", f"DigestAuthenticationProvider.superDigest={SUPER_DIGEST}"]
        command = ["java", *self._java_flags, *(f"-Dzookeeper.{it}" for it in properties), "-cp", JARS]
        command += ["org.apache.zookeeper.server.quorum.QuorumPeerMain", f"{self.directory}/{index}/zoo.cfg"]
        self._processes[index] = subprocess.Popen(command, group=FIRST_GROUP + index)

    def _drop_rules(self, index: int) -> str:
        return f"meta skgid {FIRST_GROUP + index} drop;"

    def kill(self, index: int) -> None:
        self._processes[index].kill()
        self._processes[index].wait()

    def __exit__(self, *_: object) -> None:
        for index in self._processes:
            self.kill(index)


class Shoal(DevCluster, Servers):
    def __init__(self, size: int, *flags: str, **settings: str) -> None:
        """`settings` are keys of the nodes' configuration."""
        Servers.__init__(self, size, 2181)
        flags = ("--zookeeper", f"--masters={size}", "--agents=2", *flags)
        DevCluster.__init__(self, Path(SHOAL), self.directory, *flags, settings=settings)
        if settings.get("zookeeper_tls"):
            self._tls = self.tls()

    def kill(self, index: int) -> None:
        self.kill_node(f"master{index + 1}")

    def start(self, index: int) -> None:
        self.start_node(f"master{index + 1}")

    def _drop_rules(self, index: int) -> str:
        host = self.addresses[index].split(":")[0]
        return f"ip saddr {host} drop; ip daddr {host} drop;"


def under_test() -> Servers:
    return Shoal(3) if SHOAL else ZooKeeper(3, 2181)
