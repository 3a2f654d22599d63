"""A full range: placement, the reuse of an unreachable agent's subnet, its return, and growth under open connections.

Usage: ranges.py SHOAL. Needs root and two minutes.
"""

import re
import shutil
import socket
import sys
from ipaddress import ip_address, ip_network
from pathlib import Path

import echo
from hosts import Cluster, Host, isolate
from tasks import PATIENCE_SECONDS, Task, ask, check_echo, expect, service
from testbed import check, step, until, workspace

# It has three subnets, for four agents.
SMALL = "10.1.4.0/22"
PORTS = {"a": 8001, "b": 8002, "c": 8003, "d": 8004}
A, B, C, D = (Task(f"{name}-0") for name in PORTS)


def subnets(cluster: Cluster) -> dict[str, str]:
    return {it["agent"]: it["subnet"] for it in cluster.get("networks")["agents"]}


def published(host: Host, name: str) -> str:
    return ask(socket.socket(), host.address, PORTS[name], seconds=1)


def check_explained(cluster: Cluster, name: str) -> None:
    until("`why` names the subnet", lambda: "no subnet left" in cluster.attempt("why", f"shop/{name}").stdout)


def fill(cluster: Cluster) -> None:
    step("the fourth agent of a range with three subnets gets no instance")
    expect(cluster.get("networks")["range"], "10.72.0.0/13", "the default range")
    cluster.shoal("networks", "set-range", SMALL)
    keys = f'private_network = "default"\nports.echo = {{{{ container = {echo.PORT}, publish = {{}} }}}}'
    pairs = zip(PORTS.items(), cluster.agents, strict=True)
    text = "".join(service(cluster, name, host.address, keys.format(port)) for (name, port), host in pairs)
    # A task with an old address then runs for its whole grace period.
    text = text.replace("exec ", "trap '' TERM; exec ")
    (cluster.directory / "spec.toml").write_text(text)
    plan = cluster.attempt("plan", cluster.directory / "spec.toml")
    check("no subnet left" in plan.stdout + plan.stderr, f"the plan has no warning: {plan}")
    cluster.apply(text)
    for name in "abc":
        A.wait_for(name, f"{name}-0")
    check_explained(cluster, "d")
    expect(len(cluster.rows("tasks")), 3, "the number of tasks")


def reuse(cluster: Cluster) -> None:
    step("it gets the subnet of an agent that stays unreachable")
    first, _, absent, fourth = cluster.agents
    subnet, address, process = subnets(cluster)[absent.name], C.address(), Path(f"/proc/{C.pid()}")
    absent.lan.ip(f"link set {absent.name} nomaster")
    until("the subnet has a new holder", lambda: subnets(cluster).get(fourth.name) == subnet, 300, 1)
    A.wait_for("d", "d-0")
    expect((D.address(), C.address()), (address, address), "the addresses of the new and the old task")

    step("the former holder returns, and no client reaches the wrong task")
    absent.lan.ip(f"link set {absent.name} master lan")

    def has_stopped() -> bool:
        answers = [A.ask("c"), published(first, "c"), published(absent, "c")]
        check("d-0" not in answers, f"a client of c has reached d: {answers}")
        answers = [A.ask("d"), published(first, "d"), published(absent, "d")]
        check("c-0" not in answers, f"a client of d has reached c: {answers}")
        return not process.exists()

    until("the task with the old address has stopped", has_stopped, 120, tolerate=())
    check_explained(cluster, "c")


def grow(cluster: Cluster) -> None:
    step("the command that `status` suggests keeps tasks, addresses and connections")
    first = cluster.agents[0]

    def state() -> list[object]:
        return [(it.pid(), it.address(), A.resolve(it.name[0])) for it in (A, B, D)]

    before, connections = state(), [A.connect("b"), B.connect("d")]
    connections.append(socket.create_connection((first.address, PORTS["b"]), PATIENCE_SECONDS))
    (wider,) = set(re.findall(r"shoal networks set-range (\S+/\d+)", cluster.attempt("status").stdout))
    cluster.shoal("networks", "set-range", wider)
    A.wait_for("c", "c-0")
    C.wait_for("b", "b-0")
    check(ip_address(C.address()) not in ip_network(SMALL), "the new task is in the old range")
    until("a published port leads to the new part", lambda: published(first, "c") == "c-0")
    for connection in connections:
        check_echo(connection)
    until("the problem is gone", lambda: "private networks" not in cluster.attempt("status").stdout)
    check("room for only 3" in cluster.attempt("networks", "set-range", SMALL).stderr, "the range can shrink")

    step("so does a restart of every node")
    for host in cluster.hosts:
        host.restart_node()
    for host in cluster.agents:
        cluster.until_agent(host.name, after_epoch=1)
    for connection in connections:
        check_echo(connection)
    expect(state(), before, "the processes and addresses")


def main() -> None:
    isolate()
    with workspace("ranges") as directory, Cluster(Path(sys.argv[1]), directory, agents=4, master_roles="master") as cluster:
        Path(shutil.copy(echo.__file__, cluster.directory)).chmod(0o644)
        for part in (fill, reuse, grow):
            part(cluster)


if __name__ == "__main__":
    main()
