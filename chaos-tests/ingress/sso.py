#!/usr/bin/env python3
"""Single sign-on against a real provider: the console, `shoal login` and pipelines.

Usage: sso.py BINARY. Needs root and `.ci/tools oidc`.
"""

import re
import sys
import time
from pathlib import Path

from hosts import BaseCluster, DevCluster, isolate
from oidc import AUDIENCE, PIPELINE, Browser, Provider, Workstation, console_url
from testbed import check, step, until, workspace

NO_RULE = "no rule gives access"
# A change to an ID token, and a pattern for its refusal.
INVALID: list[tuple[dict[str, object], str]] = [
    ({"iss": "https://127.0.0.2:9443/other"}, "issuer"),
    ({"aud": "other"}, "audience"),
    ({"alg": "none"}, "algorithm"),
    ({"alg": "HS256"}, "algorithm"),
    ({"iat": int(time.time()) - 900, "exp": int(time.time()) - 600}, "expired"),
]


def expect(text: str, pattern: str) -> None:
    check(re.search(pattern, text, re.IGNORECASE), f"expected /{pattern}/ in: {text}")


def token_ids(cluster: BaseCluster) -> set[str]:
    return {row["id"] for row in cluster.rows("tokens")}


def deploy(user: Workstation, service: str, version: int, status: int = 0) -> None:
    file = user.home / "service.toml"
    file.write_text(f'[service."{service}"]\ncommand = "sleep {version}"\ninstances = 0\n')
    user.shoal("apply", file, status=status)


def pipeline(cluster: BaseCluster, provider: Provider) -> None:
    step("a pipeline gets no token for an invalid ID token")
    runner, before = Workstation(cluster, "runner"), token_ids(cluster)
    for changes, reason in INVALID + [({"sub": "repo:acme/shop:pull_request"}, NO_RULE)]:
        expect(runner.shoal("login", *runner.flags, id_token=provider.pipeline_token(**changes), status=1), reason)
    signed, other = (provider.pipeline_token().rpartition(".") for _ in range(2))
    expect(runner.shoal("login", *runner.flags, id_token=f"{signed[0]}.{other[2]}", status=1), "signature")
    expect(runner.shoal("login", *runner.flags, id_token="", status=2), "not a JWT")
    expect(runner.shoal("login", runner.flags[0].replace("https", "http"), status=2), "needs TLS")
    check(token_ids(cluster) == before, "a refused exchange created a token")

    step("a pipeline signs in from a variable, a file and standard input, and deploys within its prefix")
    runner.environment["SHOAL_CONTEXT"] = "ci"
    output = runner.shoal("login", "--json", *runner.flags, id_token=provider.pipeline_token())
    check("shoal_api_" not in output, "`shoal login` printed its token")
    (runner.home / "id.jwt").write_text(provider.pipeline_token() + "\n")
    runner.shoal("login", "--id-token-file", runner.home / "id.jwt")
    runner.shoal("login", "--id-token-file", "-", stdin=provider.pipeline_token())
    check(len(token_ids(cluster) - before) == 1, "signing in again did not revoke the previous token")
    deploy(runner, "shop/web", 1)
    deploy(runner, "bank/web", 1, status=1)


def admin_context(cluster: BaseCluster, provider: Provider) -> None:
    step("signing in and out leaves an administrator's context alone")
    admin = Workstation(cluster, "administrator")
    admin.shoal("context", "add", "prod", cluster.context_file)
    admin.shoal("context", "use", "prod")
    identity = admin.shoal("token", "whoami")
    expect(admin.shoal("login", id_token=provider.pipeline_token(), status=1), "--force")
    admin.shoal("logout", status=1)
    expect(admin.shoal("login", "ci", id_token=provider.pipeline_token()), "shoal context use ci")
    admin.shoal("login", "--context", cluster.context_file, id_token=provider.pipeline_token())
    check(admin.shoal("token", "whoami") == cluster.shoal("token", "whoami") == identity, "the admin token is gone")
    admin.shoal("login", "--force", id_token=provider.pipeline_token())
    expect(admin.shoal("token", "whoami"), PIPELINE)


def command_line(cluster: BaseCluster, browser: Browser) -> None:
    step("a person signs in with the device flow, and the audit log and the history name them")
    laptop, before = Workstation(cluster, "laptop"), token_ids(cluster)
    with laptop.login("prod", *laptop.flags, status=1) as url:
        browser.visit(url)
        browser.do("click", "Abort")
    with laptop.login("prod", *laptop.flags) as url:
        browser.visit(url)
        browser.read("Confirm Device")
        browser.do("click", "Continue")
        browser.authenticate("bob")
    deploy(laptop, "shop/web", 2)
    expect(cluster.shoal("history", "shop/web"), "bob@example.org")
    until("the audit log names the person", lambda: "token:corp:bob@example.org" in cluster.shoal("audit"), 60)
    laptop.shoal("logout")
    check(token_ids(cluster) == before, "`shoal logout` did not revoke the token")
    expect(laptop.shoal("services", status=1), "shoal login")

    step("the code flow with a weaker rule, whose token an administrator then revokes")
    with laptop.login("--flow=code", "--rule=staff") as url:
        browser.visit(url)
        browser.authenticate("bob")
        browser.read("return to the terminal")
    expect(laptop.shoal("token", "whoami"), "viewer")
    cluster.shoal("token", "revoke", *(token_ids(cluster) - before))
    expect(laptop.shoal("services", status=1), "sign in again")
    laptop.shoal("logout")


def console(cluster: BaseCluster, provider: Provider, browser: Browser) -> None:
    step("the console returns to its view, shows the person, and revokes the token at sign-out")
    url, before = console_url(cluster), token_ids(cluster)
    text = browser.sign_in(f"{url}#/services", "ann", "shop/web", cluster.directory / "console.png")
    expect(text, r"ann@example.org · viewer\s+expires in [78] h")
    check(browser.do("evaluate", "location.href") == f"{url}#/services", "the URL is not that of the view")
    browser.do("click", "Sign out")
    until("the token is revoked", lambda: token_ids(cluster) == before, 60)

    step("the console refuses invalid ID tokens, foreign redirects, and people without a rule")
    for changes, reason in INVALID + [({"nonce": "other"}, "nonce")]:
        with provider.altering(changes):
            browser.do("open", url)
            browser.do("click", "Continue with corp")
            browser.read(reason)
    browser.visit(f"{url}?code=other&state=other")
    browser.read("did not start in this tab")
    browser.do("click", "Continue with corp")
    browser.do("click", "Cancel")
    browser.read("provider refused")
    browser.sign_in(url, "eve", NO_RULE)
    check(token_ids(cluster) == before, "a refused sign-in created a token")

    step("an expired session returns to the sign-in page")
    provider.rule("guest", "--subject=eve", "--role=viewer", "--ttl=3s")
    browser.do("click", "Continue with corp")
    browser.read("expired")
    provider.rule("guest", "--subject=eve", "--role=viewer")
    browser.do("click", "Continue with corp")
    browser.read("Sign out")


def userinfo(cluster: BaseCluster, provider: Provider, browser: Browser) -> None:
    step("groups that only the UserInfo endpoint has count after --userinfo")
    with provider.altering({"groups": None}):
        browser.sign_in(console_url(cluster), "bob", "`?groups`? is missing", cluster.directory / "refused.png")
        provider.register("--userinfo")
        browser.sign_in(console_url(cluster), "bob")


def provider_changes(cluster: BaseCluster, provider: Provider, browser: Browser) -> None:
    step("after a key rotation, the new key is accepted and the old one is not")
    user, old = Workstation(cluster, "rotation"), provider.pipeline_token()
    provider.rotate_key()
    until("the new key works", lambda: user.shoal("login", *user.flags, id_token=provider.pipeline_token()), 60, 2)
    expect(user.shoal("login", id_token=old, status=1), "matches no key")
    browser.sign_in(console_url(cluster), "ann")

    step("while the provider is down, existing tokens work")
    provider.stop()
    expect(user.shoal("login", status=1), "provider is unavailable")
    until("the status shows the outage", lambda: "single sign-on with corp" in cluster.attempt("status").stdout, 60)
    deploy(user, "shop/api", 1)
    browser.do("open", f"{console_url(cluster)}#/services")
    browser.read("shop/api")
    provider.start()
    browser.sign_in(console_url(cluster), "ann")


def main() -> None:
    isolate()
    with (
        workspace("sso") as directory,
        DevCluster(Path(sys.argv[1]), directory, "--tls", "--masters=3") as cluster,
        Provider(cluster) as provider,
        Browser() as browser,
    ):
        provider.register()
        provider.rule("staff", "--claim=groups=staff", "--role=viewer")
        provider.rule("shop", "--claim=groups=shop", "--role=deployer", "--prefix=/shop")
        provider.rule("ci", f"--audience={AUDIENCE}", f"--subject={PIPELINE}", "--role=deployer", "--prefix=/shop")
        pipeline(cluster, provider)
        admin_context(cluster, provider)
        command_line(cluster, browser)
        console(cluster, provider, browser)
        userinfo(cluster, provider, browser)
        provider_changes(cluster, provider, browser)
    step("passed")


if __name__ == "__main__":
    main()
