"""Generates a project from a seed: an image, a Compose file, local files and an order of steps.

`app` has the generated settings. `db` is its neighbour, and `setup` runs to completion.
"""

import hashlib
import io
import json
import os
import random
import tarfile
from pathlib import Path
from typing import Any

from images import ARCHITECTURE, pack
from probes import OTHER_NAME_SERVER

# Each key has its probability and its values.
Choices = dict[str, tuple[float, list[Any]]]

IMAGE_KEYS: Choices = {
    "User": (0.4, ["app", "999", "app:staff", "1234", "1234:50", "root"]),
    "WorkingDir": (0.5, ["/srv", "/made/by/image", "/var/lib/app"]),
    "Entrypoint": (0.5, [["probe"], ["/bin/probe", "from image"]]),
    "Env": (0.8, [["PATH=/bin"], ["PATH=/usr/bin:/bin", "A=image", "HOME=/srv"], ["B=$A", "PORT=80", "HOST=any"]]),
    "Volumes": (0.6, [{"/var/lib/app": {}}, {"/var/lib/app/": {}, "/fresh": {}}, {"/data": {}}]),
    "StopSignal": (0.3, ["SIGQUIT", "2"]),
}
SERVICE_KEYS: Choices = {
    "command": (0.4, [["probe", "two words", "", "$$A"], "probe 'a b' c\\ d"]),
    "entrypoint": (0.2, [["/bin/probe", "from file"], "probe -x", ["/opt/link"]]),
    "environment": (0.5, [{"A": "file", "EMPTY": ""}, {"HOME": "/tmp", "TEXT": "a\nb $$c {{d}}"}]),
    "env_file": (0.2, ["app.env"]),
    "user": (0.3, ["app", "0", "999:50", "4321", "app:staff", "4321:4321"]),
    "group_add": (0.2, [["staff"], ["777", "audio"]]),
    "working_dir": (0.25, ["/tmp", "/made/by/file"]),
    "hostname": (0.3, ["box", "box.example.test"]),
    "container_name": (0.15, ["named"]),
    "networks": (0.2, [{"default": {"aliases": ["alias"]}}]),
    "extra_hosts": (0.2, [["extra:192.0.2.77"]]),
    "dns": (0.2, [[OTHER_NAME_SERVER]]),
    "dns_search": (0.2, [["example.test"]]),
    "dns_opt": (0.15, [["attempts:3"]]),
    "cap_add": (0.2, [["NET_ADMIN"], ["SYS_PTRACE", "CHOWN"], ["NET_BIND_SERVICE"]]),
    "cap_drop": (0.25, [["ALL"], ["NET_RAW", "MKNOD"]]),
    "security_opt": (0.25, [["no-new-privileges:true"], ["seccomp:unconfined"]]),
    "devices": (0.1, [["/dev/zero:/dev/extra"]]),
    "read_only": (0.15, [True]),
    "tmpfs": (0.3, [["/scratch"], ["/scratch:size=8m,mode=770,uid=999"], ["/scratch:exec"], ["/srv"]]),
    "shm_size": (0.15, ["16m"]),
    "ulimits": (0.25, [{"nofile": {"soft": 500, "hard": 900}}, {"nproc": 3000, "memlock": 32768}]),
    "sysctls": (0.15, [{"net.core.somaxconn": 777}]),
    "mem_limit": (0.2, ["48m"]),
    "cpus": (0.15, [0.5]),
    "pids_limit": (0.2, [50]),
    "init": (0.25, [True]),
    "pid": (0.1, ["host"]),
    "tty": (0.1, [True]),
    "platform": (0.15, [f"linux/{ARCHITECTURE}"]),
    "stop_signal": (0.25, ["SIGUSR1", "SIGHUP"]),
    "post_start": (0.2, [[{"command": ["/bin/probe", "post_start"]}]]),
    "restart": (0.75, ["always", "unless-stopped", "on-failure", "no"]),
    "expose": (0.4, [["7000"]]),
    "scale": (0.12, [2]),
    "configs": (0.2, [[{"source": "settings", "target": "/etc/settings"}]]),
    "secrets": (0.2, [["key"]]),
}
MOUNTS: Choices = {
    "named": (0.55, ["data:/data", "data:/data", "data:/var/lib/app", "data:/data:nocopy", "data:/data:ro"]),
    "anonymous": (0.2, ["/cache"]),
    "state": (0.3, ["./state:/state", "./missing:/state"]),
    "directory": (0.4, ["./conf:/etc/app:ro", "./conf:/etc/app", "./conf:/config"]),
    "file": (0.3, ["./app.conf:/etc/app.conf:ro", "./app.conf:/etc/app.conf"]),
}
PROJECT_KEYS: Choices = {
    "depends_on": (0.6, ["started", "started", "started, with a check", "healthy"]),
    "setup": (0.1, [True]),
    "sidecar": (0.1, [{"network_mode": "service:db"}, {"network_mode": "service:db", "pid": "service:db"}]),
    "owner": (1, [0, 999, 1000]),
}
# A sidecar has the network settings and the instances of its service.
NOT_IN_SIDECARS = ["hostname", "networks", "extra_hosts", "dns", "dns_search", "dns_opt", "sysctls", "expose", "scale"]
EDITED_FILES = ["conf/file", "app.conf", "settings"]


def layer(probe: bytes) -> bytes:
    """The file system of every image."""
    entries: list[tuple[str, int, int, bytes | str | None]] = [
        *((path, 0, 0o755, None) for path in ("bin", "etc", "opt", "var", "var/lib")),
        *((path, 999, 0o775, None) for path in ("srv", "data", "cache", "var/lib/app")),
        *((f"{path}/file", 999, 0o664, b"image") for path in ("data", "cache", "var/lib/app")),
        ("tmp", 0, 0o1777, None),
        ("bin/probe", 0, 0o755, probe),
        ("opt/link", 0, 0o777, "/bin/probe"),
        ("opt/setuid", 0, 0o4755, b""),
        ("etc/passwd", 0, 0o644, b"root:x:0:0::/root:/bin/sh\napp:x:999:998::/var/app:/bin/sh\n"),
        ("etc/group", 0, 0o644, b"root:x:0:\nwheel:x:10:root\naudio:x:63:app\nstaff:x:50:\napp:x:998:\n"),
    ]
    result = io.BytesIO()
    with tarfile.open(fileobj=result, mode="w") as archive:
        for path, owner, mode, content in entries:
            entry = tarfile.TarInfo(path)
            entry.uid, entry.gid, entry.mode = owner, owner, mode
            if isinstance(content, bytes):
                entry.size = len(content)
                archive.addfile(entry, io.BytesIO(content))
            else:
                entry.type, entry.linkname = (tarfile.SYMTYPE, content) if content else (tarfile.DIRTYPE, "")
                archive.addfile(entry)
    return result.getvalue()


class Project:
    def __init__(self, seed: int, parent: Path) -> None:
        self.seed, self.name = seed, f"p{seed}"
        self.directory = parent / self.name
        self.image = self._choose(IMAGE_KEYS) | {"Cmd": ["probe", "default"]}
        self.keys: dict[str, Any] = self._choose(SERVICE_KEYS) | {"volumes": list(self._choose(MOUNTS).values())}
        self.shape = self._choose(PROJECT_KEYS)
        if "sidecar" in self.shape:
            self.keys = {k: v for k, v in self.keys.items() if k not in NOT_IN_SIDECARS} | self.shape["sidecar"]
            self.shape.pop("depends_on", None)
        if self.keys.pop("container_name", None) and "scale" not in self.keys:
            self.keys["container_name"] = f"{self.name}-named"
        middle = ["reapply", "crash", "exit", "restart", "edit", "edit-files", "new-image", "rename"]
        middle.sort(key=lambda step: random.Random(f"{seed} {step}").random())
        self.before_reboot, self.after_reboot = ["up", *middle[:4]], ["reboot", *middle[4:], "down-up"]
        self.app, self.tag, self.revision = "app", 1, 1
        described = json.dumps([self.image, self.compose(), self.shape, middle]).replace(ARCHITECTURE, "")
        self.fingerprint = hashlib.sha256(described.encode()).hexdigest()[:16]

    def _choose(self, choices: Choices) -> dict[str, Any]:
        """Each key has its own generator, so a new key changes only the projects that get it."""
        draws = {key: random.Random(f"{self.seed} {key}").random() / chance for key, (chance, _) in choices.items()}
        return {key: values[int(draws[key] * len(values))] for key, (_, values) in choices.items() if draws[key] < 1}

    def compose(self) -> dict[str, Any]:
        app: dict[str, Any] = self.keys | {"image": f"{self.name}:{self.tag}", "depends_on": {}}
        app["environment"] = app.get("environment", {}) | {"REVISION": str(self.revision)}
        services: dict[str, dict[str, Any]] = {self.app: app, "db": {"image": "plain:1", "restart": "always"}}
        if condition := self.shape.get("depends_on"):
            app["depends_on"]["db"] = {"condition": f"service_{condition.partition(',')[0]}"}
            if condition != "started":
                check = {"test": ["CMD", "probe", "health"], "interval": "4s", "retries": 100}
                services["db"]["healthcheck"] = check
        if "setup" in self.shape:
            services["setup"] = {"image": "plain:1"}
            app["depends_on"]["setup"] = {"condition": "service_completed_successfully"}
        for name, service in services.items():
            service["environment"] = service.get("environment", {}) | {"PROBE": f"{self.name} {name}"}
        files = {"configs": {"settings": {"file": "settings"}}, "secrets": {"key": {"file": "key"}}}
        return {"services": services, "volumes": {"data": {}}} | {k: v for k, v in files.items() if k in app}

    def create_files(self) -> None:
        for name in [*EDITED_FILES, "state/file", "key"]:
            (self.directory / name).parent.mkdir(parents=True, exist_ok=True)
            (self.directory / name).write_text("local")
        (self.directory / "app.env").write_text("A=env_file\nQUOTED='a # b'\n")
        (self.directory / "app.conf").chmod(0o640)
        for path in self.directory.rglob("*"):
            os.chown(path, self.shape["owner"], self.shape["owner"])

    def save(self) -> None:
        file = self.compose()
        policy = self.keys.get("restart", "always" if "scale" in self.keys else "no")
        if policy in ("no", "on-failure") and "expose" not in self.keys and "sidecar" not in self.shape:
            # Each `up` of Docker starts a container that has exited.
            file["services"][self.app]["x-shoal"] = {"restart": {"on_apply": True}}
        (self.directory / "compose.yaml").write_text(json.dumps(file, indent=2))


def save_images(projects: list[Project], probe: bytes, directory: Path) -> None:
    configs: dict[str, dict[str, Any]] = {"plain:1": {"Cmd": ["probe"], "Env": ["PATH=/bin"]}}
    configs |= {f"{p.name}:{tag}": p.image | {"Labels": {"tag": str(tag)}} for p in projects for tag in (1, 2)}
    directory.mkdir()
    files = layer(probe)
    for tag, config in configs.items():
        pack(tag, config, files, directory / f"{tag}.tar")
