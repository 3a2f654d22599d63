"""Interrupts each operation on a project, on three secure hosts. The result must be that of an uninterrupted run, or no change.

The containers are the witnesses: each appends its start and its stop to a file on the host.
"""

import functools
import itertools
import signal
import subprocess
import sys
import tempfile
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from hosts import Cluster, isolate
from images import Image, save
from testbed import check, step, until

WITNESS = """#!/bin/sh
trap 'echo "down $1" >> /events/log; exit' TERM
[ ! -e "/events/broken-$1" ] || exit 1
echo "up $1 release=$RELEASE $(cat /run/secrets/password /state/setting 2> /dev/null | xargs)" >> /events/log
while sleep 0.1; do :; done
"""
IMAGE = Image(tag="witness:1", user="witness", programs=[], files={"/bin/witness": WITNESS}, config={"Entrypoint": ["witness"]})
COMPOSE = """name: shop
x-shoal: {{ update: {{ watch: 1s }}, mounts: {{ ./state: volume }} }}
x-box: &box {{ image: "witness:1", restart: always, environment: {{ RELEASE: "{release}" }}, volumes: ["{events}:/events"] }}
services:
  db: {{ <<: *box, command: [db], secrets: [password], volumes: ["{events}:/events", "./state:/state"] }}
  api: {{ <<: *box, command: [api], depends_on: [db] }}
  web: {{ <<: *box, command: [web], depends_on: [api] }}
  {worker}: {{ <<: *box, command: [{worker}], depends_on: [web] }}
secrets: {{ password: {{ file: ./password }} }}
"""
JOB = '[job.shop_report]\ncommand = "true"\nlabels.release = "{release}"\n'
APPLY = ("apply", "--wait", "--remove-orphans", "compose.yaml", "job.toml")
# The second apply changes the definitions, a secret and a mounted file, and renames a service.
OPERATIONS: list[tuple[int, tuple[str, ...]]] = [
    (1, APPLY),
    (2, APPLY),
    (2, ("rollback", "--wait", "shop")),
    (2, ("restart", "--wait", "shop")),
    (2, ("suspend", "--wait", "shop")),
    (2, ("resume", "--wait", "shop")),
    (2, ("stop", "--volumes", "--directories", "shop")),
]
MOST_STAGES = 4
MOST_CONNECTIONS = 200


@dataclass
class Result:
    """What the containers did, and what exists afterwards."""

    starts: list[str]
    stops: list[str]
    objects: list[str]


class Shop:
    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.directory, self.events = cluster, cluster.directory / "shop", cluster.directory / "events"
        (self.directory / "state").mkdir(parents=True)
        self.events.mkdir(mode=0o777)
        (self.events / "log").touch()
        self.volumes: list[str] = []

    def check_out(self, release: int) -> None:
        files = {
            "compose.yaml": COMPOSE.format(release=release, events=self.events, worker=f"worker{release}"),
            "job.toml": JOB.format(release=release),
            "password": f"password{release}\n",
            "state/setting": f"setting{release}\n",
        }
        for name, text in files.items():
            (self.directory / name).write_text(text)

    def get(self, route: str) -> Any:
        return self.cluster.get(route, 30)

    def operations(self) -> list[dict[str, Any]]:
        return [it for it in self.get("project-operations")["operations"] if it["state"] == "running"]

    def settle(self) -> Result:
        """Waits until the cluster is idle, and returns what has happened since the last call."""

        def is_idle() -> bool:
            services = self.get("services")["services"]
            is_healthy = all(it["state"] in ("healthy", "suspended", "completed") for it in services)
            return is_healthy and not self.operations() and not self.get("deployments")["deployments"]

        until("the cluster is idle", is_idle, 120)
        lines = (self.events / "log").read_text().splitlines()
        (self.events / "log").write_text("")
        services = [f"{it['service']} {it['wanted']}" for it in self.get("services")["services"]]
        # An interrupted first copy leaves its marker and its volume, which the next apply completes.
        services = [it for it in services if not it.startswith("/shop/import-")]
        volumes = [it["name"] for it in self.get("named-volumes")["named_volumes"]]
        self.volumes = volumes
        jobs = [it["job"] for it in self.get("status")["jobs"]]
        starts, stops = ([it for it in lines if it.startswith(word)] for word in ("up", "down"))
        return Result(starts, stops, services + jobs + (volumes if services else []))

    def spawn(self, *command: str | Path) -> subprocess.Popen[str]:
        return subprocess.Popen(
            command, env=self.cluster.environment, cwd=self.directory, stdout=subprocess.PIPE, stderr=subprocess.STDOUT, text=True
        )

    def uninterrupted(self, arguments: tuple[str, ...]) -> Result:
        self.cluster.shoal(*arguments, cwd=self.directory)
        return self.settle()

    def kill_client(self, arguments: tuple[str, ...]) -> Result:
        """Kills the command before its first connection, then before its second, until it has had an effect."""
        unchanged = self.settle()
        for count in range(1, MOST_CONNECTIONS):
            injection = f"inject=connect:signal=KILL:when={count}"
            client = self.spawn("strace", "-fqqo", "/dev/null", "-e", "trace=connect", "-e", injection, self.cluster.binary, *arguments)
            output = client.communicate()[0]
            check(client.returncode in (0, -signal.SIGKILL), f"{arguments[0]} exits with {client.returncode}: {output}")
            if (result := self.settle()) != unchanged:
                step(f"  no change after {count - 1} kills; the next one came after the request")
                return result
        raise AssertionError(f"{arguments[0]} has no effect within {MOST_CONNECTIONS} connections")

    def kill_leader(self, stage: int, arguments: tuple[str, ...]) -> Result:
        """Kills the leader while a stage is the newest, or at once if `stage` is 0. The command must notice nothing."""
        leader = next(it for it in self.cluster.masters if it.name == self.get("leader")["name"])
        unchanged, client = self.settle(), self.spawn(self.cluster.binary, *arguments)

        def has_reached_stage() -> bool:
            started = [sum(one["started"] for one in it["stages"]) for it in self.operations()]
            return client.poll() is not None or max(started, default=0) >= stage

        until(f"stage {stage} has started", has_reached_stage, 120, 0.02)
        if client.poll() is None:
            leader.restart_node(signal.SIGKILL)
            step(f"  killed {leader.name}")
        output = client.communicate()[0]
        self.cluster.until_caught_up()
        result = self.settle()
        check(client.returncode == 0 or stage == 0, f"{arguments[0]} exits with {client.returncode}: {output}")
        return self.uninterrupted(arguments) if client.returncode != 0 and result == unchanged else result

    def fail_a_stage(self) -> None:
        """A failed stage stops the later ones without a client, and status reports them until they are changed."""

        def conditions() -> list[str]:
            return [it["condition"] for it in self.get("status")["problems"]]

        self.check_out(2)
        self.uninterrupted(APPLY)
        self.uninterrupted(("suspend", "--wait", "shop"))
        (self.events / "broken-api").touch()
        self.cluster.call("POST", "/shoal/v1/projects/shop/resume", {})
        until("status reports the failed operation", lambda: "project_incomplete" in conditions(), 120)
        print(self.cluster.attempt("status", "shop").stdout)
        (self.events / "broken-api").unlink()
        started = [line.split()[1] for line in self.settle().starts]
        check(started == ["db", "api"], f"the failed resumption has started {started}")
        self.uninterrupted(("resume", "--wait", "shop"))
        check("project_incomplete" not in conditions(), "the problem outlasts its cause")

    def cycle(self, title: str, run: Callable[[tuple[str, ...]], Result], expected: list[Result] | None = None) -> list[Result]:
        results = []
        for (release, arguments), wanted in itertools.zip_longest(OPERATIONS, expected or []):
            step(f"{title}: {arguments[0]}")
            self.check_out(release)
            results.append(run(arguments))
            check(wanted in (None, results[-1]), f"{title}: {arguments[0]} gives {results[-1]}, and not {wanted}")
        check(not results[-1].objects and not self.volumes, f"the stop has left {results[-1].objects} and {self.volumes}")
        return results


def main() -> None:
    isolate()
    with tempfile.TemporaryDirectory() as registry, tempfile.TemporaryDirectory() as scratch:
        binary, directory = (Path(path).resolve() for path in [*sys.argv, scratch][1:3])
        save(IMAGE, Path(registry, f"{IMAGE.tag}.tar"))
        settings = {"docker_registry": registry, "host_paths": str(directory / "events")}
        with Cluster(binary, directory, masters=3, agents=0, settings=settings) as cluster:
            shop = Shop(cluster)
            expected = shop.cycle("uninterrupted", shop.uninterrupted)
            order = [line.split()[1] for line in expected[3].starts]
            check(order == ["db", "api", "web", "worker2"], f"the restart has the order {order}")
            check(expected[1].starts[0] == "up db release=2 password2 setting2", f"the update starts {expected[1].starts}")
            shop.cycle("killed client", shop.kill_client, expected)
            for stage in range(MOST_STAGES):
                shop.cycle(f"leader killed at stage {stage}", functools.partial(shop.kill_leader, stage), expected)
            shop.fail_a_stage()
            print("passed")


if __name__ == "__main__":
    main()
