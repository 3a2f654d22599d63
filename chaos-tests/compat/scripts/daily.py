"""Runs daily commands with a release's command line against this cluster, and the reverse.

Usage: daily.py OLD_BINARY NEW_BINARY

Each exit code and each JSON field of the release's own pair must stay. Added fields are allowed.
"""

import json
import shlex
import sys
from collections.abc import Iterator
from dataclasses import dataclass
from pathlib import Path

from hosts import LoopbackCluster, run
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

# The commands that each release adds. All run with `-o json`. `!` marks a command that this build must refuse.
SCRIPT = {
    (0, 1, 0): """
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
    """,
    (0, 2, 0): """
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
    """,
    (0, 3, 0): """
        networks
        ingress status
        image list
        volumes snapshots
        volumes moves
        team list
    """,
    (0, 4, 0): """
        job list
        team hostnames
        ! sso provider list
        ! backup status
    """,
}

OLD_CLIENT, OLD_CLUSTER, BOTH_NEW = "old command line", "old cluster", "both new"

# The accepted differences, by release, pair and command: the difference and the reason.
ACCEPTED: dict[tuple[str, str, str], tuple[str, str]] = {
    ("0.3.0", OLD_CLIENT, "backup ledger.backup"): ("exits with 1, lacks $", "0.3.0 decodes every row; `finalize` warns of it"),
    ("0.2.0", BOTH_NEW, "plan db-2.toml"): ("exits with 1", "0.2.0 approved a change that `apply` refuses"),
    ("0.2.0", BOTH_NEW, "plan large-2.json"): ("exits with 1", "0.2.0 approved a change that `apply` refuses"),
    ("0.1.0", BOTH_NEW, "plan large-2.json"): ("exits with 1", "0.1.0 approved a change that `apply` refuses"),
    ("0.1.0", BOTH_NEW, "apply invalid.json"): ("exits with 2", "0.2.0 and 0.3.0 exit with 2, as did 0.1.0's `plan`"),
    ("0.1.0", OLD_CLUSTER, "apply invalid.json"): ("exits with 2", "0.2.0 and 0.3.0 exit with 2, as did 0.1.0's `plan`"),
}


@dataclass(frozen=True)
class Result:
    code: int
    fields: frozenset[str]
    stderr: str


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


def play(lines: list[str], client: Path, server: Path, directory: Path) -> dict[str, Result]:
    with LoopbackCluster(server, directory) as cluster:
        for name, text in FILES.items():
            (directory / name).write_text(text)
        cluster.start("m1", "--bootstrap-expect=1")
        cluster.start("a1")
        cluster.until_agent("a1")
        if version(server) != "0.1.0":
            until("the cluster has its newest level", lambda: "not finalized" not in cluster.shoal("upgrade", "status"))
        results = {}
        with (directory / "commands.log").open("w") as log:
            for line in lines:
                done = cluster.attempt("-o", "json", *shlex.split(line), binary=client)
                print(f"$ {line}\n{done.stdout}{done.stderr}exit {done.returncode}", file=log, flush=True)
                results[line] = Result(done.returncode, frozenset(shape(done.stdout)), done.stderr.strip())
        return results


def version(binary: Path) -> str:
    return run(binary, "--version", env={"SHOAL_CONFIG": ""}).split()[1]


def differences(own: Result, other: Result) -> Iterator[str]:
    if own.code != other.code:
        yield f"exits with {other.code}"
    lost = own.fields - other.fields
    for field in sorted(lost):
        if not any(field.startswith(parent + mark) for parent in lost for mark in ".:["):
            yield f"lacks {field}"


def compare(old: Path, new: Path, directory: Path) -> Iterator[str]:
    """Yields the problems."""
    release = version(old)
    script = "".join(text for since, text in SCRIPT.items() if since <= tuple(map(int, release.split("."))))
    refused = {line.strip(" !"): line.split()[0] == "!" for line in script.splitlines() if line.strip()}
    step(f"running {len(refused)} commands with {release}")
    own = play(list(refused), old, old, directory / "own")
    for pair, (client, server) in {OLD_CLIENT: (old, new), OLD_CLUSTER: (new, old), BOTH_NEW: (new, new)}.items():
        step(f"comparing: {pair}")
        for line, result in play(list(refused), client, server, directory / pair.replace(" ", "-")).items():
            found = ", ".join(differences(own[line], result))
            accepted, reason = ACCEPTED.get((release, pair, line), ("", ""))
            if found and found == accepted:
                step(f"accepted: `{line}` {found}: {reason}")
            elif found:
                yield f"{pair}: `{line}` {found} ({release} exits with {own[line].code}) {result.stderr}"
            # A mistake in the script would fail alike in every pair.
            if pair == BOTH_NEW and refused[line] != (result.code != 0):
                yield f"`{line}` exits with {result.code}, which the script does not expect: {result.stderr}"


def main() -> None:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    old, new = (Path(argument).resolve() for argument in sys.argv[1:])
    try:
        with workspace("daily", "/tmp") as directory:
            problems = list(compare(old, new, directory))
            check(not problems, "\n".join(problems))
    except CheckError as error:
        sys.exit(f"the daily commands failed:\n{error}")


if __name__ == "__main__":
    main()
