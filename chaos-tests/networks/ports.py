"""The addresses of published ports, fixed host ports, and the grants of a team's token.

Usage: ports.py SHOAL. Needs root.
"""

import shutil
import socket
import sys
from pathlib import Path

import echo
from hosts import Cluster, isolate
from tasks import ask, expect, service
from testbed import check, spawn, step, until, workspace

SECOND_ADDRESS = "192.0.2.201"


def apply(cluster: Cluster, name: str, port: str, *flags: str, status: int = 0) -> str:
    """Returns the notes or the error."""
    keys = f'project = "shop"\nnetwork = "bridge"\nports.echo = {{ container = {echo.PORT}, {port} }}'
    file = cluster.directory / "ports.toml"
    file.write_text(service(cluster, name, cluster.hosts[0].address, keys))
    done = cluster.attempt("apply", *flags, file)
    expect(min(done.returncode, 1), status, f"the status after {done.stdout}{done.stderr}")
    return done.stderr


def await_answer(address: str, port: int, name: str) -> None:
    until(f"{name} answers on {address}:{port}", lambda: ask(socket.socket(), address, port) == name, 90)


def loopback(cluster: Cluster) -> None:
    host = cluster.hosts[0]

    def local(port: int) -> str:
        client = f"import socket; print(socket.create_connection(('127.0.0.1', {port})).recv(64).decode())"
        return host.run("python3", "-c", client).strip()

    step("a project's port answers on loopback, and not on the second address")
    check("publish_extra_address" in apply(cluster, "web", "publish = 8080"), "apply prints no hint")
    await_answer(host.address, 8080, "web-0")
    expect(local(8080), "web-0", "loopback")
    expect(ask(socket.socket(), SECOND_ADDRESS, 8080), "refused", "the second address")

    step("a program keeps its port on loopback")
    program = "import socket\nown = socket.create_server(('127.0.0.1', 8081))\nwhile True: own.accept()[0].send(b'host')"
    spawn(host.command("python3", "-c", program), host.log.with_suffix(".program.log"), host.environment)
    until("the program listens", lambda: local(8081) == "host")
    apply(cluster, "blog", "publish = 8081")
    await_answer(host.address, 8081, "blog-0")
    expect(local(8081), "host", "loopback")
    check(not any(it["taken"] for it in cluster.get("published")["ports"]), "a port counts as failed")


def host_ports(cluster: Cluster) -> None:
    step("a host port works outside the dynamic range, for one task at a time")
    check("every address" in apply(cluster, "mail", "host = 25"), "apply does not name the addresses")
    await_answer(SECOND_ADDRESS, 25, "mail-0")
    apply(cluster, "rival", "host = 25")
    until("the second service waits", lambda: "host port 25 is in use" in cluster.attempt("why", "shop/rival").stdout)
    for port, why in (("host = 5051", "Shoal itself"), ("host = 8080", "publishes it"), ("publish = 25", "as a host port")):
        check(why in apply(cluster, "refused", port, status=1), f"`{port}` is refused for another reason")

    step("a host port never takes the traffic of a program on the host")
    host = cluster.hosts[0]
    program = "import socket\nown = socket.create_server(('', 22))\nwhile True: own.accept()[0].send(b'sshd')"
    spawn(host.command("python3", "-c", program), host.log.with_suffix(".sshd.log"), host.environment)
    await_answer(host.address, 22, "sshd")
    apply(cluster, "git", "host = 22")
    until("the task fails", lambda: "port 22" in cluster.attempt("status", "shop/git").stdout)
    expect(ask(socket.socket(), host.address, 22), "sshd", "the host's port")

    step("a team uses only the host ports of its grant")
    token = cluster.directory / "token"
    token.touch(0o600)
    token.write_text(cluster.shoal("token", "create", "ci", "--role=deployer", "--prefix=/shop", "--publish-ports=8500-8599"))
    team = f"--token-file={token}"
    check("8500 to 8599" in apply(cluster, "team", "host = 8600", team, status=1), "the refusal does not name the grant")
    for number in (8500, 31500):
        apply(cluster, f"team{number}", f"host = {number}", team)
    await_answer(cluster.hosts[0].address, 8500, "team8500-0")


def main() -> None:
    isolate()
    with workspace("ports") as directory, Cluster(Path(sys.argv[1]), directory, agents=0) as cluster:
        Path(shutil.copy(echo.__file__, directory)).chmod(0o644)
        cluster.hosts[0].run("ip", "address", "add", f"{SECOND_ADDRESS}/32", "dev", "lo")
        loopback(cluster)
        host_ports(cluster)
        check("publish_extra_address" in cluster.attempt("ingress", "enable").stderr, "the ingress prints no hint")
        print("passed")


if __name__ == "__main__":
    main()
