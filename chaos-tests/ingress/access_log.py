#!/usr/bin/env python3
"""The access log and sticky sessions on two ingress agents that run no task.

Usage: access_log.py BINARY
"""

import json
import re
import socketserver
import sys
import tempfile
import threading
from functools import partial
from pathlib import Path
from typing import Any

from hosts import LAN_ADDRESS, Cluster, Host, isolate, run
from testbed import check, spawn, until

SERVICE = """
[service.'shop/web']
command = '''/usr/bin/python3 -c "import http.server as h; h.socket.getfqdn = str
h.ThreadingHTTPServer(('', $PORT0), h.SimpleHTTPRequestHandler).serve_forever()" 2>/dev/null'''
instances = 3
constraints = ['hostname == host1']
update.watch = '1s'
ports.http = { hostnames = ['a.test'], http.sticky = true }
"""
FORWARDED: list[str] = []


class Syslog(socketserver.StreamRequestHandler):
    def handle(self) -> None:
        FORWARDED.append(self.rfile.read().decode())


def get(host: Host, path: str, *flags: str) -> str:
    return run("curl", "-sSi", "-m", "20", "-H", "Host: a.test", *flags, f"http://{host.address}{path}")


def logged(cluster: Cluster, path: str, count: int) -> list[dict[str, Any]]:
    def entries() -> list[dict[str, Any]]:
        lines = cluster.shoal("logs", "--access", "--json-lines", "--since=1h", "shop/web").splitlines()
        found = [entry for entry in map(json.loads, lines) if entry["path"] == path]
        return found if len(found) == count else []

    return until(f"the log has {count} requests for {path}", entries, 60)


def sticky(cluster: Cluster, edges: list[Host]) -> None:
    def cookies() -> set[str]:
        return {"".join(re.findall(r"(?i)set-cookie: ([^;]+)", get(host, "/"))) for host in edges * 3}

    until("both agents choose one instance for a client without cookies", lambda: len(cookies()) == 1, 60)
    (cookie,) = cookies()
    for number, host in enumerate(edges * 6):
        response = get(host, "/sticky", "-b", cookie, "-H", f"X-Forwarded-For: 198.51.100.{number}")
        check("set-cookie" not in response.lower(), response)
    entries = logged(cluster, "/sticky", 12)
    distinct = [len({entry[key] for entry in entries}) for key in ("instance", "agent", "client")]
    check(distinct == [1, 2, 12], str(entries))


def follow(cluster: Cluster, edge: Host) -> None:
    output = cluster.directory / "follow.log"
    follower = spawn([cluster.binary, "logs", "--access", "-f", "-n1", "shop/web"], output, cluster.environment)
    try:
        until("the last request is printed", lambda: "/sticky" in output.read_text(), 60)
        edge.stop_node()
        get(edge, "/later?key=hunter2", "-b", "key=hunter2", "-H", "Authorization: hunter2", "-e", "hunter2")
        cluster.shoal("logs", "--access", "shop/web", status=1)
        edge.start_node()
        until("a request to a stopped agent is printed", lambda: "a.test/later 404" in output.read_text(), 60)
        check(output.read_text().count("/later") == 1, output.read_text())
    finally:
        follower.kill()
        follower.wait()
    until("it is forwarded", lambda: any('stream="access"' in it and '"/later"' in it for it in FORWARDED), 60)
    check("hunter2" not in "".join(FORWARDED), "the log has a credential")


def main() -> None:
    isolate()
    settings = {"forward_syslog": f"tcp://{LAN_ADDRESS}:5514"}
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(sys.argv[1]), Path(directory), settings=settings) as cluster:
        syslog = socketserver.ThreadingTCPServer((LAN_ADDRESS, 5514), Syslog)
        threading.Thread(target=syslog.serve_forever, daemon=True).start()
        cluster.shoal("ingress", "enable", "--on", "hostname != host1", "--trusted-proxies", LAN_ADDRESS)
        cluster.apply(SERVICE, "--wait")
        edges = cluster.hosts[1:]
        for host in edges:
            until(f"{host.name} serves", partial(get, host, "/", "--fail"), 60)
        sticky(cluster, edges)
        print("ok: sticky")
        follow(cluster, edges[0])
        print("ok: follow")


if __name__ == "__main__":
    main()
