"""The application of faults.py. It fails while its dependency or its data is unavailable."""

import os
import socket
from http.server import BaseHTTPRequestHandler, ThreadingHTTPServer
from pathlib import Path


class Handler(BaseHTTPRequestHandler):
    def do_GET(self) -> None:
        status = 200 if self.path in ("/", "/health") else 404
        try:
            if self.path == "/":
                Path(os.environ["DATA"]).read_text()
                if database := os.environ.get("DATABASE"):
                    socket.create_connection((database, 8000), 2).close()
        except OSError:
            status = 500
        self.send_response(status)
        self.send_header("Content-Length", "0")
        self.end_headers()


if __name__ == "__main__":
    socket.getfqdn = lambda name="": name
    ThreadingHTTPServer((os.environ.get("LISTEN", ""), int(os.environ["PORT_HTTP"])), Handler).serve_forever()
