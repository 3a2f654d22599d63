"""Serf's clients against Shoal's RPC port. `run` provides the namespaces and the programs."""

import json
import re
import socket
import subprocess
import urllib.request
from collections.abc import Iterator
from contextlib import ExitStack, contextmanager
from dataclasses import dataclass
from pathlib import Path
from typing import Any

import msgpack
import pytest
from hosts import DevCluster
from serfclient import SerfClient
from testbed import until

PORT = 7373
PATIENCE = 60


def run(*command: str, code: int | None = 0) -> str:
    done = subprocess.run(command, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True, timeout=60)
    assert code in (None, done.returncode), done.stdout
    return done.stdout


@contextmanager
def background(log: str, *command: str) -> Iterator[subprocess.Popen[bytes]]:
    with open(log, "w") as output, subprocess.Popen(command, stdout=output, stderr=output) as process:
        try:
            yield process
        finally:
            process.terminate()


@dataclass
class Node:
    host: str
    key: str = ""

    def command(self, name: str, *arguments: str) -> list[str]:
        return ["serf", name, f"-rpc-addr={self.host}:{PORT}", f"-rpc-auth={self.key}", *arguments]

    def serf(self, name: str, *arguments: str, code: int | None = 0) -> str:
        return run(*self.command(name, *arguments), code=code)

    def names(self, *filters: str) -> list[str]:
        return [it["name"] for it in json.loads(self.serf("members", "-format=json", *filters))["members"] or []]

    def wait(self, members: int) -> None:
        until("all members are known", lambda: self.serf("members", code=None).count("roles=") == members, PATIENCE)

    def get(self, path: str) -> str:
        request = urllib.request.Request(f"http://{self.host}:5050{path}", headers={"Accept": "text/plain"})
        with urllib.request.urlopen(request) as response:
            return str(response.read().decode())


class Connection:
    """For what neither client exposes: `stop`, `respond` and invalid requests."""

    def __init__(self, node: Node) -> None:
        self.socket = socket.create_connection((node.host, PORT), 30)
        self.input = msgpack.Unpacker(self.socket.makefile("rb", buffering=0))
        self.seq = 0
        assert self.call("handshake", Version=1) == ""
        assert not node.key or self.call("auth", AuthKey=node.key) == ""

    def call(self, command: str, **body: object) -> str:
        self.seq += 1
        self.socket.sendall(msgpack.packb({"Command": command, "Seq": self.seq}) + msgpack.packb(body))
        header = next(self.input)
        assert header["Seq"] == self.seq
        return str(header["Error"])

    def record(self) -> Any:
        assert next(self.input)["Error"] == ""
        return next(self.input)


def is_closed(connection: socket.socket) -> bool:
    try:
        return connection.recv(1) == b""
    except ConnectionResetError:
        return True


@contextmanager
def member(number: int, *flags: str) -> Iterator[tuple[Node, subprocess.Popen[bytes]]]:
    host, name = f"127.0.3.{number}", f"m{number}"
    with background(f"{name}.log", "shoal", "node", f"--name={name}", f"--data={name}", f"--gossip={host}:7946",
                    f"--http={host}:5050", f"--serf-rpc={host}:{PORT}", *flags) as process:
        until("the node listens", lambda: process.poll() is not None or "connection refused" not in Node(host).serf("info", code=None), PATIENCE)
        assert process.poll() is None, Path(f"{name}.log").read_text()
        yield Node(host), process


def dev(name: str, host: str, *flags: str) -> DevCluster:
    return DevCluster(Path("shoal"), Path(name), "--agents=2", f"--http={host}:5050", f"--serf-rpc={host}:{PORT}", *flags)


@pytest.fixture(scope="module")
def plain() -> Iterator[list[Node]]:
    with dev("plain", "127.0.1.1"):
        yield [Node("127.0.1.1"), Node("127.0.1.2")]


@pytest.fixture(scope="module")
def admin() -> Iterator[DevCluster]:
    with dev("secure", "127.0.2.1", "--tls") as started:
        yield started


@pytest.fixture
def secure(admin: DevCluster) -> list[Node]:
    return [Node(host, admin.context()["token"]) for host in ("127.0.2.1", "127.0.2.2")]


@pytest.fixture(params=["plain", "secure"])
def cluster(request: pytest.FixtureRequest) -> list[Node]:
    """The master and the first of two agents."""
    nodes: list[Node] = request.getfixturevalue(request.param)
    for node in nodes:
        node.wait(3)
    return nodes


def private_file(name: str, content: str) -> str:
    Path(name).touch(0o600)
    Path(name).write_text(content)
    return name


def test_members_tags_and_info(cluster: list[Node]) -> None:
    master, agent = cluster
    assert f"{agent.host}:7946" in master.serf("members", "-detailed")
    assert master.names("-name=agent.", "-status=alive|left") == ["agent1", "agent2"]
    assert master.names("-name=agent") == []
    assert "regex" in master.serf("members", "-name=(", code=1)
    agent.serf("tags", "-set", "role=webserver")
    until("the tag is set", lambda: master.names("-tag", "role=web.*") == ["agent1"], PATIENCE)
    assert json.loads(master.serf("query", "-format=json", "-timeout=2s", "-tag", "role=web", "x"))["Acks"] == ["agent1"]
    info = json.loads(agent.serf("info", "-format=json"))
    assert (info["agent"]["name"], info["serf"]["members"], info["tags"]["role"]) == ("agent1", "3", "webserver")
    agent.serf("tags", "-delete", "role")
    until("the tag is deleted", lambda: master.names("-tag", "role=web.*") == [], PATIENCE)
    assert "roles" in agent.serf("tags", "-set", "roles=master", code=1)
    assert "Successfully contacted all" in agent.serf("reachability")
    until("there is an estimate", lambda: "Estimated agent1 <-> master1" in master.serf("rtt", "agent1", code=None), PATIENCE)
    assert "Could not find" in master.serf("rtt", "unknown", code=1)
    assert "[3/3]" in agent.serf("keys", "-list")


def test_serfclient(cluster: list[Node]) -> None:
    master, agent = (SerfClient(it.host, rpc_auth=it.key, timeout=30) for it in cluster)
    assert len(master.members().body["Members"]) == 3
    assert [it["Name"] for it in master.members(tags={"roles": "master"}).body["Members"]] == ["master1"]
    assert agent.stats().body["agent"]["name"] == "agent1"
    assert agent.join(cluster[0].host).body == {"Num": 1}
    assert master.force_leave("unknown").head["Error"] == ""
    assert "1024" in master.event("large", "x" * 2000).head["Error"]
    events = agent.stream("user:wanted").body
    for sent, received in [(None, b""), ("text", b"text"), (b"\xff\0", b"\xff\0")]:
        master.event("unwanted", coalesce=False)
        assert master.event("wanted", sent).head["Error"] == ""
        event = next(events).body
        assert (event["Event"], event["Name"], event["Payload"]) == ("user", "wanted", received)


def test_respond_and_stop(cluster: list[Node]) -> None:
    master, agent = cluster
    responder = Connection(agent)
    assert responder.call("stream", Type="query:load,user:first") == ""
    stream = responder.seq
    with background("query.log", *master.command("query", "-format=json", "-timeout=4s", "load", "cpu")) as process:
        query = responder.record()
        assert query["Payload"] == b"cpu"
        assert responder.call("respond", ID=query["ID"], Payload="0.5") == ""
        assert "No pending" in responder.call("respond", ID=query["ID"])
        assert process.wait() == 0
    assert json.loads(Path("query.log").read_text())["Responses"] == {"agent1": "0.5"}
    assert responder.call("stop", Stop=stream) == ""
    assert responder.call("stream", Type="user:second") == ""
    for name in ("first", "second"):
        agent.serf("event", "-coalesce=false", name)
    assert responder.record()["Name"] == "second"


def test_monitor(cluster: list[Node]) -> None:
    agent = cluster[1]

    def shows_both() -> object:
        agent.serf("event", "-coalesce=false", "watched")
        with socket.create_connection((agent.host, PORT)) as invalid:
            invalid.sendall(b"x")
        log = Path("monitor.log").read_text()
        return '"watched"' in log and re.search(r"(?m)^\d{4}/\d\d/\d\d \S+ \[DEBUG\] .*invalid Serf RPC request", log)

    with background("monitor.log", *agent.command("monitor", "-log-level=debug")):
        until("the monitor shows both lines", shows_both, PATIENCE)
    assert "invalid log filter" in agent.serf("monitor", "-log-level=loud", code=1)


def test_rtt_is_shoals_estimate(plain: list[Node]) -> None:
    def agree() -> bool:
        printed = plain[0].serf("rtt", "agent1", code=None)
        if "Estimated" not in printed:
            return False
        seconds = json.loads(plain[0].get("/shoal/v1/members/rtt?to=agent1"))["rtt_seconds"]
        return f"rtt: {seconds * 1000:.3f} ms" in printed

    until("the estimates agree", agree, PATIENCE)


def test_tokens(admin: DevCluster, secure: list[Node]) -> None:
    viewer = json.loads(admin.shoal("-ojson", "token", "create", "watcher", "--role=viewer"))["token"]
    connections = []
    for node in secure:
        assert "Authentication required" in Node(node.host).serf("members", code=1)
        assert "Authentication required" in SerfClient(node.host).members().head["Error"]
        assert "Invalid authentication token" in Node(node.host, "wrong").serf("members", code=1)
        limited = Node(node.host, viewer)
        limited.wait(3)
        for command in ("event e", "query q", "tags -set a=b", "leave", "force-leave x", "keys -list", "monitor",
                        f"join {node.host}"):
            assert "admin" in limited.serf(*command.split(), code=1), command
        connections += [Connection(limited), Connection(limited)]
        assert "admin" in connections[-1].call("respond", ID=1)
        assert connections[-1].call("stream", Type="user:never") == ""
    assert "rotate-gossip-key" in secure[0].serf("keys", "-install", run("serf", "keygen").strip(), code=1)
    secure[1].serf("event", "audited-event")
    until("the event is audited", lambda: "audited-event" in admin.shoal("-ojson", "audit", "--node=agent1"), PATIENCE)
    until("the refusal is audited", lambda: "serf leave" in admin.shoal("-ojson", "audit", "--refused", "--principal=token:watcher"), PATIENCE)
    admin.shoal("-ojson", "token", "revoke", "watcher")
    assert all(is_closed(it.socket) for it in connections)


def test_credentials() -> None:
    file = private_file("credentials", json.dumps({"credentials": [{"principal": "ops", "secret": "hush"}]}))
    with member(5, "--gossip-encryption=off", f"--credentials={file}") as (node, _):
        assert "Authentication required" in node.serf("event", "e", code=1)
        assert "Invalid authentication" in Node(node.host, "ops:wrong").serf("event", "e", code=1)
        Node(node.host, "ops:hush").serf("event", "e")


def test_join_keys_leave_and_force_leave() -> None:
    old, new = (run("serf", "keygen").strip() for _ in range(2))
    flags = [f"--gossip-key-file={private_file('key', old)}", "--event-handlers=query:echo=cat"]
    with member(1, *flags) as (first, _), member(2, *flags) as (second, leaving), member(3, *flags) as (third, failing):
        events = Connection(first)
        assert events.call("stream", Type="member-leave,member-failed,member-reap") == ""

        def expect(kind: str, name: str) -> None:
            event = events.record()
            assert (event["Event"], [it["Name"] for it in event["Members"]]) == (kind, [name])

        assert "contacting 2 nodes" in first.serf("join", second.host, f"{third.host}:7946")
        first.wait(3)
        assert "Response from 'm2': hello" in first.serf("query", "-node=m2", "-timeout=3s", "echo", "hello")
        assert "not installed" in first.serf("keys", "-use", new, code=1)
        first.serf("keys", "-install", new)
        listed = first.serf("keys", "-list")
        assert listed.count("[3/3]") == 2 and new not in listed
        first.serf("keys", "-use", new)
        first.serf("keys", "-remove", old)
        assert first.serf("keys", "-list").count("[3/3]") == 1
        second.serf("leave")
        assert leaving.wait() == 0
        expect("member-leave", "m2")
        assert "only a failed member" in first.serf("force-leave", "m3", code=1)
        failing.kill()
        expect("member-failed", "m3")
        first.serf("force-leave", "m3")
        expect("member-leave", "m3")
        first.serf("force-leave", "-prune", "m3")
        expect("member-reap", "m3")
        assert first.names() == ["m1", "m2"]
        assert "no response" in first.serf("join", third.host, code=1)
        first.serf("leave")


def test_limits() -> None:
    with member(4, "--gossip-encryption=off") as (node, _), ExitStack() as stack:
        for invalid in (b"GET / HTTP/1.1\r\n", b"\x91" * 100, b"\xdd\xff\xff\xff\xff" + bytes(20_000)):
            connection = Connection(node)
            connection.socket.sendall(invalid)
            assert is_closed(connection.socket)
        connection = Connection(node)
        assert connection.call("unknown") == "Unsupported command" and is_closed(connection.socket)
        connection = Connection(node)
        assert connection.call("stream", Type="unknown") == "Invalid event filter"
        assert all(connection.call("stream", Type="user") == "" for _ in range(32))
        assert "limit" in connection.call("stream", Type="user")
        askers = [Connection(node) for _ in range(3)]
        errors = [askers[at % 3].call("query", Name="q", Timeout=60 * 10**9) for at in range(65)]
        assert errors[:64] == [""] * 64 and "too many queries" in errors[64]
        silent = [stack.enter_context(socket.create_connection((node.host, PORT), 30)) for _ in range(125)]
        assert all(is_closed(it) for it in silent)
        for reason, count in (("limit", 1), ("protocol", 4), ("slow", 124)):
            assert f'shoal_serf_disconnects_total{{reason="{reason}"}} {count}\n' in node.get("/metrics")
        node.serf("event", "still-open")
        assert connection.record()["Name"] == "still-open"


@pytest.mark.parametrize("flags", [[], ["--tls"]])
def test_other_addresses_need_insecure(flags: list[str]) -> None:
    refusal = run("shoal", "node", "--data=refused", f"--serf-rpc=0.0.0.0:{PORT}", *flags, code=2)
    assert "serf_rpc" in refusal and "--insecure" in refusal
