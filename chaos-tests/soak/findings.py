"""Collects failures, so that the test can continue after one."""

import threading
import time
import traceback
from collections.abc import Callable


class Findings:
    def __init__(self) -> None:
        self.started = time.monotonic()
        self.failures: list[str] = []

    def note(self, message: str) -> None:
        print(f"{self._clock()} {message}\n", end="")

    def fail(self, message: str) -> None:
        self.failures.append(f"{self._clock()} {message}")
        self.note(f"FAILED: {message}")

    def _clock(self) -> str:
        minutes, seconds = divmod(int(time.monotonic() - self.started), 60)
        return f"{minutes:02}:{seconds:02}"


class Periodic:
    """Calls a function in a thread until `stop`. An exception is a failure, and ends the thread."""

    def __init__(self, findings: Findings, seconds: float, work: Callable[[], None]) -> None:
        self._stopped = threading.Event()

        def repeat() -> None:
            try:
                while not self._stopped.wait(seconds):
                    work()
            except Exception:
                findings.fail(traceback.format_exc())

        self._thread = threading.Thread(target=repeat, daemon=True)
        self._thread.start()

    def stop(self) -> None:
        self._stopped.set()
        self._thread.join()


def lasting(problems: Callable[[], set[str]], seconds: float) -> list[str]:
    """Returns the problems that every sample has for this long. It returns early once none is left."""
    deadline = time.monotonic() + seconds
    left = problems()
    while left and time.monotonic() < deadline:
        time.sleep(0.25)
        left &= problems()
    return sorted(left)
