"""Imports a real ZooKeeper, and compares the copy with kazoo."""

import json
import re
from collections.abc import Iterator
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from servers import JAVA_FLAGS, SHOAL, Servers, Shoal, ZooKeeper
from wire import OPEN, Connection, Op

pytestmark = pytest.mark.skipif(not SHOAL, reason="needs Shoal: it tests `shoal import`")


@pytest.fixture
def cluster() -> Iterator[Shoal]:
    with Shoal(3) as started:
        yield started


def walk(client: Any, path: str) -> Iterator[tuple[object, ...]]:
    data, stat = client.get(path)
    if not stat.ephemeralOwner:
        yield path, data, client.get_acls(path)[0], stat.version, stat.aversion
        for child in sorted(client.get_children(path)):
            yield from walk(client, f"{path}/{child}")


def test_the_copy_has_the_data_acls_and_sequence_counters(oracle: Servers, cluster: Shoal) -> None:
    source, copy = (KazooClient(it.hosts, auth_data=[("digest", "ann:one")]) for it in (oracle, cluster))
    source.start()
    copy.start()
    for path, data in {"/a/null": None, "/a/empty": b"", "/a/é/large": bytes(900_000), "/b/plain": b"x"}.items():
        source.create(path, data, makepath=True)
    source.set("/b/plain", b"y")
    source.create("/a/private", b"secret", [make_digest_acl("ann", "one", all=True)])
    source.create("/a/private/child", b"below")
    source.create("/a/ephemeral", ephemeral=True)
    queue = [source.create("/a/queue/n", b"item", sequence=True, makepath=True) for _ in range(300)]
    for path in queue[-50:]:
        source.delete(path)
    credentials = cluster.directory / "credentials"
    credentials.write_text("ann:one\n")

    # The second import finds every node in place.
    for _ in range(2):
        cluster.shoal("import", "zookeeper", oracle.hosts, "--auth-file", credentials)
    copy.sync("/")
    for root in ["/a", "/b"]:
        assert list(walk(copy, root)) == list(walk(source, root))
    assert not copy.exists("/a/ephemeral")
    for prefix in ["/a/queue/n", "/a/n"]:
        assert copy.create(prefix, sequence=True) == source.create(prefix, sequence=True)
    source.stop()
    copy.stop()


@pytest.fixture(scope="module")
def ensemble() -> Iterator[Servers]:
    """A ZooKeeper that accepts large values and more ACL schemes."""
    provider = "-Dzookeeper.authProvider.{0}=org.apache.zookeeper.server.auth.{0}AuthenticationProvider"
    flags = [*JAVA_FLAGS, "-Xmx512m", "-Djute.maxbuffer=20000000", *map(provider.format, ["SASL", "X509"])]
    with ZooKeeper(1, 2381, flags) as started:
        yield started


@pytest.fixture
def secure() -> Iterator[Shoal]:
    with Shoal(1, "--tls", kv_quota="4MB") as started:
        yield started


def test_a_dry_run_lists_every_problem(ensemble: Servers, secure: Shoal) -> None:
    owner = (31, "digest", "ann:hash")
    invalid = {
        "/bad/team/large": (b"x" * ((8 << 20) + 1), OPEN, "its value has 8388609 bytes"),
        "/bad/" + "n" * 4092: (b"", OPEN, "its path has 4097 bytes"),
        "/bad/x509": (b"", [*OPEN, (31, "x509", "CN=ann")], "`x509:CN=ann` is unsupported"),
        "/bad/entries": (b"", OPEN + [(1, "ip", f"127.0.1.{it}") for it in range(64)], "65 entries"),
        "/bad/private": (b"", [owner], "forbids reading"),
        "/bad/masked": (b"", [(1, "world", "anyone"), owner], "masked"),
    }
    with Connection(ensemble.hosts) as source:
        for path in ["/bad", "/bad/value", "/bad/version", "/bad/team"]:
            assert source.create(path, b"a") == 0
        for path, (value, acl, _) in invalid.items():
            assert source.call(Op.CREATE, path, value, acl, 0).error == 0
    for path, text in [("/bad", "a"), ("/bad/value", "b"), ("/bad/version", "a"), ("/bad/version", "a")]:
        secure.shoal("kv", "put", path, text)
    secure.shoal("team", "set", "/bad/team", "--kv-quota", "1MiB")
    token = secure.directory / "token"
    token.write_text(json.loads(secure.shoal("token", "create", "ci", "--role=deployer", "-o", "json"))["token"])
    before = secure.shoal("kv", "list", "--recursive", "/bad")

    of_source = {path: error for path, (_, _, error) in invalid.items()}
    of_cluster = {"/": "kv_quota", "/bad/team": "share", "/bad/value": "other value", "/bad/version": "other version"}
    for flags, expected in [
        (["--dry-run"], of_source | of_cluster),
        ([], of_source | of_cluster),
        (["--dry-run", f"--token-file={token}"], of_source | {"/bad": "use an admin token"}),
        (["--dry-run", "--addr=https://127.0.0.1:1"], of_source),
    ]:
        report = json.loads(secure.shoal("import", "zookeeper", ensemble.hosts, "--path=/bad", "-ojson", *flags, status=1))
        assert [it["path"] for it in report["problems"]] == sorted(expected)
        assert all(expected[it["path"]] in it["error"] for it in report["problems"]), report
    assert secure.shoal("kv", "list", "--recursive", "/bad") == before


def test_an_import_fits_exactly_when_the_dry_run_says_so(ensemble: Servers, secure: Shoal) -> None:
    share = 3 << 20
    with Connection(ensemble.hosts) as source:
        assert source.call(Op.CREATE, "/good", b"", [*OPEN, (31, "sasl", "ann")], 0).error == 0
        # As a JSON string, this value would exceed the size of a request.
        assert source.create("/good/zeros", bytes(share)) == 0
    command = ["import", "zookeeper", ensemble.hosts, "--path=/good"]
    offline = secure.shoal(*command, "--dry-run", "--addr=https://127.0.0.1:1")
    assert "would copy 3 nodes" in offline
    assert "not checked: the caller's role" in offline
    size = int(re.findall(r"count for (\d+) bytes", offline)[0])

    secure.shoal("team", "set", "/good", "--kv-quota", "3MiB")
    fitting = share - (size - share)
    with Connection(ensemble.hosts) as source:
        assert source.call(Op.SET_DATA, "/good/zeros", bytes(fitting + 1), -1).error == 0
        assert f"need {share + 1} bytes, and {share} are free" in secure.shoal(*command, "--dry-run", status=1)
        assert source.call(Op.SET_DATA, "/good/zeros", bytes(fitting), -1).error == 0
    assert "copied and verified" in secure.shoal(*command)
    assert json.loads(secure.shoal("team", "list", "-ojson"))["teams"][0]["kv_bytes"] == share
    # Nodes that are in place need no room.
    assert "not checked" not in secure.shoal(*command, "--dry-run")
