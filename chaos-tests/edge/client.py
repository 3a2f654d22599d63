"""A customer on a site's LAN, who requests a page from the floating address and records every result."""

import ctypes
import http.client
import itertools
import threading
import time
from contextlib import closing
from dataclasses import dataclass

from sites import Site
from testbed import check
from truth import Witness

FLOATING_ADDRESS = "192.168.1.200"
INTERVAL = 0.3
TIMEOUT = 2


@dataclass(frozen=True)
class Result:
    began: float
    ended: float
    # Absent if the request failed.
    release: str | None
    # Absent if the database did not store the sale.
    sale: int | None


class Client:
    def __init__(self, site: Site, witness: Witness) -> None:
        self.site, self.witness = site, witness
        self.results: list[Result] = []
        threading.Thread(target=self._run, daemon=True).start()

    def _run(self) -> None:
        with self.site.namespace.open() as namespace:
            check(ctypes.CDLL(None).setns(namespace.fileno(), 0) == 0, "cannot enter the site's network")
        while True:
            began, release, sale = time.monotonic(), None, None
            try:
                with closing(http.client.HTTPConnection(FLOATING_ADDRESS, 8080, timeout=TIMEOUT)) as connection:
                    connection.request("GET", "/")
                    response = connection.getresponse()
                    words = response.read().decode().split()
                if response.status == 200 and words:
                    release, sale = words[0], int(words[1]) if words[1:] and words[1].isdigit() else None
            except (OSError, http.client.HTTPException):
                pass
            self.results.append(Result(began, time.monotonic(), release, sale))
            # The client starts before the service exists.
            if release or self.witness.latest:
                self.witness.record(release is not None)
            time.sleep(INTERVAL)

    def sees(self, release: str, since: float, sells: bool = True) -> bool:
        """Whether the last ten requests began after `since` and got this release."""
        last = [it for it in self.results[-10:] if it.began > since]
        return len(last) == 10 and all(it.release == release and (it.sale or not sells) for it in last)

    def outages(self, since: float, of_sales: bool = False) -> list[float]:
        """The seconds from the first request of each series of failures to the next success."""
        results = [it for it in self.results if it.ended > since]
        series = itertools.groupby(results, lambda it: (it.sale if of_sales else it.release) is None)
        failures = [list(group) for has_failed, group in series if has_failed]
        return [group[-1].ended + INTERVAL - group[0].began for group in failures]

    def verify_sales(self) -> int:
        """Returns the number of acknowledged sales. The database would repeat the number of a lost one."""
        sales = [it.sale for it in self.results if it.sale]
        check(sales == sorted(set(sales)), f"{self.site.name} lost a sale")
        return len(sales)
