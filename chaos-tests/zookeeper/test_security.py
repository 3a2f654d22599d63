"""Checks TLS, anonymous access and tokens in a secure cluster."""

import json
from collections.abc import Iterator

import pytest
from servers import SHOAL, Shoal, dial
from wire import NO_AUTH, Connection, Op

pytestmark = pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper has no tokens")


def connect(cluster: Shoal, token: str = "") -> Connection:
    context = cluster.tls()
    client = Connection(context.wrap_socket(dial(cluster.addresses[0]), server_hostname="127.0.0.1"))
    if token:
        assert client.call(Op.AUTH, 0, "digest", f"token:{token}").error == 0
    return client


def new_token(cluster: Shoal, name: str, *flags: str) -> str:
    return str(json.loads(cluster.shoal("token", "create", name, *flags, "-o", "json"))["token"])


def access(client: Connection, path: str) -> str:
    errors = {"r": client.call(Op.GET_DATA, path, False).error, "w": client.call(Op.SET_DATA, path, b"", -1).error}
    assert set(errors.values()) <= {0, NO_AUTH}
    return "".join(letter for letter, error in errors.items() if error == 0)


@pytest.fixture(scope="module")
def cluster() -> Iterator[Shoal]:
    with Shoal(1, "--tls", zookeeper_tls="true", zookeeper_anonymous="read:/mesos,write:/app") as started:
        with connect(started, new_token(started, "setup", "--role", "admin")) as admin:
            assert [admin.create(path) for path in ["/app", "/apple", "/shop", "/shopping"]] == [0] * 4
            assert admin.call(Op.CREATE, "/private", b"", [(31, "digest", "ann:x")], 0).error == 0
        yield started


def test_plaintext_is_refused(cluster: Shoal) -> None:
    with pytest.raises(ConnectionError):
        Connection(cluster.addresses[0])


def test_anonymous_clients_get_only_the_listed_paths(cluster: Shoal) -> None:
    with connect(cluster) as client:
        assert [access(client, path) for path in ["/mesos", "/app", "/apple", "/shop"]] == ["r", "rw", "", ""]
        assert client.create("/other") == NO_AUTH


@pytest.mark.parametrize(
    ("name", "flags", "expected"),
    [
        ("admin", "--role admin", ["rw", "rw", "rw"]),
        ("deployer", "--role deployer", ["rw", "rw", ""]),
        ("viewer", "--role viewer", ["r", "r", ""]),
        ("shop", "--role deployer --prefix /shop", ["rw", "", ""]),
    ],
)
def test_a_token_grants_its_role(cluster: Shoal, name: str, flags: str, expected: list[str]) -> None:
    with connect(cluster, new_token(cluster, f"test-{name}", *flags.split())) as client:
        assert [access(client, path) for path in ["/shop", "/shopping", "/private"]] == expected


def test_a_wrong_token_grants_nothing(cluster: Shoal) -> None:
    with connect(cluster) as client:
        is_refused = client.call(Op.AUTH, 0, "digest", "token:wrong").error != 0
        assert is_refused or access(client, "/shop") == ""


def test_recursive_watches_reveal_no_forbidden_path(cluster: Shoal) -> None:
    with connect(cluster) as client, connect(cluster, new_token(cluster, "writer", "--role", "admin")) as admin:
        client.call(Op.ADD_WATCH, "/", 1)
        assert admin.create("/shop/hidden") == 0
        client.send(Op.SYNC, "/app")
        assert client.receive()[:-1] == []
