#!/usr/bin/env python3
"""A Compose stack with Traefik's labels on three hosts behind HAProxy in TCP mode, with oauth2-proxy and a browser.

Usage: traefik_stack.py SHOAL. Needs root and `.ci/tools traefik oidc`.
"""

import contextlib
import shutil
import sys
from collections.abc import Iterator
from pathlib import Path

import echo
from hosts import LAN_ADDRESS, Cluster, isolate, run
from images import Image, save
from oidc import Browser, Provider
from testbed import CheckError, check, spawn, step, until, workspace

INSIDE, OUTSIDE = "192.0.2.2", "203.0.113.9"
ANN = echo.credentials("ann", "first")
SSO = """name: sso
services:
  oauth2-proxy:
    image: oauth2-proxy:7
    command: [--provider=oidc, '--oidc-issuer-url={issuer}', --provider-ca-file=/ca.pem, --client-id=shoal, --client-secret-file=/run/secrets/client,
      --code-challenge-method=S256, '--email-domain=*', --http-address=0.0.0.0:4180, --reverse-proxy, --skip-provider-button,
      '--upstream=static://202', --set-xauthrequest, --cookie-domain=.example.test, --whitelist-domain=.example.test,
      --cookie-secret=0123456789abcdef, '--redirect-url=https://auth.example.test/oauth2/callback']
    volumes: [./ca.pem:/ca.pem:ro]
    secrets: [client]
    labels:
      - traefik.enable=true
      - traefik.http.routers.auth.rule=Host(`auth.example.test`)
      - traefik.http.routers.auth.tls.certresolver=letsencrypt
      - traefik.http.services.auth.loadbalancer.server.port=4180
      - traefik.http.middlewares.sso.forwardauth.address=http://oauth2-proxy:4180/
      - traefik.http.middlewares.sso.forwardauth.trustForwardHeader=true
      - traefik.http.middlewares.sso.forwardauth.authResponseHeaders=X-Auth-Request-Email
      - traefik.http.middlewares.office.ipallowlist.sourcerange=192.0.2.0/24
secrets:
  client: {{file: ./secret}}
"""
SHOP = """name: shop
services:
  web:
    image: echo:1
    command: [web]
    deploy:
      replicas: 2
      labels:
        traefik.enable: "true"
        traefik.http.routers.plain.rule: Host(`www.example.test`)
        traefik.http.routers.plain.entrypoints: web
        traefik.http.routers.plain.middlewares: https
        traefik.http.middlewares.https.redirectscheme.scheme: https
        traefik.http.routers.web.rule: Host(`www.example.test`)
        traefik.http.routers.web.entrypoints: websecure
        traefik.http.routers.admin.rule: Host(`www.example.test`) && PathPrefix(`/admin`)
        traefik.http.routers.admin.entrypoints: websecure
        traefik.http.routers.admin.middlewares: staff
        traefik.http.middlewares.staff.basicauth.users: ann:$$apr1$$abcdefgh$$DZOWNt6L7Mt3EUvvzbSJ//
  wiki:
    image: echo:1
    command: [wiki]
    labels:
      - traefik.enable=true
      - traefik.http.routers.wiki.rule=Host(`wiki.example.test`) || Host(`docs.example.test`)
      - traefik.http.routers.wiki.tls=true
      - traefik.http.routers.wiki.middlewares=sso@docker
      - traefik.http.routers.office.rule=Host(`office.example.test`)
      - traefik.http.routers.office.tls=true
      - traefik.http.routers.office.middlewares=office@docker
"""
TILL = """name: till
x-shoal: {site: oslo}
services:
  web:
    image: echo:1
    command: [web]
    labels: ['traefik.http.routers.till.rule=Host(`till.test`)']
  admin:
    image: echo:1
    entrypoint: [nc, -ll, -p, '9000', -e, /bin/echo.sh, admin]
    network_mode: service:web
    labels:
      - traefik.http.routers.admin.rule=Host(`till.test`) && PathPrefix(`/admin`)
      - traefik.http.routers.admin.middlewares=office
      - traefik.http.services.admin.loadbalancer.server.port=9000
"""
HAPROXY = """defaults
  mode tcp
  timeout connect 2s
  timeout client 30s
  timeout server 30s
  option redispatch
listen https
  bind {address}:443
  option httpchk GET /healthz
  default-server check check-ssl verify none inter 500ms rise 1 {flags}
"""


@contextlib.contextmanager
def haproxy(cluster: Cluster, flags: str) -> Iterator[None]:
    """Its health checks use TLS without a server name."""
    servers = "".join(f"  server {it.name} {it.address}:443\n" for it in cluster.hosts)
    (cluster.directory / "haproxy.cfg").write_text(HAPROXY.format(address=LAN_ADDRESS, flags=flags) + servers)
    process = spawn(["/usr/sbin/haproxy", "-db", "-f", cluster.directory / "haproxy.cfg"], cluster.directory / "haproxy.log")
    expect("www.example.test/", OUTSIDE, 200)
    yield
    process.kill()
    process.wait()


def expect(page: str, source: str, status: int, headers: dict[str, str] | None = None, seconds: float = 60) -> str:
    """Waits until each host of the balancer answers with this status."""

    def probe() -> list[str]:
        answers = [echo.ask(LAN_ADDRESS, f"https://{page}", source, headers) for _ in range(3)]
        check(all(it.status == status for it, _ in answers), str([(it.status, body) for it, body in answers]))
        return [body for _, body in answers]

    return until(f"{page} answers {status} to {source}", probe, seconds, 0.5, (CheckError, OSError))[0]


def problems(cluster: Cluster, condition: str) -> str:
    return " ".join(it["message"] for it in cluster.get("status", 30)["problems"] if it["condition"] == condition)


def apply(cluster: Cluster, project: str, *flags: str) -> str:
    done = cluster.attempt("apply", "--wait", *flags, cluster.directory / project / "compose.yaml")
    check(done.returncode == 0, done.stdout + done.stderr)
    return done.stdout + done.stderr


def deploy(cluster: Cluster, provider: Provider) -> None:
    step("the labels are mentioned, and translated once the cluster has the setting")
    program = str(Path(shutil.which("oauth2-proxy") or "oauth2-proxy").resolve())
    save(Image("oauth2-proxy:7", "app", [program], {}, {"Entrypoint": [program], "User": "app"}), cluster.directory / "proxy.tar")
    cluster.shoal("image", "load", cluster.directory / "proxy.tar")
    echo.load(cluster)
    for name, text in ("sso", SSO.format(issuer=provider.issuer)), ("shop", SHOP):
        (cluster.directory / name).mkdir()
        (cluster.directory / name / "compose.yaml").write_text(text)
    for name in "ca.pem", "secret":
        shutil.copy(provider.directory / name, cluster.directory / "sso")
    cluster.shoal("ingress", "enable", f"--trusted-proxies={LAN_ADDRESS}", "--default-certificate=www.example.test")
    check("--traefik-labels" in cluster.attempt("plan", cluster.directory / "shop/compose.yaml").stderr, "the plan omits the setting")
    cluster.shoal("ingress", "enable", "--traefik-labels")
    apply(cluster, "sso")
    apply(cluster, "shop")
    check("$apr1$" not in cluster.shoal("get", "shop/web"), "the definition has the hash")
    tasks = cluster.shoal("tasks")
    for name in "sso", "shop":
        apply(cluster, name, "--strict")
    check(cluster.shoal("tasks") == tasks, "an unchanged apply has restarted an instance")


def unknown_clients(cluster: Cluster) -> None:
    step("without the PROXY protocol, the allowlist refuses every client, and status says why")
    with haproxy(cluster, ""):
        expect("office.example.test/", OUTSIDE, 403)
        expect("office.example.test/", INSIDE, 403, seconds=0)
        until("status explains it", lambda: "--proxy-protocol" in problems(cluster, "route_client_unknown"), 45)
        check("office.example.test" in cluster.attempt("ingress", "enable", "--proxy-as-client").stderr, "the old rule has no warning")
        expect("office.example.test/", OUTSIDE, 200)
    cluster.shoal("ingress", "enable", "--proxy-as-client=false", "--proxy-protocol")


def protections() -> None:
    forged = {"X-Forwarded-For": INSIDE, "X-Real-IP": INSIDE, "X-Auth-Request-Email": "ann@example.org"}
    check(f"client={OUTSIDE}" in expect("www.example.test/", OUTSIDE, 200, forged), "the instance sees another client")
    expect("office.example.test/", INSIDE, 200)
    expect("www.example.test/admin", OUTSIDE, 200, ANN)
    expect("wiki.example.test/", OUTSIDE, 302, forged)
    expect("office.example.test/", OUTSIDE, 403, forged, 0)
    for path, status in ("admin", 401), ("administration", 401), ("/%61dmin", 401), ("Admin", 400), ("a/../admin", 400):
        expect(f"www.example.test/{path}", OUTSIDE, status, forged | echo.credentials("ann", "second"), 0)


def sign_in(browser: Browser) -> None:
    step("a person signs in, returns to their page, and is known at a second host name")
    page = "https://wiki.example.test/pages/a%20b?c=d&e=f"
    browser.visit(page)
    browser.authenticate("ann")
    browser.read("user=ann@example.org")
    check(browser.do("evaluate", "location.href") == page, "the person has returned to another page")
    browser.do("open", "https://docs.example.test/")
    browser.read("user=ann@example.org")


def shared_middleware(cluster: Cluster) -> None:
    step("a route is closed while another project's middleware is outdated, or outside the token's prefix")
    file = cluster.directory / "sso/compose.yaml"
    file.write_text(file.read_text().replace("192.0.2.0/24", INSIDE))
    check("office.example.test of /shop/wiki will answer 503" in apply(cluster, "sso"), "the apply has no warning")
    expect("office.example.test/", INSIDE, 503)
    check("`office`" in problems(cluster, "route_closed"), "status does not name the middleware")
    context = cluster.directory / "shop.toml"
    cluster.shoal("token", "create", "shop", "--role=deployer", "--prefix=/shop", f"--context-file={context}")
    check("traefik.http.routers.wiki.middlewares" in apply(cluster, "shop", f"--context={context}"), "the apply does not name the label")
    expect("wiki.example.test/", INSIDE, 503)
    apply(cluster, "shop")


def remote_site(cluster: Cluster) -> None:
    step("in a remote site, a sidecar's route is protected, also after a reboot without masters")
    first = cluster.hosts[0]
    box = cluster.new_host(4, first.environment, first.lan)
    box.enrol("agent", "join", cluster.shoal("cluster", "token", "create", "--site=oslo").strip())
    cluster.until_agent(box.name)
    cluster.shoal("image", "load", cluster.directory / "echo.tar")
    (cluster.directory / "till").mkdir()
    (cluster.directory / "till/compose.yaml").write_text(TILL)
    apply(cluster, "till")

    def statuses() -> list[int]:
        requests = [("", OUTSIDE), ("adminer", INSIDE), ("adminer", OUTSIDE)]
        return [echo.ask(box.address, f"http://till.test/{path}", source)[0].status for path, source in requests]

    until("the routes are served", lambda: statuses() == [200, 200, 403], 60, tolerate=(OSError,))
    for host in [*cluster.hosts, box]:
        host.power_off()
    box.power_on()
    box.start_node()
    until("the routes are served again", lambda: statuses() == [200, 200, 403], 90, tolerate=(OSError,))


def main() -> None:
    isolate()
    with (
        workspace("traefik-stack") as directory,
        Cluster(Path(sys.argv[1]), directory, 3, 0) as cluster,
        Provider(cluster, "https://auth.example.test/oauth2/callback") as provider,
        Browser() as browser,
    ):
        for address in INSIDE, OUTSIDE:
            run("ip", "address", "add", address, "dev", "lo")
        deploy(cluster, provider)
        unknown_clients(cluster)
        for version in "send-proxy", "send-proxy-v2":
            step(f"each protection holds with `{version}`")
            with haproxy(cluster, f"{version} check-send-proxy"):
                protections()
        with haproxy(cluster, "send-proxy-v2 check-send-proxy"):
            sign_in(browser)
            shared_middleware(cluster)
            remote_site(cluster)
            step("the protections return after that power cut of all hosts")
            for host in cluster.hosts:
                host.power_on()
                host.start_node()
            protections()
            until("status has no problem", lambda: not cluster.get("status", 30)["problems"])


if __name__ == "__main__":
    main()
