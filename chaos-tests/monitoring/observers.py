"""Prometheus and Alertmanager with the files of `shoal dashboards`, and the server that receives all messages."""

import http.client
import json
import re
import subprocess
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from typing import Any
from urllib.parse import quote

from hosts import LAN_ADDRESS, Cluster
from testbed import check, request, spawn, step, until

RECEIVER_PORT = 9000
RECEIVER = f"http://{LAN_ADDRESS}:{RECEIVER_PORT}"
# Alerts about the speed of the machine that runs the test.
OF_THE_MACHINE = {"ShoalDiskSlow", "ShoalHttpSlow", "ShoalMasterBusy", "ShoalNodeStalls", "ShoalFalseSuspicions"}
DURATION = re.compile(r"(\[|(?:for|_interval|_wait|_timeout): )(\d+)([smh])\b")


class Inbox:
    """What Alertmanager and the channels have sent."""

    def __init__(self) -> None:
        self.alerts: list[dict[str, Any]] = []
        # By id, because a new leader may repeat a notification.
        self.notifications: dict[str, dict[str, Any]] = {}
        self.heartbeats: list[float] = []
        inbox = self

        class Handler(BaseHTTPRequestHandler):
            def do_GET(self) -> None:
                inbox.heartbeats.append(time.monotonic())
                self.send_response(204)
                self.end_headers()

            def do_POST(self) -> None:
                inbox.add(self.path, json.loads(self.rfile.read(int(self.headers["Content-Length"]))))
                self.send_response(204)
                self.end_headers()

            def log_message(self, format: str, *arguments: object) -> None:
                pass

        server = ThreadingHTTPServer((LAN_ADDRESS, RECEIVER_PORT), Handler)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def add(self, path: str, message: dict[str, Any]) -> None:
        if path == "/channel":
            step(f"channel: {message['event']} {message.get('severity')}: {message['message']}")
            self.notifications[message["id"]] = message
            return
        lines = [f"{it['labels']['severity']} {it['labels']['alertname']}: {it['annotations']['summary']}" for it in message["alerts"]]
        is_ignored = message["groupLabels"]["cause"] in OF_THE_MACHINE
        step(f"Alertmanager{' (ignored)' * is_ignored}: {message['status']} {lines}")
        if not is_ignored:
            self.alerts.append(message)

    def longest_silence(self, start: float, end: float) -> float:
        """The longest time without a heartbeat."""
        times = [start, *(it for it in self.heartbeats if start < it < end), end]
        return max(later - earlier for earlier, later in zip(times, times[1:], strict=False))


class Monitor:
    """Both programs listen on loopback. `scale` multiplies every duration in their files and flags."""

    def __init__(self, cluster: Cluster, scale: float) -> None:
        self.directory, self.scale = cluster.directory / "monitoring", scale
        cluster.shoal("dashboards", "--dir", self.directory)
        token = cluster.shoal("token", "create", "prometheus", "--role", "metrics", "--no-expiry")
        (self.directory / "prometheus/shoal.token").write_text(token)
        # All hosts share the file systems of the machine that runs the test.
        shared = "    metric_relabel_configs: [{source_labels: [mountpoint], regex: .+, action: drop}]\n"
        self.edit("prometheus/shoal.rules.yml", {})
        self.edit(
            "prometheus/prometheus.yml",
            {r"( +)- url: .*": r"\g<0>\n\1  refresh_interval: 1m", "global:": "global:\n  scrape_timeout: 10s", r"\Z": shared},
        )
        self.edit("alertmanager/alertmanager.yml", {r"    # (?=webhook|  )": "    ", r"https://example\.org": RECEIVER})
        flags = ["--config.file=alertmanager/alertmanager.yml", "--storage.path=silences", "--web.listen-address=127.0.0.1:9093"]
        self.alertmanager = self.start("prometheus-alertmanager", *flags, "--cluster.listen-address=")
        until("Alertmanager is ready", lambda: request(http.client.HTTPConnection("127.0.0.1:9093"), "GET", "/-/ready"), 60)
        self.start_prometheus()

    def scaled(self, seconds: int) -> str:
        return f"{round(seconds * self.scale * 1000)}ms"

    def edit(self, name: str, replacements: dict[str, str]) -> None:
        text = (self.directory / name).read_text()
        for pattern, replacement in replacements.items():
            text, count = re.subn(pattern, replacement, text)
            check(count, f"{name} lacks {pattern}")
        text = DURATION.sub(lambda it: it[1] + self.scaled(int(it[2]) * {"s": 1, "m": 60, "h": 3600}[it[3]]), text)
        (self.directory / name).write_text(text)

    def start(self, program: str, *flags: str) -> subprocess.Popen[bytes]:
        return spawn([program, *flags], self.directory / f"{program}.log", cwd=self.directory)

    def start_prometheus(self) -> None:
        flags = ["--config.file=prometheus/prometheus.yml", "--storage.tsdb.path=tsdb", "--web.listen-address=127.0.0.1:9090"]
        flags += [f"--rules.alert.resend-delay={self.scaled(120)}", f"--query.lookback-delta={self.scaled(300)}"]
        self.prometheus = self.start("prometheus", *flags)
        until("Prometheus is ready", lambda: self.query("vector(1)"))

    def restart_prometheus(self) -> None:
        self.prometheus.terminate()
        self.prometheus.wait()
        self.start_prometheus()

    def query(self, expression: str) -> list[dict[str, str]]:
        """The labels of each series."""
        connection = http.client.HTTPConnection("127.0.0.1:9090", timeout=30)
        answer = json.loads(request(connection, "GET", f"/api/v1/query?query={quote(expression)}"))
        return [it["metric"] for it in answer["data"]["result"]]

    def active(self) -> list[dict[str, str]]:
        """The labels of the pending and firing alerts."""
        return [it for it in self.query("ALERTS") if it["alertname"] not in OF_THE_MACHINE]

    def failed_rules(self) -> list[str]:
        return [it for it in (self.directory / "prometheus.log").read_text().splitlines() if "Evaluating rule failed" in it]

    def __enter__(self) -> "Monitor":
        return self

    def __exit__(self, *_: object) -> None:
        for process in self.prometheus, self.alertmanager:
            process.kill()
            process.wait()
