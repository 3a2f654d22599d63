"""Reads a serverset with kazoo while its service changes and the leader is killed."""

import json

import pytest
from kazoo.client import KazooClient
from kazoo.exceptions import ConnectionLoss, NoNodeError
from servers import SHOAL, Shoal
from testbed import until

PATH = "/serversets/web"
SERVICE = """[service.web]
command = "exec sleep 100000"
instances = 2
cpus = 0.1
shutdown_delay = "0s"
ports.http.serverset = true
"""


def until_shards(client: KazooClient, *shards: int) -> set[int]:
    """Returns the zxid of each member's last write."""

    def writes() -> set[int]:
        members = [client.get(f"{PATH}/{name}") for name in client.get_children(PATH)]
        found = sorted(json.loads(value)["shard"] for value, _ in members)
        return {stat.mzxid for _, stat in members} if found == list(shards) else set()

    return until(f"the shards are {shards}", writes, 60, tolerate=(ConnectionLoss, NoNodeError))


@pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper runs no services")
def test_a_new_leader_keeps_the_members_and_follows_the_service() -> None:
    with Shoal(3, "--tls", zookeeper_anonymous="read:/serversets") as cluster:
        client = KazooClient(cluster.hosts, 30)
        client.start()
        cluster.shoal("kv", "put", f"{PATH}/member_foreign", '{"shard": 9}')
        cluster.apply(SERVICE, "--wait")
        before = until_shards(client, 0, 1, 9)
        with cluster.leader_killed():
            cluster.leader()
            cluster.shoal("scale", "--wait", "web", "3")
            assert before < until_shards(client, 0, 1, 2, 9)
        cluster.shoal("stop", "--wait", "web")
        until_shards(client, 9)
        client.stop()
