"""Shows that a master's memory levels off once its bounded buffers are full, which takes the soak's load 14 hours.

Usage: chaos-tests/soak/run --plateau SHOAL [MASTERS]
"""

import json
import re
import sys
from pathlib import Path

import host
from growth import ALLOWED_MIB
from hosts import DevCluster, isolate
from testbed import check, until, workspace

# Five rounds reach the limits of 10,000 completed tasks, 1,000 finished runs and 16 MiB of events. The Raft log then grows
# to twice the size of a snapshot before it is compacted, so the curve is a sawtooth. A period is longer than one tooth.
PERIOD = 7
ROUNDS = 3 * PERIOD
RUNS = 200
TASKS = 2000
WRITES = 5000


def metric(cluster: DevCluster, name: str) -> int:
    """The sum of its series on the first master."""
    text = cluster.send("GET", "/metrics", headers={"Accept": "text/plain"}).decode()
    values = re.findall(rf"^{name}\b\S* (\d+)", text, re.MULTILINE)
    check(bool(values), f"the metric {name} is missing")
    return sum(map(int, values))


def load(cluster: DevCluster) -> None:
    command = f"run --detach --count {TASKS // RUNS} --cpus 0.1 --mem 8 -- true".split()
    for _ in range(RUNS):
        cluster.shoal(*command)
    connection = cluster.connect()
    for number in range(WRITES):
        body = json.dumps({"value": f"{number:08}"})
        connection.request("POST", f"/shoal/v1/secrets/s{number % 64}/set", body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        check(response.status == 200, response.read().decode())
    until("all tasks have ended", lambda: metric(cluster, "shoal_ledger_tasks") == 0, 600, pause=1)


def mebibytes(pid: int) -> float:
    return int(re.findall(r"RssAnon:\s*(\d+)", host.read(pid, "status"))[0]) / 1024


def main(shoal: Path, directory: Path, masters: int) -> None:
    with DevCluster(shoal, directory, f"--masters={masters}", "--agents=2", "--resources=cpus:4;mem:4096") as cluster:
        pids = [cluster.starts(f"master{number + 1}")[0] for number in range(masters)]
        samples = []
        for number in range(1, ROUNDS + 1):
            load(cluster)
            samples.append([mebibytes(pid) for pid in pids])
            snapshots = metric(cluster, "shoal_ledger_snapshots_total")
            done = f"{number * TASKS:6} tasks {number * WRITES:6} writes {snapshots:3} snapshots"
            print(done, " MiB", *(f"{it:6.1f}" for it in samples[-1]))
    for curve in zip(*samples, strict=True):
        earlier, last = max(curve[:-PERIOD]), max(curve[-PERIOD:])
        check(last - earlier <= ALLOWED_MIB, f"a master's peak grew from {earlier:.1f} to {last:.1f} MiB in the last period")


if __name__ == "__main__":
    isolate()
    with workspace("plateau") as scratch:
        main(Path(sys.argv[1]), scratch, int([*sys.argv, "3"][2]))
