"""Takes Gitea, PostgreSQL and a seed on three secure hosts from the last release to this build.

The pipeline then runs with the command line of each. It must keep its exit codes and every row.
"""

import base64
import http.client
import json
import socket
import sys
import tempfile
from pathlib import Path
from typing import Any

from application_images import ENTRYPOINT, GITEA
from applications import Application
from hosts import Cluster, isolate
from images import IMAGES, save
from testbed import CheckError, check, until

ISSUES = "repos/owner/notes/issues"
WAIT = ("--wait", "--timeout=170")
# The token may not share the host's processes.
EXPORTER = "services:\n  exporter: { image: gitea:1, entrypoint: [sleep, '9999'], restart: always, init: true, pid: host }"


class Forge(Application):
    """An issue is a row in PostgreSQL."""

    name, ports = "forge", "3000"
    seeds = 1
    release = "first"

    def call(self, path: str, body: dict[str, str] | None = None) -> Any:
        password = base64.b64encode(b"owner:an-example").decode()
        headers = {"Authorization": f"Basic {password}", "Content-Type": "application/json"}
        connection = http.client.HTTPConnection(self.address, 3000)
        try:
            method, content = ("POST", json.dumps(body)) if body else ("GET", None)
            connection.request(method, f"/api/v1/{path}", content, headers)
            response = connection.getresponse()
            text = response.read()
        except (OSError, http.client.HTTPException) as error:
            raise CheckError(f"{path}: {error!r}") from error
        finally:
            connection.close()
        check(response.status < 300, f"{path}: {response.status} {text[:300]!r}")
        return json.loads(text)

    def inside(self, service: str, *command: str) -> str:
        return self.cluster.shoal("exec", f"forge/{service}", "--", *command).strip()

    def deploy(self) -> None:
        self.apply()
        account = "--username owner --password an-example --email owner@example.test --must-change-password=false"
        self.inside("gitea", ENTRYPOINT, "gitea", "admin", "user", "create", *account.split())
        until("Gitea creates a repository", lambda: self.call("user/repos", {"name": "notes"}), pause=1)

    def write(self, word: str) -> None:
        if word not in self.read():
            self.call(ISSUES, {"title": word})

    def read(self) -> set[str]:
        return {issue["title"] for issue in self.call(f"{ISSUES}?limit=50")}

    def edit(self) -> None:
        self.replace("compose.yaml", self.release, f"{self.release}_next")
        self.release += "_next"

    def tasks(self) -> set[str]:
        return {task["id"] for task in self.cluster.rows("tasks") if task["state"] == "TASK_RUNNING"}

    def has_seeded(self) -> bool:
        rows = self.inside("db", "psql", "-U", "postgres", "-Atc", "select count(*) from seeds")
        check(rows == str(self.seeds), f"the seed has run {rows} times, and not {self.seeds}")
        return not any(task.startswith("forge_seed") for task in self.tasks())

    def verify(self, step: str) -> None:
        super().verify(step)
        until(f"the seed has finished after {step}", self.has_seeded, 60, 1)
        print(f"== {step}: {len(self.stored)} issues are present, and the seed has run {self.seeds} times")

    def step(self, binary: Path, name: str, *arguments: str, status: int = 0) -> str:
        done = self.cluster.attempt("--context", self.context, *arguments, cwd=self.directory, binary=binary)
        output = done.stdout + done.stderr
        check(done.returncode == status, f"{name} exits with {done.returncode}, and not {status}: {output}")
        return output

    def apply_unchanged(self, binary: Path, name: str) -> None:
        before = self.tasks()
        output = self.step(binary, name, "apply", *WAIT, "compose.yaml")
        check("x-shoal.restart.on_apply" in output, f"{name} does not name the key that repeats the seed: {output}")
        self.verify(name)
        check(before and self.tasks() == before, f"{name} has replaced {before - self.tasks()}")

    def undo_last_release(self, binary: Path) -> None:
        """The first apply may store new defaults, which a rollback must not mistake for a release."""
        self.apply_unchanged(binary, "apply after the upgrade")
        self.step(binary, "rollback after the upgrade", "rollback", *WAIT, "forge")
        self.verify("rollback after the upgrade")
        check(self.inside("gitea", "sh", "-c", "echo $RELEASE") == "first", "the rollback has not restored the first release")
        self.apply()

    def suspend_and_resume(self, binary: Path, label: str) -> None:
        for command in ("suspend", "resume"):
            self.step(binary, f"{label} {command}", command, *WAIT, "forge")
        self.verify(f"{label} resume")

    def run_pipeline(self, binary: Path, label: str) -> None:
        self.apply_unchanged(binary, f"{label} first apply")
        self.edit()
        self.step(binary, f"{label} validate", "validate", "compose.yaml")
        self.step(binary, f"{label} plan", "plan", "compose.yaml")
        self.step(binary, f"{label} apply", "apply", *WAIT, "compose.yaml")
        self.verify(f"{label} apply")
        self.apply_unchanged(binary, f"{label} unchanged apply")
        self.replace("compose.yaml", self.release, "broken")
        self.step(binary, f"{label} bad release", "apply", *WAIT, "compose.yaml", status=1)
        self.replace("compose.yaml", "broken", self.release)
        self.verify(f"{label} bad release")
        self.step(binary, f"{label} rollback", "rollback", *WAIT, "forge")
        self.verify(f"{label} rollback")
        self.step(binary, f"{label} stop", "stop", *WAIT, "forge")
        check(not self.tasks(), f"{self.tasks()} still run")
        self.step(binary, f"{label} apply after stop", "apply", *WAIT, "compose.yaml")
        # A removed service is new, as after `docker compose down`.
        self.seeds += 1
        self.verify(f"{label} apply after stop")

    def use_corrected_keys(self, binary: Path) -> None:
        """Adds an init process, a `pid: host` that the token forbids, and a slow database."""
        self.step(binary, "stop", "stop", *WAIT, "forge")
        self.replace("compose.yaml", "init: false", "init: true")
        self.replace("compose.yaml", "service_healthy", "service_started")
        file = self.directory / "compose.yaml"
        slow = "  db:\n    entrypoint: [sh, -c, 'sleep 20; exec docker-entrypoint.sh postgres']\n"
        file.write_text(file.read_text().replace("services:", EXPORTER).replace("\n  db:\n", f"\n{slow}"))
        output = self.step(binary, "corrected keys", "apply", *WAIT, "compose.yaml")
        check("x-shoal.pid" in output and "service_healthy" in output, f"a key is not named: {output}")
        self.seeds += 1
        self.verify("corrected keys")
        for service in ("gitea", "exporter"):
            check(self.inside(service, "cat", "/proc/1/comm") == "docker-init", f"{service} has no init of its own")
        self.apply_unchanged(binary, "corrected keys again")


def upgrade(cluster: Cluster, binary: Path) -> None:
    cluster.binary = binary
    for host in cluster.hosts:
        host.binary = binary
        host.restart_node()
        cluster.until_caught_up()
        cluster.until_agent(host.name)
    until("the upgrade is finalized", lambda: cluster.shoal("upgrade", "finalize", cwd=cluster.directory), pause=1)


def main() -> None:
    isolate()
    socket.setdefaulttimeout(120)
    with tempfile.TemporaryDirectory() as registry, tempfile.TemporaryDirectory() as scratch:
        packages, old, new, directory = (Path(path).resolve() for path in [*sys.argv, scratch][1:5])
        save(GITEA, Path(registry, f"{GITEA.tag}.tar"), packages)
        postgres = next(image for image in IMAGES if image.user == "postgres")
        save(postgres, Path(registry, f"{postgres.tag}.tar"))
        with Cluster(old, directory, masters=3, agents=0, settings={"docker_registry": registry}) as cluster:
            forge = Forge(cluster, packages)
            forge.deploy()
            forge.verify("deploy")
            forge.edit()
            forge.apply()
            forge.verify("second release")
            before = forge.tasks()
            upgrade(cluster, new)
            forge.verify("upgrade")
            check(forge.tasks() == before, f"the upgrade has replaced {before - forge.tasks()}")
            forge.undo_last_release(new)
            forge.suspend_and_resume(new, "new")
            forge.suspend_and_resume(old, "old")
            forge.run_pipeline(new, "new")
            forge.run_pipeline(old, "old")
            forge.use_corrected_keys(new)
            print("passed")


if __name__ == "__main__":
    main()
