"""Runs SolrCloud with a token and digest ACLs on a secure cluster."""

import os
from collections.abc import Iterator
from contextlib import contextmanager
from typing import Any

import pytest
from applications import TOOLS, create_token, fetch, node
from servers import SHOAL, Shoal
from testbed import spawn, until
from wire import NO_AUTH, Connection, Op

pytestmark = pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper has no tokens")

URL = "http://127.0.0.1:8983/solr"
LIVE_NODE = "/solr/live_nodes/127.0.0.1:8983_solr"
DOCUMENTS = 100


@contextmanager
def solr_on(cluster: Shoal) -> Iterator[None]:
    home = cluster.directory / "solr"
    home.mkdir()
    credentials = home / "zookeeper.properties"
    credentials.write_text(f"zkDigestUsername=token\nzkDigestPassword={create_token(cluster, 'solr', '/solr')}\n")
    cluster.shoal("kv", "put", "/solr", "")
    options = [
        "-DzkACLProvider=org.apache.solr.common.cloud.DigestZkACLProvider",
        "-DzkCredentialsProvider=org.apache.solr.common.cloud.DigestZkCredentialsProvider",
        "-DzkCredentialsInjector=org.apache.solr.common.cloud.VMParamsZkCredentialsInjector",
        f"-DzkDigestCredentialsFile={credentials}",
    ]
    environment = os.environ | {
        "ZK_HOST": f"{cluster.hosts}/solr",
        "SOLR_OPTS": " ".join(options),
        "SOLR_JAVA_HOME": str(TOOLS / "solr/lib/jvm"),
        "SOLR_HOST": "127.0.0.1",
        "SOLR_HEAP": "256m",
        "GC_TUNE": "-XX:+UseSerialGC -XX:TieredStopAtLevel=1 -XX:-UsePerfData",
        "SOLR_SECURITY_MANAGER_ENABLED": "false",
        **dict.fromkeys(["SOLR_HOME", "SOLR_LOGS_DIR", "SOLR_PID_DIR"], str(home)),
    }
    process = spawn([TOOLS / "solr/bin/solr", "start", "-f", "--force"], home / "console.log", environment)
    try:
        until("Solr is healthy", lambda: process.poll() is not None or fetch(f"{URL}/admin/info/health"))
        assert process.poll() is None
        yield
    finally:
        process.kill()
        process.wait()


def fill_collection(name: str) -> None:
    """Uses Solr's queues, elections and watches. Solr refuses requests while it reconnects."""
    create = f"{URL}/admin/collections?action=CREATE&name={name}&numShards=1&collection.configName=_default"
    documents = [{"id": str(number)} for number in range(DOCUMENTS)]
    until("the collection is created", lambda: fetch(create), 30, pause=1)
    until("the documents are indexed", lambda: fetch(f"{URL}/{name}/update?commit=true", documents), 30, pause=1)
    assert count(name) == DOCUMENTS


def count(collection: str) -> int:
    return int(fetch(f"{URL}/{collection}/select?q=*:*&rows=0")["response"]["numFound"])


def status() -> Any:
    return fetch(f"{URL}/admin/zookeeper/status")["zkStatus"]


def assert_green(modes: list[str]) -> None:
    until("the status page is green", lambda: status()["status"] == "green", 30)
    page = status()
    assert "errors" not in page
    assert sorted(it["zk_server_state"] for it in page["details"]) == modes


def accepts(cluster: Shoal, token: str) -> bool:
    with Connection(cluster.addresses[0]) as client:
        return client.call(Op.AUTH, 0, "digest", f"token:{token}").error == 0


class TestThreeMasters:
    @pytest.fixture(scope="class")
    @staticmethod
    def cluster() -> Iterator[Shoal]:
        with Shoal(3, "--tls") as started, solr_on(started):
            fill_collection("first")
            yield started

    def test_the_acls_keep_other_tokens_out(self, cluster: Shoal) -> None:
        with Connection(cluster.addresses[0]) as client:
            assert client.call(Op.AUTH, 0, "digest", f"token:{create_token(cluster, 'other', '/solr')}").error == 0
            assert client.call(Op.GET_DATA, "/solr", False).error == 0
            assert client.call(Op.GET_DATA, "/solr/collections/first/state.json", False).error == NO_AUTH

    def test_solr_works_and_shows_yellow_without_the_leader(self, cluster: Shoal) -> None:
        assert_green(["follower", "follower", "leader"])
        session = node(cluster, LIVE_NODE)["session"]
        with cluster.leader_killed():
            cluster.leader()
            fill_collection("degraded")
            page = status()
            assert (page["status"], sorted(it["ok"] for it in page["details"])) == ("yellow", [False, True, True])
        assert_green(["follower", "follower", "leader"])
        assert (node(cluster, LIVE_NODE)["session"], count("first")) == (session, DOCUMENTS)

    def test_an_extended_token_outlives_its_expiry(self, cluster: Shoal) -> None:
        session = node(cluster, LIVE_NODE)["session"]
        cluster.shoal("token", "extend", "solr", "--ttl=20s")
        unextended = create_token(cluster, "unextended", "/solr", "--ttl=20s")
        cluster.shoal("token", "extend", "solr", "--ttl=1d")
        assert accepts(cluster, unextended)
        until("the other token has expired", lambda: not accepts(cluster, unextended), pause=1)
        # Solr presents its token again when its master restarts.
        for index in range(len(cluster.addresses)):
            cluster.kill(index)
            cluster.start(index)
            cluster.wait()
        fill_collection("extended")
        assert (node(cluster, LIVE_NODE)["session"], count("first")) == (session, DOCUMENTS)


def test_one_master_is_green() -> None:
    with Shoal(1, "--tls") as cluster, solr_on(cluster):
        assert_green(["leader"])
