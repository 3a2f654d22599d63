"""Sends the same random requests to ZooKeeper and to the servers under test, and compares everything they send."""

import os
import time
from collections.abc import Iterator
from itertools import pairwise

import pytest
from operations import CLIENTS, Generator, Request
from servers import SHOAL, Servers, Shoal, ZooKeeper
from wire import Connection, Event, Long, Op, Reply, Stat

FIRST_SEED, SEEDS = map(int, os.environ["TEST_SEEDS"].split())
STEPS = 400
DISCONNECT = ("disconnect",)


@pytest.fixture(scope="module")
def servers() -> Iterator[Servers]:
    """The reference is a single server, because a ZooKeeper ensemble occasionally leaves a `sync` unanswered."""
    with Shoal(3) if SHOAL else ZooKeeper(1, 2181) as started:
        yield started


class Side:
    """The clients of one of the two implementations."""

    def __init__(self, servers: Servers, root: str) -> None:
        self._addresses = servers.addresses
        self._sessions: list[int] = []
        self._dialed = 0
        self._started = time.time()
        self.online = {client: self._open() for client in range(CLIENTS)}
        self.offline: dict[int, Connection] = {}
        # Each zxid of a Stat, in the order of its first appearance.
        self.zxids: dict[int, int] = {}
        assert self.online[0].create(root) == 0
        self._drain()

    def _open(self, previous: Connection | None = None) -> Connection:
        self._dialed += 1
        address = self._addresses[self._dialed % len(self._addresses)]
        connection = Connection(address, previous=previous)
        assert connection.session and (previous is None or previous.session == connection.session)
        self._sessions.append(connection.session)
        return connection

    def _drain(self) -> dict[int, list[Reply | Event]]:
        """Brings every client up to date, and returns the events that it got."""
        events = {}
        for client, connection in self.online.items():
            connection.send(Op.SYNC, "/")
            events[client] = connection.receive()[:-1]
        return events

    def step(self, client: int, requests: list[Request]) -> object:
        if requests == [DISCONNECT]:
            self.offline[client] = self.online.pop(client)
            self.offline[client].link.close()
            return None
        if previous := self.offline.pop(client, None):
            self.online[client] = self._open(previous)
            self._drain()
            requests = [(op, Long(previous.zxid), *paths) for op, *paths in requests]
        connection = self.online[client]
        for request in requests:
            connection.send(*request)
        own, is_closed = connection.receive(), requests == [(Op.CLOSE,)]
        if is_closed:
            connection.link.close()
            self.online[client] = self._open()
        others = self._drain()
        if is_closed:
            # The ephemeral nodes of a session are deleted in no particular order, and a closing session needs no events.
            own, others = own[-1:], {client: sorted(events) for client, events in others.items()}
        return self._comparable(own), others

    def _comparable(self, value: object) -> object:
        if isinstance(value, Stat):
            assert self._started - 1 <= value.ctime / 1000 <= value.mtime / 1000 <= time.time() + 1, value
            zxids = {
                name: self.zxids.setdefault(getattr(value, name), len(self.zxids))
                for name in ("czxid", "mzxid", "pzxid")
            }
            owner = value.owner and self._sessions.index(value.owner) + 1
            return value._replace(ctime=0, mtime=0, owner=owner, **zxids)
        if isinstance(value, Reply):
            return Reply(value.error, self._comparable(value.body))
        if isinstance(value, list | tuple) and not isinstance(value, Event):
            return [self._comparable(item) for item in value]
        return value

    def close(self) -> None:
        for connection in self.online.values():
            connection.link.close()


def next_requests(generator: Generator, is_offline: bool) -> list[Request]:
    if is_offline:
        return [generator.watches()]
    if generator.random.random() < 0.03:
        return [generator.random.choice([DISCONNECT, DISCONNECT, (Op.CLOSE,)])]
    # Pipelined reads must see the write before them.
    return [generator.request(), *(generator.read() for _ in range(generator.random.choice([0, 0, 1, 2])))]


@pytest.mark.parametrize("seed", range(FIRST_SEED, FIRST_SEED + SEEDS))
def test_replies_and_events_equal_those_of_zookeeper(oracle: Servers, servers: Servers, seed: int) -> None:
    root = f"/seed{seed}"
    generator = Generator(seed, root)
    expected, actual = Side(oracle, root), Side(servers, root)
    try:
        for step in range(STEPS):
            client = generator.client = generator.random.randrange(CLIENTS)
            requests = next_requests(generator, client in expected.offline)
            wanted, found = expected.step(client, requests), actual.step(client, requests)
            if wanted != found:
                pytest.fail(f"step {step}, client {client}: {requests}\nexpected {wanted}\nactual   {found}", False)
    finally:
        expected.close()
        actual.close()
    pairs = sorted(zip(expected.zxids, actual.zxids, strict=True))
    assert len(pairs) > 1
    assert all(earlier[1] < later[1] for earlier, later in pairwise(pairs)), "the zxids are in a different order"
