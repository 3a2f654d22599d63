"""Checks the values in the four-letter words, and reads them with zktop."""

import importlib
from typing import Any
from unittest.mock import patch

import pytest
from servers import SHOAL, Servers, Shoal, word
from testbed import until
from wire import EPHEMERAL, Connection, Op


def zktop(address: str) -> Any:
    """What zktop shows of a server. It parses the command line when it is imported."""
    with patch("sys.argv", ["zktop"]):
        return importlib.import_module("zktop").ZKServer(address, 0)


def metric(address: str, name: str) -> float:
    return float(dict(line.split("\t", 1) for line in word(address, "mntr").splitlines())[f"zk_{name}"])


def test_requests_events_and_ephemerals_are_counted(servers: Servers) -> None:
    address = servers.addresses[0]
    with Connection(address) as client:
        if SHOAL:
            until("all masters are registered", lambda: metric(address, "ephemerals_count") == len(servers.addresses))
        ephemerals = metric(address, "ephemerals_count")
        client.call(Op.EXISTS, "/n0", True)
        assert [client.create(f"/n{number}", flags=EPHEMERAL) for number in range(10)] == [0] * 10
        shown = zktop(address)
        (own,) = [it for it in shown.sessions if (it.host, int(it.port)) == client.link.getsockname()]
        assert (own.queued, own.recved, own.sent, shown.outstanding) == ("0", "12", "13", "0")
        assert int(shown.min_latency) < float(shown.avg_latency) <= int(shown.max_latency)
        assert metric(address, "packets_received") >= int(shown.received) >= 12
        assert metric(address, "ephemerals_count") == ephemerals + 10


def test_a_dead_follower_is_shown(servers: Servers) -> None:
    def modes() -> list[str]:
        return sorted(zktop(it).mode for it in servers.addresses)

    index = servers.leader()
    leader, follower = servers.addresses[index], (index + 1) % 3
    servers.kill(follower)
    until("one follower is left", lambda: metric(leader, "synced_followers") == metric(leader, "learners") == 1)
    assert modes() == ["Unavailable", "follower", "leader"]
    servers.start(follower)
    servers.wait()
    until("both are synced", lambda: metric(leader, "synced_followers") == 2)
    assert modes() == ["follower", "follower", "leader"]


@pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper hides nothing")
def test_a_secure_cluster_hides_addresses_but_shows_queued_requests() -> None:
    address = "127.0.5.1:2181"
    settings = {"zookeeper_anonymous": "write:/app", "kv_write_rate": "5"}
    with Shoal(1, "--tls", "--http=127.0.5.1:5050", **settings), Connection(address) as client:
        shown = zktop(address)
        assert (shown.mode, [(it.host, it.port) for it in shown.sessions]) == ("leader", [("0.0.0.0", "0")])
        assert client.create("/app") == 0
        for _ in range(900):
            client.send(Op.SET_DATA, "/app", b"", -1)
        until("the throttled writes are outstanding", lambda: metric(address, "outstanding_requests") > 100, 20)
