"""Toil's `mesos` batch system: a workflow on two agents through `shoal mesos-gateway`, also after the loss of an executor."""

import pwd
import shutil
import subprocess
import time
from concurrent.futures import ThreadPoolExecutor
from dataclasses import replace
from pathlib import Path

from guide import Section
from hosts import Cluster, run
from testbed import check, spawn, step, until

USER = pwd.getpwnam("nobody")
AS_USER = ["setpriv", f"--reuid={USER.pw_uid}", f"--regid={USER.pw_gid}", "--clear-groups"]

# Each agent has room for two of these jobs, and none finishes while the file `hold` exists.
WORKFLOW = """
import os, socket, time
from toil.common import Toil
from toil.job import Job

def square(n):
    open(f"/mnt/jobs/started-{socket.gethostname()}", "w").close()
    while os.path.exists("/mnt/jobs/hold"):
        time.sleep(0.1)
    return n * n

def total(squares):
    return sum(squares)

def split(job):
    return job.addFollowOnFn(total, [job.addChildFn(square, n, cores=2).rv() for n in range(6)]).rv()

if __name__ == "__main__":
    with Toil(Job.Runner.getDefaultArgumentParser().parse_args()) as toil:
        print(toil.start(Job.wrapJobFn(split)))
"""
RESULT = "55\n"


class Toil:
    """The test's own machine has Toil's leader and the gateway. All machines share /mnt/jobs."""

    def __init__(self, cluster: Cluster, section: Section, directory: Path) -> None:
        self.cluster, self.home = cluster, directory / "shared/jobs"
        self.home.mkdir(parents=True)
        shutil.chown(self.home, USER.pw_uid)
        (self.home / "workflow.py").write_text(WORKFLOW)
        (command,) = section.commands()
        self.command = replace(command, output=RESULT)

    def prepare_machines(self) -> None:
        run("mount", "--bind", self.home.parent, "/mnt")
        for host in self.cluster.agents:
            host.run("mount", "--bind", self.home.parent, "/mnt")
            host.environment["SHOAL_REQUIRE_EXECUTOR_TOKENS"] = "false"
            host.restart_node()

    def start_gateway(self) -> subprocess.Popen[bytes]:
        context, log = self.home / "toil.toml", self.cluster.directory / "gateway.log"
        self.cluster.shoal("token", "create", "toil", "--role", "deployer", "--context-file", context)
        shutil.chown(context, USER.pw_uid)
        gateway = spawn([*AS_USER, self.cluster.binary, "mesos-gateway", "--context", context], log, {"HOME": str(self.home)})
        until("the gateway listens", lambda: "127.0.0.1:5055" in log.read_text(), 30)
        return gateway

    def kill_executor(self) -> None:
        """The agent's machine has its own PID namespace, so no other executor matches."""
        host = self.cluster.agents[0]
        host.run("bash", "-c", 'kill -9 "$@"', "kill", *host.run("pgrep", "-f", "bin/_toil_mesos_executor").split())

    def compute_on_all_agents(self, kill: bool) -> None:
        environment = {"PATH": "/usr/bin:/bin", "USER": USER.pw_name, "HOME": str(self.home), "TOIL_HISTORY": "False"}
        marks, start = [self.home / f"started-{host.name}" for host in self.cluster.agents], time.monotonic()
        for mark in marks:
            mark.unlink(missing_ok=True)
        (self.home / "hold").touch()
        with ThreadPoolExecutor(1) as pool:
            leader = pool.submit(self.command.run, self.home, environment, AS_USER)
            try:
                until("each agent runs a job", lambda: leader.done() or all(mark.exists() for mark in marks))
                if kill and not leader.done():
                    self.kill_executor()
            finally:
                (self.home / "hold").unlink()
            log = leader.result()
        check(("REASON_EXECUTOR_TERMINATED" in log) == kill, f"the leader logged:\n{log}")
        step(f"computed in {time.monotonic() - start:.0f} s")

    def test(self) -> None:
        self.prepare_machines()
        gateway = self.start_gateway()
        try:
            self.compute_on_all_agents(kill=False)
            step("killing an executor during the workflow")
            self.compute_on_all_agents(kill=True)
            self.compute_on_all_agents(kill=False)
        finally:
            gateway.terminate()
            gateway.wait()
            run("umount", "/mnt")
