"""Sends one table of requests through the ingress and through Debian's Caddy, to the same instance.

Each row has the ingress's result. Caddy's must be equal, unless the row justifies the difference.

Usage: vs_caddy.py SHOAL. Needs root, curl and caddy.
"""

import json
import re
import shutil
import socket
import subprocess
import sys
from dataclasses import dataclass
from io import BufferedIOBase
from pathlib import Path

from hosts import Cluster, isolate
from testbed import check, spawn, until, workspace

HOST = "app.test"
CADDY = ("127.0.0.1", 8080)
CHUNKED = "Transfer-Encoding: chunked"
EXPECT = ("Expect: 100-continue", "Content-Length: 2")
UPGRADE = "Connection: Upgrade"


@dataclass(frozen=True)
class Row:
    name: str
    request: str
    """Raw HTTP/1.1, or a path to request over HTTP/2."""
    result: str
    difference: str = ""


def ask(line: str, *headers: str, body: str = "") -> str:
    return "\n".join([f"{line} HTTP/1.1", f"Host: {HOST}", *headers, "", body])


def unchanged(name: str, line: str) -> Row:
    return Row(name, ask(line), f"200 {line}")


TABLE = [
    unchanged("GET", "GET /a?b=c"),
    unchanged("an unknown method", "PURGE /"),
    unchanged("escapes", "GET /a%2Fb%20c?d=%26+e"),
    unchanged("repeated slashes", "GET //a//b"),
    unchanged("dot segments", "GET /a/../b"),
    unchanged("an empty query", "GET /?"),
    unchanged("brackets in a query", "GET /?a[]={b}|^"),
    unchanged("UTF-8 in a query", "GET /?a=é"),
    unchanged("a long query", "GET /?" + "a" * 16000),
    Row("a semicolon in a query", ask("GET /?a;b"), "200 GET /?a;b"),
    Row("a bad escape", ask("GET /%zz"), "200 GET /%zz", "the instance decides what its paths mean"),
    Row("quotes in a query", ask('GET /?a="<b>"'), "200 GET /?a=%22%3Cb%3E%22", "both forms decode to the same value"),
    Row("a space in a path", ask("GET /a b"), "400"),
    Row("an absolute URL", ask(f"GET http://{HOST}/a"), "200 GET /a"),
    Row("HEAD", ask("HEAD /"), "200"),
    Row("HTTP/1.0", f"GET / HTTP/1.0\nHost: {HOST}\n\n", "200 GET /"),
    Row("no Host", "GET / HTTP/1.1\n\n", "400"),
    Row("two Hosts", ask("GET /", "Host: other.test"), "400"),
    Row("repeated headers", ask("GET /", "X-Test: 1", "X-Test: 2"), "200 GET / x-test: 1 x-test: 2"),
    Row("a hop-by-hop header", ask("GET /", "Connection: x-test", "X-Test: 1"), "200 GET /"),
    Row("a space before a colon", ask("GET /", "X-Test : 1"), "400"),
    Row("a folded header", ask("GET /", "X-Test: 1", " 2"), "400", "obsolete (RFC 9112, section 5.2)"),
    Row("a 40 kB header", ask("GET /", "A: " + "a" * 40000), "431", "bounds the memory of a connection"),
    Row("110 request headers", ask("GET /", *["A: a"] * 110), "431", "the limit is 100, as in Apache and Tomcat"),
    Row("110 response headers", ask("GET /cookies"), "200 " + "set-cookie: a=b " * 110 + "ok"),
    Row("a body", ask("POST /", "Content-Length: 4", body='?"a"'), '200 POST / ?"a"'),
    Row("chunks", ask("POST /", CHUNKED, body="1;a=b\nh\n1\ni\n0\n\n"), "200 POST / hi"),
    Row("chunks and a length", ask("POST /", "Content-Length: 1", CHUNKED, body="2\nhi\n0\n\n"), "200 POST / hi"),
    Row("two lengths", ask("POST /", "Content-Length: 1", "Content-Length: 2", body="hi"), "400"),
    Row("another coding", ask("POST /", "Transfer-Encoding: gzip, chunked"), "400", "a client's fault is not a 5xx"),
    Row("Expect, accepted", ask("PUT /", *EXPECT), "100 200 PUT / hi"),
    Row("Expect, ignored", ask("PUT /ignore", *EXPECT), "100 200 PUT /ignore hi"),
    Row("Expect, refused", ask("PUT /refuse", *EXPECT), "403", "Caddy's own 100 may come first"),
    Row("an unknown Expect", ask("GET /", "Expect: other"), "200 GET /", "417 is optional (RFC 9110, section 10.1.1)"),
    Row(
        "request trailers",
        ask("PUT /", CHUNKED, "Trailer: X-Test", body="2\nhi\n0\nX-Test: 1\n\n"),
        "200 PUT / hi x-test: 1",
        "Caddy loses them",
    ),
    Row("TE", ask("GET /", "TE: trailers"), "200 GET / te: trailers"),
    Row("response trailers", ask("GET /trailers", "TE: trailers"), "200 ok x-test: 1"),
    Row("trailers without TE", ask("GET /trailers"), "200 ok", "they may be discarded (RFC 9110, section 6.5.1)"),
    Row("early hints", ask("GET /hints"), "200 ok", "hints are optional, and hyper cannot send them"),
    Row("no content", ask("GET /empty"), "204"),
    Row("a response without a length", ask("GET /close"), "200 ok"),
    Row("an invalid response", ask("GET /garbage"), "502"),
    Row("WebSocket", ask("GET /", UPGRADE, "Upgrade: websocket"), "101 upgrade: websocket HI"),
    Row("another upgrade", ask("GET /", UPGRADE, "Upgrade: derp"), "101 upgrade: derp HI"),
    Row("an upgrade to h2c", ask("GET /", UPGRADE, "Upgrade: h2c"), "200 GET /", "a tunnel would bypass the routes"),
    Row("HTTP/2", "/a?b=c", "GET /a?b=c"),
    Row("quotes in HTTP/2", '/?a="b"', "failed", "invalid in a URI; browsers encode them, and the h2 crate refuses them"),
]


def read_fields(stream: BufferedIOBase) -> list[str]:
    return list(iter(lambda: stream.readline().decode().strip().lower(), ""))


def read_body(stream: BufferedIOBase, fields: list[str]) -> list[str]:
    if CHUNKED.lower() not in fields:
        length = re.search(r"content-length: (\d+)", " ".join(fields))
        return [stream.read(int(length[1]) if length else -1).decode()]
    body = b""
    while size := int(stream.readline(), 16):
        body += stream.read(size + 2)[:-2]
    return [body.decode(), *read_fields(stream)]


def send(address: tuple[str, int], request: str) -> str:
    """Summarizes the response: its statuses, selected headers, body and trailers."""
    if request.startswith("/"):
        curl = ["curl", "-sgm30", "--http2-prior-knowledge", f"-HHost:{HOST}", f"{address[0]}:{address[1]}{request}"]
        return subprocess.run(curl, capture_output=True, text=True, check=False).stdout or "failed"
    with socket.create_connection(address, 30) as connection, connection.makefile("rb") as stream:
        connection.sendall(request.replace("\n", "\r\n").encode())
        seen: list[str] = []
        while True:
            status, fields = stream.readline()[9:12].decode(), read_fields(stream)
            if status in seen:
                continue
            seen += [status, *(it for it in fields if it.startswith(("set-cookie", "upgrade")))]
            if status in ("100", "101"):
                connection.sendall(b"hi")
            if status == "101":
                seen.append(stream.read(2).decode())
            if status == "200" and not request.startswith("HEAD"):
                seen += read_body(stream, fields)
            if status not in ("100", "103"):
                return " ".join(seen)


def start_caddy(cluster: Cluster, instance: str) -> None:
    server = {
        "listen": [f"{CADDY[0]}:{CADDY[1]}"],
        "protocols": ["h1", "h2", "h2c"],
        "automatic_https": {"disable": True},
        "routes": [{"handle": [{"handler": "reverse_proxy", "upstreams": [{"dial": instance}]}]}],
    }
    file = cluster.directory / "caddy.json"
    file.write_text(json.dumps({"admin": {"disabled": True}, "apps": {"http": {"servers": {"test": server}}}}))
    environment = cluster.variables() | {"XDG_DATA_HOME": str(cluster.directory)}
    spawn(["caddy", "run", "--config", file], file.with_suffix(".log"), environment)
    until("Caddy answers", lambda: send(CADDY, ask("GET /")) == "200 GET /", 60, tolerate=(OSError,))


def main() -> None:
    isolate()
    with workspace("caddy") as directory, Cluster(Path(sys.argv[1]), directory, agents=0) as cluster:
        program = shutil.copy(Path(__file__).parent / "apps/mirror.py", directory)
        cluster.shoal("ingress", "enable")
        cluster.apply(f"[service.app]\ncommand = 'exec /usr/bin/python3 {program}'\nports.http.hostnames = ['{HOST}']")
        ingress = (cluster.hosts[0].address, 80)
        until("the ingress answers", lambda: send(ingress, ask("GET /")) == "200 GET /", tolerate=(OSError,))
        start_caddy(cluster, f"{ingress[0]}:{send(ingress, ask('GET /port')).split()[1]}")
        failed = []
        for row in TABLE:
            ours, theirs = send(ingress, row.request), send(CADDY, row.request)
            if ours == f"100 {row.result}":
                # A stalled machine exceeds the time that the ingress waits for an answer to `Expect`.
                ours = send(ingress, row.request)
            print(f"{row.name:28} {ours:32.32}", "=" if ours == theirs else f"Caddy: {theirs:.32} ({row.difference})")
            if ours != row.result or (ours != theirs and not row.difference):
                failed.append(row.name)
        check(not failed, f"unexpected results: {failed}")


if __name__ == "__main__":
    main()
