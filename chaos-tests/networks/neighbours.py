"""Failed connections between neighbours. The test opens and closes a second port inside the server's task."""

import functools
import json
import os
import signal
import socket
from collections.abc import Callable

from hosts import Cluster, child_of
from tasks import PATIENCE_SECONDS, Task, apply, service
from testbed import CheckError, check, spawn, until
from truth import LIMIT_SECONDS

PORT, UNUSED_PORT = 7100, 7101
NETWORK = 'private_network = "default"\n'


def listen(task: Task, address: str = "") -> socket.socket:
    listener = task.open()
    listener.setsockopt(socket.SOL_SOCKET, socket.SO_REUSEADDR, 1)
    listener.bind((address, PORT))
    listener.listen()
    return listener


def connects(client: Task, name: str, port: int) -> bool:
    with client.open() as connection:
        return connection.connect_ex((client.resolve(name)[0], port)) == 0


def breaks_and_recovers(client: Task, server: Task, name: str, status: Callable[[], str]) -> None:
    """The client also keeps trying a port that never has a listener, which is no problem."""

    def messages() -> str:
        connects(client, name, UNUSED_PORT)
        connects(client, name, PORT)
        found = [it for it in json.loads(status())["problems"] if it["condition"] == "service_unreachable"]
        check(all(it["object"] == f"/shop/{name}" for it in found), str(found))
        return "".join(it["message"] for it in found)

    with listen(server):
        until("the port accepts", lambda: connects(client, name, PORT), PATIENCE_SECONDS)
    with listen(server, "127.0.0.1"):
        message = until("status names the port", messages, LIMIT_SECONDS, 1)
        check(f":{PORT}: the program listens only on loopback" in message, message)
    with listen(server):
        until("the problem ends", lambda: not messages(), LIMIT_SECONDS, 1)


def broken_neighbour(cluster: Cluster) -> None:
    breaks_and_recovers(Task("web-0"), Task("db-0"), "db", lambda: cluster.attempt("status", "-o", "json").stdout)


def broken_neighbour_in_site(cluster: Cluster) -> None:
    host, api, log = cluster.masters[0], "127.0.0.1:6051", cluster.directory / "neighbours.log"
    command = host.command(cluster.binary, "dev", "--sites", "1", "--http", api, "--data", log.with_suffix(""))
    dev = spawn(command, log, host.environment)
    until("the site runs", lambda: "\nsite site-1" in log.read_text())
    file, keys = log.with_suffix(".toml"), NETWORK + 'site = "site-1"\n'
    file.write_text(service(cluster, "scale", "127.0.1.1", keys) + service(cluster, "prices", "127.0.1.2", keys))
    host.run(cluster.binary, "--addr", api, "apply", "--wait", file)
    client = Task("scale-0")
    client.wait_for("prices", "prices-0")
    status = functools.partial(host.run, "sh", "-c", f"{cluster.binary} --addr {api} status -o json || true")
    breaks_and_recovers(client, Task("prices-0"), "prices", status)
    os.kill(child_of(dev), signal.SIGTERM)
    dev.wait(PATIENCE_SECONDS)


def unreachable_update(cluster: Cluster) -> None:
    """Each new instance lacks the port. That fails an update only if the port worked, is declared and is checked."""

    def update(version: int, expose: int, policy: str = "") -> None:
        keys = f'expose = [{expose}]\nenv.VERSION = "{version}"\nupdate = {{ watch = "1s"{policy} }}\n'
        keys += 'health = { command = "true", grace = "1s", interval = "1s" }\nshutdown_delay = "0s"'
        definition = service(cluster, "api", cluster.agents[1].address, NETWORK + keys)
        apply(cluster, definition.replace(', "unique hostname"', ""))

    update(1, PORT)
    with listen(Task("api-0")):
        failure = ""
        try:
            update(2, PORT)
        except CheckError as error:
            failure = str(error)
        check("is unreachable" in failure and f":{PORT} (connection refused)" in failure, f"unexpected: {failure}")
        until("the old instance serves", lambda: connects(Task("web-0"), "api", PORT), PATIENCE_SECONDS)
        until("the rollback has ended", lambda: cluster.shoal("tasks").count("api") == 1, PATIENCE_SECONDS)
        update(3, UNUSED_PORT)
    with listen(Task("api-0")):
        update(4, PORT, ", auto_rollback = false")
    cluster.shoal("stop", "shop/api")
