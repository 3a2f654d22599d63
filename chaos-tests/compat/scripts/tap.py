"""Records samples of what real nodes send on the peer port and on an exec stream."""

import contextlib
import json
import signal
import socket
import struct
import threading
import urllib.parse

from hosts import HTTP, PEER, LoopbackCluster
from testbed import check

TAP = PEER + 1
RAFT, FORWARD, SESSION, BOOTSTRAP, TUNNEL = range(1, 6)
SAMPLES_PER_VARIANT = 2


def fields(message: bytes) -> dict[int, int | bytes]:
    """Splits a protobuf message into its top-level fields."""
    found: dict[int, int | bytes] = {}
    at = 0

    def varint() -> int:
        nonlocal at
        value = shift = 0
        while True:
            byte = message[at]
            at += 1
            value |= (byte & 0x7F) << shift
            shift += 7
            if byte < 0x80:
                return value

    while at < len(message):
        number, wire_type = divmod(varint(), 8)
        if wire_type == 0:
            found[number] = varint()
        else:
            length = varint() if wire_type == 2 else {1: 8, 5: 4}[wire_type]
            found[number] = message[at : at + length]
            at += length
    return found


class Tap:
    """A proxy in front of each master's peer port."""

    def __init__(self) -> None:
        self.samples: dict[tuple[str, bytes], list[bytes]] = {}

    def listen(self, host: str) -> None:
        listener = socket.create_server((host, TAP))
        threading.Thread(target=self.accept, args=(listener, host), daemon=True).start()

    def lines(self) -> list[str]:
        samples = sorted(self.samples.copy().items())
        return [f"{kind} {sample.hex()}" for (kind, _), kept in samples for sample in kept]

    def accept(self, listener: socket.socket, host: str) -> None:
        while True:
            dialer, _ = listener.accept()
            try:
                master = socket.create_connection((host, PEER))
            except OSError:
                dialer.close()
                continue
            # The dialer's handshake fills this in before any other frame passes.
            purpose: list[int | bytes] = []
            for arguments in (dialer, master, purpose, True), (master, dialer, purpose, False):
                threading.Thread(target=self.relay, args=arguments, daemon=True).start()

    def relay(
        self, source: socket.socket, sink: socket.socket, purpose: list[int | bytes], dials: bool
    ) -> None:
        first = True
        with contextlib.suppress(OSError), source.makefile("rb") as reader:
            while len(head := reader.read(4)) == 4:
                frame = reader.read(int.from_bytes(head, "big"))
                if first and dials:
                    purpose.append(fields(frame)[10])
                    if purpose == [SESSION]:
                        self.keep("agent-handshake", b"", head + frame)
                elif not first:
                    self.classify(purpose[0], dials, fields(frame).get(1))
                first = False
                sink.sendall(head + frame)
                if purpose == [TUNNEL]:
                    # A tunnel carries HTTP after its handshake.
                    while data := reader.read1():
                        sink.sendall(data)
        with contextlib.suppress(OSError):
            sink.shutdown(socket.SHUT_RDWR)

    def classify(self, purpose: int | bytes, dials: bool, payload: int | bytes | None) -> None:
        if not isinstance(payload, bytes) or not payload:
            return
        if purpose == RAFT:
            message = fields(payload)
            body = message.get(2)
            variant = body[:2] if isinstance(body, bytes) else bytes(message.keys())
            self.keep("raft", variant, payload)
        elif purpose == FORWARD:
            self.keep("ledger", payload[:1], payload)
        elif purpose == SESSION:
            self.keep("agent" if dials else "master", payload[:1], payload)
        elif purpose == BOOTSTRAP:
            self.keep("bootstrap", bytes(fields(payload).keys()), payload)

    def keep(self, kind: str, variant: bytes, sample: bytes) -> None:
        kept = self.samples.setdefault((kind, variant), [])
        if len(kept) < SAMPLES_PER_VARIANT and sample not in kept:
            kept.append(sample)


def exec_lines(cluster: LoopbackCluster, task: str) -> list[str]:
    """Runs two commands in a task and returns each request with the frames in both directions."""

    def frame(kind: int, payload: bytes) -> bytes:
        return struct.pack(">BI", kind, len(payload)) + payload

    exchanges: list[tuple[object, bytes]] = [
        (
            {"command": ["sh", "-c", "cat; echo problem >&2; exit 3"]},
            frame(1, b"hello\n") + frame(1, b""),
        ),
        (
            {
                "command": ["sh", "-c", "read line; kill -9 $$"],
                "terminal": {"kind": "xterm", "columns": 80, "rows": 24},
            },
            frame(2, struct.pack(">HH", 100, 40))
            + frame(3, bytes([signal.SIGWINCH]))
            + frame(1, b"\n"),
        ),
    ]
    lines = []
    host = cluster.host(cluster.masters()[0])
    for request, sent in exchanges:
        body = json.dumps(request).encode()
        head = (
            f"POST /shoal/v1/tasks/{urllib.parse.quote(task)}/exec HTTP/1.1\r\nHost: {host}\r\n"
            "Connection: upgrade\r\nUpgrade: shoal-exec\r\nContent-Type: application/json\r\n"
            f"Content-Length: {len(body)}\r\n\r\n"
        )
        with socket.create_connection((host, HTTP), 60) as stream, stream.makefile("rb") as reader:
            stream.sendall(head.encode() + body)
            status = reader.readline()
            check(b" 101 " in status, f"exec was refused: {status!r}")
            while reader.readline().strip():
                pass
            stream.sendall(sent)
            lines += [
                f"exec-request {body.hex()}",
                f"exec-sent {sent.hex()}",
                f"exec-received {reader.read().hex()}",
            ]
    return lines
