"""Remote sites for a `hosts.Cluster`. Each is behind its own NAT router, and all use the addresses 192.168.1.0/24.

with Cluster(shoal, directory, agents=0, master_roles="master") as cluster, Site(cluster, 1) as site:
    site.join()
    site.cut()
    site.boxes[0].power_off()
"""

import json
import re
import subprocess
from pathlib import Path

from hosts import Cluster, Lan, run
from testbed import CheckError, check, until
from truth import Truth

ROUTER_ADDRESS = "192.168.1.1"

RULES = """
add table ip router
add chain ip router nat { type nat hook postrouting priority 100; }
add rule ip router nat oifname wan masquerade
add chain ip router firewall { type filter hook forward priority 0; }
add chain ip router out { type filter hook postrouting priority 0; }
add chain ip router in { type filter hook prerouting priority 0; }
"""


class Site:
    """Site N is called `shop-N`. Its box M is called `shop-N-M`, and has the address 192.168.1.(10 + M)."""

    def __init__(self, cluster: Cluster, number: int, boxes: int = 3) -> None:
        self.cluster, self.name = cluster, f"shop-{number}"
        self._router = subprocess.Popen(["unshare", "--net", "sh", "-c", "echo; exec sleep inf"], stdout=subprocess.PIPE)
        check(self._router.stdout and self._router.stdout.readline(), f"the router of {self.name} did not start")
        self.namespace = Path(f"/proc/{self._router.pid}/ns/net")
        enter = ["nsenter", f"--net={self.namespace}"]
        self.lan = Lan(names=f"{self.name}-", gateway=ROUTER_ADDRESS, enter=enter)
        self.lan.create()
        Lan().ip(f"link add {self.name} up master lan type veth peer name wan netns {self._router.pid}")
        self.lan.ip("link set lo up")
        self.lan.ip("link set wan up")
        self.set_public_address(100 + number)
        self.run("sysctl", "-q", "net.ipv4.ip_forward=1")
        self.run("nft", RULES)
        environment = cluster.hosts[0].environment
        self.boxes = [cluster.new_host(n + 1, environment, self.lan) for n in range(boxes)]

    def run(self, *command: str | Path) -> str:
        """Runs a command on the router, which is also a machine on the site's LAN."""
        return run(*self.lan.enter, *command, env=self.cluster.environment)

    def watch(self, truth: Truth, service: str) -> None:
        """Makes `visit` the client of this service."""
        self.witness = truth.witness(service, self.name, *(box.name for box in self.boxes))

    def visit(self, *command: str) -> str:
        """Runs a client on the router, and records whether it was served."""
        try:
            page = self.run(*command)
        except CheckError:
            self.witness.record(False)
            raise
        self.witness.record(True)
        return page

    def join(self, *flags: str) -> None:
        """Joins every box with these flags, and waits for the sessions."""
        token = re.findall(r"shoal_join_\S+", self.cluster.shoal("cluster", "token", "create", "--site", self.name))[0]
        for box in self.boxes:
            box.enrol("agent", "join", token, *flags, bind="eth0")
        opened = "the session with a master is open"
        until(f"{self.name} has joined", lambda: all(opened in box.log.read_text() for box in self.boxes))

    def set_public_address(self, number: int) -> None:
        """A change also removes the router's NAT mappings."""
        self.lan.ip("address flush dev wan")
        self.lan.ip(f"address add {Lan().address(number)}/24 dev wan")

    def stop_forwarding(self) -> None:
        """Afterwards, only a proxy on the router leads out of the site."""
        self.run("nft", "add rule ip router firewall oifname wan drop")

    def cut(self) -> None:
        """Silently drops all packets of the uplink."""
        self.run("nft", "add rule ip router out oifname wan drop; add rule ip router in iifname wan drop")

    def heal(self) -> None:
        self.run("nft", "flush chain ip router out; flush chain ip router in")

    def received_bytes(self) -> int:
        """The bytes that have come down the uplink, with their headers."""
        return int(json.loads(self.lan.ip("-json -stats link show wan"))[0]["stats64"]["rx"]["bytes"])

    def __enter__(self) -> "Site":
        return self

    def __exit__(self, *_: object) -> None:
        for box in self.boxes:
            box.power_off()
        self._router.kill()
        self._router.wait()
