"""A laptop, and machines on its LAN that run only systemd and sshd."""

import contextlib
import os
import shutil
import signal
import subprocess
from collections.abc import Iterator
from pathlib import Path

from hosts import Lan, child_of, run
from registry import Registry
from testbed import check, spawn, until

BOOT = Path(__file__).parent / "../packages/boot"
PASSWORD = "correct horse"


class Laptop:
    """Has the client-only binary of a release, and its own configuration of ssh, which accepts only known host keys."""

    def __init__(self, release: Path, directory: Path) -> None:
        self.directory = directory / "laptop"
        (self.directory / "bin").mkdir(parents=True)
        run("sh", release / "install.sh", "--client", "--prefix", self.directory)
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", self.directory / "id")
        self.config = self.directory / "ssh_config"
        self.config.write_text(
            f"IdentityFile {self.directory}/id\nUserKnownHostsFile {self.directory}/known_hosts\n"
            "StrictHostKeyChecking yes\nBatchMode yes\nKexAlgorithms curve25519-sha256\n"
        )
        # ssh finds its configuration through the user database, and not through HOME.
        (self.directory / "bin/ssh").write_text(f'#!/bin/sh\nexec {shutil.which("ssh")} -F {self.config} "$@"\n')
        (self.directory / "bin/ssh").chmod(0o755)
        self.environment = {"HOME": str(self.directory), "PATH": f"{self.directory}/bin:/usr/bin:/bin"}

    def attempt(self, *command: str | Path) -> subprocess.CompletedProcess[str]:
        return subprocess.run(
            command, env=self.environment, cwd=self.directory, stdin=subprocess.DEVNULL, capture_output=True, text=True, timeout=1800
        )

    def shoal(self, *arguments: str | Path, status: int = 0) -> str:
        done = self.attempt("shoal", *arguments)
        check(done.returncode == status, f"shoal {arguments} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr * bool(status)

    def ssh(self, host: str, script: str) -> str:
        done = self.attempt("ssh", f"root@{host}", script)
        check(done.returncode == 0, f"{host}: {script}: {done.stdout}{done.stderr}")
        return done.stdout.strip()

    def admit(self, root: Path, name: str, address: str, registry: Registry) -> None:
        """Prepares the file system of a machine. The registry's certificate stands in for the public CAs."""
        (root / "etc/hostname").write_text(f"{name}\n")
        (root / "etc/resolv.conf").write_text("")
        (root / "etc/ssl/certs").mkdir(parents=True, exist_ok=True)
        shutil.copy(registry.certificate, root / "etc/ssl/certs/ca-certificates.crt")
        key = root / "etc/ssh/ssh_host_ed25519_key"
        run("ssh-keygen", "-q", "-t", "ed25519", "-N", "", "-f", key)
        shutil.copy(self.directory / "id.pub", root / "etc/ssh/authorized")
        with (root / "etc/ssh/sshd_config").open("a") as file:
            file.write("AuthorizedKeysFile /etc/ssh/authorized\n")
        with self.config.open("a") as file:
            file.write(f"Host {name}\n  HostName {address}\n")
        with (self.directory / "known_hosts").open("a") as file:
            file.write(f"{address} {key.with_suffix('.pub').read_text()}")


@contextlib.contextmanager
def host(laptop: Laptop, image: Path, registry: Registry, number: int) -> Iterator[Path]:
    """`hostN` in namespaces, without cgroup controllers. `admin` may use sudo, and `careful` needs `PASSWORD` for it."""
    name, lan = f"host{number}", Lan()
    root, address = laptop.directory.with_name(name), lan.address(10 + number)
    run("cp", "-a", image / "root", root)
    laptop.admit(root, name, address, registry)
    (root / "etc/sudoers.d/users").write_text("admin ALL=(ALL) NOPASSWD: ALL\ncareful ALL=(ALL) ALL\n")
    run("chroot", root, "useradd", "admin")
    # The password must not be an argument: the test watches every process for it.
    hashed = subprocess.check_output(["openssl", "passwd", "-6", "-stdin"], input=PASSWORD, text=True)
    run("chroot", root, "useradd", "--password", hashed.strip(), "careful")
    unified = run("findmnt", "--noheadings", "--first-only", "--types", "cgroup2", "--output", "TARGET").strip()
    cgroup = Path(unified, f"{laptop.directory.parent.name}-{name}")
    cgroup.mkdir()
    machine = spawn([BOOT, root, cgroup], root.with_suffix(".log"))
    init = child_of(machine)
    try:
        enter = ["nsenter", "--target", str(init), "--all", "sh", "-ec"]
        until(f"{name} is up", lambda: run(*enter, "systemctl is-active ssh"))
        lan.ip(f"link add {name} up master lan type veth peer name eth0 netns {init}")
        run(*enter, f"ip address add {address}/24 dev eth0; ip link set eth0 up; ip route add default via {lan.gateway}")
        # These settings belong to the machine's own network namespace.
        run(*enter, "mount --bind /proc/sys/net /proc/sys/net; mount -o remount,bind,rw /proc/sys/net")
        run(*enter, "mkdir /dev/net; mknod /dev/net/tun c 10 200")
        yield root
    finally:
        os.kill(init, signal.SIGKILL)
        machine.wait()
        subprocess.run(["find", cgroup, "-depth", "-type", "d", "-delete"], check=False)


@contextlib.contextmanager
def guest(laptop: Laptop, image: Path, registry: Registry, name: str, address: str) -> Iterator[None]:
    """An emulated Cortex-A76, the CPU of a Raspberry Pi 5. Its only network is the LAN."""
    root, lan = laptop.directory.with_name(name), Lan()
    run("cp", "-a", image / "root", root)
    laptop.admit(root, name, address, registry)
    run("mke2fs", "-q", "-t", "ext4", "-d", root, root.with_suffix(".disk"), "8G")
    shutil.rmtree(root)
    lan.ip(f"tuntap add dev {name} mode tap")
    lan.ip(f"link set dev {name} up master lan")
    command = [
        "qemu-system-aarch64", "-M", "virt", "-cpu", "cortex-a76", "-smp", "2", "-m", "3G", "-nodefaults", "-display", "none",
        "-serial", "stdio", "-kernel", f"{image}/kernel", "-initrd", f"{image}/initrd",
        # With `norandmaps`, the emulator translates a program once, and not at every start.
        "-append", f"quiet norandmaps mitigations=off cryptomgr.notests net.ifnames=0 address={address} gateway={lan.gateway}",
        "-drive", f"file={root}.disk,format=raw,cache=unsafe,if=virtio", "-device", "virtio-rng-pci",
        "-netdev", f"tap,id=lan,ifname={name},script=no,downscript=no", "-device", "virtio-net-pci,netdev=lan,romfile=",
    ]  # fmt: skip
    machine = spawn(command, root.with_suffix(".log"))
    try:
        until(f"{name} has booted", lambda: laptop.ssh(name, "systemctl is-active multi-user.target"), 600, 3)
        yield
    finally:
        machine.kill()
        machine.wait()
