"""Runs one scenario with `shoal chaos run`, and judges its result."""

import json
import subprocess
import time
from collections import Counter
from pathlib import Path

from hosts import DevCluster
from nodes import MASTERS, NEVER_KILLED, READ_PATIENCE
from findings import Findings, lasting
from scenarios import Scenario, seconds
from watcher import EVIDENCE, GRACE, Watcher

# Longer than the wait for the steady state, the longest fault and `recover_within` together.
TIMEOUT = 300
NOT_INJECTED = 6
BLAST_RADIUS = "would be down, draining or under a fault"


class Runner:
    def __init__(self, cluster: DevCluster, watcher: Watcher, findings: Findings, directory: Path) -> None:
        self._cluster = cluster
        self._watcher = watcher
        self._findings = findings
        self._directory = directory
        directory.mkdir()
        self.outcomes: Counter[str] = Counter()
        self.faults: Counter[str] = Counter()
        self.recoveries: list[float] = []

    def run(self, scenario: Scenario) -> None:
        self._spare_the_observed_master(scenario)
        number = self.outcomes.total() + 1
        file = self._directory / f"{number:04}.json"
        file.write_text(json.dumps(scenario.experiment(), indent=2))
        self._watcher.requested = set(map(seconds, scenario.faults))
        seen = self._watcher.seen.copy()
        with file.with_suffix(".log").open("w") as log:
            command: list[str | Path] = [self._cluster.binary, "chaos", "run", file, "-o", "json"]
            with subprocess.Popen(command, env=self._cluster.environment, stdout=subprocess.PIPE, stderr=log) as client:
                if scenario.kills_client and self._kill_during_fault(client, scenario):
                    outcome, injected, detail = "client killed", 1, ""
                else:
                    outcome, injected, detail = self._wait(client)
        self.outcomes[outcome] += 1
        self.faults.update(f"{fault['action']} {fault['target']}" for fault in scenario.faults[:injected])
        line = f"experiment {number} ({scenario.title()}): {outcome} {detail}".strip()
        if outcome in ("held", "refused", "client killed"):
            self._findings.note(line)
        else:
            self._findings.fail(line)
        # A busy machine may take no sample during a fault of a second or two.
        for fault in scenario.faults if outcome == "held" else []:
            kind = EVIDENCE.get(fault["action"])
            if kind and seconds(fault) > 2 and self._watcher.seen[kind] == seen[kind]:
                self._findings.fail(f"experiment {number}: `{fault['action']}` caused no {kind}")

    def _spare_the_observed_master(self, scenario: Scenario) -> None:
        for fault in scenario.faults:
            kills_leader = (fault["action"], fault["target"]) == ("kill", "leader")
            if kills_leader and self._cluster.get("leader", READ_PATIENCE)["name"] in NEVER_KILLED:
                fault.update(action="pause", nodes=MASTERS, duration="3s")

    def _kill_during_fault(self, client: subprocess.Popen[bytes], scenario: Scenario) -> bool:
        """Returns false if the client has exited before its fault took effect."""
        kind = EVIDENCE[scenario.faults[0]["action"]]

        def waiting() -> set[str]:
            is_active = any(effect.kind == kind for effect in self._watcher.active)
            return set() if is_active or client.poll() is not None else {kind}

        if lasting(waiting, TIMEOUT) or client.poll() is not None:
            return False
        client.kill()
        time.sleep(seconds(scenario.faults[0]) + GRACE)
        return True

    def _wait(self, client: subprocess.Popen[bytes]) -> tuple[str, int, str]:
        """Returns the outcome, the number of injected faults and a detail."""
        try:
            report = json.loads(client.communicate(timeout=TIMEOUT)[0])
            verdict, reason = report["verdict"], report["reason"] or ""
        except subprocess.TimeoutExpired:
            client.kill()
            return "hung", 0, f"for {TIMEOUT} s"
        except (ValueError, KeyError):
            return "no report", 0, f"and exit code {client.returncode}"
        if client.returncode == NOT_INJECTED and BLAST_RADIUS in reason:
            return "refused", report["faults"], f"by the blast-radius limit after {report['faults']} faults"
        if (verdict == "held") != (client.returncode == 0):
            return "wrong exit code", report["faults"], f"{client.returncode} for `{verdict}`"
        if verdict != "held":
            return verdict, report["faults"], f"because {reason}"
        self.recoveries.append(report["recovery_seconds"])
        return verdict, report["faults"], f"and recovered in {report['recovery_seconds']:.1f} s"
