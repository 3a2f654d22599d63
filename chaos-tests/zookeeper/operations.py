"""Generates requests from a seed."""

import base64
import hashlib
import random
from typing import Any

from wire import OPEN, Long, Op

Request = tuple[Any, ...]

USERS = ["ann:one", "bob:two", "ann:wrong"]
CONTAINER = 4
CLIENTS = 4
# The other clients set one-shot watches. These numbers are also the modes of addWatch.
PERSISTENT, RECURSIVE = 0, 1
ANY_WATCH = 3
# Nothing may be swept during a comparison, because the two servers sweep at different times. So the TTL is long,
# and containers have a name that never gets a child.
TTL = Long(86_400_000)
CONTAINER_NAME = "box"


def digest(credential: str) -> str:
    return f"{credential.split(':')[0]}:{base64.b64encode(hashlib.sha1(credential.encode()).digest()).decode()}"


class Generator:
    """Each client has one kind of watch, because in ZooKeeper 3.8 a watch replaces another kind on its path."""

    def __init__(self, seed: int, root: str) -> None:
        self.client = 0
        self.random = random.Random(seed)
        self._pick = self.random.choice
        self._root = root

    def _rarely(self) -> bool:
        return self.random.random() < 0.06

    def valid_path(self) -> str:
        names = [self._pick("abé") for _ in range(self._pick([0, 0, 0, 1, 1, 2]))]
        last = self._pick([*"aaabbbéé", CONTAINER_NAME, f"a{self.random.randrange(6):010}"])
        return "/".join([self._root, *names, last])

    def _path(self) -> str:
        if not self._rarely():
            return self.valid_path()
        endings = ["/", "//a", "/.", "/..", "/a/../b", "/a\0", "/\x1f", "/\x7f", "/\ue000", "/\U0001f600", "/.a"]
        return self._pick(["a", *(self._root + ending for ending in endings)])

    def _watched_path(self) -> str:
        return self._root if self.random.random() < 0.15 else self._path()

    def _data(self) -> bytes | None:
        return self._pick([None, b"", b"same", self.random.randbytes(12)])

    def _version(self) -> int:
        return self._pick([-1, -1, -1, -1, 0, 0, 1, 2])

    def _acl(self) -> list[tuple[int, str, str]]:
        if self._rarely():
            return self._pick([[], [(31, "world", "x")], [(31, "none", "x")], [(1, "digest", "x")], [(1, "ip", "x")]])
        if self.random.random() < 0.7:
            return OPEN
        ids = [("world", "anyone"), ("auth", ""), ("ip", "127.0.0.0/8"), ("ip", "192.0.2.1")]
        ids += [("digest", digest(user)) for user in USERS[:2]]
        return [(self._pick([31, self.random.randrange(32)]), *self._pick(ids)) for _ in range(self._pick([1, 2, 3]))]

    def _create(self) -> Request:
        flags = 9 if self._rarely() else self._pick([0, 0, 0, 0, 0, 0, 1, 1, 2, 3, CONTAINER, 5, 6])
        if flags == CONTAINER:
            path = f"{self.valid_path().rpartition('/')[0]}/{CONTAINER_NAME}"
            return Op.CREATE_CONTAINER, path, self._data(), self._acl(), flags
        fields = self._path(), self._data(), self._acl(), flags
        return (Op.CREATE_TTL, *fields, TTL) if flags in (5, 6) else (self._pick([Op.CREATE, Op.CREATE2]), *fields)

    def _write(self) -> Request:
        delete = Op.DELETE, self._path(), self._version()
        return self._pick([self._create(), delete, (Op.SET_DATA, self._path(), self._data(), self._version())])

    def _multi(self, op: Op, parts: list[Request]) -> Request:
        return op, *((part[0], False, -1, *part[1:]) for part in parts), (-1, True, -1)

    def read(self) -> Request:
        op = self._pick([Op.EXISTS, Op.GET_DATA, Op.GET_CHILDREN, Op.GET_CHILDREN2])
        return op, self._watched_path(), self.client > RECURSIVE and self._pick([True, False])

    def _watch(self) -> Request:
        if self.client <= RECURSIVE:
            add = Op.ADD_WATCH, self._watched_path(), self.client
            return self._pick([add, add, (Op.REMOVE_WATCHES, self._watched_path(), ANY_WATCH)])
        # ZooKeeper 3.8 answers checkWatches for the watches of all connections, so each client has its own path.
        own, kind = f"{self._root}/own{self.client}", self._pick([1, 2, ANY_WATCH])
        remove = Op.REMOVE_WATCHES, self._pick([own, self._watched_path()]), kind
        return self._pick([(Op.EXISTS, own, True), (Op.CHECK_WATCHES, own, kind), remove])

    def request(self) -> Request:
        size = range(self._pick([0, 1, 2, 2, 3, 4]))
        writes = [self._pick([self._write(), self._write(), (Op.CHECK, self._path(), self._version())]) for _ in size]
        reads = [(self._pick([Op.GET_DATA, Op.GET_CHILDREN]), self._path(), False) for _ in size]
        weighted: list[tuple[int, Request]] = [
            (30, self._write()),
            (8, self._create()),
            (12, self.read()),
            (10, self._multi(Op.MULTI, writes)),
            (3, self._multi(Op.MULTI_READ, reads)),
            (3, (Op.SET_ACL, self._path(), self._acl(), self._version())),
            (6, (self._pick([Op.GET_ACL, Op.COUNT_CHILDREN, Op.GET_EPHEMERALS]), self._watched_path())),
            # ZooKeeper garbles a path beyond U+FFFF when it echoes it.
            (1, (Op.SYNC, self.valid_path())),
            (12, self._watch()),
            (2, (Op.AUTH, 0, "digest", self._pick(USERS))),
            (2, (self._pick([Op.WHO_AM_I, Op.PING]),)),
        ]
        return self.random.choices([it for _, it in weighted], [weight for weight, _ in weighted])[0]

    def watches(self) -> Request:
        """The opcode and the path lists with which a client restores its watches."""
        used = [0, 1, 2] if self.client > RECURSIVE else [3 + self.client]
        lists = [sorted({self.valid_path() for _ in range(3 * (index in used))}) for index in range(5)]
        is_old = self.client > RECURSIVE and self._pick([True, False])
        return (Op.SET_WATCHES, *lists[:3]) if is_old else (Op.SET_WATCHES2, *lists)
