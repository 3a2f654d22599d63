"""A registry with TLS on the LAN, and BusyBox images for it."""

import contextlib
import hashlib
import http.client
import io
import json
import ssl
import tarfile
from collections.abc import Mapping
from pathlib import Path
from typing import Any

from hosts import LAN_ADDRESS, run
from testbed import check, spawn, until

ADDRESS = f"{LAN_ADDRESS}:5000"
TYPE = "application/vnd.oci.image."
PROGRAMS = ["sh", "cat", "grep", "httpd", "mount", "sleep", "tar", "test", "uname", "wget"]


def layer_of(busybox: Path) -> bytes:
    layer = io.BytesIO()
    with tarfile.open(fileobj=layer, mode="w") as archive:
        archive.add(busybox.resolve(), "bin/busybox")
        for name in PROGRAMS:
            link = tarfile.TarInfo(f"bin/{name}")
            link.type, link.linkname = tarfile.SYMTYPE, "busybox"
            archive.addfile(link)
    return layer.getvalue()


class Registry:
    """It listens in the suite's network namespace, and runs until its PID namespace ends."""

    def __init__(self, directory: Path) -> None:
        self.certificate, key, config = directory / "registry.pem", directory / "registry.key", directory / "registry.json"
        names = ["-subj", "/CN=registry", "-addext", f"subjectAltName=IP:{LAN_ADDRESS}", "-addext", "basicConstraints=CA:FALSE"]
        run("openssl", "req", "-x509", "-newkey", "rsa:2048", "-nodes", "-keyout", key, "-out", self.certificate, *names)
        server = {"addr": ":5000", "tls": {"certificate": str(self.certificate), "key": str(key)}}
        config.write_text(json.dumps({"version": 0.1, "storage": {"inmemory": {}}, "http": server}))
        spawn(["docker-registry", "serve", config], directory / "registry.log")

    def push(self, name: str, programs: Mapping[str, Path]) -> str:
        """Pushes an index with one image for each architecture, and returns its reference."""
        until("the registry answers", lambda: [self._send("GET", "/v2/")], tolerate=(OSError,))
        manifests = []
        for architecture, busybox in programs.items():
            platform = {"os": "linux", "architecture": architecture}
            layer = self._put(name, "layer.v1.tar", layer_of(busybox))
            config = platform | {"config": {"Env": ["PATH=/bin"]}, "rootfs": {"type": "layers", "diff_ids": [layer["digest"]]}}
            parts = {"config": self._put(name, "config.v1+json", json.dumps(config).encode()), "layers": [layer]}
            manifests.append(self._put_document(name, "manifest.v1+json", parts) | {"platform": platform})
        self._put_document(name, "index.v1+json", {"manifests": manifests})
        return f"{ADDRESS}/{name}:1"

    def _send(self, method: str, path: str, body: bytes = b"", kind: str = "application/octet-stream") -> str:
        tls = ssl.create_default_context(cafile=self.certificate)
        with contextlib.closing(http.client.HTTPSConnection(ADDRESS, timeout=60, context=tls)) as connection:
            connection.request(method, path, body, {"Content-Type": kind})
            response = connection.getresponse()
            check(response.status < 300, f"{method} {path}: {response.status} {response.read()!r}")
            return response.headers.get("Location", "")

    def _put(self, name: str, kind: str, body: bytes) -> dict[str, Any]:
        digest = f"sha256:{hashlib.sha256(body).hexdigest()}"
        if kind.startswith(("manifest", "index")):
            self._send("PUT", f"/v2/{name}/manifests/{'1' if 'index' in kind else digest}", body, TYPE + kind)
        else:
            self._send("PUT", f"{self._send('POST', f'/v2/{name}/blobs/uploads/')}&digest={digest}", body)
        return {"mediaType": TYPE + kind, "digest": digest, "size": len(body)}

    def _put_document(self, name: str, kind: str, keys: Mapping[str, object]) -> dict[str, Any]:
        return self._put(name, kind, json.dumps({"schemaVersion": 2, "mediaType": TYPE + kind, **keys}).encode())
