"""The suite's side of probe.c, and the name servers that the containers use."""

import contextlib
import queue
import socket
import threading
import time
from collections.abc import Callable, Iterator
from pathlib import Path

from hosts import LAN_ADDRESS, run
from testbed import TIMEOUT_SECONDS, CheckError

PORT = 7999
OTHER_NAME_SERVER = "192.0.2.2"
# A container takes this long to stop, which shows whether the next one waits for it.
STOP_SECONDS = 0.5


def compile_probe(directory: Path) -> bytes:
    suite = [f'-DSUITE_ADDRESS="{LAN_ADDRESS}"', f'-DSUITE_PORT="{PORT}"']
    run("cc", "-static", "-s", *suite, "-o", directory / "probe", Path(__file__).with_name("probe.c"))
    return (directory / "probe").read_bytes()


def background(target: Callable[..., object], *arguments: object) -> None:
    def guarded() -> None:
        # A container can end at any time. The steps report that.
        with contextlib.suppress(CheckError):
            target(*arguments)

    threading.Thread(target=guarded, daemon=True).start()


class Probe:
    """One process in a container. The times are those of `time.monotonic`, or 0."""

    def __init__(self, connection: socket.socket) -> None:
        self._connection = connection
        self._answers: queue.Queue[str | None] = queue.Queue()
        self._turn = threading.Lock()
        self.started, self.signalled, self.ended = time.monotonic(), 0.0, 0.0
        self.signals: list[str] = []
        background(self._receive)
        self.project, self.service, self.argument = self._answer().split(" ", 2)

    def _messages(self) -> Iterator[str]:
        rest = b""
        with contextlib.suppress(OSError):
            while received := self._connection.recv(65536):
                *messages, rest = (rest + received).split(b"\x1e")
                yield from (message.decode(errors="replace") for message in messages)

    def _receive(self) -> None:
        for message in self._messages():
            if message.startswith("\x1f"):
                self.signals.append(message[1:])
                self.signalled = self.signalled or time.monotonic()
                threading.Timer(STOP_SECONDS, self.exit, [0]).start()
            else:
                self._answers.put(message)
        self.ended = self.ended or time.monotonic()
        self._answers.put(None)
        self._connection.close()

    def _answer(self) -> str:
        with contextlib.suppress(queue.Empty):
            if (answer := self._answers.get(timeout=TIMEOUT_SECONDS)) is not None:
                return answer
        self._answers.put(None)
        raise CheckError("a container ended while it was examined")

    def _send(self, *requests: str) -> None:
        with contextlib.suppress(OSError):
            self._connection.sendall("\n".join([*requests, "\n"]).encode())

    def ask_all(self, requests: list[str]) -> dict[str, str]:
        with self._turn:
            self._send(*requests)
            return {request: self._answer() for request in requests}

    def ask(self, request: str) -> str:
        return self.ask_all([request])[request]

    def exit(self, code: int) -> None:
        with self._turn:
            self.ended = self.ended or time.monotonic()
            self._send(f"exit {code}")


def answer_names(address: str) -> None:
    """Resolves only outside.example.test, to the address of this server."""
    with socket.socket(type=socket.SOCK_DGRAM) as server:
        server.bind((address, 53))
        while True:
            query, client = server.recvfrom(4096)
            question = query[12 : query.index(0, 12) + 5]
            known = question.lower() == b"\7outside\7example\4test\0\0\1\0\1"
            header = query[:2] + bytes([0x81, 0x80 if known else 0x83, 0, 1, 0, known, 0, 0, 0, 0])
            record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(address)
            server.sendto(header + question + record * known, client)


def serve(arrived: Callable[[Probe], None]) -> None:
    """Calls `arrived` in a new thread for each process that starts."""
    listener = socket.create_server(("", PORT), backlog=1000)

    def accept() -> None:
        while True:
            background(lambda connection: arrived(Probe(connection)), listener.accept()[0])

    background(accept)
    for address in (LAN_ADDRESS, OTHER_NAME_SERVER):
        run("ip", "address", "add", address, "dev", "lo")
        background(answer_names, address)
