"""Imports a real ZooKeeper, and compares the copy with kazoo."""

from collections.abc import Iterator
from typing import Any

import pytest
from kazoo.client import KazooClient
from kazoo.security import make_digest_acl
from servers import SHOAL, Servers, Shoal


def walk(client: Any, path: str) -> Iterator[tuple[object, ...]]:
    data, stat = client.get(path)
    if not stat.ephemeralOwner:
        yield path, data, client.get_acls(path)[0], stat.version, stat.aversion
        for child in sorted(client.get_children(path)):
            yield from walk(client, f"{path}/{child}")


@pytest.mark.skipif(not SHOAL, reason="needs Shoal: it tests `shoal import`")
def test_the_copy_has_the_data_acls_and_sequence_counters(oracle: Servers, servers: Shoal) -> None:
    source, copy = (KazooClient(it.hosts, auth_data=[("digest", "ann:one")]) for it in (oracle, servers))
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
    credentials = servers.directory / "credentials"
    credentials.write_text("ann:one\n")

    # The second import finds every node in place.
    for _ in range(2):
        servers.run("import", "zookeeper", oracle.hosts, "--auth-file", credentials)
    copy.sync("/")
    for root in ["/a", "/b"]:
        assert list(walk(copy, root)) == list(walk(source, root))
    assert not copy.exists("/a/ephemeral")
    for prefix in ["/a/queue/n", "/a/n"]:
        assert copy.create(prefix, sequence=True) == source.create(prefix, sequence=True)
    source.stop()
    copy.stop()
