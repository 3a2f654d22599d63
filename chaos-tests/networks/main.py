"""Private networks across hosts: host1 is the master, host2 and host3 are agents, and the LAN has a small MTU."""

import argparse
import contextlib
import functools
import os
import shutil
import signal
import socket
import tempfile
import threading
import time
from pathlib import Path

import echo
from hosts import LAN_ADDRESS, Cluster, Host, child_of, isolate, run
from neighbours import broken_neighbour, broken_neighbour_in_site, unreachable_update
from tasks import PATIENCE_SECONDS, Task, apply, ask, check_echo, exchange, expect, service
from testbed import CheckError, check, spawn, until
from truth import Truth

LAN_MTU = 1300
RANGE = "10.72.0.0/13"
SHOP = 'private_network = "default"\n'
RESTARTS = 'restart.offline = "restart"\n'
PUBLISHED, HOST_PORT, GOSSIP_PORT = 8000, 31500, 7946
WEB, DB, OTHER = Task("web-0"), Task("db-0"), Task("other-0")


def serve_names() -> None:
    """The LAN's name server, which knows only `outside.test`."""
    server = socket.socket(type=socket.SOCK_DGRAM)
    server.bind((LAN_ADDRESS, 53))
    while True:
        query, client = server.recvfrom(512)
        question = query[12 : query.index(0, 12) + 5]
        is_known = question.startswith(b"\7outside\4test\0")
        count = int(is_known and question.endswith(b"\0\1\0\1"))
        header = bytes([0x81, 0x80 if is_known else 0x83, 0, 1, 0, count, 0, 0, 0, 0])
        record = b"\xc0\x0c\0\1\0\1\0\0\0\0\0\4" + socket.inet_aton(LAN_ADDRESS)
        server.sendto(query[:2] + header + question + record * count, client)


def deploy(cluster: Cluster) -> None:
    _, first, second = (host.address for host in cluster.hosts)
    db = 'private_network = { name = "default", aliases = ["postgres"] }\n' + RESTARTS
    db += f"ports.sql = {{ container = {echo.PORT}, publish = {PUBLISHED}, host = {HOST_PORT} }}\n"
    apply(
        cluster,
        service(cluster, "web", first, SHOP + RESTARTS),
        service(cluster, "db", second, db),
        service(cluster, "pool", ".*", SHOP + "instances = 0"),
        service(cluster, "other", first, 'private_network = { name = "other", internal = true }'),
    )
    for task, name in [(WEB, "web"), (WEB, "db"), (DB, "web"), (OTHER, "other")]:
        task.wait_for(name, f"{name}-0")


def in_router(host: Host, *command: str) -> str:
    (router,) = (name for name in host.run("ls", "/run/netns").split() if name.startswith("shoal-router-"))
    return host.run("ip", "netns", "exec", router, *command)


def status(cluster: Cluster) -> str:
    try:
        return cluster.shoal("status")
    except CheckError as error:
        return str(error)


def names(_: Cluster) -> None:
    for name, answer in [("postgres", "db-0"), ("db-0", "db-0"), ("outside.test", "lan"), ("pool", "refused")]:
        expect(WEB.ask(name), answer, name)
    expect(WEB.resolve("tasks.db"), [DB.address()], "all instances")
    hostname = DB.run("--uts", "uname", "-n").strip()
    expect(WEB.resolve(hostname), [DB.address()], "the hostname of a task on another host")
    with WEB.open(socket.SOCK_DGRAM) as flow:
        flow.connect(("127.0.0.11", 53))
        query = b"\0\7\1\0\0\1\0\0\0\0\0\0\2db\0\0\1\0\1"
        response = until("Docker's resolver address answers", lambda: exchange(flow, query), PATIENCE_SECONDS)
        expect([socket.inet_ntoa(response[-4:])], WEB.resolve("db"), "db at Docker's resolver address")


def large_packets(_: Cluster) -> None:
    check_echo(WEB.connect("db"))
    check_echo(WEB.connect("outside.test"))
    flow, payload = WEB.connect("db", socket.SOCK_DGRAM), os.urandom(5000)
    until("a fragmented datagram returns", lambda: exchange(flow, payload) == b"db-0" + payload, PATIENCE_SECONDS)


def doctor(cluster: Cluster) -> None:
    host, peer = cluster.agents
    script = f"{cluster.binary} doctor --config {host.directory}/shoal.toml | grep tunnel || true"
    found = host.run("sh", "-c", script)
    check(f"packets of {LAN_MTU - 80} bytes reach {peer.name} (" in found, found)
    rule = "type filter hook input priority 0; udp dport 7948 meta length > 1100 drop;"
    peer.run("nft", f"table ip lossy {{ chain input {{ {rule} }}; }}")
    found = host.run("sh", "-c", script)
    peer.run("nft", "delete table ip lossy")
    check(f"wrong: tunnel {peer.name}: packets of 1000 bytes reach" in found, found)


def leads_to_db(address: str, port: int) -> bool:
    return ask(socket.socket(), address, port) == "db-0"


def ports(cluster: Cluster) -> None:
    first, second = (host.address for host in cluster.agents)
    for place in [(first, PUBLISHED), (second, PUBLISHED), (second, HOST_PORT)]:
        until(f"{place} leads to db", functools.partial(leads_to_db, *place), PATIENCE_SECONDS)
        expect(ask(DB.open(), *place), "db-0", f"{place} from db itself")


def other_networks(cluster: Cluster) -> None:
    for address in [WEB.address(), DB.address(), *WEB.resolve("db"), LAN_ADDRESS, cluster.agents[0].address]:
        expect(ask(OTHER.open(), address), "refused", f"{address} from an internal network")
    for task in (WEB, DB):
        expect(ask(task.open(), OTHER.address()), "refused", f"another network from {task.name}")
    expect(OTHER.run("sh", "-c", "getent ahosts db outside.test || true"), "", "names of other networks")


def outsiders(cluster: Cluster) -> None:
    """The LAN, the host and its bridge stay outside, even with a route to the router and no firewall on the host."""
    host = cluster.agents[0]
    apply(cluster, service(cluster, "bridged", host.address, 'network = "bridge"'))
    uplink = in_router(host, "ip", "-4", "-brief", "address", "show", "uplink").split()[2].split("/")[0]
    run("ip", "route", "add", RANGE, "via", host.address)
    host.run("ip", "route", "add", RANGE, "via", uplink)
    until("the status shows the clash", lambda: "overlaps" in status(cluster))
    host.stop_node()
    host.run("nft", "flush", "ruleset")
    for address in [WEB.address(), *WEB.resolve("db")]:
        for outsider in (socket.socket(), Task("bridged-0").open()):
            expect(ask(outsider, address, seconds=0.5), "silent", f"{address} from outside")
    other_networks(cluster)
    expect(WEB.ask("db"), "db-0", "db after a firewall reload")
    host.run("ip", "route", "delete", RANGE)
    run("ip", "route", "delete", RANGE)
    host.start_node()
    WEB.wait_for("outside.test", "lan")
    cluster.shoal("stop", "shop/bridged")


def forged_source(_: Cluster) -> None:
    with WEB.open(socket.SOCK_DGRAM) as receiver, OTHER.open(socket.SOCK_DGRAM) as forger:
        receiver.bind((WEB.address(), 0))
        forger.setsockopt(socket.SOL_IP, socket.IP_TRANSPARENT, 1)
        forger.bind((DB.address(), 0))
        forger.sendto(b"forged", receiver.getsockname())
        DB.open(socket.SOCK_DGRAM).sendto(b"real", receiver.getsockname())
        expect(receiver.recv(64), b"real", "the first datagram")


def instances(cluster: Cluster) -> None:
    """A virtual address is stable and balanced, a UDP flow follows the instances, and no address is reused."""
    virtual, flow, seen = WEB.resolve("pool"), WEB.connect("pool", socket.SOCK_DGRAM), set()
    for _ in range(2):
        cluster.shoal("scale", "shop/pool", "2")
        until("both instances answer", lambda: {WEB.ask("pool") for _ in range(4)} == {"pool-0", "pool-1"})
        until("the flow reaches an instance", lambda: exchange(flow), PATIENCE_SECONDS)
        seen.update(WEB.resolve("tasks.pool"))
        cluster.shoal("scale", "shop/pool", "0")
        until("the instances have stopped", lambda: "pool" not in cluster.shoal("tasks"))
        WEB.wait_for("pool", "refused")
    expect((WEB.resolve("pool"), len(seen)), (virtual, 4), "the virtual address and the number of task addresses")


def pods_and_jobs(cluster: Cluster) -> None:
    """Their first connection succeeds."""
    host = cluster.agents[0].address
    client = f"""/usr/bin/python3 -Sc "import socket; print(socket.create_connection(('db', {echo.PORT})).recv(9))" """
    sidecar = f"sidecars.client.command = '''{client}; exec sleep 1000'''"
    job = f"[job.migrate]\ncommand = '''{client}'''\nprivate_network = 'shop/default'\nretries = 0\n"
    apply(cluster, service(cluster, "pod", host, SHOP + sidecar), job + f"constraints = ['hostname == {host}']")
    cluster.shoal("job", "run", "migrate")
    DB.wait_for("pod", "pod-0")
    until("the job has reached db", lambda: "db-0" in cluster.shoal("logs", "migrate"), PATIENCE_SECONDS)
    until("the sidecar has too", lambda: "db-0" in cluster.shoal("logs", "shop/pod", "-c", "client"), PATIENCE_SECONDS)
    cluster.shoal("stop", "shop/pod")
    cluster.shoal("job", "remove", "migrate")


def repairs(cluster: Cluster) -> None:
    link = "task" + WEB.address().split(".")[3]
    for damage in ["nft flush ruleset", f"ip link delete {link}", "ip route flush dev tunnel", "ip link delete tunnel"]:
        in_router(cluster.agents[0], *damage.split())
        WEB.wait_for("db", "db-0")
    other_networks(cluster)


def deleted_bridge(cluster: Cluster) -> None:
    """Another device takes the bridge's name while the agent is stopped."""
    host = cluster.agents[0]
    host.stop_node()
    host.run("sh", "-ec", "ip link delete shoal0; ip link add shoal0 type bridge")
    host.start_node()
    until("the status shows the failed repair", lambda: "has taken shoal0" in status(cluster))
    host.run("ip", "link", "delete", "shoal0")
    WEB.wait_for("outside.test", "lan")
    until("the problem is gone", lambda: "has taken shoal0" not in status(cluster))


def hand_over(host: Host, flow: socket.socket) -> None:
    """Replaces a host's data plane. Each datagram is sent once, so a lost one fails the step."""
    directory = host.run("pgrep", "-naf", f"dataplane .*{host.directory}").split(" dataplane ")[1].split()[0]
    log = host.log.with_suffix(".dataplane")
    log.touch()
    before, rounds = log.read_text().count("attached to"), 0
    successor = spawn(host.command(host.binary, "dataplane", directory), log, host.environment)
    while rounds < 10:
        check(successor.poll() is None, f"the successor has exited: {log.read_text()}")
        for _ in range(20):
            flow.send(b"sale")
            time.sleep(0.001)
        for _ in range(20):
            expect(flow.recv(64), b"db-0sale", "an echo during a handover")
        rounds += log.read_text().count("attached to") > before


def handovers(cluster: Cluster) -> None:
    connection, flow = WEB.connect("db"), WEB.connect("db", socket.SOCK_DGRAM)
    for host in cluster.agents * 5:
        hand_over(host, flow)
        check_echo(connection)


def data_plane_crash(cluster: Cluster) -> None:
    host, connection = cluster.agents[0], WEB.connect("db")
    host.run("kill", "-KILL", host.run("pgrep", "-f", f"dataplane .*{host.directory}").strip())
    check_echo(connection)
    WEB.wait_for("db", "db-0")


def restarts(cluster: Cluster) -> None:
    """Connections and names survive without any node, and after the agents have returned without a master."""
    ports(cluster)
    connections = [WEB.connect("db"), WEB.connect("outside.test")]
    connections.append(socket.create_connection((cluster.agents[0].address, PUBLISHED), PATIENCE_SECONDS))

    def verify() -> None:
        for connection in connections:
            check_echo(connection)
        names(cluster)

    for host in cluster.hosts:
        host.stop_node(signal.SIGKILL)
    verify()
    for hosts in (cluster.agents, cluster.masters):
        for host in hosts:
            host.start_node()
        # The agent resets the connections of a missing task within 8 seconds.
        for _ in range(10):
            verify()
            time.sleep(1)


def check_reset(connection: socket.socket) -> None:
    with contextlib.suppress(ConnectionResetError, ConnectionAbortedError):
        check_echo(connection)
        raise CheckError("the connection still works")


def reboot(cluster: Cluster) -> None:
    """Without a master, a task returns at its address after a crash and after a power cut."""
    master, _, host = cluster.hosts
    master.stop_node()
    os.kill(DB.pid(), signal.SIGKILL)
    WEB.wait_for("db", "db-0")
    connection = WEB.connect("db")
    host.power_off()
    host.power_on()
    host.start_node()
    WEB.wait_for("db", "db-0")
    check_reset(connection)
    master.start_node()
    until("the agents are back", lambda: cluster.shoal("agents").count(" connected") == 2)


def port_in_use(cluster: Cluster) -> None:
    """Another program's port is reported. The node's own gossip port is avoided, so that the node can restart."""
    host = cluster.agents[1]

    def restart(port: int) -> None:
        starts = host.log.read_text().count("session with a master is open")
        host.environment["SHOAL_WIREGUARD_PORT"] = str(port)
        host.restart_node()
        until("the agent is back", lambda: host.log.read_text().count("session with a master is open") > starts, 60)

    holder = spawn(host.command("python3", cluster.directory / "echo.py", "holder"), host.log)
    until("the port is taken", lambda: ask(socket.socket(), host.address) == "holder")
    restart(echo.PORT)
    until("the status names the port", lambda: f"port {echo.PORT}" in status(cluster), 60)
    os.kill(child_of(holder), signal.SIGKILL)
    for _ in range(2):
        restart(GOSSIP_PORT)
        WEB.wait_for("db", "db-0")


def eviction(cluster: Cluster) -> None:
    """The evicted host keeps its tasks, key and tunnel, because its agent is not there to stop them."""
    host, connection = cluster.agents[1], WEB.connect("db")
    host.stop_node(signal.SIGKILL)
    DB.wait_for("web", "web-0")
    cluster.shoal("cluster", "evict", "--yes", host.name)
    DB.wait_for("web", "silent")
    WEB.wait_for("db", "refused")
    check_reset(connection)


def dark_site(cluster: Cluster) -> None:
    """`shoal dev` runs the three agents of a site on one host. A name follows a takeover while the site is dark."""
    host, api, data = cluster.masters[0], "127.0.0.1:6050", cluster.directory / "dev"
    log, file = cluster.directory / "dev.log", cluster.directory / "site.toml"
    command = host.command(cluster.binary, "dev", "--sites", "1", "--http", api, "--data", data)
    dev = spawn(command, log, host.environment)
    until("the site runs", lambda: "\nsite site-1" in log.read_text())
    keys = SHOP + 'site = "site-1"\n'
    file.write_text(
        service(cluster, "till", "127.0.1.1", keys)
        + service(cluster, "stock", "127.0.1.[23]", keys + 'standby = 1\ntakeover_after = "15s"')
    )
    shoal = functools.partial(host.run, cluster.binary, "--addr", api)
    shoal("apply", "--wait", file)
    till = Task("till-0")
    till.wait_for("stock", "stock-0")
    until("the standby is idle", lambda: "1/1 idle" in shoal("site", "status", "site-1"))
    (virtual,) = till.resolve("stock")
    agent = Path(f"/proc/{Task('stock-0').pid()}/cwd").readlink().relative_to(data).parts[0]
    shoal("dev", "cut", "site-1", "--data", data)
    shoal("dev", "kill", agent, "--data", data)
    until("the standby answers", lambda: ask(till.open(), virtual, seconds=1).startswith("stock"), 90)
    os.kill(child_of(dev), signal.SIGTERM)
    dev.wait(PATIENCE_SECONDS)
    expect(leftovers(host), "", "leftovers of shoal dev")


def leftovers(host: Host) -> str:
    # If the agent has turned forwarding on, the table that restricts it must stay as long as that setting.
    tables = "nft list tables | grep -v shoal_forwarding"
    return host.run("sh", "-c", f"ls /run/netns; {tables}; ip -o link | grep shoal; pgrep -af ' [d]ataplane'; true")


def clean_up(cluster: Cluster) -> None:
    host = cluster.agents[0]
    for name in ("web", "db", "pool", "other"):
        cluster.shoal("stop", f"shop/{name}")
    until("nothing is left", lambda: not leftovers(host))


STEPS = [names, large_packets, ports, other_networks, forged_source, outsiders, instances, pods_and_jobs, deleted_bridge]
STEPS += [broken_neighbour, broken_neighbour_in_site, unreachable_update]
STEPS += [doctor, repairs, data_plane_crash, handovers, restarts, reboot, port_in_use, eviction, dark_site, clean_up]


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--only", action="append", choices=[step.__name__ for step in STEPS])
    parser.add_argument("--keep", type=Path, help="a new directory for the hosts' data and logs")
    options = parser.parse_args()
    check(os.geteuid() == 0, "the test needs root")
    isolate()
    with (
        tempfile.TemporaryDirectory() as scratch,
        Cluster(options.shoal, options.keep or Path(scratch), master_roles="master", mtu=LAN_MTU) as cluster,
        Truth(cluster) as truth,
    ):
        Path(shutil.copy(echo.__file__, cluster.directory)).chmod(0o644)
        threading.Thread(target=serve_names, daemon=True).start()
        threading.Thread(target=echo.serve, args=(b"lan",), daemon=True).start()
        try:
            for step in [deploy, *(step for step in STEPS if not options.only or step.__name__ in options.only)]:
                began = time.monotonic()
                # The last steps remove the client's service permanently.
                if step in (eviction, dark_site, clean_up) and truth.witnesses:
                    truth.repaired()
                    truth.witnesses.clear()
                step(cluster)
                if step is deploy:
                    truth.client(lambda: WEB.ask("db") == "db-0", "/shop/db", "/shop/web", "host2", "host3")
                print(f"ok {step.__name__} ({time.monotonic() - began:.1f} s)")
        except Exception:
            print(status(cluster), run("tail", "-n", "20", *(host.log for host in cluster.hosts)))
            raise


if __name__ == "__main__":
    main()
