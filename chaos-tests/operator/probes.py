"""The process table, and requests from any network namespace. Nothing here asks Shoal."""

import contextlib
import ctypes
import os
import socket
import ssl
from collections.abc import Iterable, Mapping
from dataclasses import dataclass, field
from pathlib import Path

from fleet import Machine

CLONE_NEWNET = 0x40000000
TIMEOUT_SECONDS = 3.0
LIBC = ctypes.CDLL(None, use_errno=True)
TLS = ssl.SSLContext(ssl.PROTOCOL_TLS_CLIENT)
TLS.check_hostname, TLS.verify_mode = False, ssl.CERT_NONE


@dataclass(frozen=True)
class Process:
    """A server of `app.c`. `port` is the one on which it listens."""

    key: str
    release: int
    pid: int
    port: int
    machine: Machine = field(compare=False)

    def get(self, path: str) -> str | None:
        return get(self.pid, "127.0.0.1", self.port, path)

    def exists(self) -> bool:
        return bool(read(self.pid, "cmdline"))

    def address(self) -> str:
        """The address from which it would reach its machine."""
        with contextlib.suppress(OSError), open_socket(self.pid, socket.SOCK_DGRAM) as probe:
            probe.connect((self.machine.address, 9))
            return str(probe.getsockname()[0])
        return self.machine.address


def read(pid: int | str, name: str) -> str:
    try:
        return Path(f"/proc/{pid}/{name}").read_text(errors="replace")
    except OSError:
        return ""


def pid_namespace(pid: int) -> str:
    try:
        return os.readlink(f"/proc/{pid}/ns/pid")
    except OSError:
        return ""


def processes(machines: Iterable[Machine]) -> list[Process]:
    by_namespace = {pid_namespace(it.init) or it.name: it for it in machines if it.is_on}
    found = []
    for pid in (int(it) for it in os.listdir("/proc") if it.isdigit()):
        words = read(pid, "cmdline").split("\0")
        if not words[0].endswith("/app") or words[1] != "serve":
            continue
        # A container has its own PID namespace, and its keeper has the machine's.
        ancestor, machine = pid, None
        while ancestor and not (machine := by_namespace.get(pid_namespace(ancestor))):
            ancestor = int((read(ancestor, "stat").rpartition(")")[2].split() or ["", "0"])[1])
        variables = dict(it.partition("=")[::2] for it in read(pid, "environ").split("\0"))
        if machine and (port := variables.get("LISTEN") or variables.get("PORT_HTTP")):
            found.append(Process(words[2], int(words[3]), pid, int(port), machine))
    return found


def listening_ports(machine: Machine) -> set[int]:
    rows = [it.split() for name in ("tcp", "tcp6") for it in read(machine.init, f"net/{name}").splitlines()[1:]]
    return {int(it[1].rpartition(":")[2], 16) for it in rows if it[3] == "0A"}


def open_socket(pid: int, kind: int = socket.SOCK_STREAM) -> socket.socket:
    """A socket in the network namespace of a process. The calling thread returns to its own."""
    with open("/proc/thread-self/ns/net") as own, open(f"/proc/{pid}/ns/net") as other:
        if LIBC.setns(other.fileno(), CLONE_NEWNET):
            raise OSError(ctypes.get_errno(), "setns")
        try:
            return socket.socket(socket.AF_INET, kind)
        finally:
            LIBC.setns(own.fileno(), CLONE_NEWNET)


def datagram(pid: int, address: str, port: int) -> str | None:
    with contextlib.suppress(OSError), open_socket(pid, socket.SOCK_DGRAM) as client:
        client.settimeout(TIMEOUT_SECONDS)
        client.sendto(b"?", (address, port))
        return client.recv(256).decode()
    return None


def get(
    pid: int,
    address: str,
    port: int,
    path: str = "/",
    headers: Mapping[str, str] | None = None,
    source: str = "",
    seconds: float = TIMEOUT_SECONDS,
) -> str | None:
    """The body of a response with status 200, to a client in the network namespace of `pid`. Port 443 gets TLS."""
    headers = {"Host": address, "Connection": "close", **(headers or {})}
    request = f"GET {path} HTTP/1.1\r\n" + "".join(f"{name}: {value}\r\n" for name, value in headers.items()) + "\r\n"
    try:
        with contextlib.ExitStack() as stack:
            connection = stack.enter_context(open_socket(pid))
            connection.settimeout(seconds)
            connection.bind((source, 0))
            connection.connect((address, port))
            if port == 443:
                connection = stack.enter_context(TLS.wrap_socket(connection, server_hostname=headers["Host"].partition(":")[0]))
            connection.sendall(request.encode())
            response = b"".join(iter(lambda: connection.recv(65536), b"")).decode(errors="replace")
    except OSError:
        return None
    head, _, body = response.partition("\r\n\r\n")
    is_whole = f"content-length: {len(body)}" in head.lower().split("\r\n")
    return body if head.startswith("HTTP/1.1 200") and is_whole else None
