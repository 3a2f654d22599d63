"""Runs two Patroni members with synchronous replication on a secure cluster, with TLS and a token."""

import itertools
import json
import os
import shutil
import signal
import subprocess
import threading
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from contextlib import contextmanager, suppress
from pathlib import Path

import pytest
from applications import TOOLS, create_token, fetch, node
from servers import SHOAL, Shoal
from testbed import CheckError, check, spawn, until

pytestmark = pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper has no tokens")

HOSTS = ["127.0.1.1", "127.0.1.2"]
LOCK = "/patroni/main/leader"
POSTGRES = max(Path("/usr/lib/postgresql").glob("*/bin/postgres")).parent


def sql(statement: str) -> str:
    """Runs a statement on the primary. A warning fails it, because it reports a commit that was not replicated."""
    target = f"host={','.join(HOSTS)} user=postgres target_session_attrs=read-write connect_timeout=5"
    done = subprocess.run([POSTGRES / "psql", target, "-XAtc", statement], capture_output=True, text=True, timeout=120)
    check(done.returncode == 0 and not done.stderr, done.stderr)
    return done.stdout


def settled() -> tuple[str, str]:
    """Waits for a primary and a synchronous standby, and returns them."""

    def roles() -> tuple[str, str]:
        members = {it["role"]: it["name"] for it in fetch(f"http://{HOSTS[0]}:8008/cluster")["members"]}
        check(set(members) == {"leader", "sync_standby"}, str(members))
        fetch(f"http://{members['leader']}:8008/primary")
        fetch(f"http://{members['sync_standby']}:8008/synchronous")
        check(sql("select sync_state from pg_stat_replication") == "sync\n", "the standby does not stream")
        return members["leader"], members["sync_standby"]

    return until("both members are ready", roles, pause=1)


class Patroni:
    def __init__(self, cluster: Shoal) -> None:
        self.cluster = cluster
        self.token = create_token(cluster, "patroni", "/patroni")
        self.processes: dict[str, subprocess.Popen[bytes]] = {}
        self._home = cluster.directory / "patroni"
        self._home.mkdir()
        (self._home / "ca.pem").write_text(cluster.context()["ca"])
        # PostgreSQL does not run as root.
        shutil.chown(self._home, "nobody")
        for directory in (cluster.directory, cluster.directory.parent):
            directory.chmod(0o711)

    def start(self, host: str) -> None:
        timing = {"ttl": 20, "loop_wait": 2, "retry_timeout": 9}
        settings = {
            "name": host,
            "namespace": "/patroni",
            "scope": "main",
            "zookeeper": {
                "hosts": self.cluster.addresses,
                "use_ssl": True,
                "cacert": f"{self._home}/ca.pem",
                "auth_data": {"digest": f"token:{self.token}"},
            },
            "restapi": {"listen": f"{host}:8008", "connect_address": f"{host}:8008"},
            "watchdog": {"mode": "off"},
            "bootstrap": {"dcs": timing | {"synchronous_mode": True}, "initdb": ["no-sync", "data-checksums"]},
            "postgresql": {
                "listen": f"{host}:5432",
                "connect_address": f"{host}:5432",
                "bin_dir": str(POSTGRES),
                "data_dir": f"{self._home}/{host}",
                "pgpass": f"{self._home}/{host}.pgpass",
                "use_pg_rewind": True,
                "basebackup": {"checkpoint": "fast"},
                "authentication": {"superuser": {"username": "postgres"}, "replication": {"username": "replicator"}},
                "pg_hba": [f"host {database} all 127.0.0.0/8 trust" for database in ("all", "replication")],
                "parameters": {"unix_socket_directories": "", "shared_buffers": "16MB"},
            },
        }
        file = self._home / f"{host}.yml"
        file.write_text(json.dumps(settings))
        user = ["setpriv", "--reuid=nobody", "--regid=nogroup", "--clear-groups", "--reset-env"]
        command = [*user, f"{TOOLS}/patroni/bin/patroni", str(file)]
        self.processes[host] = spawn(command, self._home / f"{host}.log", cwd=self._home)

    def control(self, command: str) -> None:
        file = self._home / f"{HOSTS[0]}.yml"
        subprocess.run([TOOLS / "patroni/bin/patronictl", "-c", file, command, "--wait"], check=True, timeout=120)

    def stop(self, host: str) -> None:
        self.processes[host].terminate()
        self.processes[host].wait(60)

    def crash(self, host: str) -> None:
        """The member releases nothing, so its lock lasts until its session expires."""
        self.processes[host].kill()
        self.processes[host].wait()
        os.kill(int((self._home / host / "postmaster.pid").read_text().split()[0]), signal.SIGQUIT)


@pytest.fixture(scope="module")
def patroni() -> Iterator[Patroni]:
    with Shoal(3, "--tls", zookeeper_tls="true") as cluster:
        members = Patroni(cluster)
        try:
            for host in HOSTS:
                members.start(host)
            settled()
            yield members
        finally:
            for host in members.processes:
                members.stop(host)


@contextmanager
def no_row_lost(table: str) -> Iterator[None]:
    """Inserts rows before, during and after the block, and then looks for every acknowledged one."""
    acknowledged: set[int] = set()
    done = threading.Event()

    def insert() -> None:
        for number in itertools.takewhile(lambda _: not done.wait(0.3), itertools.count()):
            with suppress(CheckError):
                sql(f"insert into {table} values ({number})")
                acknowledged.add(number)

    def wait_for_rows() -> None:
        wanted = len(acknowledged) + 10
        until("more rows are acknowledged", lambda: len(acknowledged) >= wanted)

    sql(f"create table {table} (number int)")
    with ThreadPoolExecutor() as pool:
        writer = pool.submit(insert)
        try:
            wait_for_rows()
            yield
            wait_for_rows()
        finally:
            done.set()
        writer.result()
    assert acknowledged <= set(map(int, sql(f"select number from {table}").split()))


def test_the_primary_keeps_its_lock_when_the_leader_is_killed(patroni: Patroni) -> None:
    def state() -> object:
        return settled(), node(patroni.cluster, LOCK), sql("select pg_postmaster_start_time()")

    before = state()
    with no_row_lost("election"):
        for _ in range(3):
            with patroni.cluster.leader_killed():
                patroni.cluster.leader()
                settled()
    assert state() == before


def test_the_standby_replaces_a_crashed_primary(patroni: Patroni) -> None:
    primary, standby = settled()
    with no_row_lost("failover"):
        patroni.crash(primary)
        until("the standby is promoted", lambda: fetch(f"http://{standby}:8008/primary"), pause=1)
    patroni.start(primary)
    assert settled() == (standby, primary)


def test_the_members_move_to_a_renewed_token(patroni: Patroni) -> None:
    before = settled(), sql("select pg_postmaster_start_time()")
    with no_row_lost("renewal"):
        patroni.control("pause")
        patroni.cluster.shoal("token", "revoke", "patroni")
        patroni.token = create_token(patroni.cluster, "patroni", "/patroni")
        for host in HOSTS:
            patroni.stop(host)
            patroni.start(host)
        settled()
        patroni.control("resume")
    assert (settled(), sql("select pg_postmaster_start_time()")) == before
