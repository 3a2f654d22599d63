"""A real OpenID Connect provider, a browser, and a machine without credentials. Needs `.ci/tools oidc` and `isolate()`.

    with Provider(cluster) as provider, Browser() as browser:
        provider.register()
        provider.rule("staff", "--claim=groups=staff", "--role=viewer")
        provider.rule("ci", f"--audience={AUDIENCE}", f"--subject={PIPELINE}", "--role=deployer")
        runner = Workstation(cluster, "runner")
        runner.shoal("login", *runner.flags, id_token=provider.pipeline_token())
        runner.shoal("apply", "web.toml")
        text = browser.sign_in(f"{console_url(cluster)}#/services/web", "ann", "rolled back", Path("web.png"))
"""

import contextlib
import http.client
import json
import os
import re
import shutil
import ssl
import subprocess
import time
import uuid
from collections.abc import Iterator, Mapping
from pathlib import Path
from typing import Self

from hosts import LAN_ADDRESS, BaseCluster, Cluster, run
from testbed import TIMEOUT_SECONDS, check, request, spawn, until

PROGRAMS = Path(__file__).resolve().with_name("oidc_programs")
TOOLS = PROGRAMS.parents[2] / os.environ.get("CARGO_TARGET_DIR", "target") / "tools"
# The groups of each account. Any other login has none. The address of `ann` is ann@example.org.
PEOPLE = {"ann": ["staff"], "bob": ["staff", "shop"]}
AUDIENCE = "https://shoal.example.org"
PIPELINE = "repo:acme/shop:ref:refs/heads/main"


def console_url(cluster: BaseCluster) -> str:
    return f"https://{min(cluster.endpoints().values())}/"


class Provider:
    """npm's oidc-provider over HTTPS, called `corp`. It also signs the ID tokens of pipelines."""

    def __init__(self, cluster: BaseCluster, *other_redirects: str) -> None:
        host = LAN_ADDRESS if isinstance(cluster, Cluster) else "127.0.0.2"
        self.cluster, self.address, self.directory = cluster, f"{host}:9443", cluster.directory / "provider"
        self.issuer = f"https://{self.address}"
        self.directory.mkdir()
        certify = "req -x509 -nodes -newkey ec -pkeyopt ec_paramgen_curve:P-256"
        self._openssl(f"{certify} -subj /CN=ca -keyout ca.key -out ca.pem -addext keyUsage=keyCertSign")
        self._openssl(
            f"{certify} -subj /CN=provider -keyout tls.key -out tls.pem -CA ca.pem -CAkey ca.key "
            f"-addext subjectAltName=IP:{host} -addext basicConstraints=CA:FALSE"
        )
        # These characters must be encoded in the Authorization header.
        secret = f"{uuid.uuid4()}+/:%"
        redirects = [f"https://{it}/" for it in cluster.endpoints().values()] + ["http://127.0.0.1:8250/callback", *other_redirects]
        client = {"client_id": "shoal", "client_secret": secret, "redirect_uris": redirects}
        settings = {"tools": str(TOOLS), "issuer": self.issuer, "client": client, "people": PEOPLE}
        (self.directory / "settings.json").write_text(json.dumps(settings))
        (self.directory / "secret").write_text(secret)
        (self.directory / "changes.json").write_text("null")
        self._openssl("genrsa -out signing.key 2048")
        self.start()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.stop()

    def _openssl(self, line: str) -> None:
        run("openssl", *line.split(), cwd=self.directory)

    def _send(self, method: str, path: str, body: object = None) -> bytes:
        tls = ssl.create_default_context(cafile=self.directory / "ca.pem")
        return request(http.client.HTTPSConnection(self.address, timeout=60, context=tls), method, path, body)

    def start(self) -> None:
        log = self.directory / "provider.log"
        self._process = spawn(["node", PROGRAMS / "provider.mjs"], log, cwd=self.directory)
        until("the provider listens", lambda: self._process.poll() is not None or self._send("GET", "/jwks"))
        check(self._process.poll() is None, f"the provider exited; run `.ci/tools oidc`:\n{log.read_text()}")

    def stop(self) -> None:
        self._process.kill()
        self._process.wait()

    def rotate_key(self) -> None:
        """Replaces the signing key, and withdraws the old one."""
        self.stop()
        self._openssl("genrsa -out signing.key 2048")
        self.start()

    def register(self, *flags: str) -> None:
        files = [f"--issuer-ca={self.directory}/ca.pem", f"--client-secret-file={self.directory}/secret"]
        self.cluster.shoal("sso", "provider", "set", "corp", f"--issuer={self.issuer}", "--client-id=shoal", *files, *flags)

    def rule(self, name: str, *flags: str) -> None:
        self.cluster.shoal("sso", "rule", "set", name, "--provider=corp", *flags)

    def pipeline_token(self, **changes: object) -> str:
        """An ID token like that of a CI job. `changes` replaces claims, or the algorithm `alg`."""
        now = int(time.time())
        claims = {"iss": self.issuer, "aud": AUDIENCE, "sub": PIPELINE, "iat": now, "exp": now + 600}
        return self._send("POST", "/pipeline-token", {**claims, "jti": str(uuid.uuid4()), **changes}).decode()

    @contextlib.contextmanager
    def altering(self, changes: Mapping[str, object]) -> Iterator[None]:
        """Meanwhile, the ID tokens of people get these changes."""
        (self.directory / "changes.json").write_text(json.dumps(changes))
        yield
        (self.directory / "changes.json").write_text("null")


class Browser:
    """One tab of headless Chromium. A script error in a page raises `CheckError`."""

    def __init__(self) -> None:
        chromium = shutil.which("chromium-headless-shell") or shutil.which("chromium")
        check(chromium, "Chromium is missing; run `CI=1 .ci/tools oidc`")
        command = ["node", str(PROGRAMS / "browser.mjs"), str(TOOLS), str(chromium)]
        self._process = subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._process.communicate(timeout=TIMEOUT_SECONDS)

    def do(self, *command: str) -> str:
        """Runs a command of browser.mjs."""
        assert self._process.stdin and self._process.stdout
        print(json.dumps(command), file=self._process.stdin, flush=True)
        reply = json.loads(self._process.stdout.readline() or '{"error": "the browser exited"}')
        check("error" not in reply, f"{command}: {reply.get('error')}")
        return str(reply.get("value") or "")

    def read(self, pattern: str, screenshot: Path | None = None) -> str:
        """Waits for visible text that matches a regular expression, and returns the page's text."""
        text = self.do("read", pattern)
        if screenshot:
            self.do("screenshot", str(screenshot))
        return text

    def visit(self, url: str) -> None:
        """Opens a page without cookies or stored data."""
        self.do("reset")
        self.do("open", url)

    def authenticate(self, person: str) -> None:
        """Completes the provider's login and consent forms."""
        self.do("fill", "login", person)
        self.do("fill", "password", "any")
        self.do("click", "Sign-in")
        self.do("click", "Continue")

    def sign_in(self, url: str, person: str, pattern: str = "Sign out", screenshot: Path | None = None) -> str:
        """Signs in at a view of the console, and then reads the page."""
        self.visit(url)
        self.do("click", "Continue with corp")
        self.authenticate(person)
        return self.read(pattern, screenshot)


class Workstation:
    """A user who has only `flags`: the address of a master and the public CA."""

    def __init__(self, cluster: BaseCluster, name: str) -> None:
        self.cluster, self.home = cluster, cluster.directory / name
        self.home.mkdir()
        (self.home / "ca.pem").write_text(cluster.context()["ca"])
        self.flags = [f"--addr={console_url(cluster).rstrip('/')}", f"--ca-file={self.home}/ca.pem"]
        self.environment = cluster.variables() | {"XDG_CONFIG_HOME": str(self.home)}

    def shoal(self, *arguments: str | Path, id_token: str | None = None, stdin: str = "", status: int = 0) -> str:
        """Returns standard output and standard error, or raises `CheckError` for another exit status."""
        done = subprocess.run(
            [self.cluster.binary, *arguments],
            env=self.environment | ({} if id_token is None else {"SHOAL_ID_TOKEN": id_token}),
            input=stdin,
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        output = done.stdout + done.stderr
        check(done.returncode == status, f"shoal {' '.join(map(str, arguments))}: exit {done.returncode}: {output}")
        return output

    @contextlib.contextmanager
    def login(self, *arguments: str, status: int = 0) -> Iterator[str]:
        """Starts `shoal login`, yields the URL that it prints, and waits for its exit."""
        log = self.home / "login.log"
        log.write_text("")
        process = spawn([self.cluster.binary, "login", *arguments], log, self.environment)
        until("`shoal login` prints a URL", lambda: "in a browser" in log.read_text() or process.poll() is not None)
        check(process.poll() is None, log.read_text())
        yield re.findall(r"open (\S+)", log.read_text())[0]
        check(process.wait(TIMEOUT_SECONDS) == status, log.read_text())
