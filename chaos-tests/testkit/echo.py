"""An image whose server describes each request, and a client for it."""

import base64
import http.client
import socket
import ssl
from collections.abc import Mapping
from pathlib import Path

from hosts import BaseCluster
from images import Image, save

SCRIPT = Path(__file__).resolve().parents[1] / "ingress/apps/echo.sh"
IMAGE = "echo:1"
UNVERIFIED = ssl.create_default_context()
UNVERIFIED.check_hostname, UNVERIFIED.verify_mode = False, ssl.CERT_NONE


def load(cluster: BaseCluster) -> None:
    """A container's command is the name that it reports. Only the image declares its port, 8000."""
    config = {"Entrypoint": ["nc", "-ll", "-p", "8000", "-e", "/bin/echo.sh"], "ExposedPorts": {"8000/tcp": {}}, "User": "app"}
    save(Image(IMAGE, "app", [], {"/bin/echo.sh": SCRIPT.read_text()}, config), cluster.directory / "echo.tar")
    cluster.shoal("image", "load", cluster.directory / "echo.tar")


def credentials(user: str, password: str) -> dict[str, str]:
    return {"Authorization": f"Basic {base64.b64encode(f'{user}:{password}'.encode()).decode()}"}


def ask(address: str, url: str, source: str, headers: Mapping[str, str] | None = None) -> tuple[http.client.HTTPResponse, str]:
    """Requests a URL at the customary port of `address`, without changing its path. Returns the response and its body."""
    scheme, _, host, path = url.split("/", 3)
    connection = socket.create_connection((address, 443 if scheme == "https:" else 80), 20, (source, 0))
    with UNVERIFIED.wrap_socket(connection, server_hostname=host) if scheme == "https:" else connection as stream:
        lines = [f"GET /{path} HTTP/1.1", f"Host: {host}", *(f"{name}: {it}" for name, it in (headers or {}).items())]
        stream.sendall("\r\n".join([*lines, "", ""]).encode())
        response = http.client.HTTPResponse(stream)
        response.begin()
        return response, response.read().decode()
