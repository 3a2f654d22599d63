#!/usr/bin/env python3
"""Follows the recipes of docs/how-to/sso.md against mocks of six providers, in the code flow and the device flow.

Each mock has the peculiarities that its provider's source or its users report. Usage: providers.py SHOAL
"""

import base64
import hashlib
import json
import re
import shlex
import subprocess
import sys
import threading
import time
import urllib.request
import uuid
from dataclasses import dataclass, field
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Any, ClassVar
from urllib.parse import parse_qsl, urlencode

from hosts import BaseCluster, DevCluster, isolate, run
from oidc import Workstation
from testbed import check, step, until, workspace

ADDRESS = "http://127.0.0.1:9000"
GUIDE = Path(__file__).resolve().parents[2] / "docs/how-to/sso.md"
SECRETS = {"shoal": "first", "shoal-cli": "second"}
VERIFIED = {"email": "ann@example.org", "email_verified": True}

Fields = dict[str, Any]


@dataclass(frozen=True)
class Provider:
    rule: str
    claims: Fields
    # Claims that need the scope `groups`, and whether only the UserInfo endpoint has them.
    scoped: Fields = field(default_factory=dict)
    is_thin: bool = False
    needs_pkce: bool = False
    # Where the device flow has the secret: `token` (in the last request), `form` (in the first) or `nowhere`.
    device_secret: str = "token"
    device_client: str = "shoal"


PROVIDERS = {
    "Keycloak": Provider("/resource_access/a.b/roles=shop", VERIFIED | {"resource_access": {"a.b": {"roles": ["shop"]}}}, needs_pkce=True),
    "Dex": Provider("groups=shop", VERIFIED, {"groups": ["shop"]}, device_secret="form"),
    "Entra ID": Provider("roles=shop", {"preferred_username": "ann@example.org", "roles": ["shop"]}, device_secret="nowhere"),
    "Google": Provider("hd=example.org", VERIFIED | {"hd": "example.org"}, device_client="shoal-cli"),
    "Okta": Provider("groups=shop", VERIFIED, {"groups": ["shop"]}, is_thin=True),
    "Authentik": Provider("email=*@example.org", {"email": "Ann@Example.org", "email_verified": False}),
}


def encode(data: bytes) -> str:
    return base64.urlsafe_b64encode(data).decode().rstrip("=")


class Mock(BaseHTTPRequestHandler):
    """Its person agrees to every sign-in at once."""

    provider: Provider
    key: Path
    grants: ClassVar[dict[str, Fields]] = {}

    def log_message(self, *_: object) -> None:
        pass

    def sign(self, claims: Fields) -> str:
        message = ".".join(encode(json.dumps(it).encode()) for it in ({"alg": "RS256"}, claims))
        signature = subprocess.check_output(["openssl", "dgst", "-sha256", "-sign", self.key], input=message.encode())
        return f"{message}.{encode(signature)}"

    def scoped(self, grant: Fields) -> Fields:
        return {"sub": "1"} | (self.provider.scoped if "groups" in grant["scope"].split() else {})

    def token(self, form: Fields) -> Fields:
        code, own = form.get("code") or form["device_code"], self.provider
        grant, place = self.grants[code], own.device_secret if "device_code" in form else "token"
        basic = base64.b64decode(self.headers.get("Authorization", "").removeprefix("Basic ")).decode()
        secret = grant.get("client_secret") if place == "form" else form.get("client_secret", basic.partition(":")[2])
        if secret != ("" if place == "nowhere" else SECRETS[grant["client_id"]]):
            return {"error": "invalid_client", "error_description": "The client secret is wrong."}
        proof = encode(hashlib.sha256(form.get("code_verifier", "").encode()).digest())
        if grant.get("code_challenge", proof) != proof:
            return {"error": "invalid_grant"}
        claims = {"iss": ADDRESS, "sub": "1", "aud": grant["client_id"], "exp": int(time.time()) + 300, "nonce": grant.get("nonce")}
        return {"access_token": code, "id_token": self.sign(claims | own.claims | ({} if own.is_thin else self.scoped(grant)))}

    def document(self, path: str, form: Fields, code: str) -> Fields:
        if path == "keys":
            modulus = bytes.fromhex(run("openssl", "rsa", "-in", self.key, "-noout", "-modulus").partition("=")[2])
            return {"keys": [{"kty": "RSA", "e": "AQAB", "n": encode(modulus)}]}
        if path == "device_authorization":
            if form["client_id"] != self.provider.device_client:
                return {"error": "invalid_client", "error_description": "Invalid client type."}
            if self.provider.needs_pkce and "code_challenge" not in form:
                return {"error": "invalid_request"}
            return {"device_code": code, "user_code": "A", "verification_uri": ADDRESS, "expires_in": 20, "interval": 1}
        if path in ("token", "userinfo"):
            return self.token(form) if form else self.scoped(self.grants[self.headers["Authorization"].split()[1]])
        endpoints = {f"{it}_endpoint": f"{ADDRESS}/{it}" for it in ("authorization", "device_authorization", "token", "userinfo")}
        methods = {"token_endpoint_auth_methods_supported": ["client_secret_basic", "client_secret_post"]}
        return {"issuer": ADDRESS, "jwks_uri": f"{ADDRESS}/keys"} | endpoints | methods

    def do_GET(self) -> None:
        (path, _, query), code = self.path[1:].partition("?"), uuid.uuid4().hex
        form = self.grants[code] = dict(parse_qsl(query + self.rfile.read(int(self.headers.get("Content-Length", 0))).decode()))
        document = self.document(path, form, code)
        self.send_response(302 if path == "authorization" else 400 if "error" in document else 200)
        if path == "authorization":
            self.send_header("Location", f"{form['redirect_uri']}?{urlencode({'code': code, 'state': form['state']})}")
        self.end_headers()
        self.wfile.write(json.dumps(document).encode())

    do_POST = do_GET  # noqa: N815


def set_provider(cluster: BaseCluster, *flags: str) -> str:
    done = cluster.attempt("sso", "provider", "set", "corp", f"--issuer={ADDRESS}", "--client-id=shoal", *flags)
    check(done.returncode == 0, done.stderr)
    return done.stderr


def recipes(cluster: BaseCluster, user: Workstation) -> None:
    for name, provider in PROVIDERS.items():
        step(name)
        Mock.provider = provider
        (row,) = re.findall(rf"^\| {name} \|.*\|(.*)\|$", GUIDE.read_text(), re.MULTILINE)
        flags = " ".join(re.findall("`(--.*?)`", row)).replace("CLIENT_ID", "shoal").replace("TV_ID", "shoal-cli")
        set_provider(cluster, "--client-secret-file=secret.txt", *shlex.split(flags))
        cluster.shoal("sso", "rule", "set", "shop", "--provider=corp", f"--claim={provider.rule}", "--role=viewer")
        check("corp:ann@example.org" in user.shoal("login", "prod", *user.flags), "the device flow names another person")
        with user.login("--flow=code") as url:
            urllib.request.urlopen(url, timeout=60).close()
        check("corp:ann@example.org" in user.shoal("token", "whoami"), "the code flow names another person")


def refusals(cluster: BaseCluster, user: Workstation) -> None:
    step("a refusal names its cause, and an admin tests the rules against the audited claims")
    check("no longer has the secret" in set_provider(cluster), "a dropped secret has no warning")
    check("secret is wrong" in user.shoal("login", status=1), "the provider's description is missing")
    set_provider(cluster, "--client-secret-file=secret.txt")
    check("is not verified" in user.shoal("login", status=1), "the unverified address is not named")
    audited = until("the refusal is audited", lambda: re.findall(r"claims: (\{.*\}); rule shop needs email=", cluster.shoal("audit", "--refused")))
    test = ("sso", "rule", "test", "--provider=corp", f"--claims={audited[0]}")
    check("is not verified" in cluster.shoal(*test, status=1), "the test omits the condition")
    cluster.shoal("sso", "rule", "set", "ann", "--provider=corp", "--subject=1", "--role=viewer")
    check("gets access by rule ann" in cluster.shoal(*test), "the test omits the rule")
    Mock.provider = Provider("", {"_claim_names": {"groups": "src1"}})
    cluster.shoal("sso", "rule", "set", "many", "--provider=corp", "--claim=groups=shop", "--role=viewer")
    check("too many values" in user.shoal("login", "--rule=many", status=1), "the overage of groups is not named")
    broad = cluster.attempt("sso", "rule", "set", "ci", "--provider=corp", "--audience=a", "--subject=repo:acme*/shop*", "--role=viewer")
    check(broad.returncode != 0 and "other owners" in broad.stderr, "a broad subject is accepted")


def main() -> None:
    isolate()
    with workspace("providers") as directory, DevCluster(Path(sys.argv[1]), directory, "--tls", "--masters=1") as cluster:
        Mock.key = directory / "signing.key"
        run("openssl", "genrsa", "-out", Mock.key, "2048")
        for name, client in ("secret.txt", "shoal"), ("tv-secret.txt", "shoal-cli"):
            (directory / name).write_text(SECRETS[client])
        threading.Thread(target=ThreadingHTTPServer(("127.0.0.1", 9000), Mock).serve_forever, daemon=True).start()
        user = Workstation(cluster, "laptop")
        recipes(cluster, user)
        refusals(cluster, user)


if __name__ == "__main__":
    main()
