"""The floating address of a secure site behind NAT, through planned and unplanned faults. Usage: floating.py SHOAL"""

import json
import signal
import sys
import tempfile
import time
from collections.abc import Callable
from pathlib import Path

from floating_rig import PORT, deploy, holder, holders, outage
from hosts import Cluster, Host, isolate
from sites import ROUTER_ADDRESS, Site
from testbed import check, until
from truth import Truth

ADDRESS, FORMER_ADDRESS = "192.168.1.100", "192.168.1.99"
PLANNED_SECONDS, FAILOVER_SECONDS = 1, 5
ECHO = f"""import socket
udp = socket.socket(type=socket.SOCK_DGRAM)
udp.settimeout(1)
udp.connect(("{ADDRESS}", {PORT + 1}))
udp.send(b"open")
print(udp.recv(99))
"""


def serves(site: Site) -> None:
    curl = ["curl", "-sfm1", "-H", "Host: till.test"]
    until("the TCP port answers", lambda: site.visit(*curl, f"http://{ADDRESS}:{PORT}") == "open")
    until("the ingress answers", lambda: site.visit(*curl, f"http://{ADDRESS}") == "open")
    until("the UDP port answers", lambda: "open" in site.run(sys.executable, "-c", ECHO))


def measure(site: Site, name: str, limit: float, fault: Callable[[], object]) -> None:
    seconds = outage(site.lan.enter, ADDRESS, PORT, fault)
    print(f"{name}: {seconds:.2f} s without a response")
    check(seconds < limit, f"that is more than {limit} s")


def stays(site: Site, name: str, box: Host, event: Callable[[], object]) -> None:
    measure(site, name, PLANNED_SECONDS, event)
    check(holders(site.boxes, ADDRESS) == [box], f"the address has left {box.name}")


def moves(site: Site, name: str, limit: float, fault: Callable[[Host], object], undo: Callable[[Host], object]) -> None:
    """The address leaves its holder after the fault, and does not return after the repair."""
    old = holder(site.boxes, ADDRESS)
    measure(site, name, limit, lambda: fault(old))
    new = holder([box for box in site.boxes if box is not old], ADDRESS, 0)
    if name not in ("power cut", "split LAN"):
        check(not holders([old], ADDRESS), f"{old.name} has kept the address")
    stays(site, "  its repair", new, lambda: undo(old))


def boot(box: Host) -> None:
    box.power_off()
    box.power_on()
    box.start_node()


def renumber(box: Host) -> None:
    box.run("ip", "address", "delete", f"{box.address}/24", "dev", "eth0")
    box.address = box.lan.address(int(box.address.rpartition(".")[2]) + 20)
    box.run("ip", "address", "add", f"{box.address}/24", "dev", "eth0")
    box.run("ip", "route", "replace", "default", "via", ROUTER_ADDRESS)


def shows(site: Site, text: str, *flags: str) -> None:
    token = site.cluster.context()["token"]
    command = ["env", f"SHOAL_TOKEN={token}", str(site.cluster.binary), "site", "status", site.name, *flags]
    until(f"the status shows '{text}'", lambda: text in site.run(*command), 60)


def has_condition(site: Site) -> bool:
    status = site.run("sh", "-c", '"$0" status -o json || :', site.cluster.binary)
    return any(it["condition"] == "floating_address_failed" for it in json.loads(status)["problems"])


def connected(site: Site) -> None:
    shoal = site.cluster.shoal
    for address, problem in [
        ("198.51.100.7", "not a host address in the subnet"),
        (ROUTER_ADDRESS, "02:00:00:00:01:00 uses it"),
    ]:
        shoal("site", "set", site.name, "--floating-address", address)
        shows(site, problem)
        check(has_condition(site) and not holders(site.boxes, address), f"{address} was accepted")
    shoal("site", "set", site.name, "--floating-address", FORMER_ADDRESS)
    holder(site.boxes, FORMER_ADDRESS)
    shoal("site", "set", site.name, "--floating-address", ADDRESS)
    serves(site)
    until("the former address is gone", lambda: not holders(site.boxes, FORMER_ADDRESS))
    until("the condition has cleared", lambda: not has_condition(site))
    until("the service is listed at the address", lambda: f"{ADDRESS}:{PORT}" in shoal("status"))
    box = holder(site.boxes, ADDRESS)
    stays(site, "agent restart", box, box.restart_node)
    moves(site, "drain", PLANNED_SECONDS, lambda it: shoal("drain", it.name), lambda it: shoal("undrain", it.name))
    moves(site, "shutdown", PLANNED_SECONDS, lambda it: it.stop_node(signal.SIGPWR), boot)
    shows(site, f"{ADDRESS} on {holder(site.boxes, ADDRESS).name}")
    until("every box has an instance", lambda: "No problems" in shoal("status"))


def dark(site: Site) -> None:
    def link(change: str) -> Callable[[Host], object]:
        return lambda box: site.lan.ip(f"link set {box.name} {change}")

    def send(how: signal.Signals) -> Callable[[Host], object]:
        return lambda box: box.signal_node(how)

    site.cut()
    moves(site, "power cut", FAILOVER_SECONDS, Host.power_off, boot)
    moves(site, "killed agent", FAILOVER_SECONDS, lambda it: it.stop_node(signal.SIGKILL), Host.start_node)
    moves(site, "hung agent", FAILOVER_SECONDS, send(signal.SIGSTOP), send(signal.SIGCONT))
    moves(site, "pulled cable", FAILOVER_SECONDS, link("down"), link("up"))
    moves(site, "split LAN", FAILOVER_SECONDS, link("nomaster"), link("master lan"))
    box = holder(site.boxes, ADDRESS)
    for asked in site.boxes:
        shows(site, f"{ADDRESS} on {box.name}", "--addr", f"https://{asked.address}:5050")
    measure(site, "new DHCP address", FAILOVER_SECONDS, lambda: renumber(box))
    check(f"to={box.address}" in box.log.read_text(), "the node has not followed its interface")
    check(f"to={ADDRESS}" not in box.log.read_text(), "the node has moved to the floating address")
    for box in site.boxes:
        box.power_off()
    began = time.monotonic()
    boot(site.boxes[0])
    serves(site)
    print(f"one box alone serves {time.monotonic() - began:.1f} s after its boot")


def main() -> None:
    isolate()
    with (
        tempfile.TemporaryDirectory() as directory,
        Cluster(Path(sys.argv[1]), Path(directory), agents=0, master_roles="master") as cluster,
        Site(cluster, 1) as site,
        Truth(cluster) as truth,
    ):
        site.watch(truth, "/till")
        try:
            site.join()
            cluster.shoal("ingress", "enable")
            deploy(cluster, f'site = "{site.name}"')
            connected(site)
            dark(site)
        except Exception:
            for box in site.boxes:
                print(f"--- {box.name}", *box.log.read_text().splitlines()[-15:], sep="\n")
            raise


if __name__ == "__main__":
    main()
