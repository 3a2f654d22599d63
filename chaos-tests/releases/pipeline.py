"""Pushes twenty releases under one tag, half of them broken, while clients use the ingress and a published port."""

import argparse
import json
import time
from pathlib import Path
from typing import Any

from hosts import Cluster, isolate
from registry import Registry
from testbed import check, step, until, workspace
from truth import Truth
from visitor import HOSTNAME, Visitor

COMPOSE = f"""
name: shop
services:
  web:
    image: acme/web:latest
    pull_policy: always
    restart: unless-stopped
    scale: 2
    ports: ["8080:8000"]
    healthcheck: {{ test: "sh /tmp/check", interval: 1s, timeout: 2s, retries: 3, start_period: 3s }}
    x-shoal:
      update: {{ watch: 2s }}
      ports: {{ http: {{ container: 8000, hostnames: [{HOSTNAME}] }} }}
"""


def program(listen: str = "8000", health: str = "pidof httpd", first: str = "true") -> dict[str, Any]:
    """After SIGTERM, the server finishes the requests that it has accepted."""
    script = f"""echo starting $RELEASE; {first}; echo $RELEASE >/tmp/index.html; echo '{health}' >/tmp/check
        httpd -f -p {listen} -h /tmp & trap 'sleep 1; kill $!; sleep 1; exit 0' TERM; while sleep 1; do :; done"""
    return {"Cmd": ["sh", "-c", script]}


# Fails once every few seconds, in all instances at about the same time, as on a host that stalls.
STALLING = "pidof httpd && ! mkdir /tmp/stall-$(($(date +%s) / 7)) 2>/dev/null"
# Each with a part of the expected error.
BROKEN = [
    (program(listen="127.0.0.1:8000"), "is unreachable"),
    (program(health="false"), "is unhealthy"),
    (program(first="echo no such table >&2; exit 3"), "stderr | no such table"),
    (program(listen="9000"), "is unreachable"),
    (program(health="sleep 60"), "timed out"),
    (program(first="exit 0"), "status 0"),
    ({"Cmd": ["/absent"]}, "/absent"),
    (program() | {"User": "absent"}, "absent"),
    (program(first="sleep 600"), "stdout | starting"),
    (program(listen="nowhere"), "is unhealthy"),
]


class Pipeline:
    def __init__(self, cluster: Cluster, registry: Registry, truth: Truth) -> None:
        self.cluster, self.registry, self.file = cluster, registry, cluster.directory / "compose.yaml"
        self.file.write_text(COMPOSE)
        self.visitors: list[Visitor] = []
        self.good: list[str] = []
        self.count = 0
        cluster.shoal("ingress", "enable")
        self.release(program())
        for host, port in zip(cluster.hosts, (80, 8080, 8080), strict=True):
            self.visitors.append(Visitor(truth.witness("/shop/web"), f"{host.address}:{port}", 0.2))
        truth.repaired()
        for visitor in self.visitors:
            visitor.errors.clear()

    def push(self, config: dict[str, Any]) -> str:
        self.count += 1
        return self.registry.push(config | {"Env": ["PATH=/bin", f"RELEASE={self.count}"]})

    def release(self, config: dict[str, Any], error: str = "") -> None:
        digest, began = self.push(config), time.monotonic()
        check(digest[:19] in self.cluster.attempt("plan", self.file).stderr, "the plan omits the digest")
        done = self.cluster.attempt("apply", "--wait", self.file)
        step(f"release {self.count}: exit code {done.returncode} after {time.monotonic() - began:.0f} s\n{done.stderr}")
        check(done.returncode == int(bool(error)), "the exit code is wrong")
        check(not error or (error in done.stderr and "was rolled back" in done.stderr), f"expected '{error}'")
        version = json.loads(self.cluster.shoal("history", "shop/web", "-o", "json"))["history"][int(bool(error))]
        expected = (f"acme/web:latest@{digest}", "failed" if error else "succeeded")
        check((version["image"], version["outcome"]) == expected and version["author"], f"history has {version}")
        if not error:
            self.good.append(str(self.count))
        self.expect(self.good[-1], 2)

    def expect(self, release: str, instances: int) -> None:
        for index in range(instances):
            found = self.cluster.shoal("exec", f"shop/web:{index}", "--", "cat", "/tmp/index.html").strip()
            check(found == release, f"instance {index} runs release {found}, not {release}")
        until(f"clients get release {release}", lambda: all(it.pages[-1] == release for it in self.visitors))
        for visitor in self.visitors:
            if visitor.errors:
                # They say why instances lost their traffic.
                events = self.cluster.attempt("events", "--type", "task_status").stdout.splitlines()
                step("the latest task events:\n" + "\n".join(events[-12:]))
            check(not visitor.errors, f"requests were lost: {visitor.errors[:5]}")
            check(set(visitor.pages) <= set(self.good), "a broken release has served a request")

    def operate(self) -> None:
        """The tag refers to a broken release at first."""
        self.cluster.shoal("scale", "--wait", "shop/web", "3")
        self.expect(self.good[-1], 3)
        self.push(program())
        self.good.append(str(self.count))
        self.cluster.shoal("restart", "--wait", "shop/web")
        self.expect(self.good[-1], 3)
        self.registry.process.kill()
        self.cluster.shoal("apply", self.file, status=1)
        self.cluster.shoal("rollback", "--wait", "shop/web")
        self.expect(self.good[-2], 3)


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--short", action="store_true", help="one good release and two broken ones")
    arguments = parser.parse_args()
    isolate()
    with workspace("pipeline") as directory:
        registry = Registry(directory / "registry")
        with Cluster(arguments.shoal, directory, settings=registry.settings) as cluster, Truth(cluster) as truth:
            registry.start()
            pipeline = Pipeline(cluster, registry, truth)
            for position, (config, error) in enumerate(BROKEN[:2] if arguments.short else BROKEN):
                if position > 0 and not arguments.short:
                    pipeline.release(program(health=STALLING) if position % 3 == 0 else program())
                pipeline.release(config, error)
            pipeline.operate()
            truth.repaired()
            step(f"passed: {sum(len(it.pages) for it in pipeline.visitors)} requests, none lost")


if __name__ == "__main__":
    main()
