"""Runs the same handlers under Serf and under its imported configuration, and compares what they receive."""

import base64
import json
import signal
import subprocess
from contextlib import ExitStack
from dataclasses import dataclass, field
from pathlib import Path

import pytest
from test_rpc import PATIENCE, PORT, Node
from testbed import until

# The list of runs gets a line only when the run's files are complete.
RECORD = 'run=$(mktemp -d run.XXXXXX); env -0 > $run/env; cat > $run/input; echo $run >> runs'
HANDLERS = [
    f"={RECORD}",
    "user:deploy=sleep 0.5; echo first >> order",
    "user:deploy=echo second >> order",
    "user:deploy,user:=echo $SERF_USER_EVENT >> order",
    "query:streams=echo out,1; echo error >&2; echo out,2",
    "user:bare=echo $SERF_RPC_ADDR > rpc",
    "query:fallback=echo failed; exit 1",
    "query:fallback=echo succeeded",
]
# The settings of a member, and the signal that stops it.
STOPS: list[tuple[dict[str, object], signal.Signals]] = [
    ({}, signal.SIGTERM),
    ({"leave_on_terminate": False, "role": ""}, signal.SIGTERM),
    ({"leave_on_terminate": True, "role": "db", "event_handlers": ["member-leave=cut -f 1 >> left"]}, signal.SIGTERM),
    ({"bind": "localhost"}, signal.SIGINT),
    ({"skip_leave_on_interrupt": True}, signal.SIGINT),
]


@dataclass
class Run:
    """One run of a handler, or one member's share of it: batches depend on timing."""

    event: str
    subject: str
    input: str
    environment: dict[str, str]


@dataclass
class Cluster:
    program: str
    directory: Path
    stack: ExitStack
    responses: dict[str, object] = field(default_factory=dict)

    def start(self, number: int, settings: dict[str, object]) -> subprocess.Popen[bytes]:
        host, name = f"127.0.4.{number}", f"m{number}"
        path = self.directory / name
        path.with_suffix(".json").write_text(json.dumps({
            "node_name": name, "bind": host, "rpc_addr": f"{host}:{PORT}", "retry_join": ["127.0.4.1"], "snapshot_path": str(path),
            "encrypt_key": base64.b64encode(bytes(range(32))).decode(), **settings}))
        command = ["serf", "agent", f"-config-file={name}.json"]
        with path.with_suffix(".log").open("a") as log:
            if self.program == "shoal":
                converted = subprocess.check_output(["shoal", "import", "serf", f"{path}.json", f"--gossip-key-file={path}.key"], stderr=log)
                path.with_suffix(".toml").write_bytes(converted)
                command = ["shoal", "node", f"--config={name}.toml", f"--http={host}:5050"]
            process = self.stack.enter_context(subprocess.Popen(command, cwd=self.directory, stdout=log, stderr=log))
        self.stack.callback(process.kill)
        return process

    def runs(self) -> list[Run]:
        runs = []
        for name in (self.directory / "runs").read_text().split():
            variables = (self.directory / name / "env").read_text().split("\0")[:-1]
            environment = dict(it.split("=", 1) for it in variables if not it.startswith(("PWD=", "SERF_RPC_ADDR=")))
            # Only the order of Lamport times has a meaning.
            environment |= {key: "N" for key, value in environment.items() if key.endswith("_LTIME") and value.isdigit()}
            event, text = environment["SERF_EVENT"], (self.directory / name / "input").read_text()
            if subject := environment.get("SERF_USER_EVENT") or environment.get("SERF_QUERY_NAME"):
                runs.append(Run(event, subject, text, environment))
                continue
            for line in text.splitlines():
                *columns, tags = line.split("\t")
                runs.append(Run(event, columns[0], "\t".join([*columns, ",".join(sorted(tags.split(",")))]), environment))
        return sorted(runs, key=lambda it: it.subject)

    def wait(self, subject: str, count: int = 1) -> None:
        until(f"{self.program} has {count} events of {subject}", lambda: sum(it.subject == subject for it in self.runs()) >= count, PATIENCE)

    def play(self) -> None:
        observer = Node("127.0.4.1")
        self.start(1, {"event_handlers": HANDLERS, "tags": {"data-center": "west 1", "empty": ""}})
        self.wait("m1")
        for number, (settings, stop) in enumerate(STOPS, 2):
            process = self.start(number, settings)
            self.wait(f"m{number}")
            process.send_signal(stop)
            process.wait(PATIENCE)
            self.wait(f"m{number}", 2)
        observer.serf("force-leave", "m3")
        self.wait("m3", 3)
        # A member that has not left rejoins without an address.
        self.start(2, {"retry_join": []})
        self.wait("m2", 3)
        Node("127.0.4.2").serf("tags", "-set", "role=web", "-set", "zone=a")
        self.wait("m2", 4)
        Node("127.0.4.2").serf("leave")
        self.wait("m2", 5)
        for name, *payload in [["deploy", "1.4"], ["lines", "a\tb\nc\n"], ["bare"]]:
            observer.serf("event", name, *payload)
            self.wait(name)
        for name in ["streams", "fallback"]:
            output = observer.serf("query", "-format=json", "-timeout=15s", name, "payload")
            self.responses[name] = json.loads(output)["Responses"]
            self.wait(name)


@pytest.fixture(scope="module")
def clusters() -> list[Cluster]:
    played = []
    for program in ["serf", "shoal"]:
        directory = Path(f"handlers-{program}").absolute()
        directory.mkdir()
        (directory / "runs").touch()
        with ExitStack() as stack:
            played.append(Cluster(program, directory, stack))
            played[-1].play()
    return played


pytestmark = pytest.mark.timeout(600)


@pytest.mark.parametrize("part", ["event", "input", "environment"])
def test_handlers_receive_the_same(clusters: list[Cluster], part: str) -> None:
    serf, shoal = ([(it.subject, getattr(it, part)) for it in cluster.runs()] for cluster in clusters)
    assert shoal == serf


def test_handlers_run_in_the_same_order(clusters: list[Cluster]) -> None:
    serf, shoal = ((it.directory / "order").read_text().split() for it in clusters)
    assert shoal == serf == ["first", "second", "deploy", "deploy", "lines", "bare"]


def test_only_shoal_adds_the_rpc_address(clusters: list[Cluster]) -> None:
    assert [(it.directory / "rpc").read_text().strip() for it in clusters] == ["", f"127.0.4.1:{PORT}"]


def test_a_node_handles_its_own_leave(clusters: list[Cluster]) -> None:
    """Serf does too, but its handler races with its exit."""
    assert (clusters[1].directory / "left").read_text().split().count("m4") == 1


def test_queries_get_the_same_responses(clusters: list[Cluster]) -> None:
    serf, shoal = (it.responses for it in clusters)
    assert all(serf.values())
    assert shoal == serf
