"""A client on the hosts' LAN. It repeats no request."""

import http.client
import threading
import time

from testbed import CheckError, request
from truth import Witness

HOSTNAME = "shop.example.org"


class Visitor:
    def __init__(self, witness: Witness, address: str, pause: float) -> None:
        self.witness, self.address, self.pause = witness, address, pause
        self.pages: list[str] = []
        self.errors: list[str] = []
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        while True:
            connection = http.client.HTTPConnection(self.address, timeout=5)
            try:
                self.pages.append(request(connection, "GET", "/", headers={"Host": HOSTNAME}).decode().strip())
                self.witness.record(True)
            except CheckError as error:
                self.errors.append(f"{time.strftime('%T')} {self.address}: {error}")
                self.witness.record(False)
            time.sleep(self.pause)
