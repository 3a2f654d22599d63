"""The receivers of `forwarding.py`: rsyslogd, Prometheus, and an OTLP server built on the official definitions."""

import gzip
import json
import ssl
import threading
import urllib.parse
import urllib.request
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from hosts import LAN_ADDRESS, run
from opentelemetry.proto.collector.logs.v1.logs_service_pb2 import ExportLogsServiceRequest
from testbed import spawn

# The labels of a log line, with its text under `text`.
Line = dict[str, str]

RSYSLOG = """
global(DefaultNetstreamDriverCAFile="{d}/ca.pem" DefaultNetstreamDriverCertFile="{d}/leaf.pem"
       DefaultNetstreamDriverKeyFile="{d}/leaf.key" net.enableDNS="off")
module(load="imtcp")
module(load="mmpstrucdata")
main_queue(queue.workerThreads="1")
input(type="imtcp" address="{address}" port="514")
input(type="imtcp" address="{address}" port="6514"
      StreamDriver.Name="ossl" StreamDriver.Mode="1" StreamDriver.AuthMode="x509/certvalid")
template(name="json" type="string" string="[%$!rfc5424-sd%, \\"%msg:::json%\\"]\\n")
if $inputname == "imtcp" then {{
    action(type="mmpstrucdata")
    action(type="omfile" file="{d}/messages" template="json")
}} else action(type="omfile" file="{d}/rsyslog.log")
"""


def create_certificates(directory: Path) -> None:
    """Writes ca.pem, and one certificate for servers and clients: leaf.pem, leaf.key, and both in client.pem."""
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -days 2"
    extensions = f"-addext subjectAltName=IP:{LAN_ADDRESS} -addext basicConstraints=CA:FALSE"
    run(*f"{request} -subj /CN=ca -keyout ca.key -out ca.pem".split(), cwd=directory)
    leaf = f"{request} -subj /CN=leaf -keyout leaf.key -out leaf.pem -CA ca.pem -CAkey ca.key {extensions}"
    run(*leaf.split(), cwd=directory)
    (directory / "client.pem").write_text(run("cat", "leaf.pem", "leaf.key", cwd=directory))


class Rsyslog:
    """Listens on 514, and on 6514 with TLS and client certificates."""

    def __init__(self, directory: Path) -> None:
        self._messages, configuration = directory / "messages", directory / "rsyslog.conf"
        self._messages.touch()
        configuration.write_text(RSYSLOG.format(d=directory, address=LAN_ADDRESS))
        self.process = spawn(["rsyslogd", "-n", "-iNONE", "-f", configuration], directory / "rsyslog.log")

    def lines(self) -> list[Line]:
        """Fails on a message without Shoal's structured data, such as a forged one."""
        messages = map(json.loads, self._messages.read_text().split("\n")[:-1])
        return [data["shoal@32473"] | {"text": text} for data, text in messages]


class Otlp:
    """Listens on 4318 with TLS. It requires `token`, and rejects a batch that contains the line `poison`."""

    def __init__(self, directory: Path, token: str) -> None:
        self.token = token
        self._lines: list[Line] = []
        receiver = self

        class Handler(BaseHTTPRequestHandler):
            def do_POST(self) -> None:
                body = self.rfile.read(int(self.headers["Content-Length"]))
                is_allowed = (self.path, self.headers["Authorization"]) == ("/v1/logs", f"Bearer {receiver.token}")
                self.send_response_only(receiver.receive(body) if is_allowed else 401)
                self.send_header("Content-Length", "0")
                self.end_headers()

        tls = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER)
        tls.load_cert_chain(directory / "client.pem")
        server = ThreadingHTTPServer((LAN_ADDRESS, 4318), Handler)
        server.socket = tls.wrap_socket(server.socket, server_side=True, do_handshake_on_connect=False)
        threading.Thread(target=server.serve_forever, daemon=True).start()

    def receive(self, body: bytes) -> int:
        names, lines = {"host.name": "node", "log.iostream": "stream"}, []
        for logs in ExportLogsServiceRequest.FromString(gzip.decompress(body)).resource_logs:
            for record in logs.scope_logs[0].log_records:
                pairs = [*logs.resource.attributes, *record.attributes]
                line = {names.get(it.key, it.key.removeprefix("shoal.")): it.value.string_value for it in pairs}
                lines.append(line | {"text": record.body.string_value})
        if any(line["text"] == "poison" for line in lines):
            return 400
        self._lines += lines
        return 200

    def lines(self) -> list[Line]:
        return list(self._lines)


class Prometheus:
    """Listens on 9090, and scrapes nothing."""

    url = f"http://{LAN_ADDRESS}:9090"

    def __init__(self, directory: Path) -> None:
        (directory / "prometheus.yml").write_text("storage: {tsdb: {out_of_order_time_window: 7d}}")
        flags = ["--config.file=prometheus.yml", "--storage.tsdb.path=tsdb", f"--web.listen-address={LAN_ADDRESS}:9090"]
        spawn(["prometheus", *flags, "--web.enable-remote-write-receiver"], directory / "prometheus.log", cwd=directory)

    def samples(self, selector: str) -> dict[float, float]:
        """The values of the last hour by their time."""
        query = urllib.parse.urlencode({"query": f"{selector}[1h]"})
        with urllib.request.urlopen(f"{self.url}/api/v1/query?{query}") as response:
            found = json.load(response)["data"]["result"]
        return {time: float(value) for series in found for time, value in series["values"]}
