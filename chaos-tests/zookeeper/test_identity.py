"""Checks the renewal and extension of tokens, the repair of ACLs, and SASL."""

import base64
import hashlib
import json
import os
import subprocess
from collections.abc import Iterator
from pathlib import Path

import pytest
from servers import JARS, JAVA_FLAGS, SHOAL, Shoal
from test_security import access, new_token
from testbed import CheckError, until
from wire import NO_AUTH, Connection, Op

pytestmark = pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper has no tokens")

CREATOR = [(31, "auth", "")]
AUTH_FAILED = -115


@pytest.fixture(scope="module")
def cluster() -> Iterator[Shoal]:
    with Shoal(3, "--tls") as started:
        yield started


def sign_in(cluster: Shoal, token: str, master: int = 0) -> Connection:
    client = Connection(cluster.addresses[master])
    assert client.call(Op.AUTH, 0, "digest", f"token:{token}").error == 0
    return client


def deployer(cluster: Shoal, name: str, *flags: str) -> str:
    return new_token(cluster, name, "--role=deployer", *flags)


def new_user(cluster: Shoal, name: str, *flags: str) -> str:
    return cluster.shoal("kv", "user", "create", name, *flags).strip()


def is_closed(client: Connection) -> bool:
    try:
        client.call(Op.PING)
    except ConnectionError:
        return True
    return False


def response(client: Connection, user: str, password: str) -> str:
    """Starts a DIGEST-MD5 exchange, and computes the answer to the challenge."""
    nonce = client.call(Op.SASL, b"").body.decode().split('nonce="')[1].split('"')[0]
    verifier = hashlib.md5(f"{user}:zk-sasl-md5:{password}".encode()).digest()
    secret, target = (hashlib.md5(it).hexdigest() for it in [verifier + f":{nonce}:c".encode(), b"AUTHENTICATE:z/z"])
    proof = hashlib.md5(f"{secret}:{nonce}:00000001:c:auth:{target}".encode()).hexdigest()
    return f'username="{user}",nonce="{nonce}",nc=00000001,cnonce="c",digest-uri="z/z",response={proof}'


def sasl(client: Connection, user: str, password: str) -> int:
    return client.call(Op.SASL, response(client, user, password)).error


def test_only_the_same_name_and_prefix_inherit_access(cluster: Shoal) -> None:
    first = deployer(cluster, "db", "--prefix=/db")
    # The ACL that release 0.2.0 and Solr write.
    digest = "token:" + base64.b64encode(hashlib.sha1(f"token:{first}".encode()).digest()).decode()
    with sign_in(cluster, first) as client:
        assert client.call(Op.CREATE, "/db", b"", CREATOR, 0).error == 0
        assert client.call(Op.CREATE, "/db/old", b"", [(31, "digest", digest)], 0).error == 0
        assert client.call(Op.GET_ACL, "/db").body[0] == [(31, "digest", "token:db@/db")]
    for name, flags, expected in [("db", [], ""), ("db", ["--prefix=/db"], "rw"), ("other", ["--prefix=/db"], "")]:
        cluster.shoal("token", "revoke", "db")
        with sign_in(cluster, deployer(cluster, name, *flags), 1) as client:
            assert [access(client, path) for path in ["/db", "/db/old"]] == [expected] * 2
    for credential in [f"token:{first}", "token:db@/db", digest]:
        with Connection(cluster.addresses[1]) as client:
            assert client.call(Op.AUTH, 0, "digest", credential).error == AUTH_FAILED


def test_connections_follow_a_new_expiry(cluster: Shoal) -> None:
    token = deployer(cluster, "extended", "--ttl=8s")
    with sign_in(cluster, token, 2) as client:
        cluster.shoal("token", "extend", "extended")
        with sign_in(cluster, deployer(cluster, "later", "--ttl=10s"), 2) as later:
            until("the expiry of a later token", lambda: is_closed(later))
        assert client.create("/extended") == 0
        cluster.shoal("token", "extend", "extended", "--ttl=1s")
        until("the new expiry", lambda: is_closed(client))
    cluster.shoal("token", "extend", "extended")
    with sign_in(cluster, token) as client:
        assert access(client, "/extended") == "rw"


def test_acls_are_repaired_in_batches(cluster: Shoal) -> None:
    def change(*arguments: str) -> tuple[int, int]:
        report = json.loads(cluster.shoal("kv", "acl", *arguments, "-o", "json"))
        return report["changed"], report["remaining"]

    with sign_in(cluster, deployer(cluster, "heir")) as client:
        assert client.create("/lost") == 0
        for index in range(3000):
            client.send(Op.CREATE, f"/lost/{index}", b"", [(3, "digest", "token:gone")], 0)
        client.receive()
        replace = ["replace", "/lost", "digest:token:gone", "digest:token:heir@/"]
        assert change(*replace) == (0, 0)
        assert change(*replace, "-r", "--dry-run") == (0, 3000)
        with pytest.raises(CheckError, match="would have 0 entries"):
            change("revoke", "/lost", "digest:token:gone", "-r")
        assert access(client, "/lost/999") == ""
        assert change(*replace, "-r") == (3000, 0)
        client.call(Op.SYNC, "/")
        assert access(client, "/lost/999") == "rw"
        assert cluster.shoal("kv", "acl", "get", "/lost", "-r").count("digest:token:heir@/:rw") == 3000


def test_a_deployer_manages_no_identity(cluster: Shoal) -> None:
    context = cluster.directory / "deployer.toml"
    cluster.shoal("token", "create", "ci", "--role=deployer", "--context-file", context)
    users = ["kv user list", "kv user create x --role=viewer", "kv user revoke x"]
    for command in [*users, "token extend ci", "kv acl get /", "kv acl set / world:anyone:r --dry-run"]:
        with pytest.raises(CheckError, match="may not"):
            cluster.shoal(*command.split(), "--context", context)


def test_a_sasl_user_has_its_role_and_prefix_until_it_is_revoked(cluster: Shoal) -> None:
    for path in ["/shop", "/shopping"]:
        cluster.shoal("kv", "put", path, "x")
    for role, expected in [("viewer", "r"), ("deployer", "rw"), ("admin", "rw")]:
        password = new_user(cluster, "shop", "--role", role, "--prefix=/shop")
        with Connection(cluster.addresses[2]) as client:
            answer = response(client, "shop", password)
            assert client.create("/shop/early") == NO_AUTH
            assert client.call(Op.SASL, answer).error == 0
            assert [access(client, path) for path in ["/shop", "/shopping"]] == [expected, ""]
            with Connection(cluster.addresses[2]) as replay:
                replay.call(Op.SASL, b"")
                assert replay.call(Op.SASL, answer).error == AUTH_FAILED
            cluster.shoal("kv", "user", "revoke", "shop")
            until("the revocation", lambda: is_closed(client))
        with Connection(cluster.addresses[0]) as client:
            assert sasl(client, "shop", password) == AUTH_FAILED


def test_no_file_holds_a_password(cluster: Shoal) -> None:
    password = new_user(cluster, "stored-user", "--role=viewer").encode()
    files = [path.read_bytes() for path in cluster.data.rglob("*") if path.is_file()]
    needles = [b"stored-user", password, hashlib.md5(b"stored-user:zk-sasl-md5:" + password).digest()]
    assert [any(needle in it for it in files) for needle in needles] == [True, False, False]


def test_guesses_are_throttled(cluster: Shoal) -> None:
    password = new_user(cluster, "guessed", "--role=viewer")

    def attempt(guess: str) -> int | None:
        with Connection(cluster.addresses[1]) as client:
            try:
                return sasl(client, "guessed", guess)
            except ConnectionError:
                return None

    assert attempt("wrong") == AUTH_FAILED
    until("a throttled right password", lambda: attempt("wrong") is None and attempt(password) is None)
    until("the end of the throttling", lambda: attempt(password) == 0)


def test_the_java_client_signs_in_again_on_each_master(cluster: Shoal) -> None:
    def java(password: str) -> list[str | Path]:
        module, jaas = "org.apache.zookeeper.server.auth.DigestLoginModule", cluster.directory / "jaas.conf"
        jaas.write_text(f'Client {{ {module} required username="java" password="{password}"; }};')
        # With an empty hosts file, the client's reverse lookups stay on this machine.
        flags = [*JAVA_FLAGS, f"-Djava.security.auth.login.config={jaas}", f"-Djdk.net.hosts.file={os.devnull}"]
        return ["java", *flags, "-cp", JARS, Path(__file__).with_name("Sasl.java"), cluster.hosts]

    password = new_user(cluster, "java", "--role=deployer", "--prefix=/java")
    assert "AuthFailed" in subprocess.run(java("wrong"), input="", capture_output=True, text=True).stderr
    with subprocess.Popen(java(password), stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def check() -> None:
            assert client.stdin and client.stdout
            print("checked", file=client.stdin, flush=True)
            assert client.stdout.readline() == "checked\n"

        check()
        for index in range(3):
            cluster.kill(index)
            check()
            cluster.start(index)
            cluster.wait()
