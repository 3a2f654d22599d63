"""Compares Shoal with Nomad, Docker Swarm, etcd and Serf. `run` provides the namespaces and the programs.

Usage: compare.py SHOAL_BINARY [nomad|swarm|footprint|etcd|serf]...
"""

import base64
import contextlib
import http.client
import json
import os
import shutil
import statistics
import subprocess
import sys
import tarfile
import tempfile
import time
from collections.abc import Callable, Iterator, Sequence
from pathlib import Path
from typing import Any

from hosts import LAN_ADDRESS, Host, Lan, run
from testbed import check, request, spawn, until

SHOAL = sys.argv[1]
ROUNDS = 5
HOSTS = ["127.0.0.1", "127.0.0.2", "127.0.0.3"]
FOOTPRINT = Path(__file__).parents[2] / "node/commands/bench/src/footprint/compose.yaml"
Process = subprocess.Popen[bytes]

# Nothing may dial out: no update check, no cloud metadata, no Consul, no Vault and no Docker.
NOMAD = """
data_dir = "{data}"
bind_addr = "127.0.0.1"
advertise {{
  http = "127.0.0.1"
  rpc = "127.0.0.1"
  serf = "127.0.0.1"
}}
disable_update_check = true
disable_anonymous_signature = true
server {{
  enabled = true
  bootstrap_expect = 1
}}
client {{
  enabled = true
  network_interface = "lo"
  cpu_total_compute = 100000
  gc_max_allocs = 10000
  options = {{
    "fingerprint.denylist" = "env_aws,env_gce,env_azure,env_digitalocean,consul,vault"
    "driver.allowlist" = "raw_exec"
  }}
}}
consul {{
  auto_advertise = false
  server_auto_join = false
  client_auto_join = false
}}
plugin "raw_exec" {{
  config {{ enabled = true }}
}}
"""

# Swarm's routing mesh needs IPVS, which not every kernel has, so the port is published on the task's host.
COMPOSE = """
version: "3.8"
services:
  web:
    image: probe:1
    command: [/busybox, httpd, -f, -p, "80", -h, /]
    ports: [{{target: 80, published: {port}, mode: host}}]
    deploy: {{endpoint_mode: dnsrr}}
"""


def call(host: str, port: int, method: str, path: str, body: object = None, timeout: float = 30) -> Any:
    return json.loads(request(http.client.HTTPConnection(host, port, timeout=timeout), method, path, body) or "null")


def pss_of(directory: Path) -> float:
    """In MiB."""
    lines = (directory / "smaps_rollup").read_text().splitlines()
    return sum(int(line.split()[1]) for line in lines if line.startswith("Pss:")) / 1024


def pss(process: Process) -> float:
    return pss_of(Path(f"/proc/{process.pid}"))


def pss_named(*prefixes: str) -> float:
    """The sum over the processes in this PID namespace whose names begin with a prefix."""
    total = 0.0
    for directory in Path("/proc").glob("[0-9]*"):
        with contextlib.suppress(ProcessLookupError, FileNotFoundError):
            total += pss_of(directory) if (directory / "comm").read_text().startswith(prefixes) else 0
    return total


def report(what: str, unit: str, peer: str, ours: Sequence[float], theirs: Sequence[float]) -> None:
    own, other = statistics.median(ours), statistics.median(theirs)
    print(f"{what:34} Shoal {own:8.2f} {unit:3}  {peer:5} {other:8.2f} {unit:3}  ratio {own / other:.3f}", flush=True)


class Machine:
    """Starts processes in a temporary directory, and stops them."""

    def __init__(self, directory: Path) -> None:
        self.directory = directory
        self.processes: list[Process] = []

    def start(self, *command: str | Path) -> Process:
        self.processes.append(spawn(command, self.directory / f"{len(self.processes)}.log"))
        return self.processes[-1]

    def shoal_node(self, host: str, *flags: str) -> Process:
        own = ["--name", host, "--bind", host, "--data", f"{self.directory}/shoal-{host}"]
        return self.start(SHOAL, "node", *own, "--join", f"{HOSTS[0]}:7946", "--gossip-encryption", "off", *flags)


@contextlib.contextmanager
def machine() -> Iterator[Machine]:
    with tempfile.TemporaryDirectory(prefix="shoal-peers-", ignore_cleanup_errors=True) as directory:
        started = Machine(Path(directory))
        try:
            yield started
        except BaseException:
            for log in sorted(started.directory.glob("*.log")):
                print(*log.read_text().splitlines()[-8:], sep="\n", file=sys.stderr)
            raise
        finally:
            for process in started.processes:
                process.terminate()
            for process in started.processes:
                process.wait()


def submit_to_shoal(name: str, count: int, command: str) -> None:
    service = {"command": command, "instances": count, "cpus": 0.01, "memory": "32MiB"}
    call(HOSTS[0], 5050, "POST", "/shoal/v1/apply", {"service": {name: service}})


def remove_from_shoal(name: str) -> None:
    call(HOSTS[0], 5050, "DELETE", f"/v2/apps/{name}?force=true")
    until("the tasks stop", lambda: not call(HOSTS[0], 5050, "GET", "/v2/tasks")["tasks"])


def submit_to_nomad(name: str, count: int, command: str) -> None:
    config = {"command": "/bin/sh", "args": ["-c", command]}
    task = {"Name": "main", "Driver": "raw_exec", "Config": config, "Resources": {"CPU": 10, "MemoryMB": 32}}
    group = {"Name": "main", "Count": count, "Tasks": [task]}
    call(HOSTS[0], 4646, "PUT", "/v1/jobs", {"Job": {"ID": name, "Type": "service", "TaskGroups": [group]}})


def remove_from_nomad(name: str) -> None:
    call(HOSTS[0], 4646, "DELETE", f"/v1/job/{name}")
    path = f"/v1/job/{name}/allocations"
    until("the tasks stop", lambda: all(it["ClientStatus"] == "complete" for it in call(HOSTS[0], 4646, "GET", path)))


def time_start(directory: Path, submit: Callable[[str, int, str], None], name: str, count: int) -> float:
    """Milliseconds from the request until every instance has run its first command."""
    marks = directory / f"{submit.__name__}-{name}"
    marks.touch()
    began = time.monotonic()
    submit(name, count, f"echo >>{marks}; exec sleep 600")
    until("the tasks start", lambda: marks.stat().st_size >= count, pause=0.001)
    return (time.monotonic() - began) * 1e3


def nomad(host: Machine) -> None:
    """One node each, as server and client, with its state on disk."""
    config = host.directory / "nomad.hcl"
    config.write_text(NOMAD.format(data=host.directory / "nomad"))
    theirs = host.start("nomad", "agent", "-config", config)
    resources = "cpus:100;mem:16384;disk:1024"
    ours = host.start(SHOAL, "dev", "--data", host.directory / "shoal", "--resources", resources)
    until("Nomad", lambda: [it for it in call(HOSTS[0], 4646, "GET", "/v1/nodes") if it["Status"] == "ready"])
    until("Shoal", lambda: call(HOSTS[0], 5050, "GET", "/state")["activated_slaves"])
    time.sleep(10)
    report("idle node, PSS", "MiB", "Nomad", [pss(ours)], [pss(theirs)])
    for count in (1, 100):
        own, other = [], []
        for number in range(ROUNDS if count == 1 else 3):
            name = f"run-{count}-{number}"
            own.append(time_start(host.directory, submit_to_shoal, name, count))
            remove_from_shoal(name)
            other.append(time_start(host.directory, submit_to_nomad, name, count))
            remove_from_nomad(name)
            time.sleep(1)
        report(f"request to {count} running", "ms", "Nomad", own, other)


def start_docker(host: Machine, box: Host | None = None) -> list[str]:
    """Starts an engine, here or on a box, and returns the command of its client."""
    data = host.directory / (box.name if box else "docker")
    data.mkdir()
    (data / "daemon.json").write_text(json.dumps({"deprecated-key-path": str(data / "key.json")}))
    socket = f"--host=unix://{data}/socket"
    # Without the variable, the engine asks a registry for the image before each task.
    host.start(
        *(box.command() if box else ()),
        *("env", "DOCKER_SERVICE_PREFER_OFFLINE_IMAGE=1", "dockerd", socket, f"--config-file={data}/daemon.json"),
        *(f"--data-root={data}/data", f"--exec-root={data}/run", f"--pidfile={data}/pid", "--cgroup-parent=/swarm-peer"),
    )
    docker: list[str] = ["docker", f"--config={data}", socket]
    until("Docker", lambda: run(*docker, "version"))
    return docker


def time_answer(file: Path, port: int, *deploy: str | Path) -> float:
    """Milliseconds from the start of the deploying command until the service answers on its published port."""
    file.write_text(COMPOSE.format(port=port))
    began = time.monotonic()
    run(*deploy)
    until("the first answer", lambda: call(HOSTS[0], port, "GET", "/answer", timeout=1), pause=0.002)
    return (time.monotonic() - began) * 1e3


def swarm(host: Machine) -> None:
    """One node each, as manager and worker. Each deployment is a new project with its own network and a loaded image."""
    docker, work = start_docker(host), host.directory
    run(*docker, "swarm", "init", "--advertise-addr", HOSTS[0])
    (work / "answer").write_text("true")
    with tarfile.open(work / "root.tar", "w", dereference=True) as root:
        root.add(shutil.which("busybox") or "busybox", "busybox")
        root.add(work / "answer", "answer")
    run(*docker, "import", work / "root.tar", "probe:1")
    run(*docker, "save", "--output", work / "image.tar", "probe:1")
    # Both gossip on port 7946 by default. Shoal's other ports move with its HTTP port.
    address, resources = f"{HOSTS[0]}:6050", "cpus:100;mem:16384;disk:1024;ports:[31000-32000]"
    host.start(SHOAL, "dev", "--data", work / "shoal", "--http", address, "--resources", resources)
    until("Shoal", lambda: call(HOSTS[0], 6050, "GET", "/state")["activated_slaves"])
    run(SHOAL, "image", "load", "--addr", address, work / "image.tar")

    def report_memory(what: str) -> None:
        time.sleep(10)
        report(what, "MiB", "Swarm", [pss_named("shoal", Path(SHOAL).name[:15])], [pss_named("docker", "containerd")])

    report_memory("idle node, PSS")
    own, other = [], []
    for number in range(ROUNDS):
        file = work / f"shop{number}" / "compose.yaml"
        file.parent.mkdir()
        own.append(time_answer(file, 31100 + number, SHOAL, "apply", "--addr", address, file))
        deploy = ("stack", "deploy", "--resolve-image=never", "--compose-file", file, file.parent.name)
        other.append(time_answer(file, 31200 + number, *docker, *deploy))
    report("Compose file to first answer", "ms", "Swarm", own, other)
    report_memory(f"node with {ROUNDS} projects, PSS")


def engine_cpu(box: Host) -> float:
    """The milliseconds of Docker's processes on a box, and of their children that have exited."""
    lines = box.run("sh", "-c", "cat /proc/[0-9]*/stat || true").splitlines()
    rows = [line.rpartition(")")[2].split() for line in lines if "(docker" in line or "(containerd" in line]
    return sum(int(ticks) for row in rows for ticks in row[11:15]) * 1e3 / os.sysconf("SC_CLK_TCK")


def deploy_footprint(host: Machine, boxes: Sequence[Host]) -> Callable[[], list[str]]:
    """Runs the benchmark's Compose file with the boxes as workers. The result lists the healthy containers."""
    manager, work = start_docker(host), host.directory
    run(*manager, "swarm", "init", "--advertise-addr", LAN_ADDRESS)
    token = run(*manager, "swarm", "join-token", "--quiet", "worker").strip()
    with tarfile.open(work / "root.tar", "w", dereference=True) as root:
        for name in ("busybox", "true"):
            root.add("/bin/busybox", f"workload/{name}")
    workers = [start_docker(host, box) for box in boxes]
    for worker in workers:
        run(*worker, "import", work / "root.tar", "bench:1")
        run(*worker, "swarm", "join", "--token", token, LAN_ADDRESS)
    # Virtual addresses need IPVS.
    (work / "compose.yaml").write_text(FOOTPRINT.read_text().replace("deploy: {", "deploy: { endpoint_mode: dnsrr,"))
    run(*manager, "stack", "deploy", "--resolve-image=never", "--compose-file", work / "compose.yaml", "shop")
    return lambda: sorted(it for worker in workers for it in run(*worker, "ps", "-qf", "health=healthy").split())


def footprint(host: Machine) -> None:
    """Three workers each, with two checked containers on every one. Neither the master nor the manager is counted."""
    lan = Lan(names="box")
    lan.create()
    boxes = [Host(Path(SHOAL), host.directory, number, os.environ, lan) for number in (1, 2, 3)]
    try:
        healthy = deploy_footprint(host, boxes)
        until("Swarm's containers are healthy", lambda: len(healthy()) == 6, pause=1)
        time.sleep(30)
        containers, before, began = healthy(), sum(map(engine_cpu, boxes)), time.monotonic()
        figures = json.loads(subprocess.check_output([SHOAL, "bench", "footprint", "-o", "json"]))["figures"]
        theirs = (sum(map(engine_cpu, boxes)) - before) / len(boxes) / (time.monotonic() - began)
        check(healthy() == containers, "Swarm replaced a container")
    finally:
        for box in boxes:
            box.power_off()
        lan.ip("link delete lan")
    ours = [it["value"] for it in figures if it["name"] == "footprint.idle_cpu"]
    report("idle box, CPU per second", "ms", "Swarm", ours, [theirs])


class Store:
    """Three servers of a replicated store."""

    def __init__(self, start: Callable[[str], Process], put: Callable[[str], object], leads: Callable[[str], bool]):
        self.start, self.put, self.leads = start, put, leads
        self.servers = {address: start(address) for address in HOSTS}

    def leader(self) -> str:
        until("every server", lambda: all(self.put(address) for address in HOSTS))
        until("a leader", lambda: any(self.leads(address) for address in HOSTS))
        return next(address for address in HOSTS if self.leads(address))

    def latency(self) -> float:
        leader, times = self.leader(), []
        for _ in range(300):
            began = time.monotonic()
            until("a write", lambda: self.put(leader), pause=0)
            times.append((time.monotonic() - began) * 1e3)
        return statistics.median(times)

    def failover(self) -> float:
        leader = self.leader()
        follower, began = next(address for address in HOSTS if address != leader), time.monotonic()
        self.servers[leader].kill()
        self.servers[leader].wait()
        until("a write", lambda: self.put(follower), pause=0.002)
        gap = (time.monotonic() - began) * 1e3
        self.servers[leader] = self.start(leader)
        time.sleep(2)
        return gap


def etcd(host: Machine) -> None:
    """Both get JSON over HTTP, on a new connection for each write. A write is repeated after 100 ms."""

    def start_etcd(address: str) -> Process:
        client, peer = f"http://{address}:2379", f"http://{address}:2380"
        return host.start(
            *("etcd", "--name", address, "--data-dir", host.directory / f"etcd-{address}"),
            *("--listen-client-urls", client, "--advertise-client-urls", client),
            *("--listen-peer-urls", peer, "--initial-advertise-peer-urls", peer),
            *("--initial-cluster", ",".join(f"{it}=http://{it}:2380" for it in HOSTS)),
        )

    def etcd_leads(address: str) -> bool:
        status = call(address, 2379, "POST", "/v3/maintenance/status", {})
        return bool(status["leader"] == status["header"]["member_id"])

    value = base64.b64encode(bytes(100)).decode()
    ours = Store(
        lambda it: host.shoal_node(it, "--roles", "master", "--bootstrap-expect", "3"),
        lambda it: call(it, 5050, "POST", "/shoal/v1/kv/put", {"path": "/key", "value": {"base64": value}}, 0.1),
        lambda it: f"@{it}:" in call(it, 5050, "GET", "/state").get("leader", ""),
    )
    theirs = Store(
        start_etcd, lambda it: call(it, 2379, "POST", "/v3/kv/put", {"key": "a2V5", "value": value}, 0.1), etcd_leads
    )
    ours.leader()
    theirs.leader()
    time.sleep(10)
    report("idle server, PSS", "MiB", "etcd", *([pss(it) for it in store.servers.values()] for store in (ours, theirs)))
    for what, measure in (("one write", Store.latency), ("leader killed to next write", Store.failover)):
        pairs = [(measure(ours), measure(theirs)) for _ in range(ROUNDS)]
        report(what, "ms", "etcd", [pair[0] for pair in pairs], [pair[1] for pair in pairs])


def serf(host: Machine) -> None:
    """Three gossip members each."""
    ours = [host.shoal_node(address, "--roles=") for address in HOSTS]
    theirs = [
        host.start("serf", "agent", f"-node={it}", f"-bind={it}:8946", f"-rpc-addr={it}:8373", "-retry-interval=1s",
                   f"-retry-join={HOSTS[0]}:8946")
        for it in HOSTS
    ]  # fmt: skip
    time.sleep(10)
    report("idle member, PSS", "MiB", "Serf", [pss(it) for it in ours], [pss(it) for it in theirs])


def main() -> None:
    comparisons = {it.__name__: it for it in (nomad, swarm, footprint, etcd, serf)}
    for name in sys.argv[2:] or comparisons:
        with machine() as host:
            comparisons[name](host)


if __name__ == "__main__":
    main()
