"""Moves, snapshots and restores PostgreSQL under load. Each step ends with a check of all data."""

import argparse
import functools
import json
import os
import signal
import time
from pathlib import Path
from typing import Any

from hosts import DevCluster, isolate
from postgres import BIN, SERVICE, Load, query
from testbed import CheckError, check, until, workspace
from truth import Truth

DB = "/shop/db"
AGENTS = ["agent1", "agent2", "agent3"]


class Database(DevCluster):
    """The cluster, with queries about the database's volume."""

    command_seconds, request_seconds = 600, 30

    def __init__(self, binary: Path, directory: Path) -> None:
        super().__init__(binary, directory, "--tls", "--masters=3", "--agents=3", "--resources=cpus:4;mem:4096;disk:16384")

    def run(self, line: str) -> str:
        return self.shoal(*line.split())

    def deploy(self, service: str = SERVICE) -> None:
        self.apply(service, "--wait", "--timeout=120")

    def transfer(self) -> Any:
        return self.get("volumes/transfers")["transfers"][-1]

    def conditions(self) -> list[str]:
        return [problem["condition"] for problem in self.get("status")["problems"]]

    def home(self) -> str:
        """Waits until exactly one agent has the database in a volume, and returns it."""

        def only() -> str:
            copies = [agent for agent in AGENTS if any((self.data / agent).glob("**/volumes/roles/*/*/*/pg"))]
            check(len(copies) == 1, f"the database is on {copies}")
            return copies[0]

        return until("one copy remains", only, 120)

    def kill(self, node: str) -> None:
        """Kills a node with its tasks. The signal keeps it from advancing while the command starts."""
        os.kill(self.starts(node)[-1], signal.SIGSTOP)
        self.kill_node(node)

    def is_in_phase(self, phase: str) -> bool:
        transfer = self.transfer()
        check(not transfer["ended"], f"missed {phase}: {transfer}")
        return bool(transfer["phase"] == phase)

    def expect_trash(self, agent: str) -> None:
        until(f"the copy on {agent} is in its trash", lambda: self.get(f"trash?agent={agent}")["entries"], 120)
        self.run("trash purge --all --yes")


def move(cluster: Database, load: Load, victim: str = "", phase: str = "") -> None:
    until("the cluster is healthy", lambda: not cluster.conditions(), 180)
    source, started = cluster.home(), time.monotonic()
    target = AGENTS[AGENTS.index(source) - 1]
    command = f"volumes move {DB} --to {target}"
    if victim:
        node = {"source": source, "target": target, "leader": cluster.get("status")["nodes"]["leader"]}[victim]
        cluster.run(f"{command} --detach")
        until(f"the move is {phase}", lambda: cluster.is_in_phase(phase), 600, 0.02, tolerate=())
        cluster.kill(node)
        if victim != "leader":
            until(
                "the status shows the stall",
                lambda: "volume_move_stalled" in cluster.conditions() or cluster.transfer()["ended"],
            )
        cluster.start_node(node)
        until("the move ends", lambda: cluster.transfer()["ended"], 600)
    else:
        cluster.run(command)
    check(cluster.transfer()["phase"] == "done", f"the move did not complete: {cluster.transfer()}")
    outage = load.verify(started)
    check(cluster.home() == target, "the data is not on the target")
    check(f"/{target}/" in query("show data_directory"), "PostgreSQL does not run on the target")
    cluster.expect_trash(source)
    fault = f", {victim} killed while {phase}" if victim else ""
    print(f"move{fault}: outage {outage:.2f} s, last switch {cluster.transfer()['stopped_ms']} ms")


def moves(cluster: Database, load: Load) -> None:
    for _ in AGENTS:
        move(cluster, load)


def kills(cluster: Database, load: Load) -> None:
    for phase in ["copying", "finishing"]:
        for victim in ["source", "target", "leader"]:
            move(cluster, load, victim, phase)


def snapshot(cluster: Database, load: Load) -> float:
    """Returns a moment before which every commit is in the snapshot."""
    started = time.monotonic()
    [taken] = json.loads(cluster.run(f"volumes snapshot {DB} -o json"))["snapshots"]
    check(taken["agent"] != cluster.home(), "the snapshot is beside its volume")
    size, pause = taken["size_bytes"] >> 20, load.verify(started) * 1000
    print(f"snapshot of {size} MiB: frozen {taken['frozen_ms']} ms, longest pause of commits {pause:.0f} ms")
    return started


def schedule(cluster: Database, load: Load) -> None:
    started, boot = snapshot(cluster, load), query("select pg_postmaster_start_time()")
    [first] = cluster.get("volumes/snapshots")["snapshots"]
    cluster.deploy(SERVICE + 'snapshots = { every = "10s", keep = 2 }')
    until("two snapshots replace the first", lambda: first["id"] not in str(cluster.get("volumes/snapshots")), 300)
    cluster.deploy()
    check(query("select pg_postmaster_start_time()") == boot, "the schedule restarted PostgreSQL")
    load.verify(started)
    print("scheduled snapshots: frozen", [it["frozen_ms"] for it in cluster.get("volumes/snapshots")["snapshots"]], "ms")


def archives(cluster: Database, load: Load) -> None:
    started = time.monotonic()
    cluster.run(f"volumes export {DB} db.tar")
    cluster.run(f"scale --wait {DB} 0")
    load.forget_after(started)
    cluster.run(f"volumes import {DB} db.tar")
    (cluster.directory / "db.tar").unlink()
    cluster.run(f"scale --wait {DB} 1")
    load.verify(started)
    cluster.expect_trash(cluster.home())
    print("imported an export of the running database")


def restores(cluster: Database, load: Load) -> None:
    for is_gone in [False, True]:
        taken, lost = snapshot(cluster, load), cluster.home()
        cluster.kill(lost)
        until("the agent disconnects", lambda: "agent_disconnected" in cluster.conditions())
        load.forget_after(taken)
        refusal = cluster.attempt("volumes", "restore", DB)
        check(refusal.returncode and "--machine-is-off" in refusal.stderr, f"the restore was not refused: {refusal}")
        if is_gone:
            cluster.run(f"gone --yes --accept volumes_lost:{lost} {lost}")
            until("the status asks for a restore", lambda: "volume_lost" in cluster.conditions())
        started = time.monotonic()
        cluster.run(f"volumes restore {DB} {'' if is_gone else '--machine-is-off'}")
        print(f"restore{' after `gone`' if is_gone else ''}: commits resume after {load.verify(started):.2f} s")
        cluster.start_node(lost)
        if not is_gone:
            cluster.expect_trash(lost)
            check(cluster.home() != lost, "the returned agent kept its copy")
        load.verify(started)


def replacements(cluster: Database, load: Load) -> None:
    """Restores a dropped table in place, while the volume's agent, the snapshot's or the leader is killed."""
    for victim, phase in [("", ""), ("home", "copying"), ("home", "finishing"), ("holder", "copying"), ("leader", "finishing")]:
        until("the cluster is healthy", lambda: not cluster.conditions(), 180)
        query("create table if not exists accident as select 1 as id")
        taken, home = snapshot(cluster, load), cluster.home()
        holder, leader = cluster.get("volumes/snapshots")["snapshots"][-1]["agent"], cluster.get("status")["nodes"]["leader"]
        query("drop table accident")
        started = time.monotonic()
        cluster.run(f"volumes restore {DB} --yes --detach")
        if node := {"home": home, "holder": holder, "leader": leader}.get(victim):
            until(f"the restore is {phase}", functools.partial(cluster.is_in_phase, phase), 600, 0.02, tolerate=())
            cluster.kill(node)
            cluster.start_node(node)
        until("the restore ends", lambda: cluster.transfer()["ended"], 600)
        check(cluster.transfer()["phase"] == "done", f"the restore did not complete: {cluster.transfer()}")
        load.forget_after(taken)
        load.verify(started)
        check(query("select id from accident") == "1" and cluster.home() == home, "the table is not back in its place")
        cluster.expect_trash(home)
        fault = f", {victim} killed while {phase}" if victim else ""
        print(f"restore in place{fault}: stopped for {cluster.transfer()['stopped_ms']} ms")


def main() -> None:
    steps = {step.__name__: step for step in [moves, kills, schedule, archives, replacements, restores]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--scale", type=int, default=5, help="pgbench's scale factor")
    parser.add_argument("--only", action="append", choices=steps)
    arguments = parser.parse_args()
    check((BIN / "initdb").exists(), "PostgreSQL is not installed; install the package `postgresql`")
    isolate()
    with workspace("volumes") as directory, Database(arguments.shoal, directory) as cluster, Truth(cluster) as truth:
        try:
            cluster.deploy()
            load = Load(arguments.scale, truth.witness("/shop/db", *(it["name"] for it in cluster.rows("agents"))))
            for step in arguments.only or steps:
                steps[step](cluster, load)
        except CheckError:
            for log in sorted({*cluster.data.glob("*.log"), *directory.glob("**/stderr")}):
                print(f"-- {log}", *log.read_text(errors="replace").splitlines()[-15:], sep="\n")
            raise


if __name__ == "__main__":
    main()
