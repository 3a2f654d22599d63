#!/usr/bin/env python3
"""The options of routes on a secure cluster, and in a site without its uplink.

Usage: routes.py BINARY [BINARY_OF_0.3.0]. With the second binary, old agents must serve no protected route.
"""

import json
import re
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from hosts import LAN_ADDRESS, Cluster, Host, isolate, run
from sites import Site
from testbed import CheckError, check, until

# The passwords are `first` and `second`.
USERS = [
    "ann:$2y$05$abcdefghijklmnopqrstuu3rQZA.e/048YzLTJ55aycWHfqo0a49W",
    "ann:$2y$05$bbcdefghijklmnopqrstuub8AyVNwIrY17tsctgNzODt5votkj4HW",
]
SERVER = """
import http.server, os, threading, time
http.server.socket.getfqdn = str
class Handler(http.server.BaseHTTPRequestHandler):
    def do_GET(self):
        self.rfile.read(int(self.headers.get("Content-Length", 0)))
        time.sleep(60 * (self.path == "/slow"))
        self.send_response(401 if self.path == "/verify" and self.headers["Cookie"] != "session=ann" else 200)
        self.send_header("X-User", "ann")
        if self.path == "/verify":
            self.send_header("Set-Cookie", "renewed=1")
        self.end_headers()
        host, port = self.request.getsockname()
        self.wfile.write(f"path={self.path} user={self.headers['X-User']} {host}:{port}".encode())
    do_POST = do_GET
for port in os.environ["PORTS"].split(","):
    threading.Thread(target=http.server.ThreadingHTTPServer(("", int(port)), Handler).serve_forever).start()
"""
BASIC = "basic_auth = 'shop/users'"
SESSION = ("-b", "session=ann", "-H", "X-User: root")


@dataclass
class Client:
    """Sends requests to one host's ingress."""

    host: Host
    runner: Callable[..., str] = run

    def get(self, url: str, *flags: str) -> str:
        return self.runner("curl", "-sSi", "-m", "20", "--connect-to", f"::{self.host.address}:80", *flags, url)

    def expect(self, status: int, url: str, *flags: str, having: str = "") -> str:
        def answer() -> str:
            text = self.get(url, *flags)
            check(text.startswith(f"HTTP/1.1 {status}") and having in text, text)
            return text

        return until(f"{url} answers {status} on {self.host.name}", answer, 60)


def service(name: str, keys: str) -> str:
    command = json.dumps(["/usr/bin/python3", "-c", SERVER])
    return f"[service.'shop/{name}']\ncommand = {command}\nupdate.watch = '1s'\nshutdown_delay = '0s'\n{keys}\n"


def web(options: str, keys: str = "") -> str:
    ports = f"ports.http.hostnames = ['a.test']\nports.app = {{ hostnames = ['a.test/app'], http = {{ {options} }} }}"
    return service("web", f"instances = 2\n{ports}\n{keys}")


def set_users(cluster: Cluster, text: str) -> None:
    (cluster.directory / "users").write_text(text)
    cluster.shoal("secret", "set", "shop/users", "--file", cluster.directory / "users")


def until_status(cluster: Cluster, words: str) -> None:
    until(f"the status says: {words}", lambda: words in json.dumps(cluster.get("status")), 60)


def refused(words: str, action: Callable[[], object]) -> None:
    try:
        action()
    except CheckError as error:
        check(words in str(error), f"expected {words!r} in: {error}")
    else:
        raise CheckError(f"expected a refusal with {words!r}")


def tasks(cluster: Cluster) -> list[str]:
    return sorted(it["id"] for it in cluster.call("GET", "/v2/apps/shop/web/tasks")["tasks"])


def plain_options(cluster: Cluster, client: Client) -> None:
    limits = "max_body = '1KiB', response_timeout = '5s'"
    cluster.apply(web(f"sticky = true, strip_prefix = true, response_headers.X-Team = 'shop', {limits}"), "--wait")
    first = client.expect(200, "a.test/app/a?b", having="path=/a?b ")
    check("x-team: shop" in first.lower(), first)
    cookie = re.findall(r"(?i)set-cookie: ([^;]+)", first)[0]
    reached = {client.expect(200, "a.test/app", "-b", cookie).split()[-1] for _ in range(6)}
    check(reached == {first.split()[-1]}, f"a sticky client reached {reached}")
    client.expect(413, "a.test/app", "-d", "a" * 1025)
    client.expect(504, "a.test/app/slow")
    cluster.apply(web("redirect = { to = 'https://b.test', status = 302 }"), "--wait")
    client.expect(302, "a.test/app/a?b", having="https://b.test/a?b")
    cluster.apply(web("allow = ['10.0.0.0/8']"), "--wait")
    client.expect(403, "a.test/app", "-H", "X-Forwarded-For: 10.0.0.1")
    cluster.apply(web(f"allow = ['{LAN_ADDRESS}']"), "--wait")
    client.expect(200, "a.test/app")


def forward_authentication(cluster: Cluster, client: Client) -> None:
    cluster.apply(web("forward_auth = { service = 'shop/auth', path = '/verify', headers = ['X-User'] }"), "--wait")
    client.expect(503, "a.test/app", *SESSION)
    until_status(cluster, "shop/auth does not exist")
    cluster.apply(service("auth", "ports.http = {}"), "--wait")
    client.expect(200, "a.test/app", *SESSION, having="user=ann ")
    client.expect(200, "a.test/app", *SESSION, having="renewed=1")
    check("user=eve" not in client.expect(200, "a.test", "-H", "X-User: eve"), "an open route passes on an identity")
    client.expect(401, "a.test/app")
    cluster.shoal("scale", "shop/auth", "0")
    client.expect(503, "a.test/app", *SESSION)
    until_status(cluster, "has no ready instance")


def basic_authentication(cluster: Cluster, client: Client) -> None:
    cluster.apply(web(BASIC), "--wait")
    until_status(cluster, "secret /shop/users does not exist")
    set_users(cluster, "ann:first")
    until_status(cluster, "is not the output of `htpasswd`")
    client.expect(503, "a.test/app", "-u", "ann:first")
    set_users(cluster, USERS[0])
    client.expect(200, "a.test/app", "-u", "ann:first")
    set_users(cluster, USERS[1])
    client.expect(401, "a.test/app", "-u", "ann:first")
    client.expect(200, "a.test/app", "-u", "ann:second")
    refused("used by service /shop/web", lambda: cluster.shoal("secret", "delete", "shop/users"))
    until("the ingress has saved the users", lambda: has_users(client.host))
    check(not has_users(cluster.hosts[0]), "an agent without the ingress has the users")


def has_users(host: Host) -> bool:
    return any(it.is_file() and USERS[1].encode() in it.read_bytes() for it in host.directory.rglob("ingress"))


def permissions(cluster: Cluster) -> None:
    token = json.loads(cluster.shoal("token", "create", "team", "--role=deployer", "--prefix=/team", "--json"))["token"]
    file = cluster.directory / "team.toml"
    for option, words in (BASIC, "the secret 'shop/users'"), ("forward_auth = 'shop/auth'", "forward authentication"):
        file.write_text(f"[service.'team/a']\ncommand = 'true'\nports.a.hostnames = ['t.test']\nports.a.http.{option}")
        environment = cluster.environment | {"SHOAL_TOKEN": token}
        done = subprocess.run([cluster.binary, "apply", file], env=environment, capture_output=True, text=True, check=False)
        check(done.returncode != 0 and words in done.stderr, done.stderr)


def protection_stays(cluster: Cluster, client: Client) -> None:
    key = "ports.app.http.basic_auth"
    check("http://" not in json.dumps(cluster.get("traefik")), "Traefik has an instance of a protected route")
    refused("bypass", lambda: cluster.apply(web(BASIC).replace("ports.app = {", "ports.app = { publish = 81,")))
    refused(key, lambda: cluster.shoal("rollback", "shop/web"))
    oldest = min(cluster.call("GET", "/v2/apps/shop/web/versions")["versions"])
    refused(key, lambda: cluster.call("PUT", "/v2/apps/shop/web?force=true", {"version": oldest}))
    cluster.call("PUT", "/v2/apps/shop/web", {"instances": 1})
    until("the service has scaled", lambda: not cluster.call("GET", "/v2/deployments"))
    client.expect(401, "a.test/app")

    cluster.apply(web(""), "--wait")
    client.expect(200, "a.test/app")
    cluster.apply(web(BASIC, "env.PYTHONHOME = '/missing'"))
    until_status(cluster, f"a rollback would remove or change `{key}`")
    client.expect(401, "a.test/app")
    cluster.shoal("rollback", "--force", "shop/web")
    client.expect(200, "a.test/app")


def protected_path_stays_covered(cluster: Cluster, client: Client) -> None:
    cluster.apply(service("admin", f"ports.http = {{ hostnames = ['a.test/admin'], http.{BASIC} }}"), "--wait")
    client.expect(401, "a.test/admin")
    refused("in place of /shop/admin", lambda: cluster.call("DELETE", "/v2/apps/shop/admin?force=true"))
    client.expect(401, "a.test/admin")
    cluster.shoal("stop", "shop/admin")
    client.expect(200, "a.test/admin")


def old_agent(cluster: Cluster, binary: Path) -> None:
    first = cluster.hosts[0]
    host = Host(binary, cluster.directory, 3, first.environment, first.lan)
    cluster.hosts.append(host)
    host.enrol("agent", "join", cluster.shoal("cluster", "token", "create", "--roles=agent").strip())
    Client(host).expect(200, "a.test")
    Client(host).expect(503, "a.test/app", "-u", "ann:second")
    until_status(cluster, "route_unsupported")


def dark_site(cluster: Cluster, old: Path | None) -> None:
    with Site(cluster, 1, boxes=2 if old else 1) as site:
        box = site.boxes[0]
        site.boxes[-1].binary = old or cluster.binary
        site.join()
        place = f"site = '{site.name}'\nconstraints = ['hostname == {box.name}']\n"
        ports = f"""
            ports.http.hostnames = ['till.test']
            ports.basic = {{ hostnames = ['till.test/basic'], http.{BASIC} }}
            ports.sso.hostnames = ['till.test/sso']
            ports.sso.http.forward_auth = {{ service = 'shop/gate', path = '/verify', headers = ['X-User'] }}
        """
        cluster.apply(service("till", place + ports), "--wait")
        cluster.apply(service("gate", place + "ports.http.hostnames = ['gate.test']"), "--wait")
        client = Client(box, site.run)
        client.expect(200, "till.test/sso", *SESSION)
        until("the box has saved the users", lambda: has_users(box))
        if old:
            Client(site.boxes[1], site.run).expect(200, "gate.test")
            Client(site.boxes[1], site.run).expect(404, "till.test/basic")
        site.cut()
        box.stop_node()
        box.power_off()
        box.power_on()
        box.start_node()
        client.expect(200, "till.test/sso", *SESSION, having="user=ann ")
        client.expect(200, "till.test/basic", "-u", "ann:second")
        for path in "sso", "basic":
            client.expect(401, f"till.test/{path}")


def main() -> None:
    isolate()
    old = Path(sys.argv[2]).resolve() if sys.argv[2:] else None
    with tempfile.TemporaryDirectory() as directory, Cluster(Path(sys.argv[1]), Path(directory), agents=1) as cluster:
        cluster.shoal("ingress", "enable", "--on", f"hostname != {cluster.hosts[0].address}")
        cluster.apply(web(""), "--wait")
        client, before = Client(cluster.hosts[1]), tasks(cluster)
        for step in plain_options, forward_authentication, basic_authentication:
            step(cluster, client)
            check(tasks(cluster) == before, f"{step.__name__} replaced an instance")
            print(f"ok: {step.__name__}")
        permissions(cluster)
        if old:
            old_agent(cluster, old)
        protection_stays(cluster, client)
        print("ok: protection_stays")
        protected_path_stays_covered(cluster, client)
        print("ok: protected_path_stays_covered")
        dark_site(cluster, old)
        print("ok: dark_site")


if __name__ == "__main__":
    main()
