"""Four commands on a laptop take three machines that have only sshd to a Compose project behind HTTPS."""

import contextlib
import json
import os
import pty
import shutil
import subprocess
import sys
import threading
import time
from collections.abc import Iterator
from pathlib import Path

import shop
import windows
from hosts import Lan, isolate, run
from machines import PASSWORD, Laptop, host
from registry import Registry
from testbed import check, step, until, workspace

SECRETS = [b"shoal_join_", b"shoal_api_", PASSWORD.encode()]


@contextlib.contextmanager
def watching_processes() -> Iterator[None]:
    """Fails if a process of any machine has a secret among its arguments."""
    seen: set[bytes] = set()
    done = threading.Event()

    def watch() -> None:
        while not done.wait(0.05):
            for path in Path("/proc").glob("[0-9]*/cmdline"):
                with contextlib.suppress(OSError):
                    seen.add(path.read_bytes())

    threading.Thread(target=watch, daemon=True).start()
    yield
    done.set()
    check(any(it.startswith(b"shoal\0cluster\0join\0-o") for it in set(seen)), "the watcher has missed the remote command")
    leaks = [it for it in set(seen) if any(secret in it for secret in SECRETS)]
    check(not leaks, f"a secret was in a process list: {leaks}")


def four_commands(laptop: Laptop, release: Path) -> None:
    commands: list[list[str | Path]] = [
        ["cluster", "init", "--ssh", "admin@host1", "--release", release],
        ["cluster", "join", "--ssh", "admin@host2,root@host3", "--roles", "master,agent", "--release", release],
        ["ingress", "enable"],
        ["apply", "--wait", "compose.yaml"],
    ]
    began = time.monotonic()
    for command in commands:
        print(laptop.shoal(*command), end="")
        step(f"shoal {command[0]} {command[1]} has ended after {time.monotonic() - began:.1f} s")
    for number in 11, 12, 13:
        shop.await_pages(Lan().address(number), laptop.shoal("ingress", "ca"), {"x86_64 first"})
    step(f"every host serves the page after {time.monotonic() - began:.1f} s")
    until("all masters vote", lambda: sum(it["voter"] for it in json.loads(laptop.shoal("quorum", "list", "--json"))["masters"]) == 3)

    step("the recovery key is on the laptop, and repeating the commands changes nothing")
    (key,) = laptop.directory.glob(".config/shoal/contexts/*.recovery.key")
    check(key.read_text().strip() == laptop.ssh("host1", "cat /etc/shoal/recovery.key"), "the recovery keys differ")
    check(key.stat().st_mode & 0o077 == 0, "others can read the recovery key")
    pids = [laptop.ssh(f"host{it}", "systemctl show -p MainPID shoal") for it in (1, 2, 3)]
    check("".join(laptop.shoal(*it) for it in commands[:2]).count("is already set up") == 3, "a machine was set up again")
    check(pids == [laptop.ssh(f"host{it}", "systemctl show -p MainPID shoal") for it in (1, 2, 3)], "a node has restarted")
    tokens = json.loads(laptop.shoal("cluster", "token", "list", "--json"))["tokens"]
    check(len(tokens) == 2, f"only the two tokens of init should remain: {tokens}")


def with_password(laptop: Laptop, password: str, *arguments: str | Path) -> tuple[int, str]:
    """Runs a command on a terminal, and answers its question."""
    near, far = pty.openpty()
    command = subprocess.Popen(["shoal", *arguments], env=laptop.environment, stdin=far, stdout=far, stderr=far)
    os.close(far)
    output = b""
    with contextlib.suppress(OSError):
        while piece := os.read(near, 4096):
            output += piece
            if output.endswith(b"careful@host4: "):
                os.write(near, f"{password}\r".encode())
    os.close(near)
    return command.wait(), output.decode()


def obstacles(laptop: Laptop, release: Path) -> None:
    step("an unknown host key, a missing release, an altered package and a wrong password install nothing")
    join = ["cluster", "join", "--site", "annex", "--ssh"]
    known = laptop.directory / "known_hosts"
    keys = known.read_text()
    known.write_text("")
    check("Host key verification failed" in laptop.shoal(*join, "admin@host4", "--release", release, status=1), "no host key check")
    known.write_text(keys)
    check("pass --release" in laptop.shoal(*join, "admin@host4", status=1), "no remedy")
    altered = shutil.copytree(release, laptop.directory / "altered", copy_function=os.symlink)
    package = next(altered.glob("*_amd64.deb"))
    package.unlink()
    package.write_text("altered")
    check("signed checksum" in laptop.shoal(*join, "admin@host4", "--release", altered, status=1), "the package was accepted")
    check("not a terminal" in laptop.shoal(*join, "careful@host4", "--release", release, status=1), "no remedy")
    check(with_password(laptop, "wrong", *join, "careful@host4", "--release", release)[0] == 1, "the wrong password was accepted")
    laptop.ssh("host4", "! command -v shoal && ! ls -d /var/tmp/shoal.* /etc/shoal")

    step("one machine that fails does not stop another, and sudo gets its password")
    status, output = with_password(laptop, PASSWORD, *join, "admin@192.0.2.99,careful@host4", "--release", release)
    check(status == 1 and "host4 (agent) has joined" in output and "192.0.2.99 did not join" in output, output)
    check(PASSWORD not in output, "the terminal shows the password")
    check(laptop.ssh("host4", "grep ^site /etc/shoal/shoal.toml") == 'site = "annex"', "host4 is in no site")


def tarball(laptop: Laptop, release: Path, root: Path) -> None:
    step("the script installs the tarball from a web server, and goes on to join")
    server = subprocess.Popen(["busybox", "httpd", "-f", "-p", f"{Lan().gateway}:8000", "-h", release])
    (root / "usr/bin/wget").symlink_to("busybox")
    (root / "token").write_text(laptop.shoal("cluster", "token", "create"))
    url = f"http://{Lan().gateway}:8000"
    line = f"wget -qO- {url}/install.sh | sh -s -- --from {url} {{}} join --token-file /token"
    check("has joined" in laptop.ssh("host5", line.format("--tar")), "host5 has not joined")
    check("already installed as /usr/local/bin/shoal" in laptop.ssh("host5", line.format("")), "a package would shadow the tarball")
    server.kill()
    shop.await_pages(Lan().address(15), laptop.shoal("ingress", "ca"), {"x86_64 first"})


def main(release: Path, image: Path) -> None:
    isolate()
    Lan().create()
    with workspace("laptop") as directory, contextlib.ExitStack() as machines:
        laptop, registry = Laptop(release, directory), Registry(directory)
        reference = registry.push("busybox", {"amd64": Path(run("which", "busybox").strip())})
        shop.write(laptop.directory, reference)
        for number in 1, 2, 3:
            machines.enter_context(host(laptop, image, registry, number))
        with watching_processes():
            four_commands(laptop, release)
            machines.enter_context(host(laptop, image, registry, 4))
            obstacles(laptop, release)
        tarball(laptop, release, machines.enter_context(host(laptop, image, registry, 5)))
        if archive := next(release.glob("*-windows-x86_64.zip"), None):
            windows.use_client(laptop, archive, reference)
        else:
            print("SKIP the Windows client: the release has none")
    step("passed")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
