"""The application of `mistakes.py`: its repository, its pipeline, and the rows that it has acknowledged."""

import contextlib
import json
import shlex
from collections.abc import Iterator, Mapping
from concurrent.futures import ThreadPoolExecutor
from dataclasses import dataclass, replace
from pathlib import Path
from typing import Any

from hosts import Cluster, Host, run
from images import IMAGES, POSTGRES, Image, save
from testbed import check, step, until

IDLE = "#!/bin/sh\ntrap exit TERM\nsleep 999999 &\nwait\n"
SQL = """#!/bin/sh
export PGPASSWORD=sesame PGCONNECT_TIMEOUT=3
exec psql -h db -U postgres -XAtq -v ON_ERROR_STOP=1 -c 'create table if not exists orders (id text)' -c "$1"
"""
TOOLS = Image("tools:1", "tools", [f"{POSTGRES}/bin/psql", "/usr/bin/sqlite3"], {"/bin/idle": IDLE, "/bin/sql": SQL}, {"Cmd": ["idle"]})
WITH_VOLUME = replace(TOOLS, tag="queue:1", config={"Cmd": ["idle"], "Volumes": {"/tmp": {}}})
JOB = "deploy_invoices"
WAIT = "--wait --timeout 60"
APPLY = f"apply --set shop compose.yaml native.yaml jobs.yaml {WAIT}"
RECOVERY_SECONDS = 180

Document = dict[str, Any]


@dataclass(frozen=True)
class Store:
    """Shell commands in a service. `write` stores $1 durably, and `read` prints all rows, or none if the store is new."""

    service: str
    write: str
    read: str


def lines_in(service: str, path: str) -> Store:
    return Store(service, f'echo "$1" >>{path} && sync {path}', f"[ ! -e {path} ] || cat {path}")


def sqlite_in(service: str, path: str) -> Store:
    write = f"sqlite3 {path} \"create table if not exists notes (id text); insert into notes values ('$1')\""
    return Store(service, write, f"[ ! -e {path} ] || sqlite3 -readonly {path} 'select id from notes'")


STORES = {
    "PostgreSQL": Store("deploy/web", "sql \"insert into orders values ('$1')\"", "sql 'select id from orders'"),
    "the SQLite file": sqlite_in("deploy/notes", "/data/notes.sqlite"),
    "the subpath": lines_in("deploy/notes", "/uploads/rows"),
    "the mounted file": lines_in("deploy/admin", "/app/settings.txt"),
    "the directory in /etc": lines_in("deploy/admin", "/etc/admin/revoked"),
    "the image's VOLUME": lines_in("native/queue", "/tmp/rows"),
    "the host directory": lines_in("native/archive", "data/rows"),
    "the sized volume": lines_in("native/ledger", "data/rows"),
}


def merged(base: Mapping[str, Any], edit: Mapping[str, Any]) -> Document:
    """Merges tables, and removes the keys whose value is `None`."""
    result = dict(base)
    for key, value in edit.items():
        result[key] = merged(result.get(key, {}), value) if isinstance(value, dict) else value
    return {key: value for key, value in result.items() if value is not None}


class Bookshop:
    """The first host is the master, and stores no data. Each host mounts a disk of its own at `shared`."""

    def __init__(self, cluster: Cluster) -> None:
        self.cluster, self.shared = cluster, cluster.directory / "srv"
        self.stores, self.rows = dict(STORES), dict[str, set[str]]()
        self.release = 1
        # The native services that a part has added to the repository.
        self.additions: Document = {}
        self.checkout = cluster.cwd = self.clone("bookshop")
        self.shared.mkdir()
        for host in cluster.hosts:
            host.directory.with_suffix(".disk").mkdir()
            host.directory.with_suffix(".disk").chmod(0o777)
            self.mount_disk(host)
        for image in IMAGES[0], TOOLS, WITH_VOLUME:
            save(image, cluster.directory / "image.tar")
            cluster.shoal("image", "load", cluster.directory / "image.tar")

    def clone(self, repository: str, parent: str = "") -> Path:
        """Returns the directory `deploy` of a new checkout. Nothing is fetched."""
        root = self.cluster.directory / (parent or repository)
        run("git", "init", "--quiet", root)
        run("git", "-C", root, "remote", "add", "origin", f"https://git.test/{repository}.git")
        for name in "settings.txt", "admin/revoked", "data/notes/README", "web.conf":
            (root / "deploy" / name).parent.mkdir(parents=True, exist_ok=True)
            (root / "deploy" / name).write_text("original\n")
        return root / "deploy"

    def documents(self) -> dict[str, Document]:
        shared = {"update": {"watch": "1s"}, "constraints": [f"hostname != {self.cluster.masters[0].address}"]}
        environment = {"RELEASE": str(self.release)}
        tools = {"image": TOOLS.tag, "restart": "always", "environment": environment}
        uploads = {"type": "volume", "source": "files", "target": "/uploads", "volume": {"subpath": "uploads"}}
        services = {
            "db": {
                "image": IMAGES[0].tag,
                "restart": "always",
                "environment": environment | {"POSTGRES_PASSWORD": "sesame"},
                "volumes": ["pgdata:/var/lib/postgresql/data"],
                "x-shoal": {"snapshots": {"every": "10s"}},
            },
            "web": tools | {"depends_on": ["db"], "volumes": ["./web.conf:/etc/web.conf"]},
            "notes": tools | {"volumes": ["./data/notes:/data", uploads]},
            "admin": tools | {"volumes": ["./settings.txt:/app/settings.txt", "./admin:/etc/admin"]},
            "backup": tools | {"volumes": ["./data:/data:ro", "files:/files:ro"]},
        }
        small = {"cpus": 0.05, "memory": "32MiB", "env": environment}
        process = small | shared | {"command": "exec sleep 999999"}
        native = {
            "native/queue": small | shared | {"image": WITH_VOLUME.tag},
            "native/archive": process | {"volumes": [{"path": "data", "host": str(self.shared)}]},
            "native/ledger": process | {"volumes": [{"path": "data", "size": "16MiB"}]},
        }
        job = small | {"image": TOOLS.tag, "command": ["sql", "insert into orders values ('invoice')"], "private_network": "deploy/default"}
        return {
            "compose.yaml": {"x-shoal": shared, "services": services, "volumes": {"pgdata": {}, "files": {}}},
            "native.yaml": {"service": native | {name: merged(process, it) for name, it in self.additions.items()}},
            "jobs.yaml": {"job": {JOB: job | {"schedule": "0 3 29 2 *"}}},
        }

    def pipeline(self, line: str, directory: Path | None = None) -> None:
        """Neither the output nor the exit status reaches the caller."""
        step(f"  $ shoal {line}")
        done = self.cluster.attempt(*shlex.split(line), cwd=directory)
        print("".join(f"{'':13}{it[:300]}\n" for it in [*done.stderr.splitlines(), f"exit {done.returncode}"]), end="")

    def push(self, compose: Mapping[str, Any] | None = None, directory: Path | None = None, line: str = APPLY) -> None:
        """Applies the files, with an edit of the Compose file."""
        for name, document in self.documents().items():
            text = json.dumps(merged(document, compose or {}) if name == "compose.yaml" else document, indent=1)
            ((directory or self.checkout) / name).write_text(text)
        self.pipeline(line, directory)

    def inside(self, service: str, script: str, *arguments: str) -> str:
        return self.cluster.shoal("exec", service, "--", "sh", "-c", script, "sh", *arguments)

    def read(self, store: Store, seconds: float = RECOVERY_SECONDS) -> list[str]:
        return until(f"{store.service} can read its rows", lambda: [self.inside(store.service, store.read).split()], seconds, 1)[0]

    def require_rows(self, name: str, store: Store, stored: list[str]) -> None:
        rows = self.rows.get(name, set())
        check(rows <= set(stored), f"{store.service} lacks {len(rows - set(stored))} of the {len(rows)} rows of {name}")

    def require_no_empty_start(self) -> None:
        """A service may be down, but one that runs has its rows."""
        for name, store in self.stores.items():
            done = self.cluster.attempt("exec", store.service, "--", "sh", "-c", store.read)
            if done.returncode == 0:
                self.require_rows(name, store, done.stdout.split())

    def require_all_rows(self, seconds: float = RECOVERY_SECONDS) -> None:
        with ThreadPoolExecutor(4) as pool:
            for (name, store), stored in zip(self.stores.items(), pool.map(lambda it: self.read(it, seconds), self.stores.values()), strict=True):
                self.require_rows(name, store, stored)

    def write_rows(self) -> None:
        """Checks all rows, and adds one to each store."""
        self.require_all_rows()
        for name, store in self.stores.items():
            rows = self.rows.setdefault(name, set())
            self.inside(store.service, store.write, row := f"row-{len(rows)}")
            rows.add(row)

    def json(self, line: str) -> Any:
        return json.loads(self.cluster.shoal(*line.split(), "-o", "json"))

    def until_problem(self, *conditions: str) -> None:
        until(f"status reports {conditions}", lambda: any(it["condition"] in conditions for it in self.cluster.get("status")["problems"]), pause=1)

    def until_idle(self) -> None:
        for host in self.cluster.hosts:
            self.cluster.until_agent(host.name)
        until("no deployment is in progress", lambda: not self.cluster.get("deployments")["deployments"], RECOVERY_SECONDS, 1)

    def host_of(self, service: str) -> Host:
        agents = {it["agent"] for it in self.json("tasks")["tasks"] if it["service"] == f"/{service}" and not it["terminal"]}
        names = {it["name"] for it in self.cluster.rows("agents") if it["id"] in agents}
        check(len(names) == 1, f"{service} runs on {sorted(names)}")
        return next(it for it in self.cluster.hosts if it.name in names)

    def other_agent(self, host: Host) -> Host:
        return next(it for it in self.cluster.hosts[1:] if it is not host)

    def mount_disk(self, host: Host) -> None:
        host.run("mount", "--bind", host.directory.with_suffix(".disk"), self.shared)

    @contextlib.contextmanager
    def without_power(self, *hosts: Host) -> Iterator[None]:
        step(f"  : cut the power of {' '.join(it.name for it in hosts)}")
        for host in hosts:
            host.power_off()
        yield
        for host in hosts:
            host.power_on()
            self.mount_disk(host)
            self.open_session(host)

    def open_session(self, host: Host) -> None:
        """Starts the node, and waits for the master."""
        start = len(host.log.read_text())
        host.start_node()
        until(f"{host.name} is back", lambda: "session with a master is open" in host.log.read_text()[start:], 90)

    @contextlib.contextmanager
    def in_site(self, name: str, *hosts: Host) -> Iterator[None]:
        def restart(attributes: str) -> None:
            for host in hosts:
                host.environment["SHOAL_ATTRIBUTES"] = attributes
                host.stop_node()
                self.open_session(host)
            self.until_idle()

        restart(f"site:{name}")
        yield
        restart("")
