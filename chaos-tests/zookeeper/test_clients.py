"""Runs Curator, the C client, zkCli and pymesos, before and after the leader is killed."""

import os
import subprocess
from pathlib import Path

import pytest
from servers import JARS, JAVA_FLAGS, SHOAL, Servers, word
from testbed import until

HERE = Path(__file__).parent


def check_across_failovers(servers: Servers, *command: str | Path) -> None:
    """The program echoes each line after it has made its checks."""
    with subprocess.Popen(command, stdin=subprocess.PIPE, stdout=subprocess.PIPE, text=True) as client:

        def check(line: str) -> None:
            assert client.stdin and client.stdout
            print(line, file=client.stdin, flush=True)
            assert client.stdout.readline().strip() == line

        try:
            check("start")
            for _ in range(2):
                host = servers.addresses[servers.leader()].split(":")[0]
                with servers.leader_killed():
                    check(host)
            check("end")
        finally:
            client.kill()


def test_curator_recipes(servers: Servers) -> None:
    names = ["curator-client", "curator-framework", "curator-recipes", "guava"]
    jars = ":".join([JARS, *(f"/usr/share/java/{name}.jar" for name in names)])
    check_across_failovers(servers, "java", *JAVA_FLAGS, "-cp", jars, HERE / "Recipes.java", servers.hosts)


def test_c_client(servers: Servers) -> None:
    program = servers.directory / "client"
    subprocess.run(["cc", "-Wall", "-Werror", "-o", program, HERE / "client.c", "-lzookeeper_mt"], check=True)
    check_across_failovers(servers, program, servers.hosts)


def test_zkcli(servers: Servers) -> None:
    def cli(*commands: str) -> list[str]:
        command = ["/usr/share/zookeeper/bin/zkCli.sh", "-server", servers.hosts]
        environment = os.environ | {"CLIENT_JVMFLAGS": " ".join(JAVA_FLAGS)}
        script = "\n".join([*commands, "quit\n"])
        done = subprocess.run(command, input=script, env=environment, capture_output=True, text=True)
        return (done.stdout + done.stderr).splitlines()

    assert "Created /cli/n0000000000" in cli("create /cli one", "create -s /cli/n", "set /cli two")
    with servers.leader_killed():
        # zkCli does not retry a command.
        until("two servers", lambda: sum("Mode: " in word(it, "srvr") for it in servers.addresses) == 2)
        lines = cli("sync /cli", "get -s /cli", "ls /cli", "deleteall /cli", "get /cli")
    assert {"two", "dataVersion = 1", "[n0000000000]", "Node does not exist: /cli"} <= set(lines), lines


@pytest.mark.skipif(not SHOAL, reason="needs Shoal: ZooKeeper has no Mesos master")
def test_pymesos_finds_a_master(servers: Servers) -> None:
    python = Path(os.environ["TEST_TARGET"], "pymesos/bin/python")
    check_across_failovers(servers, python, HERE / "mesos_client.py", f"zk://{servers.hosts}/mesos")
