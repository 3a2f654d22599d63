"""A blocking client for ZooKeeper's protocol that validates nothing and hides nothing."""

import socket
import struct
from enum import IntEnum
from itertools import groupby
from typing import Any, NamedTuple, Self

from servers import dial

OPEN = [(31, "world", "anyone")]
EPHEMERAL = 1
NO_NODE, NO_AUTH, QUOTA_EXCEEDED = -101, -102, -125
EVENT_XID = -1


class Op(IntEnum):
    ERROR = -1
    CLOSE = -11
    CREATE = 1
    DELETE = 2
    EXISTS = 3
    GET_DATA = 4
    SET_DATA = 5
    GET_ACL = 6
    SET_ACL = 7
    GET_CHILDREN = 8
    SYNC = 9
    PING = 11
    GET_CHILDREN2 = 12
    CHECK = 13
    MULTI = 14
    CREATE2 = 15
    CHECK_WATCHES = 17
    REMOVE_WATCHES = 18
    CREATE_CONTAINER = 19
    CREATE_TTL = 21
    MULTI_READ = 22
    AUTH = 100
    SET_WATCHES = 101
    SASL = 102
    GET_EPHEMERALS = 103
    COUNT_CHILDREN = 104
    SET_WATCHES2 = 105
    ADD_WATCH = 106
    WHO_AM_I = 107


class Long(int):
    """An integer of 8 bytes."""


class Stat(NamedTuple):
    czxid: int
    mzxid: int
    ctime: int
    mtime: int
    version: int
    cversion: int
    aversion: int
    owner: int
    data_length: int
    children: int
    pzxid: int


class Reply(NamedTuple):
    error: int
    body: Any


class Event(NamedTuple):
    kind: int
    state: int
    path: str


def encode(value: object) -> bytes:
    """A tuple is a record, a `bytearray` is already encoded, and `None` is a null buffer."""
    match value:
        case None:
            return encode(-1)
        case bool():
            return bytes([value])
        case int():
            return value.to_bytes(8 if isinstance(value, Long) else 4, signed=True)
        case str():
            return encode(value.encode())
        case bytes():
            return encode(len(value)) + value
        case bytearray():
            return bytes(value)
        case list():
            return encode((len(value), *value))
        case tuple():
            return b"".join(map(encode, value))
    raise TypeError(value)


class Reader:
    def __init__(self, frame: bytes) -> None:
        self.rest = frame

    def take(self, layout: str) -> tuple[Any, ...]:
        values = struct.unpack_from(f">{layout}", self.rest)
        self.rest = self.rest[struct.calcsize(f">{layout}") :]
        return values

    def number(self) -> int:
        return int(self.take("i")[0])

    def buffer(self) -> bytes | None:
        length = self.number()
        return None if length < 0 else self.take(f"{length}s")[0]

    def string(self) -> str:
        return (self.buffer() or b"").decode()

    def stat(self) -> Stat:
        return Stat(*self.take("qqqqiiiqiiq"))

    def body(self, op: int) -> Any:
        match op:
            case Op.CREATE | Op.SYNC:
                return self.string()
            case Op.CREATE2 | Op.CREATE_CONTAINER | Op.CREATE_TTL:
                return self.string(), self.stat()
            case Op.EXISTS | Op.SET_DATA | Op.SET_ACL:
                return self.stat()
            case Op.SASL:
                return self.buffer()
            case Op.GET_DATA:
                return self.buffer(), self.stat()
            case Op.GET_ACL:
                entries = [(self.number(), self.string(), self.string()) for _ in range(self.number())]
                # ZooKeeper expands the scheme `auth` from a hash set, so those neighbours have no defined order.
                runs = groupby(entries, lambda entry: entry[:2])
                return [entry for _, run in runs for entry in sorted(run)], self.stat()
            case Op.GET_CHILDREN | Op.GET_EPHEMERALS:
                return sorted(self.string() for _ in range(self.number()))
            case Op.GET_CHILDREN2:
                return self.body(Op.GET_CHILDREN), self.stat()
            case Op.COUNT_CHILDREN | Op.ADD_WATCH | Op.ERROR:
                return self.number()
            case Op.WHO_AM_I:
                return sorted((self.string(), self.string()) for _ in range(self.number()))
            case Op.MULTI | Op.MULTI_READ:
                parts = []
                while not (header := self.take("i?i"))[1]:
                    parts.append((header[0], header[2], self.body(header[0])))
                return parts
        return None


class Connection:
    """Opens a session, or resumes that of `previous`. The session is 0 if it has expired."""

    def __init__(self, link: str | socket.socket, timeout: int = 40_000, previous: "Connection | None" = None) -> None:
        self.link = dial(link) if isinstance(link, str) else link
        self.link.setsockopt(socket.IPPROTO_TCP, socket.TCP_NODELAY, 1)
        self.zxid: int = previous.zxid if previous else 0
        self._xid = 0
        self._pending: list[tuple[int, Op]] = []
        session = (Long(previous.session), previous.password) if previous else (Long(0), bytes(16))
        self.link.sendall(encode(encode((0, Long(self.zxid), timeout, *session, False))))
        answer = self._frame()
        self.timeout: int = answer.take("ii")[1]
        self.session: int = answer.take("q")[0]
        self.password: bytes | None = answer.buffer()

    def __enter__(self) -> Self:
        return self

    def __exit__(self, *_: object) -> None:
        self.link.close()

    def _read(self, length: int) -> bytes:
        data = b""
        while len(data) < length:
            if not (piece := self.link.recv(length - len(data))):
                raise ConnectionError("the server closed the connection")
            data += piece
        return data

    def _frame(self) -> Reader:
        return Reader(self._read(int.from_bytes(self._read(4))))

    def send(self, op: Op, *fields: object) -> None:
        self._xid += 1
        xid = {Op.PING: -2, Op.AUTH: -4, Op.SET_WATCHES: -8, Op.SET_WATCHES2: -8}.get(op, self._xid)
        self._pending.append((xid, op))
        self.link.sendall(encode(encode((xid, op, *fields))))

    def receive(self) -> list[Reply | Event]:
        """Everything up to the reply to the last request."""
        received: list[Reply | Event] = []
        while self._pending:
            frame = self._frame()
            xid, zxid, error = frame.take("iqi")
            if xid == EVENT_XID:
                received.append(Event(frame.number(), frame.number(), frame.string()))
            else:
                expected, op = self._pending.pop(0)
                assert xid == expected, f"the reply to {op.name} is out of order"
                assert not 0 < zxid < self.zxid, f"the zxid decreases in the reply to {op.name}"
                self.zxid = max(self.zxid, zxid)
                received.append(Reply(error, None if error and op != Op.SASL else frame.body(op)))
            assert not frame.rest, f"{frame.rest!r} follows {received[-1]}"
        return received

    def call(self, op: Op, *fields: object) -> Reply:
        self.send(op, *fields)
        reply = self.receive()[-1]
        assert isinstance(reply, Reply)
        return reply

    def create(self, path: str, data: bytes = b"", flags: int = 0) -> int:
        return self.call(Op.CREATE, path, data, OPEN, flags).error
