"""An ACME server (pebble) and the authoritative name server of one zone (Knot), on the LAN of a `Cluster`.

Knot has no resolver, and pebble asks only Knot. The zone has no address for any host, so only DNS-01 can succeed.

    with Cluster(shoal, directory) as cluster, AcmeZone(directory) as zone:
        cluster.shoal("ingress", "enable")
        zone.grant_wildcard(cluster, "/shop")
        context = ssl.create_default_context(cafile=zone.root)  # for NAME.apps.test
"""

import base64
import http.client
import json
import os
import socket
import ssl
from collections.abc import Mapping
from pathlib import Path
from typing import Any, Self

from hosts import LAN_ADDRESS, BaseCluster, run
from testbed import CheckError, request, spawn, until

ZONE = "apps.test"
WILDCARD = f"*.{ZONE}"
DNS_PORT, ACME_PORT, MANAGEMENT_PORT = 5300, 14000, 15000

KNOT = """server:
  rundir: {directory}
  listen: {address}@{port}
database:
  storage: {directory}
key:
  - id: shoal
    algorithm: hmac-sha256
    secret: {secret}
acl:
  - id: challenges
    key: shoal
    action: update
    update-type: TXT
zone:
  - domain: {zone}
    file: {directory}/zone
    acl: challenges
"""

HOOK = """#!/bin/sh
if [ "$1" = present ]; then change="add $2 10"; else change="delete $2"; fi
knsupdate -k {key} <<END
server {address} {port}
zone $ACME_ZONE.
update $change TXT "$3"
send
END
"""


def hook_path(directory: Path) -> Path:
    """The program for `dns_hook` that `AcmeZone(directory)` writes."""
    return directory / "acme/hook"


def presented(address: str, name: str, ca: Path) -> dict[str, Any]:
    """The certificate of an ingress for a name. Raises `CheckError` unless this CA has issued it."""
    context = ssl.create_default_context(cafile=ca)
    try:
        with socket.create_connection((address, 443), 10) as tcp, context.wrap_socket(tcp, server_hostname=name) as tls:
            return dict(tls.getpeercert() or {})
    except OSError as error:
        raise CheckError(f"{name} at {address}: {error}") from error


class AcmeZone:
    """Runs both servers. `root` is the CA of the issued certificates, and `key` is the TSIG key."""

    def __init__(self, directory: Path, pebble_settings: Mapping[str, object] | None = None, resolver_port: int = DNS_PORT) -> None:
        self.directory = own = directory / "acme"
        own.mkdir()
        self.root, self.key, self.https = own / "root.pem", own / "tsig.key", own / "https.pem"
        secret = base64.b64encode(os.urandom(32)).decode()
        self.key.write_text(f"hmac-sha256:shoal:{secret}\n")
        server = {"address": LAN_ADDRESS, "port": DNS_PORT}
        (own / "knot.conf").write_text(KNOT.format(directory=own, secret=secret, zone=ZONE, **server))
        (own / "zone").write_text(f"@ 10 SOA ns admin 1 60 60 600 1\n@ 10 NS ns\nns 10 A {LAN_ADDRESS}\n")
        hook_path(directory).write_text(HOOK.format(key=self.key, **server))
        hook_path(directory).chmod(0o755)
        subject = f"-subj /CN=acme -addext subjectAltName=IP:{LAN_ADDRESS} -addext basicConstraints=CA:FALSE"
        run(*f"openssl req -x509 -newkey rsa:2048 -nodes -keyout https.key -out https.pem {subject}".split(), cwd=own)
        config = {
            "listenAddress": f"{LAN_ADDRESS}:{ACME_PORT}",
            "managementListenAddress": f"{LAN_ADDRESS}:{MANAGEMENT_PORT}",
            "certificate": "https.pem",
            "privateKey": "https.key",
        }
        (own / "pebble.json").write_text(json.dumps({"pebble": {**config, **(pebble_settings or {})}}))
        pebble = ["pebble", "-config", "pebble.json", "-dnsserver", f"{LAN_ADDRESS}:{resolver_port}"]
        predictable = {"PEBBLE_VA_NOSLEEP": "1", "PEBBLE_WFE_NONCEREJECT": "0", "PEBBLE_AUTHZREUSE": "0"}
        self._processes = [
            spawn(["/usr/sbin/knotd", "--config", own / "knot.conf"], own / "knot.log"),
            spawn(pebble, own / "pebble.log", os.environ | predictable, own),
        ]
        until("Knot serves the zone", lambda: self.lookup(ZONE, "SOA"), 60)
        self.root.write_bytes(until("pebble has a root", self._fetch_root, 60))

    def _fetch_root(self) -> bytes:
        context = ssl.create_default_context(cafile=self.https)
        connection = http.client.HTTPSConnection(LAN_ADDRESS, MANAGEMENT_PORT, timeout=10, context=context)
        return request(connection, "GET", "/roots/0")

    def lookup(self, name: str, kind: str = "TXT") -> str:
        return run("kdig", f"@{LAN_ADDRESS}", "-p", str(DNS_PORT), "+short", "+tcp", name, kind).strip()

    def rfc2136(self, key: Path | None = None) -> list[str]:
        """The flags of an issuer that updates the zone itself."""
        return [f"--dns-server={LAN_ADDRESS}:{DNS_PORT}", f"--tsig-key={key or self.key}"]

    def set_issuer(self, cluster: BaseCluster, name: str, *flags: str, wait: str = "100ms", query: str = "") -> None:
        """A `query` gives the same server another directory URL."""
        server = [f"--acme=https://{LAN_ADDRESS}:{ACME_PORT}/dir{query}", f"--acme-ca={self.https}"]
        cluster.shoal("ingress", "issuer", "set", name, *server, f"--dns-zone={ZONE}", f"--dns-wait={wait}", *flags)

    def grant_wildcard(self, cluster: BaseCluster, prefix: str) -> None:
        """Sets up the issuer `dns` and the wildcard, and waits for its certificate. The ingress must be enabled."""
        self.set_issuer(cluster, "dns", *self.rfc2136())
        cluster.shoal("ingress", "wildcard", "set", WILDCARD, "--issuer=dns", f"--prefix={prefix}")
        until_status(cluster, WILDCARD, "state", "valid")

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        for process in self._processes:
            process.kill()
            process.wait()


def until_status(cluster: BaseCluster, name: str, field: str, words: str) -> None:
    """Waits until a field of a host name in `shoal ingress status` contains these words."""

    def probe() -> bool:
        rows = [it for it in cluster.get("ingress")["certificates"] if it["hostname"] == name]
        if not any(words in str(it[field]) for it in rows):
            raise CheckError(str(rows))
        return True

    until(f"the {field} of {name} has '{words}'", probe, 90, 0.3)
