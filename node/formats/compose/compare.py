#!/usr/bin/env python3
"""Compares Shoal's reading of Compose files with Docker Compose's. Deploys nothing.

Usage: compare.py SHOAL CORPUS

Each directory in CORPUS has a compose.yaml and an expected.json, which is the output of
`docker compose --profile '*' config --format json` with CORPUS as /projects. Set HOME as it was for that command.
"""

import json
import math
import re
import subprocess
import sys
from collections import Counter
from collections.abc import Iterator
from pathlib import Path
from typing import Any

Json = Any
UNITS = {"ms": 0.001, "s": 1, "m": 60, "h": 3600, "d": 86400, "MiB": 2**20, "GiB": 2**30}
DURATIONS = re.compile("(start_)?interval|timeout|start_period|stop_grace_period|delay|window|monitor")


def amount(text: str) -> float:
    return sum(float(n) * UNITS[unit] for n, unit in re.findall(r"([\d.]+)([a-zA-Z]+)", text))


def canonical(value: Json, path: tuple[str, ...] = ()) -> Json:
    """Removes the differences in notation. Shoal does not normalize `build` and `develop`."""
    key, parent = ("", "", *path)[-1], ("", "", *path)[-2]
    if len(path) > 2 and key in ("environment", "labels", "command", "entrypoint", "test"):
        return value
    if key == "networks" and len(path) == 3:
        return {name: [canonical(it or {})] for name, it in value.items()}
    if key == "extra_hosts":
        if isinstance(value, dict):
            value = [f"{host}={it}" for host, addresses in value.items() for it in addresses]
        return sorted(value)
    if parent == "ulimits" and not isinstance(value, dict):
        value = {"soft": value, "hard": value}
    if parent in ("configs", "secrets") and len(path) == 2 and "environment" in value:
        value = {**value, "content": None}
    if parent in ("configs", "secrets") and len(path) == 4:
        base = Path("/run/secrets" if parent == "secrets" else "/")
        value = {**value, "target": str(base / value.get("target", value["source"]))}
    if isinstance(value, list):
        return [canonical(it, (*path, "")) for it in value]
    if isinstance(value, dict):
        skipped = ("build", "develop") if len(path) == 2 else ("create_host_path",)
        kept = {k: canonical(v, (*path, k)) for k, v in value.items() if k not in skipped and k[:2] != "x-"}
        return {k: v for k, v in kept.items() if v or (v == [] and k in ("command", "entrypoint"))}
    if DURATIONS.fullmatch(key):
        return amount(value)
    return str(value).removesuffix(".0") if type(value) in (int, float) else value


def differences(ours: Json, theirs: Json, path: str) -> Iterator[str]:
    if isinstance(ours, dict) and isinstance(theirs, dict):
        for key in sorted(ours.keys() | theirs.keys()):
            yield from differences(ours.get(key), theirs.get(key), f"{path}.{key}")
    elif ours != theirs:
        yield f"{path}: {ours!r}, expected {theirs!r}"


def label(name: str) -> str:
    return re.sub("[_.]", "-", name.lower()).strip("-")


def tables(value: Json, key: str) -> list[Json]:
    return [{key: it} if isinstance(it, str) else it for it in (value if isinstance(value, list) else [value])]


def values(native: Json, compose: Json) -> Iterator[tuple[str, Json, Json]]:
    """Each translated value, with the one that Compose's model implies."""
    yield "image", native["image"]["name"], compose["image"]
    yield "env", native.get("env", {}), {k: v for k, v in compose.get("environment", {}).items() if v is not None}
    yield "args", native.get("args", []), compose.get("command") or []
    for key in ("entrypoint", "user", "working_dir", "stop_signal", "sysctls"):
        yield key, native.get(key), compose.get(key)
    yield "read_only", native.get("read_only", False), compose.get("read_only", False)
    yield "cap_add", native.get("capabilities", {}).get("add", []), compose.get("cap_add", [])
    deploy = compose.get("deploy", {})
    yield "labels", native.get("labels", {}), deploy.get("labels", {}) | compose.get("labels", {})
    count = "all" if deploy.get("mode") == "global" else deploy.get("replicas", compose.get("scale", 1))
    yield "instances", native.get("instances", 1), count
    memory = deploy.get("resources", {}).get("limits", {}).get("memory", compose.get("mem_limit", 0))
    yield "memory", amount(native["limits"]["memory"]) / 2**20, math.ceil(int(memory) / 2**20)
    check = compose.get("healthcheck", {})
    if len(test := check.get("test", [])) > 1 and not check.get("disable"):
        command = native["health"]["command"]
        words = ["/bin/sh", "-c", command] if isinstance(command, str) else command
        yield "health", words, test[1:] if test[0] == "CMD" else ["/bin/sh", "-c", *test[1:]]
        yield "timeout", amount(native["health"]["timeout"]), amount(check.get("timeout", "30s"))
    if compose.get("network_mode") != "host":
        ours = {
            (it["container"], str(it.get("publish", it.get("host"))), it.get("protocol", "tcp"), it.get("publish_address", "0.0.0.0"))
            for it in native.get("ports", {}).values()
        }
        theirs = {
            (it["target"], it.get("published", "0"), it["protocol"], it.get("host_ip", "0.0.0.0"))
            for it in compose.get("ports", [])
        }
        yield "ports", ours, theirs
    if "networks" in compose:
        yield "networks", len(tables(native.get("private_network", []), "name")), len(compose["networks"])
    mounts = {it["path"]: it for it in tables(native.get("volumes", []) + native.get("tmpfs", []), "path")}
    for it in compose.get("volumes", []) + compose.get("configs", []) + compose.get("secrets", []):
        # The time zone is not mounted, with a warning.
        if it.get("source") not in ("/etc/localtime", "/etc/timezone") and it.get("target", "")[:1] == "/":
            mount = mounts.get(it["target"])
            yield it["target"], mount and mount.get("read_only", False), it.get("read_only", False)


def translated(document: Json, expected: Json) -> Iterator[str]:
    containers = {name.rsplit("/", 1)[1]: it for name, it in document["service"].items()}
    sidecars = {name: it for own in containers.values() for name, it in own.get("sidecars", {}).items()}
    for name, compose in expected["services"].items():
        native = (containers | sidecars).get(label(name)) or containers[f"{name}-service"]
        for key, ours, theirs in values(native, compose):
            yield from differences(ours, theirs, f"native {name}.{key}")
        if not sidecars:
            needed = {it.rsplit("/", 1)[1] for it in native.get("depends_on", [])}
            yield from differences(needed, set(map(label, compose.get("depends_on", []))), f"native {name}.depends_on")


def compare(shoal: Path, directory: Path, counts: Counter[str]) -> Iterator[str]:
    def run(*words: str) -> subprocess.CompletedProcess[str]:
        command = [str(shoal), *words, "--profile", "*", "compose.yaml"]
        env = {"HOME": str(Path.home()), "PWD": str(directory), "PATH": "/usr/bin:/bin"}
        return subprocess.run(command, cwd=directory, env=env, capture_output=True, text=True, check=False)

    def read(*flags: str) -> Json:
        return json.loads(run("import", "compose", *flags).stdout.replace(str(directory.parent), "/projects") or "{}")

    expected = json.loads((directory / "expected.json").read_text().replace("$$", "$"))
    services = expected["services"].values()
    mounts = [mount for it in services for mount in it.get("volumes", [])]
    kind = "ordinary"
    if any(it.get(key, "").endswith("/docker.sock") for it in mounts for key in ("source", "target")):
        kind = "with the Docker socket"
    elif any("image" not in it for it in services):
        kind = "with a build and no image"
    result = run("validate")
    counts[f"{kind}: {'refused' if result.returncode else 'accepted'}"] += 1
    if (result.returncode == 0) != (kind == "ordinary"):
        yield f"{kind}: " + "\n".join(it for it in result.stderr.splitlines() if "warning" not in it)
    found = {"model": list(differences(canonical(read("--normalized")), canonical(expected), "model"))}
    if result.returncode == 0:
        found["translation"] = list(translated(read("-o", "json"), expected))
    for stage, problems in found.items():
        counts[f"{stage}: {'differs' if problems else 'agrees'}"] += 1
        yield from problems


def main() -> int:
    if len(sys.argv) != 3:
        sys.exit(__doc__)
    shoal, corpus = (Path(it).resolve() for it in sys.argv[1:])
    counts: Counter[str] = Counter()
    failed = False
    for path in sorted(corpus.glob("*/expected.json")):
        for problem in compare(shoal, path.parent, counts):
            print(f"{path.parent.name}: {problem}")
            failed = True
    for name, count in sorted(counts.items()):
        print(f"{count:5} {name}")
    return int(failed or not counts)


if __name__ == "__main__":
    sys.exit(main())
