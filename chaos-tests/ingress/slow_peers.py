"""The ingress keeps slow clients and instances, also without masters, and resets connections to a dead host.

Usage: slow_peers.py SHOAL. Needs root.
"""

import contextlib
import http.client
import shutil
import socket
import sys
import time
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from hosts import Cluster, isolate
from testbed import check, request, step, until, workspace

HOST = {"Host": "app.test"}
LARGE = 16 << 20


def connect(address: str) -> http.client.HTTPConnection:
    return http.client.HTTPConnection(address, timeout=100)


def download(address: str) -> None:
    connection = connect(address)
    connection.request("GET", "/large", headers=HOST)
    response, received = connection.getresponse(), 0
    for _ in range(90):
        received += len(response.read(4000))
        time.sleep(1)
    check(received + len(response.read()) == LARGE, "the download is incomplete")


def upload(address: str) -> None:
    check(len(request(connect(address), "PUT", "/pause", "a" * LARGE, HOST)) > LARGE, "the upload is incomplete")


def tunnel(address: str) -> socket.socket:
    connection = socket.create_connection((address, 80), 60)
    connection.sendall(b"GET / HTTP/1.1\r\nHost: app.test\r\nConnection: Upgrade\r\nUpgrade: websocket\r\n\r\n")
    check(connection.recv(4096).startswith(b"HTTP/1.1 101"), "the upgrade failed")
    return connection


def main() -> None:
    isolate()
    with workspace("slow-peers") as directory, Cluster(Path(sys.argv[1]), directory, master_roles="master") as cluster:
        master, front, back = cluster.hosts
        program = shutil.copy(Path(__file__).parent / "apps/mirror.py", directory)
        cluster.shoal("ingress", "enable", "--response-timeout", "2m")
        cluster.apply(f"""[service.app]
            command = "exec /usr/bin/python3 {program}"
            memory = "512MiB"
            ports.http.hostnames = ["app.test"]
            constraints = ["hostname == {back.address}"]""")
        until("the ingress answers", lambda: request(connect(front.address), "GET", "/", headers=HOST), 60)
        idle, busy = tunnel(front.address), tunnel(front.address)

        step("without masters: a download at 4 kB/s, an instance that reads nothing for 40 s, and idle tunnels")
        master.power_off()
        with ThreadPoolExecutor() as pool:
            for result in [pool.submit(it, front.address) for it in (download, upload)]:
                result.result()
        for connection in idle, busy:
            connection.sendall(b"hi")
            check(connection.recv(2) == b"HI", "an idle tunnel was closed")

        step("connections to a dead host close, with and without data in flight")
        back.power_off()
        busy.sendall(b"hi")
        for connection in idle, busy:
            with contextlib.suppress(ConnectionResetError):
                check(not connection.recv(2), "a dead host answered")


if __name__ == "__main__":
    main()
