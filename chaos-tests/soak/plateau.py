"""Shows that a master's memory levels off once its bounded buffers are full, which takes the soak's load 14 hours.

Usage: chaos-tests/soak/run --plateau SHOAL [MASTERS]
"""

import http.client
import json
import os
import re
import subprocess
import sys
import tempfile
import time
import urllib.request
from pathlib import Path

import host
from growth import ALLOWED_MIB
from testbed import check, start_dev, until

# Five rounds reach the limits of 10,000 completed tasks, 1,000 finished runs and 16 MiB of events. The Raft log then grows
# to twice the size of a snapshot before it is compacted, so the curve is a sawtooth. A period is longer than one tooth.
PERIOD = 7
ROUNDS = 3 * PERIOD
RUNS = 200
TASKS = 2000
WRITES = 5000


def metric(name: str) -> int:
    """The sum of its series on the first master."""
    request = urllib.request.Request("http://127.0.0.1:5050/metrics", headers={"Accept": "text/plain"})
    with urllib.request.urlopen(request, timeout=60) as response:
        values = re.findall(rf"^{name}\b\S* (\d+)", response.read().decode(), re.MULTILINE)
    check(bool(values), f"the metric {name} is missing")
    return sum(map(int, values))


def load(shoal: Path) -> None:
    command = f"run --detach --count {TASKS // RUNS} --cpus 0.1 --mem 8 -- true".split()
    for _ in range(RUNS):
        subprocess.run([shoal, *command], check=True, capture_output=True, timeout=600)
    connection = http.client.HTTPConnection("127.0.0.1", 5050, timeout=60)
    for number in range(WRITES):
        body = json.dumps({"value": f"{number:08}"})
        connection.request("POST", f"/shoal/v1/secrets/s{number % 64}/set", body, {"Content-Type": "application/json"})
        response = connection.getresponse()
        check(response.status == 200, response.read().decode())

    def is_idle() -> bool:
        time.sleep(1)
        return metric("shoal_ledger_tasks") == 0

    until("all tasks have ended", is_idle, 600)


def mebibytes(pid: int) -> float:
    return int(re.findall(r"RssAnon:\s*(\d+)", host.read(pid, "status"))[0]) / 1024


def main(shoal: Path, directory: Path, masters: int) -> None:
    os.environ.update(XDG_CONFIG_HOME=str(directory), XDG_CACHE_HOME=str(directory))
    log = directory / "dev.log"
    flags = f"--masters {masters} --agents 2 --resources cpus:4;mem:4096 --data {directory}/data"
    dev = start_dev(shoal, flags.split(), log, os.environ)
    try:
        pids = [int(pid) for pid in re.findall(r"^node master\d pid (\d+)", log.read_text(), re.MULTILINE)]
        check(len(pids) == masters, f"{log} does not name every master")
        samples = []
        for number in range(1, ROUNDS + 1):
            load(shoal)
            samples.append([mebibytes(pid) for pid in pids])
            done = f"{number * TASKS:6} tasks {number * WRITES:6} writes {metric('shoal_ledger_snapshots_total'):3} snapshots"
            print(done, " MiB", *(f"{it:6.1f}" for it in samples[-1]))
    finally:
        dev.terminate()
        dev.wait()
    for curve in zip(*samples, strict=True):
        earlier, last = max(curve[:-PERIOD]), max(curve[-PERIOD:])
        check(last - earlier <= ALLOWED_MIB, f"a master's peak grew from {earlier:.1f} to {last:.1f} MiB in the last period")


if __name__ == "__main__":
    with tempfile.TemporaryDirectory() as scratch:
        main(Path(sys.argv[1]), Path(scratch), int([*sys.argv, "3"][2]))
