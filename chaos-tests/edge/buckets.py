"""Backups to MinIO over HTTPS: a private CA, a region, Object Lock, temporary credentials, a role, and restic beside Shoal.

Usage: buckets.py SHOAL. Needs root, MinIO, restic and curl. The metadata service is a mock.
"""

import hmac
import json
import os
import re
import sys
import threading
import time
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path

from hosts import LAN_ADDRESS, Cluster, isolate, run
from offsite import ACCESS_KEY, CREDENTIALS, MINIO_SETTINGS, SECRET_KEY, Bucket, set_target
from testbed import check, spawn, step, until, workspace

SERVER, REGION, METADATA_PORT = f"https://{LAN_ADDRESS}:9443", "garage", 9080
SERVICE = """[service.db]
command = "mkdir -p data/tables; echo row >data/tables/sales; exec sleep 9000"
volumes = [{ path = "data", source = "data" }]
health = { command = "test -s data/tables/sales", interval = "1s" }
"""


class Server:
    def __init__(self, directory: Path) -> None:
        certificates = directory / "certificates"
        certificates.mkdir()
        self.ca = certificates / "public.crt"
        request = f"req -x509 -newkey rsa:2048 -nodes -subj /CN=minio -addext subjectAltName=IP:{LAN_ADDRESS}"
        run("openssl", *request.split(), "-keyout", certificates / "private.key", "-out", self.ca)
        self.environment = {"PATH": os.environ["PATH"], "HOME": str(directory)}
        command = ["minio", "server", "--address", f"{LAN_ADDRESS}:9443", "--certs-dir", str(certificates), str(directory / "minio")]
        self.process = spawn(command, directory / "minio.log", self.environment | MINIO_SETTINGS | {"MINIO_SITE_REGION": REGION})
        until("the bucket exists", lambda: self.send("s3", "-XPUT", "-Hx-amz-bucket-object-lock-enabled: true", f"{SERVER}/backups") == "")

    def send(self, service: str, *arguments: str) -> str:
        signature = ["--aws-sigv4", f"aws:amz:{REGION}:{service}", "--user", f"{ACCESS_KEY}:{SECRET_KEY}"]
        return run("curl", "-fsS", "--noproxy", "*", "--cacert", self.ca, *signature, *arguments)

    def temporary_credentials(self) -> list[str]:
        answer = self.send("sts", "-d", "Action=AssumeRole&Version=2011-06-15", f"{SERVER}/")
        return [re.findall(f"<{it}>(.*?)<", answer)[0] for it in ("AccessKeyId", "SecretAccessKey", "SessionToken")]

    def restic(self, cluster: Cluster, *arguments: str | Path) -> str:
        key = re.findall(r"shoal_recovery_\S+", (cluster.hosts[0].directory / "recovery.key").read_text())[0]
        own = {"RESTIC_PASSWORD": hmac.digest(key.encode(), b"backup:volumes", "sha256").hex(), "RESTIC_CACERT": str(self.ca)}
        return run("restic", "--no-cache", "-r", f"s3:{SERVER}/backups/volumes", *arguments, env=self.environment | CREDENTIALS | own)


def serve_role(credentials: list[str]) -> list[str]:
    """Starts the mock, and returns the list of its requests."""
    requests: list[str] = []
    document = json.dumps(dict(zip(("AccessKeyId", "SecretAccessKey", "Token"), credentials, strict=True)))

    class Handler(BaseHTTPRequestHandler):
        def answer(self) -> None:
            requests.append(self.path)
            body = {"token": "ticket", "": "backups", "backups": document}[self.path.rpartition("/")[2]].encode()
            self.send_response_only(200 if self.command == "PUT" or self.headers["x-aws-ec2-metadata-token"] == "ticket" else 401)
            self.send_header("content-length", str(len(body)))
            self.end_headers()
            self.wfile.write(body)

        do_GET = do_PUT = answer

    threading.Thread(target=ThreadingHTTPServer((LAN_ADDRESS, METADATA_PORT), Handler).serve_forever, daemon=True).start()
    return requests


def back_up(cluster: Cluster, server: Server, credentials: dict[str, str], *flags: str) -> None:
    environment = cluster.environment | credentials | {"AWS_CA_BUNDLE": str(server.ca)}
    run(cluster.binary, "backup", "set", f"s3:{LAN_ADDRESS}:9443/backups", *flags, env=environment)
    cluster.shoal("backup", "run")


def scenario(cluster: Cluster, server: Server) -> None:
    cluster.apply(SERVICE, "--wait")
    key, secret, token = server.temporary_credentials()
    requests = serve_role([key, secret, token])

    step("a private CA, a region that nobody names, and credentials with line breaks")
    back_up(cluster, server, {name: f"{value}\n" for name, value in CREDENTIALS.items()}, "--keep", "1")
    server.restic(cluster, "check", "--read-data")
    server.restic(cluster, "restore", "latest", "--target", cluster.directory / "restic")
    (archive,) = (cluster.directory / "restic").iterdir()
    check(abs(archive.stat().st_mtime - time.time()) < 600, "restic restores a file without its time")

    step("a session token, and a backup that restic has tagged")
    server.restic(cluster, "tag", "--add", "audit", "latest")
    back_up(cluster, server, {"AWS_ACCESS_KEY_ID": key, "AWS_SECRET_ACCESS_KEY": secret, "AWS_SESSION_TOKEN": token})
    cluster.shoal("backup", "run")
    tags = [it.get("tags", []) for it in json.loads(server.restic(cluster, "snapshots", "--json"))]
    check(len(tags) == 2 and any("audit" in it for it in tags), f"retention keeps another set: {tags}")
    check(not requests, "the metadata service was read without the flag")

    step("an instance role, periods, a rehearsal and a single file")
    back_up(cluster, server, {}, "--instance-role", "--keep-daily", "7")
    check(requests, "the role was not read")
    cluster.shoal("backup", "restore", "--rehearse")
    check(all(it["rehearsed"] for it in cluster.get("offsite")["items"] if it["name"] == "/data"), "no rehearsal is recorded")
    check("tables/sales" in cluster.shoal("volumes", "files", "db"), "the listing lacks a file")
    cluster.shoal("volumes", "files", "db", "tables/sales", "--to", cluster.directory / "fetched")
    check([it.read_text() for it in (cluster.directory / "fetched").rglob("sales")] == ["row\n"], "the file differs")
    cluster.shoal("backup", "verify")


def count_requests(cluster: Cluster, bucket: Bucket) -> None:
    step("requests grow linearly with the volumes")
    set_target(cluster, bucket, "--keep", "3")
    counts = {}
    for volumes in 3, 30:
        names = range(1, volumes)
        keys = 'command = "exec sleep 9000"\ncpus = 0.01\nmemory = "16MiB"\nupdate.watch = "0s"'
        cluster.apply("".join(f'[service.db{it}]\n{keys}\nvolumes = [{{ path = "data", source = "data{it}" }}]\n' for it in names), "--wait")
        for _ in range(4):
            before = bucket.requests - bucket.pages
            cluster.shoal("backup", "run")
        counts[volumes] = bucket.requests - bucket.pages - before
    check(counts[30] <= 10 * counts[3], f"requests by the number of volumes: {counts}")
    print(f"passed: requests of one run, without further pages of listings, by the number of volumes: {counts}")


def main() -> None:
    isolate()
    os.environ["AWS_EC2_METADATA_SERVICE_ENDPOINT"] = f"http://{LAN_ADDRESS}:{METADATA_PORT}"
    with workspace("buckets") as directory, Cluster(Path(sys.argv[1]), directory, agents=0) as cluster:
        server = Server(directory)
        try:
            scenario(cluster, server)
        finally:
            server.process.kill()
        (directory / "plain").mkdir()
        with Bucket(directory / "plain") as bucket:
            count_requests(cluster, bucket)


if __name__ == "__main__":
    main()
