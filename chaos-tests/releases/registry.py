"""Debian's docker-registry with a password, a credential helper for it, and a client that pushes two-platform images."""

import base64
import contextlib
import hashlib
import http.client
import json
import os
from pathlib import Path
from typing import Any

from hosts import LAN_ADDRESS, run
from images import Image, fill
from testbed import check, spawn, until

ADDRESS = f"{LAN_ADDRESS}:5000"
TYPE = "application/vnd.oci.image."
# The user `ci` with the password `secret`.
ACCOUNT = "ci:$2b$04$abcdefghijklmnopqrstuu2r9OfJnfCsdneAXAGHnS4UpFFP8WIrW\n"
HELPER = """#!/bin/sh\necho '{"Username": "ci", "Secret": "secret"}'\n"""


class Registry:
    def __init__(self, directory: Path) -> None:
        self.directory = directory
        fill(directory / "root", Image("web", "web", [], {}, {}), Path("/"))
        run("tar", "-C", directory / "root", "-cf", directory / "layer", ".")
        (directory / "htpasswd").write_text(ACCOUNT)
        (directory / "docker-credential-test").write_text(HELPER)
        (directory / "docker-credential-test").chmod(0o755)
        os.environ["PATH"] += f":{directory}"
        (directory / "config.json").write_text(json.dumps({"credHelpers": {ADDRESS: "test"}}))
        configuration = {
            "version": 0.1,
            "storage": {"filesystem": {"rootdirectory": str(directory / "store")}},
            "http": {"addr": ADDRESS, "relativeurls": True},
            "auth": {"htpasswd": {"realm": "test", "path": str(directory / "htpasswd")}},
        }
        (directory / "registry.yaml").write_text(json.dumps(configuration))
        self.settings = {"docker_registry": f"http://{ADDRESS}", "docker_config": str(directory / "config.json")}
        # On a disk that is 90% full, agents would remove the image that a rollback without the registry needs.
        self.settings["gc_disk_headroom"] = "0"

    def start(self) -> None:
        self.process = spawn(["docker-registry", "serve", self.directory / "registry.yaml"], self.directory / "log")
        layer = (self.directory / "layer").read_bytes()
        self.layer = until("the registry answers", lambda: self._put("layer.v1.tar", layer), tolerate=(OSError,))

    def _send(self, method: str, path: str, body: bytes = b"", kind: str = "application/octet-stream") -> str:
        headers = {"Authorization": f"Basic {base64.b64encode(b'ci:secret').decode()}", "Content-Type": kind}
        with contextlib.closing(http.client.HTTPConnection(ADDRESS, timeout=60)) as connection:
            connection.request(method, path, body, headers)
            response = connection.getresponse()
            check(response.status < 300, f"{method} {path}: {response.status} {response.read()!r}")
            return response.headers.get("Location", "")

    def _put(self, kind: str, body: bytes) -> dict[str, Any]:
        digest = f"sha256:{hashlib.sha256(body).hexdigest()}"
        if kind.startswith(("manifest", "index")):
            self._send("PUT", f"/v2/acme/web/manifests/{'latest' if 'index' in kind else digest}", body, TYPE + kind)
        else:
            self._send("PUT", f"{self._send('POST', '/v2/acme/web/blobs/uploads/')}&digest={digest}", body)
        return {"mediaType": TYPE + kind, "digest": digest, "size": len(body)}

    def _put_document(self, kind: str, **keys: object) -> dict[str, Any]:
        kind += ".v1+json"
        return self._put(kind, json.dumps({"schemaVersion": 2, "mediaType": TYPE + kind, **keys}).encode())

    def push(self, config: dict[str, Any]) -> str:
        """Moves `acme/web:latest` to an image with this configuration, and returns the digest of its index."""
        manifests, rootfs = [], {"type": "layers", "diff_ids": [self.layer["digest"]]}
        for architecture in "amd64", "arm64":
            platform = {"os": "linux", "architecture": architecture}
            own = self._put_document("config", config=config, rootfs=rootfs, **platform)
            manifests.append(self._put_document("manifest", config=own, layers=[self.layer]) | {"platform": platform})
        return str(self._put_document("index", manifests=manifests)["digest"])
