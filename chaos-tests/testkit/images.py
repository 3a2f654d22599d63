"""Assembles images from the host's Debian packages, with the entrypoints, users and paths of the official ones."""

import hashlib
import io
import json
import platform
import re
import shutil
import subprocess
import tarfile
import tempfile
from dataclasses import dataclass, field
from pathlib import Path
from typing import Any

ARCHITECTURE = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
POSTGRES = max(Path("/usr/lib/postgresql").glob("*"), default=Path("/usr"))
POSTGRES_ENTRYPOINT = """#!/bin/sh -e
[ "$1" = postgres ] || exec "$@"
if [ "$(id -u)" = 0 ]; then
  chown -R postgres "$PGDATA" /var/run/postgresql
  chmod 700 "$PGDATA"
  exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$0" "$@"
fi
if [ ! -s "$PGDATA/PG_VERSION" ]; then
  echo "${POSTGRES_PASSWORD:-$(cat "$POSTGRES_PASSWORD_FILE")}" >/tmp/password
  initdb --no-sync --locale C --pwfile /tmp/password --auth-local trust --auth-host scram-sha-256
  echo "host all all all scram-sha-256" >>"$PGDATA/pg_hba.conf"
  echo "listen_addresses = '*'" >>"$PGDATA/postgresql.conf"
fi
exec "$@"
"""
REDIS_ENTRYPOINT = """#!/bin/sh -e
case $1 in -*) set -- redis-server "$@" ;; esac
[ "$1" = redis-server ] || exec "$@"
chown redis .
exec /usr/bin/setpriv --reuid 999 --regid 999 --clear-groups "$@" --protected-mode no
"""
NGINX_CONFIGURATION = """user nginx;
pid /run/nginx.pid;
error_log /dev/stderr;
events {}
http { access_log off; include /etc/nginx/conf.d/*.conf; }
"""
# Each request writes a row to PostgreSQL and increments a counter in Redis.
PAGE = """#!/bin/sh
if row=$(psql -XAtqc 'insert into visits default values returning id' 2>&1) &&
  count=$(redis-cli -h "$REDIS_HOST" incr visits 2>&1); then
  printf 'Content-Type: text/plain\\r\\n\\r\\n%s from %s: row %s, count %s\\n' "$GREETING" "$(hostname)" "$row" "$count"
else
  printf 'Status: 500 Failed\\r\\n\\r\\n%s %s\\n' "$row" "$count"
fi
"""
# After SIGTERM it finishes the requests that it has accepted.
SERVE = """#!/bin/sh
httpd -f -p 8000 -h /srv &
trap 'kill $!; sleep 1; exit 0' TERM
wait
"""
MIGRATE = "#!/bin/sh\nexec psql -Xc 'create table if not exists visits (id serial)'\n"


@dataclass
class Image:
    tag: str
    user: str
    programs: list[str]
    files: dict[str, str]
    config: dict[str, Any]
    directories: list[str] = field(default_factory=list)
    trees: list[str] = field(default_factory=list)


IMAGES = [
    Image(
        tag="postgres:15",
        user="postgres",
        programs=[f"{POSTGRES}/bin/{name}" for name in ("postgres", "initdb", "psql", "pg_isready")]
        + [f"{POSTGRES}/lib/{name}.so" for name in ("plpgsql", "dict_snowball")],
        files={"/usr/local/bin/docker-entrypoint.sh": POSTGRES_ENTRYPOINT},
        config={
            "Entrypoint": ["docker-entrypoint.sh"],
            "Cmd": ["postgres"],
            "Env": ["PGDATA=/var/lib/postgresql/data"],
            "Volumes": {"/var/lib/postgresql/data": {}},
            "StopSignal": "SIGINT",
        },
        directories=["/var/lib/postgresql/data", "/var/run/postgresql", "/usr/share/zoneinfo"],
        trees=[f"/usr/share/postgresql/{POSTGRES.name}"],
    ),
    Image(
        tag="redis:7",
        user="redis",
        programs=["/usr/bin/redis-server", "/usr/bin/redis-cli"],
        files={"/usr/local/bin/docker-entrypoint.sh": REDIS_ENTRYPOINT},
        config={"Entrypoint": ["docker-entrypoint.sh"], "Cmd": ["redis-server"], "WorkingDir": "/data"},
        directories=["/data"],
    ),
    Image(
        tag="nginx:1.22",
        user="nginx",
        programs=["/usr/sbin/nginx"],
        files={"/etc/nginx/nginx.conf": NGINX_CONFIGURATION},
        config={"Cmd": ["nginx", "-g", "daemon off;"], "StopSignal": "SIGQUIT"},
        directories=["/etc/nginx/conf.d", "/var/lib/nginx", "/var/log/nginx", "/run"],
    ),
    Image(
        tag="shop:1",
        user="shop",
        programs=[f"{POSTGRES}/bin/psql", "/usr/bin/redis-cli"],
        files={"/srv/cgi-bin/index.cgi": PAGE, "/srv/health": "ok\n", "/bin/serve": SERVE, "/bin/migrate": MIGRATE},
        config={"Cmd": ["serve"], "User": "shop"},
    ),
]


def library_path(packages: Path) -> dict[str, str]:
    """The environment for a program of unpacked packages."""
    return {"LD_LIBRARY_PATH": ":".join(f"{packages / lib}/{platform.machine()}-linux-gnu" for lib in ("lib", "usr/lib"))}


def fill(root: Path, image: Image, packages: Path) -> None:
    def source(path: str) -> Path:
        unpacked = packages / path.lstrip("/")
        return unpacked if unpacked.exists() else Path(path)

    def inside(path: str) -> Path:
        target = root / path.lstrip("/")
        target.parent.mkdir(parents=True, exist_ok=True)
        return target

    for program in ["/bin/busybox", "/usr/bin/setpriv", *image.programs]:
        libraries = subprocess.run(["ldd", source(program)], env=library_path(packages), capture_output=True, text=True)
        for path in [program, *re.findall(r"/\S+", libraries.stdout)]:
            shutil.copy(source(path), inside(path.removeprefix(str(packages))))
    for name in set(subprocess.check_output(["busybox", "--list"], text=True).split()) - {"busybox"}:
        inside(f"/bin/{name}").symlink_to("busybox")
    for tree in image.trees:
        shutil.copytree(source(tree), inside(tree), ignore=shutil.ignore_patterns("man"), ignore_dangling_symlinks=True)
    for directory in ["/tmp", *image.directories]:
        inside(directory).mkdir()
    inside("/tmp").chmod(0o1777)
    accounts = {
        "/etc/passwd": f"root:x:0:0::/root:/bin/sh\n{image.user}:x:999:999::/:/bin/sh\n",
        "/etc/group": f"root:x:0:\n{image.user}:x:999:\n",
    }
    for path, text in (accounts | image.files).items():
        inside(path).write_text(text)
        inside(path).chmod(0o755 if text.startswith("#!") else 0o644)


def pack(tag: str, config: dict[str, Any], layer: bytes, archive: Path, architecture: str = ARCHITECTURE) -> None:
    """Writes an image with one layer in the format of `docker save`."""
    rootfs = {"type": "layers", "diff_ids": [f"sha256:{hashlib.sha256(layer).hexdigest()}"]}
    documents = {
        "manifest.json": [{"Config": "config.json", "RepoTags": [tag], "Layers": ["layer.tar"]}],
        "config.json": {"architecture": architecture, "os": "linux", "config": config, "rootfs": rootfs},
    }
    files = {name: json.dumps(document).encode() for name, document in documents.items()} | {"layer.tar": layer}
    with tarfile.open(archive, "w") as output:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size = len(content)
            output.addfile(entry, io.BytesIO(content))


def save(image: Image, archive: Path, packages: Path = Path("/")) -> None:
    """Takes each file from the directory of unpacked `packages`, or else from the host."""
    with tempfile.TemporaryDirectory() as scratch:
        fill(Path(scratch, "root"), image, packages)
        layer = subprocess.check_output(["tar", "-C", "root", "-c", "."], cwd=scratch)
    path = f"PATH=/usr/local/bin:/usr/sbin:/usr/bin:/bin:{POSTGRES}/bin"
    pack(image.tag, image.config | {"Env": [path, *image.config.get("Env", [])]}, layer, archive)
