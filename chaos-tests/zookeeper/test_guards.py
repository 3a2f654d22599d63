"""Checks limits, partitions, expiry and four-letter words."""

import os
import re
import socket
import threading
import time
from contextlib import ExitStack, suppress
from pathlib import Path

import pytest
from servers import SHOAL, Servers, Shoal, dial, word
from testbed import until
from wire import EPHEMERAL, NO_NODE, OPEN, QUOTA_EXCEEDED, Connection, Long, Op, encode

FRAME_BYTES = 1_048_575
# The address of a second cluster, for the tests that exhaust it.
SPARE_HOST = "127.0.5.1"
needs_shoal = pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper has no such limit")


def limit(name: str) -> int:
    page = (Path(__file__).parents[2] / "docs/reference/limits.md").read_text()
    row = re.search(rf"\| ([\d,]+)<!--[\w:]+::{name}-->", page)
    assert row, f"docs/reference/limits.md has no count named {name}"
    return int(row[1].replace(",", ""))


def assert_answers(servers: Servers) -> None:
    for address in servers.addresses:
        with Connection(address) as client:
            assert client.create("/probe", flags=EPHEMERAL) == 0
            client.call(Op.CLOSE)


def test_four_letter_words(servers: Servers) -> None:
    for address in servers.addresses:
        assert (word(address, "ruok"), word(address, "isro")) == ("imok", "rw")
        for command in ["srvr", "stat"]:
            pattern = r"Zookeeper version: 3\.\d+\.\d+-.*\nZxid: 0x\w+\nMode: \w+\nNode count: \d+\n"
            assert re.match(pattern, word(address, command), re.DOTALL)
        assert "zookeeper.version=3." in word(address, "envi")
    metrics = [dict(line.split("\t", 1) for line in word(it, "mntr").splitlines()) for it in servers.addresses]
    assert sorted(it["zk_server_state"] for it in metrics) == ["follower", "follower", "leader"]
    assert all(int(it["zk_znode_count"]) >= 4 for it in metrics)


@pytest.mark.parametrize("length", [FRAME_BYTES + 1, 2**31 - 1, -2])
@pytest.mark.parametrize("has_session", [False, True])
def test_an_oversized_frame_closes_the_connection(servers: Servers, length: int, has_session: bool) -> None:
    with Connection(servers.addresses[0]).link if has_session else dial(servers.addresses[0]) as link:
        link.settimeout(3)
        link.sendall(encode(length))
        with suppress(ConnectionResetError):
            assert link.recv(1) == b""
    assert_answers(servers)


def test_a_large_node_is_stored(servers: Servers) -> None:
    with Connection(servers.addresses[0]) as client:
        assert client.create("/large", bytes(1_000_000), EPHEMERAL) == 0
        assert client.call(Op.GET_DATA, "/large", False).body[0] == bytes(1_000_000)


def test_session_timeouts_are_clamped(servers: Servers) -> None:
    for asked, granted in [(1, 4000), (9000, 9000), (10**6, 40_000)]:
        with Connection(servers.addresses[0], asked) as client:
            assert client.timeout == granted


def test_connections_of_one_address_are_limited(servers: Servers) -> None:
    allowed = limit("ZOOKEEPER_CONNECTIONS_PER_ADDRESS") if SHOAL else 60
    host, port = servers.addresses[0].split(":")
    accepted = 0
    with ExitStack() as links:
        for _ in range(allowed + 20):
            with suppress(ConnectionError):
                Connection(links.enter_context(socket.create_connection((host, int(port)), 15, ("127.0.9.9", 0))))
                accepted += 1
        assert accepted == allowed
        assert_answers(servers)


@pytest.mark.parametrize("role", ["leader", "follower"])
def test_a_server_that_is_cut_off_stops_answering_before_its_lock_is_free(servers: Servers, role: str) -> None:
    cut = (servers.leader() + (role == "follower")) % 3
    path = f"/lock-{role}"
    replies: list[float] = []

    def ping() -> None:
        with suppress(OSError):
            while holder.call(Op.PING).error == 0:
                replies.append(time.monotonic())
                time.sleep(0.1)

    def take_lock() -> bool:
        with suppress(OSError), Connection(servers.addresses[(cut + 1) % 3]) as rival:
            return rival.create(path, flags=EPHEMERAL) == 0
        return False

    with Connection(servers.addresses[cut], 10_000) as holder:
        assert holder.create(path, flags=EPHEMERAL) == 0
        threading.Thread(target=ping, daemon=True).start()
        until("a reply", lambda: replies, 60)
        with servers.cut_off(cut):
            until("the lock", take_lock, 60)
            # A client gives up its connection after two thirds of its timeout without a reply.
            assert time.monotonic() - replies[-1] > holder.timeout / 1000 * 2 / 3
    with Connection(servers.addresses[(cut + 1) % 3], previous=holder) as resumed:
        assert resumed.session == 0


@needs_shoal
def test_containers_and_ttl_nodes_are_swept(servers: Servers) -> None:
    with Connection(servers.addresses[0]) as client:
        for path in ["/unused", "/emptied"]:
            assert client.call(Op.CREATE_CONTAINER, path, b"", OPEN, 4).error == 0
        assert client.create("/emptied/child") == client.call(Op.DELETE, "/emptied/child", -1).error == 0
        assert client.call(Op.CREATE_TTL, "/ttl", b"", OPEN, 5, Long(500)).error == 0
        paths = ["/emptied", "/ttl"]
        until("the sweep", lambda: all(client.call(Op.EXISTS, it, False).error == NO_NODE for it in paths), 30)
        assert client.call(Op.EXISTS, "/unused", False).error == 0


@needs_shoal
def test_watches_are_limited(servers: Servers) -> None:
    # A watch counts its path, which has 1,000 bytes here, and an overhead.
    allowed = 16 * 2**20 // (1000 + 128)
    accepted = 0
    with Connection(servers.addresses[0]) as client, suppress(ConnectionError):
        while accepted <= allowed and client.call(Op.EXISTS, f"/{accepted:0999}", True).error == NO_NODE:
            accepted += 1
    assert accepted == allowed
    assert_answers(servers)


@needs_shoal
def test_sessions_are_limited() -> None:
    allowed = limit("SESSIONS_PER_ADDRESS")
    with Shoal(1, "--http", f"{SPARE_HOST}:5050") as cluster, Connection(f"{SPARE_HOST}:2181") as first:
        sessions = 1
        with suppress(ConnectionError):
            while sessions <= allowed:
                with Connection(f"{SPARE_HOST}:2181") as client:
                    if not client.session:
                        break
                sessions += 1
                assert first.call(Op.PING).error == 0
        assert sessions == allowed
        assert first.create("/probe") == 0
        cluster.shoal("status", "--addr", f"{SPARE_HOST}:5050")


@needs_shoal
def test_the_size_of_the_store_is_limited() -> None:
    size = 50_000
    with Shoal(1, "--http", f"{SPARE_HOST}:5050", kv_quota="1MB"), Connection(f"{SPARE_HOST}:2181") as client:
        errors = [client.create(f"/n{number}", bytes(size)) for number in range(200)]
        assert set(errors) == {0, QUOTA_EXCEEDED}
        assert errors.count(0) * size <= 2**20
        assert client.call(Op.GET_DATA, "/n0", False).error == 0
        until("a deletion", lambda: client.call(Op.DELETE, "/n0", -1).error == 0, 10)
        until("a write", lambda: client.create("/again", bytes(size // 2)) == 0, 10)


@needs_shoal
def test_a_fast_writer_is_slowed_down_and_blocks_no_other() -> None:
    address = f"{SPARE_HOST}:2181"
    with Shoal(1, "--http", f"{SPARE_HOST}:5050", kv_write_rate="200") as cluster, Connection(address) as flood:
        assert flood.create("/count") == 0
        for _ in range(3000):
            flood.send(Op.SET_DATA, "/count", b"flood", -1)
        cluster.shoal("kv", "put", "/count", "http", "--addr", f"{SPARE_HOST}:5050")
        with Connection(address) as other:
            assert other.call(Op.SET_DATA, "/count", b"other", -1).error == 0
        assert [reply[0] for reply in flood.receive()] == [0] * 3000
        assert flood.call(Op.GET_DATA, "/count", False).body[0] == b"flood"


def test_only_its_bytes_limit_a_transaction(servers: Servers) -> None:
    with Connection(servers.addresses[0]) as client:
        assert client.create("/m", flags=EPHEMERAL) == 0
        reply = client.call(Op.MULTI, *[(Op.SET_DATA, False, -1, "/m", b"", -1)] * 10_000, (-1, True, -1))
        assert [error for _, error, _ in reply.body] == [0] * 10_000


@needs_shoal
def test_the_frame_and_the_longest_session_are_configurable() -> None:
    settings = {"zookeeper_max_frame": "8MB", "zookeeper_max_session_timeout": "10mins"}
    with Shoal(3, "--http", f"{SPARE_HOST}:5050", **settings), Connection(f"{SPARE_HOST}:2181", 10**7) as client:
        assert client.timeout == 600_000
        value = os.urandom(8_300_000)
        assert client.create("/large", value) == 0
        with Connection("127.0.5.2:2181") as reader:
            assert reader.call(Op.GET_DATA, "/large", False).body[0] == value


@needs_shoal
def test_a_master_registers_in_a_full_store() -> None:
    with Shoal(1, "--http", f"{SPARE_HOST}:5050", kv_quota="1KB"), Connection(f"{SPARE_HOST}:2181") as client:
        assert client.create("/probe") == QUOTA_EXCEEDED
        until("the master's node", lambda: client.call(Op.GET_CHILDREN, "/mesos", False).body, 20)


@needs_shoal
def test_plain_and_tls_ports_share_their_sessions() -> None:
    settings = {"zookeeper_tls_address": f"{SPARE_HOST}:2281", "zookeeper_anonymous": "write:/app"}
    with Shoal(1, "--tls", "--http", f"{SPARE_HOST}:5050", **settings) as cluster, Connection(f"{SPARE_HOST}:2181") as plain:
        assert plain.create("/app", b"1", EPHEMERAL) == 0
        context = cluster.tls()
        with Connection(context.wrap_socket(dial(f"{SPARE_HOST}:2281"), server_hostname=SPARE_HOST), previous=plain) as secure:
            assert secure.call(Op.GET_EPHEMERALS, "/").body == ["/app"]
