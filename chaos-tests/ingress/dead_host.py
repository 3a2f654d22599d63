#!/usr/bin/env python3
"""Connections survive the loss of the masters, and are reset when their instance's host loses power. Needs root.

Usage: dead_host.py BINARY
"""

import select
import socket
import sys
import tempfile
from pathlib import Path

from hosts import Cluster, isolate
from testbed import check, step, until

# Longer than the detection of an unreachable host.
QUIET_SECONDS = 35
RESET_SECONDS = 60
PATHS = {
    8001: "a published port",
    8002: "a published port on a private network",
    8003: "a service address",
    8004: "a service address, from an IPv6 socket",
}

# Echoes. With an argument, it relays to the service `private` instead, and passes an error on as a reset.
PROGRAM = """
import os, select, socket, socketserver, struct, sys

class Handler(socketserver.BaseRequestHandler):
    def handle(self):
        near = far = self.request
        try:
            if sys.argv[1:]:
                far = socket.create_connection((sys.argv[1].format(socket.gethostbyname("private")), 7000))
            while data := (ready := select.select([near, far], [], [])[0][0]).recv(100):
                (far if ready is near else near).sendall(data)
        except OSError:
            near.setsockopt(socket.SOL_SOCKET, socket.SO_LINGER, struct.pack("ii", 1, 0))
            near.close()

socketserver.ThreadingTCPServer(("", int(os.environ.get("LISTEN") or os.environ["PORT_ECHO"])), Handler).serve_forever()
"""


def deploy(cluster: Cluster) -> None:
    """The servers run on host3, and their clients on host2."""
    program = cluster.directory / "echo.py"
    program.write_text(PROGRAM)
    services = [("plain", 3, ""), ("private", 3, ""), ("four", 2, "{}"), ("six", 2, "::ffff:{}")]
    text = ""
    for port, (name, host, argument) in zip(PATHS, services, strict=True):
        text += f"""
            [service.{name}]
            command = "exec /usr/bin/python3 {program} {argument}"
            constraints = ["hostname == host{host}"]
            update.watch = "1s"
            ports.echo.publish = {port}
        """
        if name != "plain":
            text += 'private_network = "default"\nports.echo.container = 7000\nenv.LISTEN = "7000"\n'
    cluster.apply(text, "--wait")


def echoes(connection: socket.socket) -> bool:
    connection.sendall(b"x")
    return connection.recv(1) == b"x"


def connect(address: str, port: int) -> socket.socket:
    def attempt() -> list[socket.socket]:
        connection = socket.create_connection((address, port), RESET_SECONDS)
        return [connection] if echoes(connection) else []

    return until(f"{PATHS[port]} answers", attempt, 60, tolerate=(OSError,))[0]


def ending(connection: socket.socket) -> str:
    try:
        return f"received {connection.recv(1)!r}"
    except ConnectionResetError:
        return "reset"
    except TimeoutError:
        return "still open"


def main() -> None:
    isolate()
    with (
        tempfile.TemporaryDirectory() as directory,
        Cluster(Path(sys.argv[1]), Path(directory), master_roles="master") as cluster,
    ):
        master, near, far = cluster.hosts
        deploy(cluster)
        idle = {f"idle on {path}": connect(near.address, port) for port, path in PATHS.items()}
        sending = {f"sending to {path}": connect(near.address, port) for port, path in PATHS.items()}
        connections = idle | sending

        step("losing the master and the server's agent process resets nothing")
        master.power_off()
        far.stop_node()
        ended = select.select(list(connections.values()), [], [], QUIET_SECONDS)[0]
        for name, connection in connections.items():
            check(connection not in ended and echoes(connection), f"{name}: the connection has ended")

        step("losing the server's host resets all connections")
        far.power_off()
        for connection in sending.values():
            connection.sendall(b"x")
        for name, connection in connections.items():
            result = ending(connection)
            check(result == "reset", f"{name}: {result}")
            step(f"{name}: reset")


if __name__ == "__main__":
    main()
