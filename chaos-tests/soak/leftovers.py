"""Finds what must not exist between two experiments, and after the last."""

import os
from collections import Counter

import host
from hosts import DevCluster
from nodes import NODES, READ_PATIENCE


def between_experiments(cluster: DevCluster) -> set[str]:
    """Also returns short-lived processes, such as health checks and lane tasks. Only what lasts is a failure."""
    found = {f"nft table {key}" for key in host.chaos_tables()}
    found |= {f"active fault {fault['name']}" for fault in cluster.get("chaos/faults", READ_PATIENCE)["faults"]}
    found |= {f"file {path}" for node in NODES for path in (cluster.data / node / "chaos").glob("*")}
    ledger = {(task["agent"], task["id"]) for task in cluster.get("tasks", READ_PATIENCE)["tasks"] if not task["terminal"]}
    expected = {1, os.getpid(), cluster.dev.pid, *(cluster.starts(node)[-1] for node in NODES)}
    keepers: Counter[str] = Counter()
    dataplanes: Counter[str] = Counter()
    sessions: dict[str, set[int]] = {}
    for process in host.processes():
        if process.state == "T":
            found.add(f"stopped {process}")
        if process.pid in expected:
            continue
        environment = process.environment()
        task = environment.get("MESOS_TASK_ID", "")
        if process.subcommand() == "keeper":
            keepers.update(process.arguments()[3:4])
        elif process.subcommand() == "dataplane":
            dataplanes.update(process.arguments()[2:3])
        elif (environment.get("MESOS_SLAVE_ID"), task) in ledger:
            sessions.setdefault(task, set()).add(process.session)
        else:
            found.add(f"orphan {process} {task}")
    found |= {f"{count} keepers in {directory}" for directory, count in keepers.items() if count > 1}
    found |= {f"{count} data planes in {directory}" for directory, count in dataplanes.items() if count > 1}
    return found | {f"task {task} runs as {sorted(pids)}" for task, pids in sessions.items() if len(pids) > 1}


def after_shutdown(cluster: DevCluster) -> set[str]:
    found = {str(process) for process in host.processes() if process.pid not in (1, os.getpid())}
    found |= {f"nft table {key}" for key in host.chaos_tables()}
    return found | {f"file {path}" for path in cluster.data.rglob(".shoal-chaos-*")}
