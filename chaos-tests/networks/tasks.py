"""Defines the test's services, and acts from inside their tasks without the help of a master."""

import contextlib
import ctypes
import json
import os
import socket
from pathlib import Path

from echo import PORT
from hosts import Cluster, run
from testbed import CheckError, check, until

PATIENCE_SECONDS = 30


def service(cluster: Cluster, name: str, host: str, keys: str) -> str:
    """A service on the matching hosts. Its instance 0 calls itself `NAME-0`."""
    return f"""
[service."shop/{name}"]
command = "exec /usr/bin/python3 -S {cluster.directory}/echo.py {name}-$SHOAL_INSTANCE_INDEX"
constraints = ["hostname =~ {host}", "unique hostname"]
{keys}
"""


def apply(cluster: Cluster, *definitions: str) -> None:
    file = cluster.directory / "workloads.toml"
    file.write_text("".join(definitions))
    cluster.shoal("apply", "--wait", file)


class Task:
    """The current process of an instance."""

    def __init__(self, name: str) -> None:
        self.name = name

    def pid(self) -> int:
        return int(run("pgrep", "-nf", f"^/usr/bin/python3 .*echo.py {self.name}$"))

    def run(self, *command: str | Path) -> str:
        return run("nsenter", "--target", str(self.pid()), "--net", "--mount", *command)

    def address(self) -> str:
        return str(json.loads(self.run("ip", "-j", "-4", "address", "show", "eth0"))[0]["addr_info"][0]["local"])

    def resolve(self, name: str) -> list[str]:
        """Asks the C library."""
        return sorted({line.split()[0] for line in self.run("getent", "ahosts", name).splitlines()})

    def open(self, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        """A socket in the task's network namespace."""
        setns = ctypes.CDLL(None).setns
        with open("/proc/thread-self/ns/net") as home, open(f"/proc/{self.pid()}/ns/net") as inside:
            check(setns(inside.fileno(), 0) == 0, f"cannot enter {self.name}")
            try:
                opened = socket.socket(type=kind)
            finally:
                check(setns(home.fileno(), 0) == 0, f"cannot leave {self.name}")
        opened.settimeout(PATIENCE_SECONDS)
        return opened

    def connect(self, name: str, kind: socket.SocketKind = socket.SOCK_STREAM) -> socket.socket:
        connection = self.open(kind)
        connection.connect((self.resolve(name)[0], PORT))
        return connection

    def ask(self, name: str) -> str:
        return ask(self.open(), self.resolve(name)[0])

    def wait_for(self, name: str, answer: str) -> None:
        until(f"{self.name} gets '{answer}' from {name}", lambda: self.ask(name) == answer, 90)


def ask(connection: socket.socket, address: str, port: int = PORT, seconds: float = 5) -> str:
    """The name of the instance that answers, `refused` or `silent`."""
    with connection:
        connection.settimeout(seconds)
        try:
            connection.connect((address, port))
            return connection.recv(64).decode()
        except ConnectionError:
            return "refused"
        except OSError:
            return "silent"


def exchange(flow: socket.socket, payload: bytes = b"") -> bytes:
    """The answer to a datagram, or nothing."""
    flow.settimeout(1)
    with contextlib.suppress(OSError):
        flow.send(payload)
        return flow.recv(65536)
    return b""


def check_echo(connection: socket.socket) -> None:
    """Sends many full segments each way."""
    sent, received = os.urandom(50_000), b""
    connection.sendall(sent)
    while not received.endswith(sent):
        if not (data := connection.recv(65536)):
            raise CheckError("the connection was closed")
        received += data


def expect(actual: object, expected: object, what: str) -> None:
    check(actual == expected, f"{what}: expected {expected!r}, got {actual!r}")
