"""What the scripts about the floating address share. As a program, it is the client that measures an outage."""

import asyncio
import contextlib
import itertools
import subprocess
import sys
import time
from collections.abc import Callable, Sequence

from hosts import Cluster, Host
from testbed import check, until

PORT = 8080
SERVER = """
import http.server, os, socket, threading
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.wfile.write(b"HTTP/1.0 200 OK\\r\\n\\r\\nopen")
def echo():
    udp = socket.socket(type=socket.SOCK_DGRAM)
    udp.bind(("", int(os.environ["PORT_ECHO"])))
    while True:
        udp.sendto(*udp.recvfrom(99))
threading.Thread(target=echo).start()
socket.getfqdn = str
http.server.ThreadingHTTPServer(("", int(os.environ["PORT_HTTP"])), Handler).serve_forever()
"""


def deploy(cluster: Cluster, keys: str = "") -> None:
    """Runs a server on every agent, with a TCP port, a UDP port and a host name."""
    (cluster.directory / "server.py").write_text(SERVER)
    (cluster.directory / "till.toml").write_text(f"""[service.till]
command = "exec /usr/bin/python3 {cluster.directory}/server.py"
instances = "all"
memory = "64MiB"
ports.http = {{ publish = {PORT}, hostnames = ["till.test"] }}
ports.echo = {{ publish = {PORT + 1}, protocol = "udp" }}
health = {{ http = "/", port = "http", interval = "1s" }}
{keys}""")
    cluster.shoal("apply", "--wait", cluster.directory / "till.toml")


def holders(hosts: Sequence[Host], address: str) -> list[Host]:
    return [host for host in hosts if f" {address}/" in host.run("ip", "-brief", "address")]


def holder(hosts: Sequence[Host], address: str, seconds: float = 30) -> Host:
    """Waits until exactly one of the hosts has the address."""

    def only() -> Host:
        found = holders(hosts, address)
        check(len(found) == 1, f"{[host.name for host in found]} have it")
        return found[0]

    return until(f"one host has {address}", only, seconds)


def outage(enter: Sequence[str], address: str, port: int, fault: Callable[[], object], seconds: float = 6) -> float:
    """The longest time without a response, from before a fault until `seconds` after it."""
    command = [*enter, sys.executable, __file__, address, str(port)]
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:
        check(client.stdout and client.stdout.readline(), f"{address}:{port} does not answer")
        fault()
        time.sleep(seconds)
        return float(client.communicate()[0])


async def measure(address: str, port: int) -> None:
    """Starts a request on a new connection every 20 ms, until its input closes."""
    responses: list[float] = []

    async def request() -> None:
        with contextlib.suppress(OSError):
            async with asyncio.timeout(0.9):
                reader, writer = await asyncio.open_connection(address, port)
                with contextlib.closing(writer):
                    writer.write(b"GET / HTTP/1.0\r\n\r\n")
                    if (await reader.read()).endswith(b"open"):
                        responses.append(time.monotonic())

    async with asyncio.timeout(60):
        while not responses:
            await asyncio.gather(request(), asyncio.sleep(0.02))
    print("ready", flush=True)
    async with asyncio.TaskGroup() as tasks:
        closed = tasks.create_task(asyncio.to_thread(sys.stdin.read))
        while not closed.done():
            tasks.create_task(request())
            await asyncio.sleep(0.02)
        print(max(b - a for a, b in itertools.pairwise([*responses, time.monotonic()])))


if __name__ == "__main__":
    asyncio.run(measure(sys.argv[1], int(sys.argv[2])))
