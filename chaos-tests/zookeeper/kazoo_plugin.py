"""A pytest plugin that points kazoo's unmodified test suite at the servers under test."""

import logging
from collections.abc import Iterator

import pytest
from kazoo.testing import harness
from servers import Servers, under_test

EXPECTED_FAILURES = {
    "TestCreateTCPConnection::test_slow_connect": "expects that nothing listens on 127.0.0.1:2181",
    "TestSSLClient::test_create": "needs the client certificate of kazoo's harness; the security suite tests TLS",
    "TestReadOnlyMode::test_read_only": "there is no read-only mode",
    "TestReconfig::test_add_remove_observer": "there is no reconfig",
    "TestReconfig::test_bad_input": "there is no reconfig",
    "TestReconfig::test_no_super_auth": "there is no reconfig",
}


class Member:
    def __init__(self, servers: Servers, index: int) -> None:
        self._servers = servers
        self._index = index
        self.address = servers.addresses[index]
        self.running = True

    def stop(self) -> None:
        if self.running:
            self.running = False
            self._servers.kill(self._index)

    def run(self) -> None:
        if not self.running:
            self.running = True
            self._servers.start(self._index)


class Cluster(list[Member]):
    def start(self) -> None:
        for member in self:
            member.run()

    def terminate(self) -> None:
        """kazoo calls this after each class. Each test has its own chroot, so the servers can stay."""

    def get_logs(self) -> list[str]:
        return []


@pytest.fixture(scope="session", autouse=True)
def servers() -> Iterator[Servers]:
    with under_test() as started:
        cluster = Cluster(Member(started, index) for index in range(len(started.addresses)))
        harness.get_global_cluster = lambda: cluster
        yield started
        # Some tests leave their clients running.
        logging.disable()


def pytest_collection_modifyitems(items: list[pytest.Item]) -> None:
    for item in items:
        if reason := EXPECTED_FAILURES.get(item.nodeid.partition("::")[2]):
            item.add_marker(pytest.mark.xfail(reason=reason, strict=True))
