"""PostgreSQL as a service, its load, and the checks of its data."""

import contextlib
import itertools
import socket
import struct
import subprocess
import threading
import time
from pathlib import Path

from testbed import check, until
from truth import Witness

BIN = max(Path("/usr/lib/postgresql").glob("*/bin"), default=Path("/usr/bin"))
SERVICE = f"""
[service."shop/db"]
command = '''
test -e data/pg || {BIN}/initdb --data-checksums --no-sync -A trust -U postgres data/pg
exec {BIN}/postgres -D data/pg -h 127.0.0.1 -k "" -c shared_buffers=32MB -c dynamic_shared_memory_type=sysv
'''
user = "nobody"
cpus = 1
memory = "1GiB"
stop_signal = "SIGINT"
kill_timeout = "30s"
volumes = [{{ path = "data", size = "4GiB" }}]
"""
# Each pgbench transaction adds the same amount to all four tables.
DISTINCT_SUMS = """
select count(*) from (select sum(abalance) from pgbench_accounts union select sum(tbalance) from pgbench_tellers
union select sum(bbalance) from pgbench_branches union select sum(delta) from pgbench_history) as sums
"""


def client(program: str, *arguments: str) -> subprocess.CompletedProcess[str]:
    command = [str(BIN / program), "-h", "127.0.0.1", "-U", "postgres", *arguments]
    return subprocess.run(command, capture_output=True, text=True, timeout=600, check=False)


def run(program: str, *arguments: str) -> str:
    result = client(program, *arguments)
    check(result.returncode == 0, f"{program}: {result.stdout}{result.stderr}")
    return result.stdout.strip()


def query(sql: str) -> str:
    return run("psql", "-XAtc", sql)


def exchange(connection: socket.socket, kind: bytes, body: bytes) -> None:
    """Sends one message of PostgreSQL's protocol, and waits until the server is ready for the next."""
    connection.sendall(kind + struct.pack("!I", len(body) + 4) + body)
    with connection.makefile("rb") as stream:
        while len(head := stream.read(5)) == 5 and head[:1] != b"E":
            stream.read(int.from_bytes(head[1:]) - 4)
            if head[:1] == b"Z":
                return
    raise ConnectionError


class Load:
    """pgbench, and a client that commits a numbered row every 10 ms and remembers each acknowledgement."""

    def __init__(self, scale: int, witness: Witness) -> None:
        self.witness = witness
        until("PostgreSQL starts", lambda: query("select 1"), 120)
        run("pgbench", "--initialize", f"--scale={scale}")
        query("create table commits (id int primary key); create extension amcheck")
        query("checkpoint")
        self.commits: list[tuple[int, float]] = []
        threading.Thread(target=self._bench, daemon=True).start()
        threading.Thread(target=self._commit, daemon=True).start()
        until("pgbench writes", lambda: query("select 1 from pgbench_history limit 1"))

    def _bench(self) -> None:
        while True:
            client("pgbench", "--no-vacuum", "--client=4", "--rate=100", "--time=300")
            time.sleep(0.2)

    def _commit(self) -> None:
        numbers = itertools.count()
        while True:
            with contextlib.suppress(OSError), socket.create_connection(("127.0.0.1", 5432), 30) as connection:
                exchange(connection, b"", b"\0\3\0\0user\0postgres\0\0")
                for number in numbers:
                    exchange(connection, b"Q", b"insert into commits values (%d)\0" % number)
                    self.commits.append((number, time.monotonic()))
                    self.witness.record(True)
                    time.sleep(0.01)
            self.witness.record(False)
            time.sleep(0.05)

    def forget_after(self, moment: float) -> None:
        self.commits = [commit for commit in self.commits if commit[1] < moment]

    def verify(self, since: float) -> float:
        """Checks all data, and returns the longest time between two commits since a moment."""
        count = len(self.commits)
        until("PostgreSQL commits", lambda: len(self.commits) > count + 20, 180)
        commits = list(self.commits)
        lost = {number for number, _ in commits} - set(map(int, query("select id from commits").split()))
        check(not lost, f"{len(lost)} acknowledged commits are lost")
        check(query(DISTINCT_SUMS) == "1", "pgbench's balances differ")
        run("pg_amcheck", "--heapallindexed", "--schema=public")
        times = [since, *(moment for _, moment in commits if moment > since)]
        return max(later - earlier for earlier, later in itertools.pairwise(times))
