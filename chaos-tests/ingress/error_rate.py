"""A release that passes its health check and answers 500 rolls back by itself, and a viewer sees why.

Usage: error_rate.py SHOAL. Needs root.
"""

import contextlib
import http.client
import subprocess
import sys
import threading
import time
from pathlib import Path

from hosts import Cluster, isolate
from testbed import CheckError, check, request, step, until, workspace

REASON = "above the max_error_rate of 5%"
APP = """
import http.server, os, socketserver, sys
class App(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.send_response({"/health": 200, "/missing": 404}.get(self.path, int(sys.argv[1])))
        self.end_headers()
        self.wfile.write(sys.argv[1].encode())
socketserver.TCPServer.allow_reuse_address = True
socketserver.ThreadingTCPServer(("", int(os.environ["PORT_HTTP"])), App).serve_forever()
"""


def deploy(cluster: Cluster, code: int, update: str = "") -> subprocess.CompletedProcess[str]:
    """Deploys a release that answers with this status code."""
    file = cluster.directory / "web.toml"
    file.write_text(f"""[service.web]
        command = "exec /usr/bin/python3 {cluster.directory}/app.py {code}"
        instances = 2
        ports.http.hostnames = ["web.test"]
        health = {{ http = "/health", interval = "1s", failures = 30 }}
        update.surge = "100%"
        update.max_error_rate = "5%"
        {update}""")
    return cluster.attempt("apply", "--wait", file)


def get(address: str, path: str = "/") -> bytes:
    return request(http.client.HTTPConnection(address, timeout=10), "GET", path, headers={"Host": "web.test"})


def load(address: str) -> None:
    while True:
        for path in "/", "/missing":
            with contextlib.suppress(CheckError):
                get(address, path)
            time.sleep(0.1)


def scrape(cluster: Cluster) -> str:
    return cluster.send("GET", "/metrics", headers={"Accept": "text/plain; version=0.0.4"}).decode()


def check_reports(cluster: Cluster) -> None:
    token = cluster.shoal("token", "create", "viewer", "--role", "viewer").strip()
    viewer = {"Authorization": f"Bearer {token}"}
    for verb in "history", "status":
        check(REASON in cluster.shoal(verb, "web"), f"`shoal {verb}` lacks the reason")
        check(REASON.encode() in cluster.send("GET", f"/shoal/v1/{verb}/web", headers=viewer), f"{verb} hides the reason")
    until("both agents report", lambda: cluster.call("GET", "/shoal/v1/traffic/web", headers=viewer)["reporting_agents"] == 2)
    until("`shoal status` shows the traffic", lambda: "requests/s" in cluster.shoal("status", "web"))
    metrics = dict(line.rsplit(" ", 1) for line in scrape(cluster).splitlines())
    for series in (
        'shoal_service_requests_total{service="/web",code="4xx"}',
        'shoal_service_request_errors_total{service="/web"}',
        'shoal_service_request_duration_seconds_bucket{service="/web",le="+Inf"}',
    ):
        check(float(metrics.get(series, "0")) > 0, f"{series} has not counted")


def main() -> None:
    isolate()
    with workspace("error-rate") as directory, Cluster(Path(sys.argv[1]), directory, agents=1) as cluster:
        (directory / "app.py").write_text(APP)
        step("without an ingress, apply warns")
        done = deploy(cluster, 503)
        check(done.returncode == 0 and "has no effect" in done.stderr, str(done))
        cluster.shoal("ingress", "enable")
        step("without requests, an update passes with a warning")
        done = deploy(cluster, 502, 'update.watch = "10s"')
        check(done.returncode == 0 and "is unconfirmed" in done.stderr, str(done))
        for host in cluster.hosts:
            threading.Thread(target=load, args=(host.address,), daemon=True).start()
        until("the errors are counted", lambda: cluster.get("traffic/web")["error_rate"] > 0.2)

        step("a good release passes, despite 404s and the errors of the old instances")
        done = deploy(cluster, 200, 'update.watch = "10s"')
        check(done.returncode == 0 and "update.max_error_rate" not in done.stderr, str(done))

        step("a release that answers 500 rolls back")
        done = deploy(cluster, 500)
        check(done.returncode != 0 and "was rolled back" in done.stderr and REASON in done.stderr, str(done))
        until("the good release serves", lambda: all(get(it.address) == b"200" for it in cluster.hosts * 4))
        check_reports(cluster)

        step("the series of a removed service disappear")
        cluster.shoal("stop", "--wait", "web")
        until("they are gone", lambda: "shoal_service_requests_total{" not in scrape(cluster))


if __name__ == "__main__":
    main()
