"""kazoo clients that contend for one ZooKeeper lock during the faults."""

import logging
import threading
import time
from typing import Any

from findings import Findings
from kazoo.client import KazooClient, KazooState
from kazoo.exceptions import KazooException

SESSION_SECONDS = 6
# Every tenth holder keeps the lock long enough for a fault to expire its session.
HOLD_SECONDS = [0.2] * 9 + [SESSION_SECONDS + 2]


class Referee:
    """Knows which clients believe that they hold the lock."""

    def __init__(self, findings: Findings) -> None:
        self._findings = findings
        self._mutex = threading.Lock()
        self._holders: set[str] = set()
        self._token = 0
        self.acquisitions = 0
        self.interrupted = 0

    def enter(self, name: str, token: int, doubt: threading.Event) -> float:
        """Returns how long to hold the lock."""
        with self._mutex:
            if doubt.is_set():
                return 0
            if self._holders:
                self._findings.fail(f"the clients of {name} and {sorted(self._holders)} hold the lock together")
            if token <= self._token:
                self._findings.fail(f"the fencing token {token:#x} follows {self._token:#x}")
            self._holders.add(name)
            self._token = token
            self.acquisitions += 1
            return HOLD_SECONDS[self.acquisitions % len(HOLD_SECONDS)]

    def leave(self, name: str, is_interrupted: bool = False) -> None:
        with self._mutex:
            self.interrupted += is_interrupted and name in self._holders
            self._holders.discard(name)


class Contender:
    def __init__(self, hosts: str, referee: Referee) -> None:
        logging.getLogger("kazoo").setLevel(logging.CRITICAL)
        self._name = hosts
        self._referee = referee
        self._doubt = threading.Event()
        self._client = KazooClient(hosts, SESSION_SECONDS, connection_retry={"max_tries": -1, "max_delay": 1})
        self._client.add_listener(self._on_state)
        self._client.start()

    def _on_state(self, state: Any) -> None:
        if state != KazooState.CONNECTED:
            self._doubt.set()
            self._referee.leave(self._name, is_interrupted=True)

    def contend(self) -> None:
        lock = self._client.Lock("/soak/lock", self._name)
        try:
            if lock.acquire(timeout=20):
                # The node exists only if the session is still the one that acquired the lock.
                self._doubt.clear()
                if stat := self._client.exists(f"{lock.path}/{lock.node}"):
                    self._doubt.wait(self._referee.enter(self._name, stat.czxid, self._doubt))
                self._referee.leave(self._name)
                lock.release()
        except KazooException:
            self._remove_nodes(lock)

    def _remove_nodes(self, lock: Any) -> None:
        """A node that outlives a failed attempt would block the other clients for as long as its session."""
        for _ in range(600):
            try:
                for child in self._client.get_children(lock.path):
                    if child.startswith(lock.prefix):
                        self._client.delete(f"{lock.path}/{child}")
                return
            except KazooException:
                time.sleep(0.2)
        raise TimeoutError(f"the client of {self._name} has had no session for 2 minutes")

    def stop(self) -> None:
        self._client.stop()
