"""Moves, snapshots and restores PostgreSQL under load. Each step ends with a check of all data."""

import argparse
import json
import os
import signal
import ssl
import subprocess
import tempfile
import time
import tomllib
import urllib.request
from pathlib import Path
from typing import Any

from postgres import BIN, SERVICE, Load, query
from testbed import CheckError, check, kill_all_in, start_dev, until

DB = "/shop/db"
AGENTS = ["agent1", "agent2", "agent3"]


class Cluster:
    def __init__(self, shoal: Path, directory: Path) -> None:
        self.shoal, self.directory = shoal, directory
        self.data, self.log = directory / "data", directory / "dev.log"
        self.environment = os.environ | {"XDG_CONFIG_HOME": str(directory), "XDG_CACHE_HOME": str(directory)}
        flags = "--tls --masters 3 --agents 3 --resources cpus:4;mem:4096;disk:16384"
        self.dev = start_dev(shoal, [*flags.split(), "--data", self.data], self.log, self.environment)
        self.environment["SHOAL_CONTEXT"] = str(self.data / "admin.toml")
        self.context = tomllib.loads((self.data / "admin.toml").read_text())
        self.tls = ssl.create_default_context(cadata=self.context["ca"])

    def run(self, line: str, refusal: str = "") -> str:
        """Runs a command, which must succeed or else print the expected refusal."""
        command = [str(self.shoal), *line.split()]
        result = subprocess.run(
            command, env=self.environment, cwd=self.directory, input="", capture_output=True, text=True, timeout=600
        )
        is_expected = bool(result.returncode) == bool(refusal) and refusal in result.stderr
        check(is_expected, f"shoal {line}: {result.stdout}{result.stderr}")
        return result.stdout

    def get(self, path: str) -> Any:
        headers = {"Authorization": f"Bearer {self.context['token']}"}
        for address in self.context["addresses"]:
            request = urllib.request.Request(f"{address}/shoal/v1/{path}", headers=headers)
            try:
                with urllib.request.urlopen(request, timeout=30, context=self.tls) as response:
                    return json.load(response)
            except OSError:
                continue
        raise CheckError(f"no master answers {path}")

    def apply(self, more: str = "") -> None:
        (self.directory / "db.toml").write_text(SERVICE + more)
        self.run("apply --wait --timeout 120 db.toml")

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
        lines = (line.split() for line in self.log.read_text().splitlines())
        os.kill([int(words[3]) for words in lines if words[:3] == ["node", node, "pid"]][-1], signal.SIGSTOP)
        self.run(f"dev kill --data {self.data} {node}")

    def start(self, node: str) -> None:
        self.run(f"dev start --data {self.data} {node}")

    def expect_trash(self, agent: str) -> None:
        until(f"the copy on {agent} is in its trash", lambda: self.get(f"trash?agent={agent}")["entries"], 120)
        self.run("trash purge --all --yes")


def move(cluster: Cluster, load: Load, victim: str = "", phase: str = "") -> None:
    until("the cluster is healthy", lambda: not cluster.conditions(), 180)
    source, started = cluster.home(), time.monotonic()
    target = AGENTS[AGENTS.index(source) - 1]
    command = f"volumes move {DB} --to {target}"
    if victim:
        node = {"source": source, "target": target, "leader": cluster.get("status")["nodes"]["leader"]}[victim]
        cluster.run(f"{command} --detach")
        while (transfer := cluster.transfer())["phase"] != phase:
            check(not transfer["ended"] and time.monotonic() < started + 600, f"missed {phase}: {transfer}")
            time.sleep(0.02)
        cluster.kill(node)
        if victim != "leader":
            until(
                "the status shows the stall",
                lambda: "volume_move_stalled" in cluster.conditions() or cluster.transfer()["ended"],
            )
        cluster.start(node)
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


def moves(cluster: Cluster, load: Load) -> None:
    for _ in AGENTS:
        move(cluster, load)


def kills(cluster: Cluster, load: Load) -> None:
    for phase in ["copying", "finishing"]:
        for victim in ["source", "target", "leader"]:
            move(cluster, load, victim, phase)


def snapshot(cluster: Cluster, load: Load) -> float:
    """Returns a moment before which every commit is in the snapshot."""
    started = time.monotonic()
    [taken] = json.loads(cluster.run(f"volumes snapshot {DB} -o json"))["snapshots"]
    check(taken["agent"] != cluster.home(), "the snapshot is beside its volume")
    size, pause = taken["size_bytes"] >> 20, load.verify(started) * 1000
    print(f"snapshot of {size} MiB: frozen {taken['frozen_ms']} ms, longest pause of commits {pause:.0f} ms")
    return started


def schedule(cluster: Cluster, load: Load) -> None:
    started, boot = snapshot(cluster, load), query("select pg_postmaster_start_time()")
    [first] = cluster.get("volumes/snapshots")["snapshots"]
    cluster.apply('snapshots = { every = "10s", keep = 2 }')
    until("two snapshots replace the first", lambda: first["id"] not in str(cluster.get("volumes/snapshots")), 300)
    cluster.apply()
    check(query("select pg_postmaster_start_time()") == boot, "the schedule restarted PostgreSQL")
    load.verify(started)
    print("scheduled snapshots: frozen", [it["frozen_ms"] for it in cluster.get("volumes/snapshots")["snapshots"]], "ms")


def archives(cluster: Cluster, load: Load) -> None:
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


def restores(cluster: Cluster, load: Load) -> None:
    for is_gone in [False, True]:
        taken, lost = snapshot(cluster, load), cluster.home()
        cluster.kill(lost)
        until("the agent disconnects", lambda: "agent_disconnected" in cluster.conditions())
        load.forget_after(taken)
        cluster.run(f"volumes restore {DB}", refusal="--machine-is-off")
        if is_gone:
            cluster.run(f"gone --yes {lost}")
            until("the status asks for a restore", lambda: "volume_lost" in cluster.conditions())
        started = time.monotonic()
        cluster.run(f"volumes restore {DB} {'' if is_gone else '--machine-is-off'}")
        print(f"restore{' after `gone`' if is_gone else ''}: commits resume after {load.verify(started):.2f} s")
        cluster.start(lost)
        if not is_gone:
            cluster.expect_trash(lost)
            check(cluster.home() != lost, "the returned agent kept its copy")
        load.verify(started)


def main() -> None:
    steps = {step.__name__: step for step in [moves, kills, schedule, archives, restores]}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--scale", type=int, default=5, help="pgbench's scale factor")
    parser.add_argument("--only", action="append", choices=steps)
    arguments = parser.parse_args()
    check((BIN / "initdb").exists(), "PostgreSQL is not installed; install the package `postgresql`")
    with tempfile.TemporaryDirectory(prefix="shoal-volumes-") as name:
        directory = Path(name)
        directory.chmod(0o755)
        cluster = Cluster(arguments.shoal.resolve(), directory)
        try:
            cluster.apply()
            load = Load(arguments.scale)
            for step in arguments.only or steps:
                steps[step](cluster, load)
        except CheckError:
            for log in sorted({*cluster.data.glob("*.log"), *directory.glob("**/stderr")}):
                print(f"-- {log}", *log.read_text(errors="replace").splitlines()[-15:], sep="\n")
            raise
        finally:
            cluster.dev.terminate()
            cluster.dev.wait(120)
            kill_all_in(directory)


if __name__ == "__main__":
    main()
