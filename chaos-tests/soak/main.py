"""The soak test. Start it with `run`; docs/internals/testing.md describes the method."""

import argparse
import shutil
import sys
import time
from collections import Counter
from pathlib import Path
from statistics import median

import growth
import leftovers
import watcher
from findings import Findings, Periodic, lasting
from hosts import DevCluster, isolate
from load import LaneClient, Writer
from locks import Contender, Referee
from nodes import FLAGS, NODES, READ_PATIENCE, SITE, SITE_AGENTS
from runner import Runner
from scenarios import Generator
from testbed import CheckError, workspace
from truth import Truth, page

FAULTS_PER_MINUTE = 5
# How many seconds a process or a file may remain after an experiment. A standby stops after `takeover_after`.
LEFTOVER_PATIENCE = 30


class Soak:
    def __init__(self, cluster: DevCluster, directory: Path) -> None:
        self.cluster = cluster
        self.findings = Findings()
        self.watcher = watcher.Watcher(cluster.data, self.findings)
        self.runner = Runner(cluster, self.watcher, self.findings, directory / "experiments")
        self.writer = Writer(cluster, self.findings)
        self.lane = LaneClient(cluster, directory / "lane-marks")
        self.referee = Referee(self.findings)
        # A client that knows only one master loses its session when that master is lost.
        hosts = [f"{master.split(':')[0]}:2181" for master in cluster.endpoints().values()]
        self.contenders = [Contender(it, self.referee) for it in [*hosts, ",".join(hosts)]]
        self.growth = growth.Growth(cluster)
        self.leftovers: set[str] = set()
        self.job_successes = 0

    def run(self, minutes: float, seed: int) -> None:
        threads = [
            Periodic(self.findings, watcher.INTERVAL, self.watcher.sample),
            Periodic(self.findings, growth.INTERVAL, self.growth.sample),
            Periodic(self.findings, 0.5, self.writer.write),
            Periodic(self.findings, 1, self.lane.submit),
            *(Periodic(self.findings, 0.1, contender.contend) for contender in self.contenders),
        ]
        delay = self.cluster.attempt("chaos", "inject", "delay", "agents", "--latency", "50ms", "--dry-run")
        if delay.returncode != 0:
            print(f"SKIP the action `delay`: {delay.stderr.strip()}")
        for scenario in Generator(seed, has_delay=delay.returncode == 0):
            if time.monotonic() - self.findings.started > minutes * 60 or self.cluster.dev.poll() is not None:
                break
            try:
                self.runner.run(scenario)
                self.check_leftovers()
                self.writer.verify_new()
            except CheckError as error:
                self.findings.fail(f"no master answers between two experiments: {error}")
        for thread in threads:
            thread.stop()
        for contender in self.contenders:
            contender.stop()
        try:
            self.writer.verify_new()
            self.writer.verify_retained()
            self.job_successes = self.cluster.get("jobs/tick/runs", READ_PATIENCE)["histogram"]["count"]
        except CheckError as error:
            self.findings.fail(f"no master answers after the last experiment: {error}")

    def check_leftovers(self) -> None:
        """Reports each leftover once."""
        for found in lasting(lambda: leftovers.between_experiments(self.cluster) - self.leftovers, LEFTOVER_PATIENCE):
            self.leftovers.add(found)
            self.findings.fail(f"left after experiment {self.runner.outcomes.total()}: {found}")

    def shut_down(self) -> None:
        if status := self.cluster.stop():
            self.findings.fail(f"`shoal dev` exited with {status}")
        for found in lasting(lambda: leftovers.after_shutdown(self.cluster), LEFTOVER_PATIENCE):
            self.findings.fail(f"left after the shutdown: {found}")
        for log in self.cluster.panics():
            self.findings.fail(f"{log} has a panic")

    def judge(self, minutes: float) -> None:
        """Checks the totals, and prints the summary."""
        figures, problems = self.growth.judge()
        problems += self.lane.problems()
        faults, lane = self.runner.faults, Counter(self.lane.results.values())
        restarts = sum(len(self.cluster.starts(node)) - 1 for node in NODES)
        # `kill masters` hits two nodes.
        kills = sum(faults[f"kill {target}"] for target in ["agents", "leader", "followers", "masters", "masters"])
        if restarts > kills:
            problems.append(f"nodes restarted {restarts} times, and faults killed only {kills}")
        for what, count, least in [
            ("faults", faults.total(), minutes * FAULTS_PER_MINUTE),
            ("acknowledged writes", len(self.writer.acknowledged), self.writer.attempts / 2),
            ("successful lane tasks", lane["succeeded"], lane.total() / 2),
            # The job is due 12 times a minute.
            ("successful job runs", self.job_successes, minutes * 6),
            # Without faults, the lock is acquired about 60 times a minute.
            ("lock acquisitions", self.referee.acquisitions, minutes * 15),
        ]:
            if count < least:
                problems.append(f"only {count} {what}; at least {least:.0f} are required")
        for problem in problems:
            self.findings.fail(problem)
        recoveries = self.runner.recoveries or [0]
        overruns = ", ".join(f"{kind} {it:.2f} s" for kind, it in sorted(self.watcher.worst_overrun.items()))
        print(f"\nexperiments      {listed(self.runner.outcomes)}")
        print(f"faults           {listed(faults)}")
        print(f"effects seen     {listed(self.watcher.seen)}")
        print(f"worst overrun    {overruns}")
        print(f"time to recover  p50 {median(recoveries):.1f} s, maximum {max(recoveries):.1f} s")
        print(f"node restarts    {restarts}")
        writer = self.writer
        print(f"writes           {writer.attempts}: {len(writer.acknowledged)} acknowledged, {len(writer.lost)} lost")
        print(f"lane tasks       {listed(lane)}")
        print(f"lock             {self.referee.acquisitions} acquisitions, {self.referee.interrupted} interrupted")
        print(f"job runs         {self.job_successes} succeeded")
        print(f"\nmedian anonymous memory and fewest descriptors in each of {growth.PERIODS} periods", *figures, sep="\n")
        print(f"\n{len(self.findings.failures)} failures", *self.findings.failures, sep="\n")


def listed(counts: Counter[str]) -> str:
    return f"{counts.total()}: " + ", ".join(f"{count} {name}" for name, count in sorted(counts.items()))


def main() -> None:
    parser = argparse.ArgumentParser(prog="chaos-tests/soak/run")
    parser.add_argument("shoal", type=Path, help="the binary to test")
    parser.add_argument("--minutes", type=float, default=60, help="how long to inject faults (default: 60)")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="selects the experiments (default: the time)")
    parser.add_argument("--dir", type=Path, help="where to create the test's directory, which is kept after a failure")
    flags = parser.parse_args()
    isolate()
    print(f"soak for {flags.minutes:g} minutes with seed {flags.seed}")
    with workspace("soak", flags.dir) as directory:
        # A build may replace the binary during the test.
        binary = Path(shutil.copy(flags.shoal, directory / "shoal"))
        with DevCluster(binary, directory, *FLAGS, settings={"zookeeper_anonymous": "write:/soak"}) as cluster:
            cluster.request_seconds = 3
            cluster.shoal("apply", "--wait", Path(__file__).with_name("workloads.toml"))
            soak = Soak(cluster, directory)
            with Truth(cluster) as truth:
                truth.client(lambda: page("http://127.0.1.1:8080/"), "/till", SITE, *SITE_AGENTS)
                soak.run(flags.minutes, flags.seed)
                truth.repaired()
            soak.shut_down()
            soak.judge(flags.minutes)
        if soak.findings.failures:
            sys.exit(f"the experiments and the logs of the nodes are in {directory}")


if __name__ == "__main__":
    main()
