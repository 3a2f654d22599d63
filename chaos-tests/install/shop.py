"""A Compose project whose page shows the architecture of a web server, and a file that it fetches from a second service."""

import http.client
import socket
import ssl
from pathlib import Path

from testbed import CheckError, check, until

HOST = "shop.example.test"
COMPOSE = """name: shop
services:
  web:
    image: {image}
    command: httpd -f -p 8000 -h /www
    init: true
    {limits}
    volumes: [./www:/www:ro]
    depends_on: [db]
    deploy: {{mode: global}}
    x-shoal:
      ports:
        http: {{container: 8000, hostnames: [shop.example.test], tls: true}}
  db:
    image: {image}
    command: sh -c 'test -e /data/row || echo first >/data/row; exec httpd -f -p 8000 -h /data'
    init: true
    volumes: [data:/data]
volumes:
  data:
"""
PAGE = """#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo "$(uname -m) $(wget -qO- http://db:8000/row)"
"""


def write(directory: Path, image: str, has_limits: bool = False) -> None:
    page = directory / "www/cgi-bin/index.cgi"
    page.parent.mkdir(parents=True)
    page.write_text(PAGE)
    page.chmod(0o755)
    (directory / "compose.yaml").write_text(COMPOSE.format(image=image, limits="mem_limit: 64m\n    pids_limit: 50" * has_limits))


def get(address: str, ca: str, path: str = "/", host: str = HOST) -> str:
    """Requests a page from the ingress of one agent, and verifies its certificate."""
    connection = http.client.HTTPConnection(host)
    connection.sock = ssl.create_default_context(cadata=ca).wrap_socket(socket.create_connection((address, 443), 60), server_hostname=host)
    connection.request("GET", path)
    response = connection.getresponse()
    check(response.status == 200, f"{address} answers {response.status}")
    return response.read().decode().strip()


def await_pages(address: str, ca: str, expected: set[str], path: str = "/", host: str = HOST) -> None:
    """Waits until the ingress has answered with each of these pages."""
    seen: set[str] = set()

    def has_all() -> bool:
        seen.add(get(address, ca, path, host))
        check(expected <= seen, f"it has served {seen}")
        return True

    until(f"{address} serves {expected}", has_all, 300, 0.2, (CheckError, OSError))
