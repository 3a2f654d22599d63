#!/usr/bin/env python3
"""Wildcards, named issuers and DNS-01, against pebble and Knot. Usage: dns01.py SHOAL"""

import json
import sys
from pathlib import Path

from acme_zone import WILDCARD, ZONE, AcmeZone, hook_path, presented, until_status
from hosts import Cluster, Host, isolate
from testbed import check, step, until, workspace


def service(cluster: Cluster, name: str, label: str, issuer: str = "", site: str = "") -> Path:
    lines = [f"[service.'{name}']", "command = 'sleep 600'", "ports.http.tls = true"]
    lines += [f"ports.http.hostnames = ['{label}.{ZONE}']"]
    lines += [f"{key} = '{value}'" for key, value in {"ports.http.issuer": issuer, "site": site}.items() if value]
    file = cluster.directory / "service.toml"
    file.write_text("\n".join(lines))
    return file


def refused(cluster: Cluster, words: str, *arguments: str | Path) -> None:
    done = cluster.attempt(*arguments)
    check(done.returncode != 0 and words in done.stdout + done.stderr, f"expected '{words}': {done}")


def serial(host: Host, zone: AcmeZone, label: str, subject: str) -> str:
    """Waits for a trusted certificate, and checks that its only name is `subject` in the zone."""
    found = until(f"{label} is trusted", lambda: presented(host.address, f"{label}.{ZONE}", zone.root), 90)
    check(found["subjectAltName"] == (("DNS", f"{subject}.{ZONE}"),), f"{label} has {found}")
    return str(found["serialNumber"])


def wildcard(cluster: Cluster, zone: AcmeZone) -> None:
    step("a wrong TSIG key is reported")
    wrong = cluster.directory / "wrong.key"
    wrong.write_text("hmac-sha256:shoal:d3Jvbmc=")
    zone.set_issuer(cluster, "dns", *zone.rfc2136(wrong))
    refused(cluster, "not granted", "apply", service(cluster, "shop/any", "*"))
    cluster.shoal("ingress", "wildcard", "set", WILDCARD, "--issuer=dns", "--prefix=/shop")
    until_status(cluster, WILDCARD, "error", "NOTAUTH")
    check("NOTAUTH" in cluster.attempt("status").stdout, "`shoal status` omits the failure")

    step("one certificate serves the names under the wildcard")
    zone.grant_wildcard(cluster, "/shop")
    for name, label in ("shop/web", "web"), ("shop/any", "*"):
        cluster.shoal("apply", service(cluster, name, label))
    serials = {serial(host, zone, label, "*") for host in cluster.masters for label in ("web", "other")}
    check(len(serials) == 1, f"there are several certificates: {serials}")
    check(not zone.lookup(f"_acme-challenge.{ZONE}"), "the TXT record remains")
    exposed = cluster.masters[0].ledger().decode("latin-1") + json.dumps(cluster.get("ingress"))
    check(zone.key.read_text().strip().rpartition(":")[2] not in exposed, "the TSIG key is readable")


def grants(cluster: Cluster, zone: AcmeZone) -> None:
    step("only an administrator grants, and what is in use stays")
    context = cluster.directory / "blog.toml"
    cluster.shoal("token", "create", "blog", "--role=deployer", "--prefix=/blog", f"--context-file={context}")
    team = f"--context={context}"
    refused(cluster, "admin", team, "ingress", "wildcard", "set", f"*.blog.{ZONE}", "--prefix=/blog")
    refused(cluster, "not granted", team, "apply", service(cluster, "blog/web", "*.blog"))
    refused(cluster, "not granted", team, "apply", service(cluster, "blog/web", "www.blog", issuer="dns"))
    refused(cluster, "reserved for another team", team, "apply", service(cluster, "blog/web", "news"))
    refused(cluster, WILDCARD, "ingress", "issuer", "remove", "dns")
    refused(cluster, "/shop/any", "ingress", "wildcard", "remove", WILDCARD)

    step("a port selects an issuer with a hook, and the next leader completes its order")
    zone.set_issuer(cluster, "hook", "--dns-hook", "--prefix=/blog", wait="10s")
    cluster.shoal(team, "apply", service(cluster, "blog/web", "www.blog", issuer="hook"))
    record = f"_acme-challenge.www.blog.{ZONE}"
    until("the hook has added the record", lambda: zone.lookup(record), 90)
    until("host2 leads", lambda: cluster.shoal("quorum", "transfer", "host2"), 60)
    serial(cluster.hosts[0], zone, "www.blog", "www.blog")
    check(not zone.lookup(record), "the TXT record remains")


def remote_site(cluster: Cluster, zone: AcmeZone) -> None:
    step("a site gets a certificate for its own name, and no other key")
    first = cluster.hosts[0]
    box = Host(cluster.binary, cluster.directory, len(cluster.hosts) + 1, first.environment, first.lan)
    cluster.hosts.append(box)
    box.enrol("agent", "join", cluster.shoal("cluster", "token", "create", "--site=oslo").strip())
    cluster.until_agent(box.name)
    cluster.shoal("apply", service(cluster, "shop/till", "till", site="oslo"))
    serial(box, zone, "till", "till")
    stored = box.directory / "data/agent/ingress"
    until("the site stores one key", lambda: stored.exists() and stored.read_bytes().count(b"BEGIN PRIVATE") == 1, 30)
    refused(cluster, "in site oslo", "apply", service(cluster, "shop/till", "*", site="oslo"))


def staging(cluster: Cluster, zone: AcmeZone) -> None:
    step("a staging server issues only for names without a trusted certificate")
    host = cluster.hosts[0]
    old = serial(host, zone, "web", "*")
    zone.set_issuer(cluster, "dns", *zone.rfc2136(), "--prefix=/shop", query="?staging")
    cluster.shoal("ingress", "renew", f"web.{ZONE}")
    until_status(cluster, WILDCARD, "error", "staging")
    cluster.shoal("apply", service(cluster, "shop/new", "new.shop", issuer="dns"))
    serial(host, zone, "new.shop", "new.shop")
    check(serial(host, zone, "web", "*") == old, "the staging server has replaced the certificate")
    zone.set_issuer(cluster, "dns", *zone.rfc2136(), "--prefix=/shop")
    until("the wildcard is renewed", lambda: serial(host, zone, "web", "*") != old, 90)


def main() -> None:
    isolate()
    with workspace("dns01") as directory:
        settings = {"dns_hook": str(hook_path(directory))}
        with Cluster(Path(sys.argv[1]), directory, 3, 0, settings=settings) as cluster, AcmeZone(directory) as zone:
            cluster.shoal("ingress", "enable")
            for part in wildcard, grants, remote_site, staging:
                part(cluster, zone)
            print(cluster.shoal("ingress", "status"))


if __name__ == "__main__":
    main()
