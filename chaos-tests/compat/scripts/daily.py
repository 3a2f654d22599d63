"""Runs daily commands with the last release's command line against this cluster, and the reverse.

Usage: daily.py OLD_BINARY NEW_BINARY

Each exit code and each JSON field of the release's own pair must stay. Added fields are allowed.
The Compose pipelines also compare data. They need root and BusyBox.
"""

import json
import os
import shlex
import sys
from collections.abc import Callable, Iterator
from dataclasses import dataclass
from pathlib import Path

import images
from hosts import BaseCluster, Cluster, LoopbackCluster, isolate, run
from testbed import CheckError, check, step, until, workspace

APP = {"id": "/web", "cmd": "echo ready; exec sleep 1000", "cpus": 0.1, "mem": 32}
JOB = {"name": "report", "command": "echo done", "schedule": "R/2090-01-01T00:00:00Z/P1D"}
NATIVE = "[service.api]\ncommand = 'exec sleep 1000'\n"
STATEFUL = "[service.db]\ncommand = 'exec sleep 1000'\nvolumes = [{ path = 'data', size = '16MiB' }]\n"
FILES = {
    "web.json": json.dumps(APP),
    "web-2.json": json.dumps(APP | {"mem": 48}),
    "large.json": json.dumps(APP | {"id": "/large", "cpus": 1000}),
    "large-2.json": json.dumps(APP | {"id": "/large", "cpus": 999}),
    "invalid.json": json.dumps(APP | {"instances": -1}),
    "job.json": json.dumps(JOB),
    "export.json": json.dumps([JOB]),
    "orphan.json": json.dumps({"name": "orphan", "command": "true", "parents": ["missing"]}),
    "api.toml": NATIVE + "[job.sweep]\ncommand = 'true'\nschedule = '0 0 1 1 *'\n",
    "db.toml": STATEFUL,
    "db-2.toml": STATEFUL.replace("16MiB", "500GiB"),
    "stuck.toml": NATIVE + "cpus = 1000\n",
    "stuck-2.toml": NATIVE + "cpus = 999\n",
}

# All commands run with `-o json`. `!` marks a command that this build must refuse.
SCRIPT = """
    leader
    members
    info
    quorum list
    agents
    plan web.json job.json
    apply --wait web.json
    apply job.json
    plan web-2.json
    apply --wait web-2.json
    diff /web
    history /web
    rollback --wait /web
    restart --wait /web
    tasks
    scale --wait /web 2
    jobs
    job show report
    job next report
    job disable report
    job enable report
    job history report
    job run report
    ! import chronos --dry-run export.json
    run --name passes -- true
    ! run --name fails -- false
    explain fails.2.0
    events --type task_launched
    frameworks
    reserve --role ops a1 disk:32
    volumes create --role ops --size 32 a1 notes
    volumes
    roles
    quota
    volumes destroy a1 notes
    unreserve --role ops a1 disk:32
    plan large.json
    apply large.json
    services
    deployments
    why /large
    ! plan large-2.json
    ! apply large-2.json
    ! scale /large 2
    stop --force --wait /large
    ! plan invalid.json
    ! apply invalid.json
    ! plan orphan.json
    ! apply orphan.json
    ! apply missing.json
    ! scale /missing 1
    ! stop /missing
    ! job run missing
    ! kill missing
    ! drain missing
    ! quorum remove m1
    backup ledger.backup
    ! backup missing/ledger.backup
    job remove report
    stop --wait /web
    drain --wait a1
    undrain a1
    validate api.toml
    plan api.toml
    apply --wait api.toml
    get /api
    logs /api
    exec /api -- true
    ! exec /api -- false
    job run --wait sweep
    job history sweep
    status /api
    status
    upgrade status
    diff stuck.toml
    ! plan --strict stuck.toml
    apply stuck.toml
    plan stuck-2.toml
    apply stuck-2.toml
    apply --wait db.toml
    ! plan db-2.toml
    diff db-2.toml
    ! apply db-2.toml
    stop --wait /db
    stop --force --wait /api
    kv put /size 1
    kv get /size
    kv list /
    ! kv get /missing
    lock migration -- true
    ! secret list
    trash list
    site list
    lanes
    networks
    ingress status
    image list
    volumes snapshots
    volumes moves
    team list
    job list
    team hostnames
    sso provider list
    backup status
    apply --wait --set tools --revision 1 api.toml
    stop --dry-run /api
    plan --lose a1
    apply --wait --set tools --prune db.toml
    volumes restore-points
    maintenance reboot
"""

SHOP = """
name: shop
x-shoal: { update: { watch: 1s } }
x-box: &box { image: "box:1", stop_grace_period: 1s, volumes: ["data:/data"] }
services:
  db: { <<: *box, restart: always }
  seed:
    <<: *box
    restart: "no"
    command: [sh, -c, "test $$RESET = no && test -e /data/rows || echo sample > /data/rows"]
    environment: { RESET: "${RESET:-yes}" }
  web:
    image: box:1
    stop_grace_period: 1s
    restart: always
    init: true
    depends_on: [db]
    command: [sh, -c, "echo ${RELEASE:-1} > /tmp/release; test ${RELEASE:-1} != bad && exec sleep 1000"]
volumes: { data: }
"""
# `web` exits until the database is ready.
SLOW = """
name: slow
x-shoal: { update: { watch: 1s } }
x-box: &box { image: "box:1", restart: always, stop_grace_period: 1s, volumes: ["data:/data"] }
services:
  db:
    <<: *box
    command: [sh, -c, "sleep 30; touch /data/ready; exec sleep 1000"]
    healthcheck: { test: test -e /data/ready, interval: 1s, start_period: 90s }
  web: { <<: *box, depends_on: [db], command: [sh, -c, "test -e /data/ready && exec sleep 1000"] }
volumes: { data: }
"""
EXPORTER = """
name: exporter
x-shoal: { update: { watch: 1s } }
services:
  node: { image: "box:1", restart: always, stop_grace_period: 1s, pid: host }
"""
INTERNAL = """
name: internal
services:
  db: { image: "box:1", restart: always, ports: ["5432:5432"], networks: [back] }
networks: { back: { internal: true } }
"""
PROJECTS = {
    "shop.yaml": SHOP,
    "slow.yaml": SLOW,
    "exporter.yaml": EXPORTER,
    "internal.yaml": INTERNAL,
    "2.env": "RELEASE=2\n",
    "bad.env": "RELEASE=bad\n",
    "again.env": "RESET=no\n",
}

# As `SCRIPT`, for Compose files. `=` marks a command whose output is data, and must stay.
PIPELINES = """
    validate shop.yaml
    validate --strict internal.yaml
    ! validate missing.yaml
    plan shop.yaml
    apply --wait shop.yaml
    ! rollback shop/db
    exec shop/db -- sh -c 'until test -s /data/rows; do sleep 0.1; done; seq 100 >> /data/rows'
    = exec shop/db -- grep -c . /data/rows  # written
    plan shop.yaml  # unchanged
    apply --wait shop.yaml  # unchanged
    = exec shop/db -- grep -c . /data/rows  # after an unchanged apply
    apply --wait --env-file 2.env shop.yaml
    = exec shop/web -- cat /tmp/release  # released
    rollback --wait shop/web
    = exec shop/web -- cat /tmp/release  # rolled back
    ! apply --wait --env-file bad.env shop.yaml
    rollback --wait shop/web  # after the bad release
    apply --wait --force shop.yaml  # repaired
    = exec shop/web -- cat /tmp/release  # repaired
    = exec shop/db -- grep -c . /data/rows  # repaired
    restart --wait shop/db
    rollback --wait shop/db  # restarted
    backup projects.backup
    stop --wait shop
    apply --wait --env-file again.env shop.yaml
    = exec shop/db -- grep -c . /data/rows  # after a stop
    stop --wait shop  # again
    apply --wait --timeout 90 slow.yaml
    stop --force --wait slow
    apply --wait --timeout 60 exporter.yaml
    stop --force --wait exporter
"""

OLD_CLIENT, OLD_CLUSTER, BOTH_NEW = "old command line", "old cluster", "both new"

# The differences that an upgrade step announces, by pair and command: the difference and the step.
ACCEPTED: dict[tuple[str, str], tuple[str, str]] = {
    (pair, "trash list"): ("lacks $.entries[]", "`shoal stop` keeps sized volumes") for pair in (OLD_CLIENT, BOTH_NEW)
}


@dataclass(frozen=True)
class Result:
    code: int
    fields: frozenset[str]
    stdout: str
    stderr: str


# Runs lines with a command line against a new cluster of a binary, in a directory.
Player = Callable[[list[str], Path, Path, Path], dict[str, Result]]


def fields(value: object, path: str = "$") -> Iterator[str]:
    """The path and the type of each value. The elements of a list share one path, and null has no type."""
    yield path
    if value is not None:
        yield f"{path}:{'number' if type(value) in (int, float) else type(value).__name__}"
    if isinstance(value, dict):
        for key, inner in value.items():
            yield from fields(inner, f"{path}.{key}")
    elif isinstance(value, list):
        for inner in value:
            yield from fields(inner, f"{path}[]")


def shape(text: str) -> Iterator[str]:
    """The fields of a sequence of JSON documents, up to the first other text."""
    while text := text.lstrip():
        try:
            value, end = json.JSONDecoder().raw_decode(text)
        except ValueError:
            return
        yield from fields(value)
        text = text[end:]


def play(cluster: BaseCluster, files: dict[str, str], lines: list[str], client: Path) -> dict[str, Result]:
    for name, text in files.items():
        (cluster.directory / name).write_text(text)
    results = {}
    with (cluster.directory / "commands.log").open("w") as log:
        for line in lines:
            done = cluster.attempt("-o", "json", *shlex.split(line, comments=True), cwd=cluster.directory, binary=client)
            print(f"$ {line}\n{done.stdout}{done.stderr}exit {done.returncode}", file=log, flush=True)
            results[line] = Result(done.returncode, frozenset(shape(done.stdout)), done.stdout.strip(), done.stderr.strip())
    # The cluster's own release must accept each backup, whichever command line took it.
    for backup in cluster.directory.glob("*.backup"):
        cluster.shoal("inspect", backup)
    return results


def play_commands(lines: list[str], client: Path, server: Path, directory: Path) -> dict[str, Result]:
    with LoopbackCluster(server, directory) as cluster:
        cluster.start("m1", "--bootstrap-expect=1")
        cluster.start("a1")
        cluster.until_agent("a1")
        until("the cluster has its newest level", lambda: "not finalized" not in cluster.shoal("upgrade", "status"))
        return play(cluster, FILES, lines, client)


def play_pipelines(lines: list[str], client: Path, server: Path, directory: Path) -> dict[str, Result]:
    (directory / "registry").mkdir(parents=True)
    settings = {"docker_registry": str(directory / "registry"), "resources": "cpus:4;mem:4096;disk:8192"}
    with Cluster(server, directory, agents=0, settings=settings) as cluster:
        images.save(images.Image("box:1", "app", [], {}, {"Cmd": ["sleep", "1000"]}), directory / "image.tar")
        cluster.shoal("image", "load", directory / "image.tar")
        return play(cluster, PROJECTS, lines, client)


def version(binary: Path) -> str:
    return run(binary, "--version", env={"SHOAL_CONFIG": ""}).split()[1]


def differences(own: Result, other: Result, *, is_data: bool) -> Iterator[str]:
    if own.code != other.code:
        yield f"exits with {other.code}"
    if is_data and own.stdout != other.stdout:
        yield f"prints {other.stdout}"
    lost = own.fields - other.fields
    for field in sorted(lost):
        if not any(field.startswith(parent + mark) for parent in lost for mark in ".:["):
            yield f"lacks {field}"


def compare(script: str, player: Player, old: Path, new: Path, directory: Path) -> Iterator[str]:
    """Yields the problems."""
    release = version(old)
    marks = {line.strip(" !="): line.split()[0] for line in script.splitlines() if line.strip()}
    step(f"{directory.name}: running {len(marks)} lines with {release}")
    own = player(list(marks), old, old, directory / "own")
    for pair, (client, server) in {OLD_CLIENT: (old, new), OLD_CLUSTER: (new, old), BOTH_NEW: (new, new)}.items():
        step(f"comparing: {pair}")
        for line, result in player(list(marks), client, server, directory / pair.replace(" ", "-")).items():
            found = ", ".join(differences(own[line], result, is_data=marks[line] == "="))
            accepted, reason = ACCEPTED.get((pair, line), ("", ""))
            if found and found == accepted:
                step(f"accepted: `{line}` {found}: {reason}")
            elif found:
                yield f"{pair}: `{line}` {found} ({release} exits with {own[line].code}) {result.stderr}"
            elif marks[line] == "=" and accepted:
                yield f"{pair}: `{line}` repeats the wrong data of {release}: {reason}"
            # A mistake in the script would fail alike in every pair.
            if pair == BOTH_NEW and (marks[line] == "!") != (result.code != 0):
                yield f"`{line}` exits with {result.code}, which the script does not expect: {result.stderr}"


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = (Path(argument).resolve() for argument in sys.argv[1:])
    is_root = os.geteuid() == 0
    if is_root:
        isolate()
    try:
        with workspace("daily", "/tmp") as directory:
            # Tasks of a secure cluster run as `nobody`.
            directory.chmod(0o755)
            problems = list(compare(SCRIPT, play_commands, old, new, directory / "commands"))
            if is_root:
                problems += compare(PIPELINES, play_pipelines, old, new, directory / "pipelines")
            else:
                step("skipped the Compose pipelines: needs root")
            check(not problems, "\n".join(problems))
    except CheckError as error:
        sys.exit(f"the daily commands failed:\n{error}")


if __name__ == "__main__":
    main()
