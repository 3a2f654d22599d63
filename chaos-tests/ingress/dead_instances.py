#!/usr/bin/env python3
"""Without masters, new connections avoid the instances of a dead host, and use them again when it returns. Needs root.

Usage: dead_instances.py BINARY
"""

import http.client
import signal
import sys
import time
from pathlib import Path

from hosts import Cluster, Host, isolate
from testbed import CheckError, request, step, until, workspace

# Shorter than the time after which a proxy tries another instance.
PATIENCE_SECONDS = 1.5
# They span several of the suspensions that follow a failed connection.
REQUESTS, PAUSE_SECONDS = 24, 0.5
PATHS = {
    "a published port": (8001, "plain.test", "/"),
    "a published port on a private network": (8002, "private.test", "/"),
    "the ingress": (80, "plain.test", "/"),
    "the ingress to a private network": (80, "private.test", "/"),
    "a service address": (8003, "relay.test", "/private"),
    "the name of all instances": (8003, "relay.test", "/tasks.private"),
}

# Answers with its host's name, or with the answer of the name in the path.
APP = """
import http.server, os, socket, socketserver, urllib.request
class App(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        name = self.path[1:]
        body = urllib.request.urlopen(f"http://{name}:7000/", timeout=5).read() if name else os.environ["HOST"].encode()
        self.send_response(200)
        self.end_headers()
        self.wfile.write(body)
socketserver.ThreadingTCPServer(("", int(os.environ.get("LISTEN") or os.environ["PORT_HTTP"])), App).serve_forever()
"""


def deploy(cluster: Cluster) -> None:
    """The servers run on both agents, and the relay on host2."""
    program = cluster.directory / "app.py"
    program.write_text(APP)
    text = ""
    for port, name in enumerate(["plain", "private", "relay"], 8001):
        text += f"""
            [service.{name}]
            command = "exec /usr/bin/python3 {program}"
            instances = {1 if name == "relay" else 2}
            constraints = ["{"hostname == host2" if name == "relay" else "unique hostname"}"]
            update.watch = "1s"
            ports.http.publish = {port}
            ports.http.hostnames = ["{name}.test"]
        """
        if name != "plain":
            text += 'private_network = "default"\nports.http.container = 7000\nenv.LISTEN = "7000"\n'
    cluster.shoal("ingress", "enable")
    cluster.apply(text, "--wait")


def await_servers(near: Host, count: int) -> None:
    """Waits until every request on every path is answered at once, by this number of instances on each."""

    def is_served() -> bool:
        servers: dict[str, set[bytes]] = {name: set() for name in PATHS}
        for turn in range(REQUESTS):
            for name, (port, host, path) in PATHS.items():
                connection = http.client.HTTPConnection(near.address, port, timeout=PATIENCE_SECONDS)
                try:
                    servers[name].add(request(connection, "GET", path, headers={"Host": host}))
                except CheckError as error:
                    raise CheckError(f"{name}, request {turn}: {error}") from error
            time.sleep(PAUSE_SECONDS)
        return all(len(it) == count for it in servers.values())

    until(f"{count} instances serve each path", is_served, 90)


def main() -> None:
    isolate()
    with (
        workspace("dead-instances") as directory,
        Cluster(Path(sys.argv[1]), directory, master_roles="master") as cluster,
    ):
        master, near, far = cluster.hosts
        deploy(cluster)
        await_servers(near, 2)
        # As behind a router, no failed ARP request reveals the loss.
        near.run("ip", "neighbour", "replace", far.address, "lladdr", far.hardware, "dev", "eth0")
        master.power_off()

        for agent in "runs", "has crashed":
            step(f"a host whose agent {agent} is avoided while it is cut off")
            far.lan.ip(f"link set {far.name} nomaster")
            await_servers(near, 1)
            if agent == "runs":
                far.stop_node(signal.SIGKILL)
            step("it is used again, although gossip still reports it as failed")
            far.lan.ip(f"link set {far.name} master lan")
            await_servers(near, 2)


if __name__ == "__main__":
    main()
