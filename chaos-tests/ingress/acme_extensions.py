#!/usr/bin/env python3
"""External account binding, DNS-01 through a CNAME, and renewal information, against pebble.

Debian's pebble has no renewal information, so a mock in front of it adds that. Usage: acme_extensions.py SHOAL
"""

import base64
import http.client
import json
import os
import ssl
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import ClassVar

from acme_zone import ACME_PORT, AcmeZone, presented, until_status
from hosts import LAN_ADDRESS, Cluster, isolate
from testbed import check, request, spawn, step, until, workspace

MOCK_PORT, NAMES_PORT, CONTROL_PORT = 14001, 5301, 8055
ACCOUNT_KEY = base64.urlsafe_b64encode(os.urandom(32)).decode().rstrip("=")
HOOK = f"""#!/bin/sh
if [ "$1" = present ]; then verb=set; else verb=clear; fi
curl -fs --noproxy '*' -d '{{"host": "'"$2"'", "value": "'"$3"'"}}' "http://{LAN_ADDRESS}:{CONTROL_PORT}/$verb-txt"
"""


def decode(text: str) -> bytes:
    return base64.urlsafe_b64decode(text + "==")


class Mock(BaseHTTPRequestHandler):
    """Passes requests to pebble. Source: RFC 9773, sections 3 to 5."""

    tls: ssl.SSLContext
    # The serial numbers for which it was asked, those that it calls revoked, and those that orders have replaced.
    asked: ClassVar[list[int]] = []
    revoked: ClassVar[set[int]] = set()
    replaced: ClassVar[list[int]] = []
    bindings = 0

    def log_message(self, *_: object) -> None:
        pass

    def reply(self, status: int, headers: list[tuple[str, str]], body: bytes) -> None:
        self.send_response_only(status)
        for name, value in headers:
            if name.lower() not in ("content-length", "transfer-encoding"):
                self.send_header(name, value)
        self.send_header("Content-Length", str(len(body)))
        self.end_headers()
        self.wfile.write(body)

    def advise(self) -> None:
        serial = int.from_bytes(decode(self.path.rpartition(".")[2]))
        self.asked.append(serial)
        start = time.time() + (-7200 if serial in self.revoked else 86400)
        window = {key: time.strftime("%Y-%m-%dT%H:%M:%SZ", time.gmtime(it)) for key, it in (("start", start), ("end", start + 3600))}
        self.reply(200, [("Retry-After", "1")], json.dumps({"suggestedWindow": window}).encode())

    def do_GET(self) -> None:
        if self.path.startswith("/renewal-info/"):
            return self.advise()
        body = self.rfile.read(int(self.headers.get("Content-Length", 0)))
        payload = json.loads(decode(json.loads(body)["payload"]) or "{}") if body else {}
        Mock.bindings += "externalAccountBinding" in payload
        pebble = http.client.HTTPSConnection(LAN_ADDRESS, ACME_PORT, context=self.tls)
        pebble.request(self.command, self.path, body, dict(self.headers))
        response = pebble.getresponse()
        content, added = response.read(), {}
        if self.path == "/dir":
            added["renewalInfo"] = f"https://{LAN_ADDRESS}:{MOCK_PORT}/renewal-info"
        if "replaces" in payload:
            added["replaces"] = payload["replaces"]
            self.replaced.append(int.from_bytes(decode(payload["replaces"].rpartition(".")[2])))
        return self.reply(response.status, response.getheaders(), json.dumps(json.loads(content) | added).encode() if added else content)

    do_POST = do_HEAD = do_GET  # noqa: N815


def start_mock(zone: AcmeZone) -> None:
    Mock.tls = ssl.create_default_context(cafile=zone.https)
    own, server = ssl.SSLContext(ssl.PROTOCOL_TLS_SERVER), ThreadingHTTPServer((LAN_ADDRESS, MOCK_PORT), Mock)
    own.load_cert_chain(zone.https, zone.directory / "https.key")
    server.socket = own.wrap_socket(server.socket, server_side=True)
    threading.Thread(target=server.serve_forever, daemon=True).start()


def scenario(cluster: Cluster, zone: AcmeZone) -> None:
    def set_issuer(*flags: str) -> None:
        server = [f"--acme=https://{LAN_ADDRESS}:{MOCK_PORT}/dir", f"--acme-ca={zone.https}", "--prefix=/"]
        cluster.shoal("ingress", "issuer", "set", "ca", *server, "--dns-zone=acme.test", "--dns-hook", "--dns-wait=1ms", *flags)

    def serial() -> int:
        return int(presented(cluster.hosts[0].address, "shop.test", zone.root)["serialNumber"], 16)

    step("a name outside the zone needs --dns-follow-cname, and the server needs an external account")
    file, key = cluster.directory / "shop.toml", cluster.directory / "account.key"
    file.write_text("[service.shop]\ncommand = 'sleep 600'\nports.http = { hostnames = ['shop.test'], tls = true, issuer = 'ca' }")
    key.write_text(f"{ACCOUNT_KEY}\n")
    set_issuer()
    check("outside the zone" in cluster.attempt("apply", file).stderr, "a name outside the zone is accepted")
    follows = ["--dns-follow-cname", f"--dns-resolver={LAN_ADDRESS}:{NAMES_PORT}"]
    set_issuer(*follows)
    cluster.shoal("apply", file)
    until_status(cluster, "shop.test", "error", "externalAccountRequired")

    step("the error names the missing CNAME, and the certificate follows once that exists")
    set_issuer(*follows, "--acme-eab-id=shop", f"--acme-eab-key={key}")
    until_status(cluster, "shop.test", "error", "needs a CNAME")
    alias = {"host": "_acme-challenge.shop.test", "target": "shop.acme.test"}
    request(http.client.HTTPConnection(LAN_ADDRESS, CONTROL_PORT), "POST", "/set-cname", alias)
    cluster.shoal("ingress", "renew", "shop.test")
    first = until("the certificate is served", serial, 90)
    stored = cluster.masters[0].ledger() + json.dumps(cluster.get("ingress")).encode()
    check(decode(ACCOUNT_KEY) not in stored and ACCOUNT_KEY.encode() not in stored, "the account's key is readable")

    step("another leader replaces a revoked certificate, with the same account")
    until("the server is asked about the certificate", lambda: first in Mock.asked, 30)
    Mock.revoked.add(first)
    until("host2 leads", lambda: cluster.shoal("quorum", "transfer", "host2"), 60)
    until("the certificate is replaced", lambda: serial() != first, 120, 1)
    until("the server is asked about the new one", lambda: serial() in Mock.asked, 30)
    check((Mock.replaced, Mock.bindings) == ([first], 1), f"the orders replaced {Mock.replaced}, after {Mock.bindings} bindings")


def main() -> None:
    isolate()
    with workspace("acme") as directory, Cluster(Path(sys.argv[1]), directory, 3, 0, settings={"dns_hook": f"{directory}/hook"}) as cluster:
        (directory / "hook").write_text(HOOK)
        (directory / "hook").chmod(0o755)
        # Unlike Knot, this name server follows a CNAME into another zone, as a resolver does.
        ports = [f"-dns01={LAN_ADDRESS}:{NAMES_PORT}", f"-management={LAN_ADDRESS}:{CONTROL_PORT}"]
        spawn(["pebble-challtestsrv", "-http01=", "-https01=", "-tlsalpn01=", *ports], directory / "names.log")
        settings = {"externalAccountBindingRequired": True, "externalAccountMACKeys": {"shop": ACCOUNT_KEY}}
        with AcmeZone(directory, settings, NAMES_PORT) as zone:
            start_mock(zone)
            cluster.shoal("ingress", "enable")
            scenario(cluster, zone)


if __name__ == "__main__":
    main()
