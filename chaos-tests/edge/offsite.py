"""Off-site backups to MinIO through errors, paged listings and damage, and recovery from the loss of every machine.

Usage: offsite.py SHOAL. Needs root. Other scenarios import `Bucket` and `set_target`.
"""

import base64
import hmac
import http.client
import json
import os
import re
import sys
import threading
from collections.abc import Sequence
from contextlib import closing
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path
from typing import Self

from disaster import destroy, recover, recovery_key
from hosts import LAN_ADDRESS, Cluster, Host, isolate, run
from images import Image, save
from sites import Site
from testbed import check, request, spawn, step, until, workspace

MINIO = "127.0.0.1:9000"
ACCESS_KEY, SECRET_KEY = "shoal-test", "shoal-test-secret"
CREDENTIALS = {"AWS_ACCESS_KEY_ID": ACCESS_KEY, "AWS_SECRET_ACCESS_KEY": SECRET_KEY}
MINIO_SETTINGS = {f"MINIO_{name}": "off" for name in ("UPDATE", "BROWSER", "CALLHOME_ENABLE")}
MINIO_SETTINGS |= {"MINIO_ROOT_USER": ACCESS_KEY, "MINIO_ROOT_PASSWORD": SECRET_KEY, "MINIO_CI_CD": "on"}
PAGE_OBJECTS = 2

SERVICES = """[service."shop/db"]
sites.match = "shop-*"
image = "app:1"
command = "[ -s /data/rows ] || echo STARTED-$((1+1))-EMPTY; echo $PASSWORD >>/data/rows; trap exit TERM; sleep 9000 & wait"
env = { PASSWORD = { secret = "shop/password" } }
volumes = [{ path = "/data", source = "data" }, { path = "/log", source = "log" }]
exclusive = true
update = { watch = "1s" }

[service."shop/sized"]
site = "shop-1"
command = "[ -s data/starts ] || echo STARTED-$((1+1))-EMPTY; echo start >>data/starts; exec sleep 9000"
volumes = [{ path = "data", size = "16MiB" }]
snapshots = { every = "1m" }
"""


class Bucket:
    """MinIO on the loopback interface, behind a proxy at `address` that pages listings and injects faults."""

    def __init__(self, directory: Path, address: str = LAN_ADDRESS) -> None:
        (directory / "minio/backups").mkdir(parents=True)
        self._environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
        command = ["minio", "server", "--address", MINIO, str(directory / "minio")]
        self._minio = spawn(command, directory / "minio.log", self._environment | MINIO_SETTINGS)
        until("MinIO is ready", lambda: request(http.client.HTTPConnection(MINIO), "GET", "/minio/health/cluster") == b"")
        self.requests = self.pages = 0
        # Each PUT and DELETE.
        self.writes: list[str] = []
        # Every Nth request fails: alternately with 503, and with a truncated response after it took effect.
        self.fail_every = 0
        # The next object whose path contains this has a wrong byte from then on.
        self.damage = ""
        self._damaged = ""
        serve = self._serve

        class Handler(BaseHTTPRequestHandler):
            def forward(self) -> None:
                serve(self)

        for method in ("GET", "PUT", "DELETE"):
            setattr(Handler, f"do_{method}", Handler.forward)
        self._proxy = ThreadingHTTPServer((address, 0), Handler)
        self.target = f"s3:http://{address}:{self._proxy.server_port}/backups/fleet"
        threading.Thread(target=self._proxy.serve_forever, daemon=True).start()

    def _serve(self, client: BaseHTTPRequestHandler) -> None:
        body, path = client.rfile.read(int(client.headers["content-length"] or 0)), client.path.split("?")[0]
        self.requests += 1
        fails = self.fail_every > 0 and self.requests % self.fail_every == 0
        if fails and self.requests // self.fail_every % 2:
            client.send_response_only(503)
            client.end_headers()
            return
        if client.command != "GET":
            self.writes.append(f"{client.command} {path}")
        if body and self.damage and self.damage in path:
            self._damaged, self.damage = path, ""
        with closing(http.client.HTTPConnection(MINIO)) as minio:
            minio.request(client.command, client.path, body or None, dict(client.headers))
            response = minio.getresponse()
            answer = response.read()
        offset = 20 - int(re.findall(r"\d+", client.headers["range"] or "0")[0])
        if path == self._damaged and response.status < 300 and 0 <= offset < len(answer):
            answer = answer[:offset] + bytes([answer[offset] ^ 1]) + answer[offset + 1 :]
        if "list-type=2" in client.path:
            answer = self._first_page(answer)
        client.send_response_only(response.status)
        client.send_header("content-length", str(len(answer) + fails))
        client.end_headers()
        client.wfile.write(answer)

    def _first_page(self, listing: bytes) -> bytes:
        """MinIO's continuation token is the last key in Base64."""
        objects = list(re.finditer(rb"<Contents><Key>(.*?)</Key>.*?</Contents>", listing))
        if len(objects) <= PAGE_OBJECTS:
            return listing
        self.pages += 1
        last = objects[PAGE_OBJECTS - 1]
        token = b"<NextContinuationToken>%s</NextContinuationToken>" % base64.b64encode(last[1])
        page = listing[: last.end()] + listing[objects[-1].end() :]
        return page.replace(b"<IsTruncated>false", token + b"<IsTruncated>true")

    def restic(self, key: str, repository: str, *arguments: str | Path) -> str:
        """Runs restic with the password that derives from a recovery key."""
        password = hmac.digest(key.encode(), f"backup:{repository}".encode(), "sha256").hex()
        own = {"RESTIC_PASSWORD": password, "RESTIC_REPOSITORY": f"s3:http://{MINIO}/backups/fleet/{repository}"}
        return run("restic", "--no-cache", "--no-lock", *arguments, env=self._environment | CREDENTIALS | own)

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self._proxy.shutdown()
        self._minio.kill()
        self._minio.wait()


def set_target(cluster: Cluster, bucket: Bucket, *flags: str) -> str:
    """Starts the backups, and returns the recovery key."""
    run(cluster.binary, "backup", "set", bucket.target, *flags, env=cluster.environment | CREDENTIALS)
    return recovery_key(cluster)


def conditions(cluster: Cluster) -> set[str]:
    return {it["condition"] for it in cluster.get("status")["problems"] if it["condition"].startswith("offsite")}


def files(boxes: Sequence[Host], name: str) -> list[Path]:
    """The files of this name in the volumes that are in use."""
    found = (path for box in boxes for path in (box.directory / "data/agent/volumes").rglob(name))
    return [path for path in found if not {"staging", "snapshots", "trash"} & set(path.parts)]


def empty_starts(site: Site) -> int:
    logs = {path.resolve() for box in site.boxes for path in box.directory.rglob("stdout") if not path.is_symlink()}
    return sum(path.read_text().count("STARTED-2-EMPTY") for path in logs if path.is_file())


def deploy(cluster: Cluster, site: Site) -> None:
    save(Image("app:1", "app", [], {}, {}), cluster.directory / "image.tar")
    cluster.shoal("image", "load", cluster.directory / "image.tar")
    (cluster.directory / "password").write_text("sesame")
    cluster.shoal("secret", "set", "/shop/password", "--file", cluster.directory / "password")
    cluster.apply(SERVICES)
    until("both services have started", lambda: files(site.boxes, "rows") and empty_starts(site) == 2)


def back_up(cluster: Cluster, site: Site, bucket: Bucket) -> str:
    step("backups survive errors and paged listings, and send only changes")
    table = files(site.boxes, "rows")[0].with_name("table")
    table.write_bytes(os.urandom(12 << 20))
    bucket.fail_every = 7
    key = set_target(cluster, bucket, "--keep", "2")
    cluster.shoal("backup", "run")
    bucket.fail_every, before = 0, sent_bytes(site)
    for _ in range(2):
        table.write_bytes(b"sale" + table.read_bytes())
        cluster.shoal("backup", "run")
    check(sent_bytes(site) - before < 4 << 20 and bucket.pages, "unchanged data was sent, or no listing was paged")
    check(len(json.loads(bucket.restic(key, "ledger", "snapshots", "--json"))) == 2, "retention keeps another number")

    step("an outage and a damaged object are reported")
    bucket.fail_every = 1
    cluster.shoal("backup", "run", status=1)
    check(conditions(cluster) == {"offsite_stale"}, "status hides the outage")
    bucket.fail_every, bucket.damage = 0, "sites/shop-1/data/"
    table.write_bytes(table.read_bytes() + os.urandom(1 << 20))
    cluster.shoal("backup", "run")
    check("is damaged" in cluster.shoal("backup", "verify", status=1), "verify names no object")
    check(conditions(cluster) == {"offsite_damaged"}, "status hides the damage")
    # The damaged backup stays incomplete if its archive had another order, until retention removes it.
    cluster.attempt("backup", "verify", "--repair")
    cluster.shoal("backup", "run")
    cluster.shoal("backup", "verify")
    check(not conditions(cluster), "a problem outlasts the repair")
    for repository in ("ledger", "images", "sites/shop-1"):
        bucket.restic(key, repository, "check", "--read-data")
    return key


def sent_bytes(site: Site) -> int:
    return int(json.loads(site.lan.ip("-json -stats link show wan"))[0]["stats64"]["tx"]["bytes"])


def lose_everything(cluster: Cluster, site: Site, bucket: Bucket, key: str) -> None:
    step("new machines serve the last backup")
    table = files(site.boxes, "table")[0].read_bytes()
    destroy(cluster, [site])
    bucket.fail_every, bucket.writes = 7, []
    recover(cluster, [site], bucket.target, key, CREDENTIALS)
    until_second_line(site, "rows", "sesame\n")
    until_second_line(site, "starts", "start\n")
    check(files(site.boxes, "table")[0].read_bytes() == table, "the restored table differs")
    check(empty_starts(site) == 0, "a service started without its data")
    cluster.shoal("backup", "verify")
    check(cluster.attempt("backup", "run").returncode and not bucket.writes, "the restored cluster writes to the target")
    check(conditions(cluster) == {"offsite_paused"}, f"status does not show only the pause: {cluster.attempt('status').stdout}")
    cluster.shoal("backup", "resume")
    cluster.shoal("backup", "run")


def until_second_line(site: Site, name: str, line: str) -> None:
    until(f"a task has appended to {name}", lambda: any(line * 2 in it.read_text() for it in files(site.boxes, name)))


def main() -> None:
    isolate()
    with (
        workspace("offsite") as directory,
        Cluster(Path(sys.argv[1]), directory, agents=0, master_roles="master") as cluster,
        Site(cluster, 1) as site,
        Bucket(directory) as bucket,
    ):
        site.join()
        deploy(cluster, site)
        lose_everything(cluster, site, bucket, back_up(cluster, site, bucket))


if __name__ == "__main__":
    main()
