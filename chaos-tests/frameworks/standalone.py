"""Dask, Spark and Flink as services: a computation on two workers, also after the loss of a worker or the coordinator."""

import json
import re
import socket
import time
from abc import ABC, abstractmethod
from pathlib import Path

from guide import Section
from hosts import Cluster
from testbed import check, step, until

WORKERS = 2


class Standalone(ABC):
    """One program of the guide. Its section has two commands: the deployment and the computation."""

    coordinator: str
    worker: str
    port: int
    # Matches the address of a worker in the coordinator's log, when the worker joins.
    registration: str

    def __init__(self, cluster: Cluster, section: Section, directory: Path) -> None:
        self.cluster, self.directory = cluster, directory
        section.save_files(directory)
        self.deployment, self.computation = section.commands()

    @abstractmethod
    def work_done(self, client_log: str) -> dict[str, int]:
        """How many pieces of work each worker has done so far, by its address."""

    def log(self, instance: str) -> str:
        return self.cluster.shoal("logs", instance) + self.cluster.shoal("logs", "--stderr", instance)

    def instances(self) -> list[str]:
        return [f"{self.worker}:{index}" for index in range(WORKERS)]

    def address(self, instance: str) -> str:
        return self.cluster.shoal("exec", instance, "hostname", "-i").strip()

    def until_joined(self) -> set[str]:
        """Returns the addresses of the current workers, once the current coordinator has accepted them."""

        def joined() -> set[str]:
            workers = set(map(self.address, self.instances()))
            return workers if workers <= set(re.findall(self.registration, self.log(self.coordinator))) else set()

        return until("all workers have joined", joined, pause=2)

    def compute_on_all_workers(self) -> None:
        workers, before, start = self.until_joined(), self.work_done(""), time.monotonic()
        after = self.work_done(self.computation.run(self.directory, self.cluster.environment))
        shares = {worker: after.get(worker, 0) - before.get(worker, 0) for worker in workers}
        check(len(shares) == WORKERS and all(shares.values()), f"a worker did nothing: {shares}")
        step(f"computed in {time.monotonic() - start:.0f} s: {shares}")

    def kill(self, instance: str) -> None:
        """Sends SIGKILL to the processes in the instance's UTS namespace, and waits for its replacement."""
        name = self.cluster.shoal("exec", instance, "hostname")
        namespace = self.cluster.shoal("exec", instance, "readlink", "/proc/self/ns/uts").strip()
        check(name.strip() not in [host.name for host in self.cluster.hosts], f"{instance} has no namespace of its own")
        script = 'for p in /proc/[0-9]*; do [ "$(readlink "$p/ns/uts")" != "$0" ] || kill -9 "${p#/proc/}"; done; true'
        for host in self.cluster.agents:
            host.run("bash", "-c", script, namespace)
        until(f"{instance} is replaced", lambda: self.cluster.shoal("exec", instance, "hostname") != name, pause=1)

    def check_port_is_private(self) -> None:
        for host in self.cluster.agents:
            with socket.socket() as client:
                client.settimeout(5)
                check(client.connect_ex((host.address, self.port)) != 0, f"port {self.port} is open on {host.name}")

    def test(self) -> None:
        step("the guide's commands, without a pause")
        self.deployment.run(self.directory, self.cluster.environment)
        self.computation.run(self.directory, self.cluster.environment)
        self.check_port_is_private()
        self.compute_on_all_workers()
        step("killing a worker")
        self.kill(self.instances()[0])
        self.compute_on_all_workers()
        step("killing the coordinator")
        self.kill(self.coordinator)
        self.cluster.shoal("restart", "--wait", self.worker)
        self.compute_on_all_workers()


class Dask(Standalone):
    coordinator, worker, port = "dask/scheduler", "dask/worker", 8786
    registration = r"Register worker addr: tcp://([\d.]+)"

    def work_done(self, client_log: str) -> dict[str, int]:
        query = "Client('scheduler:8786').run(lambda dask_worker: dask_worker.state.executed_count)"
        program = f"import json; from distributed import Client; print(json.dumps({query}))"
        counts = json.loads(self.cluster.shoal("exec", self.coordinator, "--", "/opt/dask/bin/python", "-c", program))
        return {url.removeprefix("tcp://").partition(":")[0]: count for url, count in counts.items()}


class Spark(Standalone):
    coordinator, worker, port = "spark/master", "spark/worker", 7077
    registration = r"Registering worker ([\d.]+)"

    def work_done(self, client_log: str) -> dict[str, int]:
        addresses = re.findall(r"Finished task .* on ([\d.]+) \(executor", client_log)
        return {address: addresses.count(address) for address in addresses}


class Flink(Standalone):
    coordinator, worker, port = "flink/jobmanager", "flink/taskmanager", 8081
    registration = r"Registering TaskManager with ResourceID ([\d.]+)"

    def work_done(self, client_log: str) -> dict[str, int]:
        return {self.address(it): self.log(it).count("from RUNNING to FINISHED") for it in self.instances()}
