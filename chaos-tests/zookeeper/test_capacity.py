"""Stores a million small nodes in one master and in one ZooKeeper server, and compares their memory."""

import re
import subprocess
from pathlib import Path
from random import Random

import pytest
from servers import SHOAL, Servers, Shoal, ZooKeeper
from testbed import until
from wire import OPEN, Connection, Op, encode

PARENTS, CHILDREN, VALUE_BYTES = 1000, 1000, 100


def children(parent: int) -> dict[str, bytes]:
    """The values are random, because Shoal compresses its log and its snapshots."""
    random = Random(parent)
    return {f"/load/parent-{parent}/node-{child}": random.randbytes(VALUE_BYTES) for child in range(CHILDREN)}


def fill(server: Servers) -> None:
    head, tail = encode((Op.CREATE, False, -1)), encode((OPEN, 0))
    with Connection(server.hosts) as client:
        assert client.create("/load") == 0
        for parent in range(PARENTS):
            nodes = {f"/load/parent-{parent}": b""} | children(parent)
            creates = bytearray().join(head + encode(path) + encode(value) + tail for path, value in nodes.items())
            assert client.call(Op.MULTI, creates, (-1, True, -1)) == (0, [(Op.CREATE, 0, path) for path in nodes])


def verify(server: Servers) -> None:
    with Connection(server.hosts) as client:
        assert client.call(Op.COUNT_CHILDREN, "/load").body == PARENTS * (CHILDREN + 1)
        for parent in range(PARENTS - 1, 0, -10):
            path, value = children(parent).popitem()
            assert client.call(Op.GET_DATA, path, False).body[0] == value


def memory(server: Servers) -> tuple[int, int]:
    """The resident and the peak memory of the process that listens on the client port, in MiB."""
    [pid] = re.findall(r"pid=(\d+)", subprocess.check_output(["ss", "-Hltnp", "src", server.hosts], text=True))
    status = Path(f"/proc/{pid}/status").read_text()
    resident, peak = (int(re.findall(rf"{key}:\s+(\d+)", status)[0]) >> 10 for key in ("VmRSS", "VmHWM"))
    return resident, peak


def has_large_snapshot(shoal: Shoal) -> bool:
    least = PARENTS * CHILDREN * VALUE_BYTES * 2 // 3
    name = "snapshot-" + "?" * 16
    return bool(subprocess.run(["find", shoal.data, "-name", name, "-size", f"+{least}c"], capture_output=True).stdout)


def measure(server: Servers) -> dict[str, int]:
    fill(server)
    if isinstance(server, Shoal):
        # An idle master takes a snapshot, and its memory peaks then.
        until("the master has a snapshot of most nodes", lambda: has_large_snapshot(server))
    verify(server)
    resident, peak = memory(server)
    server.kill(0)
    server.start(0)
    server.wait()
    verify(server)
    return {"resident": resident, "peak": peak, "resident after a restart": memory(server)[0]}


@pytest.mark.timeout(1200)
@pytest.mark.skipif(not SHOAL, reason="needs Shoal: it compares the two")
def test_a_million_nodes_take_less_memory_than_in_zookeeper(capsys: pytest.CaptureFixture[str]) -> None:
    # The heap limit of Apache's start script. Without one, the heap grows with the machine's memory.
    with ZooKeeper(1, 2281, java_flags=["-Xmx1000m"]) as zookeeper:
        theirs = measure(zookeeper)
    with Shoal(1) as shoal:
        ours = measure(shoal)
    with capsys.disabled():
        for key, own in ours.items():
            print(f"{key}: Shoal {own} MiB, ZooKeeper {theirs[key]} MiB, ratio {own / theirs[key]:.2f}")
    assert all(ours[key] < theirs[key] for key in ours)
