#!/usr/bin/env python3
"""Sends the same requests to Traefik and to the ingress, for generated sets of labels, and compares the answers.

Traefik reads the labels from a mock of Docker's API. docs/reference/traefik.md lists the differences that are allowed.

Usage: vs_traefik.py SHOAL [SEED [ROUNDS]]. Needs root and `.ci/tools traefik`.
"""

import contextlib
import json
import random
import socketserver
import sys
import threading
import time
from collections import Counter
from collections.abc import Iterator
from dataclasses import dataclass
from http.server import BaseHTTPRequestHandler
from pathlib import Path

import echo
from hosts import LAN_ADDRESS, Cluster, isolate, run
from testbed import check, spawn, step, until, workspace

HOSTS_PER_ROUND = 24
TRAEFIK, ALLOWED = "127.0.0.1", "192.0.2.2"
# The hosts that stand for Docker's containers.
CONTAINERS = {"a": "192.0.2.21", "b": "192.0.2.22", "auth": "192.0.2.23"}
# Each has the password `first`.
USERS = {
    "ann": "$2y$04$abcdefghijklmnopqrstuuvybHXQqehXl2NdtAhT6BAmwe6EZ8HOi",
    "bob": "$apr1$abcdefgh$DZOWNt6L7Mt3EUvvzbSJ//",
    "eve": "{SHA}4JlqN8E9RMOwYHSTnUP6N1m9MsE=",
}
STRIPPED = ["/api/v1", "/api", "/pub"]
MIDDLEWARES = {
    "password": {"basicauth.users": ",".join(f"{name}:{it}" for name, it in USERS.items())},
    "named": {"basicauth.users": f"bob:{USERS['bob']}", "basicauth.removeHeader": "true", "basicauth.headerField": "X-User"},
    "forward": {"forwardauth.address": "http://auth:8000/verify", "forwardauth.authResponseHeaders": "X-User"},
    "allow": {"ipallowlist.sourcerange": f"{ALLOWED}/32, fd00::/8"},
    "white": {"ipWhiteList.sourceRange": f"{ALLOWED}/32,fd00::/8"},
    "strip": {"stripprefix.prefixes": ",".join(STRIPPED)},
    "add": {"addprefix.prefix": "/pub"},
    "moved": {"redirectregex.regex": "^https?://([^/]+)/api/(.*)", "redirectregex.replacement": "https://new.${1}/${2}"},
    "gone": {"redirectregex.regex": "/admin$", "redirectregex.replacement": "/admin/", "redirectregex.permanent": "true"},
    "https": {"redirectscheme.scheme": "https"},
    "custom": {"headers.customRequestHeaders.X-Test": "set", "headers.customResponseHeaders.X-Test": "changed"},
    "removed": {"headers.customrequestheaders.X-Test": "", "headers.customresponseheaders.X-Test": ""},
    "secure": {"headers.frameDeny": "true", "headers.stsSeconds": "60", "headers.stsPreload": "true", "headers.referrerPolicy": "origin"},
    "both": {"chain.middlewares": "custom,secure@docker"},
    "digest": {"digestauth.users": "ann:traefik:a2688e031edb4be6a3797f3882655c05"},
}
UNTRANSLATED = ("digest", "absent")
RULE_PATHS = ["/", "/api", "/api/", "/api/v1", "/admin", "/pub", "/pub/"]
PATHS = [*RULE_PATHS, "/apiary", "/api/v1/a?b=c", "/admin/a", "//admin", "/%61dmin", "/pub/a%20b"]
# Spellings that servers may resolve to another path.
ODD_PATHS = ["/pub/../admin", "/pub%2Fa", "/pub../admin", "/Admin", "/admin;a"]
COMPARED = ("X-Test", "X-Frame-Options", "Strict-Transport-Security", "Referrer-Policy")

Labels = dict[str, dict[str, str]]


@dataclass
class Host:
    name: str
    scheme: str
    labels: Labels
    is_untranslated: bool = False


def generate(draws: random.Random, name: str) -> Host:
    host = Host(f"{name}.test", draws.choice(["http", "https"]), {"a": {}, "b": {}})
    for number in range(draws.randint(1, 3)):
        matchers = [f"{draws.choice(['PathPrefix', 'PathPrefix', 'Path'])}(`{it}`)" for it in draws.sample(RULE_PATHS, 2)]
        paths = draws.choice([f" && {matchers[0]}", f" && ({' || '.join(matchers)})"]) * (number > 0 or draws.random() < 0.3)
        used = draws.sample(["strip", "add", "moved", "gone", "custom", "removed", "secure", "both"], draws.randint(0, 3))
        used += draws.choice([[], ["password"], ["named"], ["forward"]]) + draws.choice([[], [], ["allow"], ["white"]])
        used += ["https"] * (host.scheme == "https" and draws.random() < 0.2)
        if draws.random() < 0.04:
            used.append(draws.choice(UNTRANSLATED))
            host.is_untranslated = True
        draws.shuffle(used)
        owner = draws.choice("ab")
        keys = {"rule": f"Host(`{host.name}`){paths}", "service": draws.choice([owner, owner, "a"]), "middlewares": ",".join(used)}
        keys |= {"tls": "true", "entrypoints": "websecure"} if host.scheme == "https" else {"entrypoints": "web"}
        keys |= {"priority": str(draws.choice([1, 30, 500]) + number)} if draws.random() < 0.4 else {}
        host.labels[owner] |= {f"traefik.http.routers.{name}-{number}.{key}": it for key, it in keys.items() if it}
    return host


def labels_of(hosts: list[Host]) -> Labels:
    shared = {f"traefik.http.middlewares.{name}.{key}": it for name, keys in MIDDLEWARES.items() for key, it in keys.items()}
    labels = {"a": {"traefik.http.services.a.loadbalancer.server.port": "8000"}, "auth": shared}
    labels["b"] = {"traefik.http.services.b.loadbalancer.sticky.cookie": "true"}
    for host in hosts:
        for owner, own in host.labels.items():
            labels[owner] |= own
    return labels


class Docker(BaseHTTPRequestHandler):
    labels: Labels

    def log_message(self, *_: object) -> None:
        pass

    def container(self, name: str) -> dict[str, object]:
        network = {"Ports": {"8000/tcp": None}, "Networks": {"shop": {"IPAddress": CONTAINERS[name]}}}
        state = {"Running": True, "Status": "running"}
        return {"Id": name, "Name": f"/{name}", "State": state, "Config": {"Labels": self.labels[name]}, "NetworkSettings": network}

    def do_GET(self) -> None:
        *_, kind, last = self.path.partition("?")[0].split("/")
        self.send_response(200)
        self.send_header("Api-Version", "1.47")
        self.send_header("Content-Type", "application/json")
        self.end_headers()
        if last == "events":
            self.rfile.read()
        elif kind in CONTAINERS:
            self.wfile.write(json.dumps(self.container(kind)).encode())
        elif self.command == "GET":
            listing = [{"Id": it} for it in CONTAINERS] if kind == "containers" else {"ApiVersion": "1.47"}
            self.wfile.write(json.dumps(listing).encode())

    do_HEAD = do_GET  # noqa: N815


@contextlib.contextmanager
def traefik(directory: Path, labels: Labels) -> Iterator[None]:
    Docker.labels = labels
    flags = ["--global.checkNewVersion=false", "--global.sendAnonymousUsage=false", "--providers.docker.endpoint=tcp://127.0.0.1:2375"]
    flags += [f"--entryPoints.web.address={TRAEFIK}:80", f"--entryPoints.websecure.address={TRAEFIK}:443"]
    process = spawn(["traefik", *flags], directory / "traefik.log", cwd=directory)
    # Traefik gives a container without routers one for its name.
    until("Traefik has read the labels", lambda: echo.ask(TRAEFIK, "http://auth/", TRAEFIK)[0].status == 302, 60, tolerate=(OSError,))
    yield
    process.kill()
    process.wait()


def answer(address: str, url: str, source: str, headers: dict[str, str]) -> tuple[int, list[str]]:
    response, body = echo.ask(address, url, source, headers | {"X-Test": "own"})
    if response.status == 200:
        name, target, *seen = body.split()
        return 200, [name, target, *sorted(seen), *(f"{it}: {response.getheader(it)}" for it in COMPARED)]
    return response.status, [response.getheader("Location", "")] * (300 <= response.status < 400)


def compare(host: Host, ingress: str, is_closed: bool, draws: random.Random, counts: Counter[str]) -> None:
    for path in PATHS + ODD_PATHS:
        known = echo.credentials(draws.choice(list(USERS)), "first") | {"X-Token": "sesame"}
        for source, headers in (ALLOWED, known), draws.choice([(ALLOWED, {}), (LAN_ADDRESS, known)]):
            url = f"{host.scheme}://{host.name}{path}"
            theirs, ours = (answer(it, url, source, headers) for it in (TRAEFIK, ingress))
            if is_closed:
                kind = "the host is closed" * (ours[0] == 503)
            elif ours == theirs:
                kind = "equal"
            elif path in STRIPPED and ours == (200, [it + "/" * (at == 1 and it == "/pub") for at, it in enumerate(theirs[1])]):
                kind = "a stripped path keeps its slash, as in Traefik 2"
            elif ours[0] == 400 and path in ODD_PATHS:
                kind = "an odd path is refused"
            else:
                kind = "the allowlist comes first" * (ours[0] == 403 and theirs[0] != 200 and source != ALLOWED)
            check(kind, f"{url} from {source} with {list(headers)}: Traefik {theirs}, Shoal {ours}\n{json.dumps(host.labels, indent=1)}")
            counts[f"{kind} ({ours[0]})"] += 1


def run_round(cluster: Cluster, seed: int, counts: Counter[str]) -> None:
    draws = random.Random(seed)
    hosts = [generate(draws, f"s{seed}-{it}") for it in range(HOSTS_PER_ROUND)]
    labels = labels_of(hosts)
    services = {name: {"image": echo.IMAGE, "command": [name], "labels": labels[name]} for name in CONTAINERS}
    project = {"name": "shop", "services": services, "x-shoal": {"update": {"watch": "1s"}}}
    (cluster.directory / "compose.yaml").write_text(json.dumps(project).replace("$", "$$"))
    # The generated routers lead to the same containers, with and without protection.
    consents = [f"--accept=protection_bypassed:/shop/{it}" for it in CONTAINERS]
    cluster.shoal("apply", "--wait", *consents, cluster.directory / "compose.yaml")
    until("all hosts have certificates", lambda: all(it["state"] == "valid" for it in cluster.get("ingress")["certificates"]))
    problems = [it["message"] for it in cluster.get("status")["problems"] if it["condition"] == "route_closed"]
    with traefik(cluster.directory, labels):
        for host in hosts:
            reasons = [it for it in problems if f" {host.name} " in it]
            is_tie = any("has the priority" in it for it in reasons)
            check(bool(reasons) == host.is_untranslated or is_tie, f"{host} has the problems {reasons}")
            compare(host, cluster.hosts[0].address, bool(reasons), draws, counts)


def main() -> None:
    isolate()
    first = int(sys.argv[2]) if sys.argv[2:] else int(time.time())
    counts = Counter[str]()
    with workspace("traefik") as directory, Cluster(Path(sys.argv[1]), directory, 1, 0) as cluster:
        run("ip", "address", "add", f"{ALLOWED}/24", "dev", "lan")
        (directory / "hosts").write_text(f"{CONTAINERS['auth']} auth\n")
        run("mount", "--bind", directory / "hosts", "/etc/hosts")
        for number, name in enumerate(CONTAINERS, 11):
            cluster.hosts.append(machine := cluster.new_host(number, cluster.variables(), cluster.hosts[0].lan))
            spawn(machine.command("busybox", "nc", "-ll", "-p", "8000", "-e", "/bin/busybox", "sh", echo.SCRIPT, name), machine.log)
        docker = socketserver.ThreadingTCPServer(("127.0.0.1", 2375), Docker)
        docker.daemon_threads = True
        threading.Thread(target=docker.serve_forever, daemon=True).start()
        echo.load(cluster)
        cluster.shoal("ingress", "enable", "--traefik-labels")
        for seed in range(first, first + int((sys.argv[3:] or ["3"])[0])):
            step(f"seed {seed}")
            run_round(cluster, seed, counts)
        print(*(f"{count} {kind}" for kind, count in sorted(counts.items())), sep="\n")


if __name__ == "__main__":
    main()
