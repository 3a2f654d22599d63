"""Counts the bytes that downloads take on the uplink of a secure site, with a real registry and with faults.

Usage: downloads.py SHOAL [SCENARIO]...
"""

import base64
import hashlib
import io
import json
import os
import platform
import signal
import ssl
import sys
import tarfile
import tempfile
import time
import urllib.request
from collections.abc import Iterator
from contextlib import contextmanager
from pathlib import Path

from hosts import LAN_ADDRESS, Cluster, Host, isolate, run
from sites import ROUTER_ADDRESS, Site
from testbed import check, spawn, until

# A crash can lose one second of the download, and a scenario has several.
SIZE = 24_000_000
LIMIT = 1 << 20
REGISTRY = f"{LAN_ADDRESS}:5000"
LOGIN = base64.b64encode(b"ann:s3cret").decode()
USERS = "ann:$2b$04$abcdefghijklmnopqrstuuLZYjhNQAOdpbzt4WxWlUHjv1wsyH5DG\n"
OCI = "application/vnd.oci.image."
COMMAND = 'command = ["/bin/busybox", "sh", "-c", "echo started $NAME; exec /bin/busybox sleep 9999"]'


def digest(content: bytes) -> str:
    return f"sha256:{hashlib.sha256(content).hexdigest()}"


def archive(files: dict[str, bytes]) -> bytes:
    buffer = io.BytesIO()
    with tarfile.open(fileobj=buffer, mode="w") as tar:
        for name, content in files.items():
            entry = tarfile.TarInfo(name)
            entry.size, entry.mode = len(content), 0o755
            tar.addfile(entry, io.BytesIO(content))
    return buffer.getvalue()


def new_image() -> tuple[bytes, bytes]:
    """A configuration, and one unique layer of `SIZE` bytes."""
    busybox = Path("/bin/busybox").read_bytes()
    layer = archive({"bin/busybox": busybox, "data": os.urandom(SIZE - len(busybox))})
    architecture = {"x86_64": "amd64", "aarch64": "arm64"}[platform.machine()]
    config = {"os": "linux", "architecture": architecture, "rootfs": {"type": "layers", "diff_ids": [digest(layer)]}}
    return json.dumps(config).encode(), layer


def call(method: str, url: str, body: bytes = b"", kind: str = "application/octet-stream") -> str:
    request = urllib.request.Request(url, body, {"Authorization": f"Basic {LOGIN}", "Content-Type": kind}, method=method)
    with urllib.request.urlopen(request, context=ssl.create_default_context(cafile="tls.crt")) as response:
        return str(response.headers["Location"])


def push(name: str) -> str:
    """Returns the line of a service that uses the new image."""
    base, parts = f"https://{REGISTRY}/v2/{name}", []
    for content, kind in zip(new_image(), ["config.v1+json", "layer.v1.tar"], strict=True):
        call("PUT", f"{call('POST', f'{base}/blobs/uploads/')}&digest={digest(content)}", content)
        parts.append({"mediaType": OCI + kind, "digest": digest(content), "size": len(content)})
    manifest = {"schemaVersion": 2, "config": parts[0], "layers": parts[1:]}
    call("PUT", f"{base}/manifests/1", json.dumps(manifest).encode(), OCI + "manifest.v1+json")
    return f'image = {{ name = "{REGISTRY}/{name}:1", auth_secret = "login" }}'


def start_servers() -> None:
    key = "req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN=test -keyout tls.key -out tls.crt"
    run("openssl", *key.split(), "-addext", f"subjectAltName=IP:{LAN_ADDRESS}")
    Path("users").write_text(USERS)
    config = {
        "version": "0.1",
        "storage": {"filesystem": {"rootdirectory": str(Path.cwd())}},
        "auth": {"htpasswd": {"realm": "test", "path": "users"}},
        "http": {"addr": REGISTRY, "tls": {"certificate": "tls.crt", "key": "tls.key"}},
    }
    Path("registry.yml").write_text(json.dumps(config))
    Path("www").mkdir()
    log, environment = Path("servers.log"), os.environ | {"OTEL_TRACES_EXPORTER": "none"}
    spawn(["docker-registry", "serve", "registry.yml"], log, environment)
    spawn(["busybox", "httpd", "-f", "-p", f"{LAN_ADDRESS}:8000", "-h", "www"], log, environment)
    until("the registry listens", lambda: "listening on" in log.read_text())


class Trial:
    def __init__(self, site: Site) -> None:
        self.site, self.boxes, self.shoal = site, site.boxes, site.cluster.shoal
        self.start = 0

    def deploy(self, name: str, line: str, boxes: list[Host]) -> None:
        common = f'{COMMAND}\n{line}\nsite = "{self.site.name}"\nenv.NAME = "{name}"\ncpus = 0.01\nmemory = "32MiB"\n'
        services = (f'[service.{name}-{it.name}]\n{common}constraints = ["hostname == {it.name}"]\n' for it in boxes)
        Path("services.toml").write_text("".join(services))
        self.shoal("apply", "services.toml")

    def await_start(self, name: str, boxes: list[Host]) -> None:
        def has_started(box: Host) -> bool:
            return run("grep", "-rqx", "--include=stdout", f"started {name}", box.directory) == ""

        until(f"{name} has started", lambda: all(map(has_started, boxes)), 240)

    def await_share(self, share: float) -> None:
        until(f"{share:.0%} has arrived", lambda: self.site.received_bytes() - self.start > share * SIZE, 240)

    @contextmanager
    def measured(self, what: str, most: float = 1.2) -> Iterator[None]:
        self.start, began = self.site.received_bytes(), time.monotonic()
        yield
        received, seconds = self.site.received_bytes() - self.start, time.monotonic() - began
        print(f"{what}: {received / SIZE:.2f} times the size, {seconds:.0f} s, {received / seconds / LIMIT:.2f} MiB/s")
        check(received <= most * SIZE, f"more than {most} times the size crossed the uplink")

    @contextmanager
    def rejecting(self, match: str) -> Iterator[None]:
        self.site.run("nft", f"add rule ip router firewall oifname wan {match} reject with tcp reset")
        yield
        self.site.run("nft", "flush chain ip router firewall")

    def disturb(self) -> None:
        """Resets all connections, restarts and kills all agents, and cuts the power of the site."""
        self.await_share(0.2)
        with self.rejecting("meta l4proto tcp"):
            time.sleep(3)
        for share, how in (0.4, signal.SIGTERM), (0.6, signal.SIGKILL):
            self.await_share(share)
            for box in self.boxes:
                box.restart_node(how)
        self.await_share(0.8)
        for step in Host.power_off, Host.power_on, Host.start_node:
            for box in self.boxes:
                step(box)

    def together(self) -> None:
        self.shoal("site", "set", self.site.name, "--bandwidth", "unlimited")
        with self.measured("three boxes at once, without a limit"):
            self.deploy("together", push("together"), self.boxes)
            self.await_start("together", self.boxes)

    def breaks(self) -> None:
        with self.measured("a registry, with breaks"):
            self.deploy("breaks", push("breaks"), self.boxes)
            self.disturb()
            self.await_start("breaks", self.boxes)

    def slow(self) -> None:
        self.shoal("site", "set", self.site.name, "--bandwidth", "unlimited")
        run(*f"tc qdisc add dev {self.site.name} root tbf rate 8mbit burst 32k latency 100ms".split())
        with self.measured("a slow link without a limit, with breaks"):
            self.deploy("slow", push("slow"), self.boxes)
            self.disturb()
            self.await_start("slow", self.boxes)
        run("tc", "qdisc", "delete", "dev", self.site.name, "root")

    def death(self) -> None:
        line, (first, second, third) = push("death"), self.boxes
        with self.measured("the only downloader dies, and the uplink is cut"):
            self.deploy("death", line, [first])
            self.await_share(0.5)
            first.power_off()
            self.deploy("death", line, [second])
            self.await_share(0.7)
            self.site.cut()
            time.sleep(20)
            self.site.heal()
            self.await_start("death", [second])
        with self.measured("a later box, without the registry", 0.05), self.rejecting("tcp dport 5000"):
            self.deploy("anonymous", f'image = "{REGISTRY}/death:1"', [third])
            name = f"anonymous-{third.name}"
            until("a pull without credentials fails", lambda: "cannot pull" in self.shoal("why", name))
            self.deploy("death", line, [third])
            self.await_start("death", [third])
        with self.measured("the first box returns, and the site turns dark", 0.05):
            self.site.run("nft", "add rule ip router firewall tcp dport 5000 drop")
            pulls = first.log.read_text().count("pulling an image")
            first.power_on()
            first.start_node()
            until("it pulls again", lambda: first.log.read_text().count("pulling an image") > pulls)
            self.site.cut()
            self.await_start("death", [first])
        self.site.run("nft", "flush chain ip router firewall")
        self.site.heal()

    def loaded(self) -> None:
        config, layer = new_image()
        manifest = json.dumps([{"Config": "config", "RepoTags": ["loaded:1"], "Layers": ["layer"]}]).encode()
        Path("loaded.tar").write_bytes(archive({"manifest.json": manifest, "config": config, "layer": layer}))
        with self.measured("a loaded image, with breaks"):
            self.shoal("image", "load", "loaded.tar")
            self.deploy("loaded", 'image = "loaded:1"', self.boxes)
            self.disturb()
            self.await_start("loaded", self.boxes)

    def files(self) -> None:
        content = os.urandom(SIZE)
        Path("www/data").write_bytes(content)
        pinned = "#" + digest(content).replace(":", "=")
        for name, suffix, boxes in ("digest", pinned, self.boxes), ("validator", "", self.boxes[:1]):
            with self.measured(f"a file with a {name}, with breaks"):
                self.deploy(name, f'fetch = ["http://{LAN_ADDRESS}:8000/data{suffix}"]', boxes)
                self.disturb()
                self.await_start(name, boxes)

    def limit(self) -> None:
        lines, began = [push(box.name) for box in self.boxes], time.monotonic()
        with self.measured("three different images", 3.6):
            for line, box in zip(lines, self.boxes, strict=True):
                self.deploy("limit", line, [box])
            self.await_start("limit", self.boxes)
        check(3 * SIZE / (time.monotonic() - began) < 1.1 * LIMIT, "the site exceeded its limit")

    def proxy(self) -> None:
        log = Path("proxy.log")
        Path("proxy.conf").write_text(f"Listen {ROUTER_ADDRESS}\nPort 3128\nTimeout 60\nConnectPort 5000\n")
        spawn([*self.site.lan.enter, "tinyproxy", "-d", "-c", "proxy.conf"], log, os.environ)
        for box in self.boxes:
            box.environment = {key: it for key, it in box.environment.items() if not key.lower().endswith("_proxy")}
            box.environment["HTTPS_PROXY"] = f"http://{ROUTER_ADDRESS}:3128"
            box.restart_node()
        with self.measured("through a proxy"), self.rejecting("tcp dport 5000"):
            self.deploy("proxy", push("proxy"), self.boxes)
            self.await_start("proxy", self.boxes)
        check(f"CONNECT {REGISTRY}" in log.read_text(), "the pull bypassed the proxy")
        check("CONNECT 192.168." not in log.read_text(), "sharing used the proxy")


def main() -> None:
    isolate()
    shoal, directory = Path(sys.argv[1]).resolve(), Path(tempfile.mkdtemp(prefix="downloads-"))
    print(f"logs: {directory}")
    os.chdir(directory)
    settings = {"isolation": "filesystem/linux", "insecure_registries": REGISTRY}
    with Cluster(shoal, directory, agents=1, settings=settings) as cluster, Site(cluster, 1) as site:
        start_servers()
        site.join()
        Path("login").write_text(json.dumps({"auths": {REGISTRY: {"auth": LOGIN}}}))
        cluster.shoal("secret", "set", "login", "--file", "login")
        # `files` is last, because its task without a digest downloads again after each power cut.
        for scenario in sys.argv[2:] or ["together", "breaks", "slow", "loaded", "limit", "death", "proxy", "files"]:
            cluster.shoal("site", "set", site.name, "--bandwidth", "1MiB")
            getattr(Trial(site), scenario)()
            check(all("panicked" not in box.log.read_text() for box in site.boxes), "an agent panicked")
    run("rm", "-rf", directory)


if __name__ == "__main__":
    main()
