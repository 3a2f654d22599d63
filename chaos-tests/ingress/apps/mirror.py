"""An instance that describes each request in its response. Some paths have an unusual response."""

import os
import socketserver
import time

OK = "HTTP/1.1 200 OK\nConnection: close\n"
RESPONSES = {
    "/port": f"{OK}\n{os.environ['PORT_HTTP']}",
    "/cookies": OK + "Set-Cookie: a=b\n" * 110 + "\nok",
    "/refuse": "HTTP/1.1 403 Forbidden\nConnection: close\nContent-Length: 0\n\n",
    "/trailers": f"{OK}Transfer-Encoding: chunked\nTrailer: X-Test\n\n2\nok\n0\nX-Test: 1\n\n",
    "/hints": f"HTTP/1.1 103 Early Hints\nLink: </a>\n\n{OK}\nok",
    "/empty": "HTTP/1.1 204 No Content\nConnection: close\n\n",
    "/close": f"{OK}\nok",
    "/garbage": "garbage\n\n",
    "/large": f"{OK}Content-Length: {16 << 20}\n\n" + "a" * (16 << 20),
}


class Mirror(socketserver.StreamRequestHandler):
    def send(self, text: str) -> None:
        self.wfile.write(text.replace("\n", "\r\n").encode())

    def fields(self) -> list[str]:
        return list(iter(lambda: self.rfile.readline().decode().strip().lower(), ""))

    def body(self, headers: dict[str, str]) -> list[str]:
        if "transfer-encoding" not in headers:
            return [self.rfile.read(int(headers.get("content-length", 0))).decode()]
        body = b""
        while size := int(self.rfile.readline(), 16):
            body += self.rfile.read(size + 2)[:-2]
        return [body.decode(), *self.fields()]

    def handle(self) -> None:
        method, path, _ = self.rfile.readline().decode().split()
        fields = self.fields()
        headers = dict(it.partition(": ")[::2] for it in fields)
        if path == "/pause":
            time.sleep(40)
        if path in RESPONSES:
            self.send(RESPONSES[path])
        elif "upgrade" in headers:
            self.send(f"HTTP/1.1 101 Switching Protocols\nConnection: Upgrade\nUpgrade: {headers['upgrade']}\n\n")
            while data := self.rfile.read(2):
                self.wfile.write(data.upper())
        else:
            if "expect" in headers and path != "/ignore":
                self.send("HTTP/1.1 100 Continue\n\n")
            seen = [method, path, *(it for it in fields if it.startswith(("x-test:", "te:"))), *self.body(headers)]
            self.send(f"{OK}\n" + ("" if method == "HEAD" else " ".join(seen).strip()))


socketserver.ThreadingTCPServer(("", int(os.environ["PORT_HTTP"])), Mirror).serve_forever()
