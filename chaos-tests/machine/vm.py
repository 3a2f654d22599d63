"""A QEMU machine, controlled through QEMU's guest agent. Its network reaches neither the host nor anything beyond."""

import base64
import json
import os
import shutil
import signal
import socket
import subprocess
import tempfile
import time
from collections.abc import Mapping
from dataclasses import dataclass
from pathlib import Path
from typing import Any

from testbed import CheckError, check, until

QEMU = "qemu-system-x86_64"
HERE = Path(__file__).parent
# An unoptimized binary on an emulated CPU is slow.
TIMEOUT_SECONDS = 400
# With `norandmaps`, the emulator translates a program once instead of at every start.
# Without `tsc=reliable`, every reading of the clock is a system call to an emulated HPET.
KERNEL_OPTIONS = (
    "root=/dev/nvme0n1 rootwait console=ttyS0 quiet net.ifnames=0 no_timer_check tsc=reliable "
    "norandmaps mitigations=off cryptomgr.notests modprobe.blacklist=kvm_amd,ata_piix,ata_generic,powernow_k8"
)


def has_kvm() -> bool:
    """Some cloud machines have /dev/kvm without hardware virtualization. A stock kernel does not boot there."""
    flags = Path("/proc/cpuinfo").read_text().split()
    return os.access("/dev/kvm", os.W_OK) and ("vmx" in flags or "svm" in flags)


def format_disk(disk: Path, size: str, *options: str) -> None:
    disk.unlink(missing_ok=True)
    subprocess.run(["mke2fs", "-q", "-t", "ext4", *options, disk, size], check=True, stdout=subprocess.DEVNULL)


@dataclass
class Machine:
    image: Path
    directory: Path
    # The guest finds these files by name in /payload, next to those of ./guest.
    packages: Mapping[str, Path]
    _agent: socket.socket | None = None

    def pid(self) -> int | None:
        try:
            pid = int((self.directory / "pid").read_text())
            return pid if f"{self.directory}/pid" in Path(f"/proc/{pid}/cmdline").read_text() else None
        except OSError:
            return None

    def create(self, **payload_files: Path) -> None:
        """Replaces the machine with a new one, and boots it."""
        self.cut_power()
        subprocess.run(["cp", "--sparse=always", self.image / "disk", self.directory / "root"], check=True)
        format_disk(self.directory / "data", "64M")
        with tempfile.TemporaryDirectory() as payload:
            shutil.copytree(HERE / "guest", payload, dirs_exist_ok=True)
            for name, package in {**self.packages, **payload_files}.items():
                shutil.copy(package, Path(payload, name))
            format_disk(self.directory / "payload", "2G", "-d", payload)
        self.boot()

    def boot(self) -> None:
        if self.pid():
            return
        command = [
            QEMU, "-nodefaults", "-no-reboot", "-display", "none", "-m", "2G",
            "-accel", "kvm" if has_kvm() else "tcg", "-smp", "2",
            # Without AES instructions, TLS carries about 200 kB/s.
            "-cpu", "qemu64,+aes,+pclmulqdq,+ssse3,+sse4.1,+sse4.2",
            "-daemonize", "-pidfile", f"{self.directory}/pid", "-serial", "file:console",
            "-kernel", f"{self.image}/kernel",
            "-append", KERNEL_OPTIONS,
            "-drive", "file=root,format=raw,cache=unsafe,if=none,id=root", "-device", "nvme,drive=root,serial=root",
            "-drive", "file=data,format=raw,cache=unsafe,if=virtio",
            "-drive", "file=payload,format=raw,readonly=on,if=virtio",
            "-nic", "user,model=virtio-net-pci,restrict=on,ipv6=off",
            "-device", "virtio-rng-pci", "-device", "virtio-serial",
            "-chardev", f"socket,id=agent,path={self.directory}/agent,server=on,wait=off",
            "-device", "virtserialport,chardev=agent,name=org.qemu.guest_agent.0",
        ]  # fmt: skip
        subprocess.run(command, cwd=self.directory, stdin=subprocess.DEVNULL, check=True)
        self.wait("the machine has booted", "systemctl is-active multi-user.target")

    def reboot(self) -> None:
        self._call("guest-exec", {"path": "/bin/systemctl", "arg": ["reboot"]})
        self._wait_for_exit()
        self.boot()

    def cut_power(self) -> None:
        """Loses whatever the guest's kernel has not written to its disks."""
        if pid := self.pid():
            os.kill(pid, signal.SIGKILL)
        self._wait_for_exit()

    def run(self, script: str, seconds: int = TIMEOUT_SECONDS) -> str:
        """Runs a bash script as root until its first error, and returns its output."""
        arguments = ["-euo", "pipefail", "-c", script]
        environment = ["HOME=/root", "PATH=/usr/sbin:/usr/bin"]
        process = self._call(
            "guest-exec", {"path": "/bin/bash", "arg": arguments, "env": environment, "capture-output": True}
        )
        start = time.monotonic()
        while not (status := self._call("guest-exec-status", process))["exited"]:
            elapsed = time.monotonic() - start
            check(elapsed < seconds, f"`{script}` timed out")
            time.sleep(min(0.1 + elapsed / 4, 1))
        out, err = (base64.b64decode(status.get(f"{name}-data", "")).decode(errors="replace") for name in ["out", "err"])
        check(status.get("exitcode") == 0, f"`{script}` exited with {status.get('exitcode', 'a signal')}: {out}{err}")
        return out.strip()

    def expect(self, what: str, script: str, expected: str) -> None:
        output = self.run(script)
        check(output == expected, f"{what}: `{script}` printed {output!r}, expected {expected!r}")
        print(f"ok {what}")

    def wait(self, what: str, script: str) -> None:
        """Repeats a script until it succeeds. The pauses leave the CPU to the guest's other work."""
        until(what, lambda: [self.run(f"trap '[ $? = 0 ] || sleep 2' EXIT; {script}")], TIMEOUT_SECONDS)
        print(f"ok {what}")

    def _wait_for_exit(self) -> None:
        self._agent = None
        # The command line vanishes before the process releases its locks on the disks.
        until("the machine is off", lambda: not self.pid() and not self._is_listening(), TIMEOUT_SECONDS)

    def _is_listening(self) -> bool:
        return f" {self.directory}/agent\n" in Path("/proc/net/unix").read_text()

    def _call(self, command: str, arguments: object) -> Any:
        request = {"execute": command, "arguments": arguments, "id": time.time_ns()}
        try:
            if not self._agent:
                self._agent = socket.socket(socket.AF_UNIX)
                self._agent.settimeout(TIMEOUT_SECONDS)
                self._agent.connect(f"{self.directory}/agent")
            self._agent.sendall(json.dumps(request).encode() + b"\n")
            with self._agent.makefile() as lines:
                for reply in map(json.loads, lines):
                    if reply.get("id") == request["id"]:
                        check("return" in reply, f"{command} failed: {reply}")
                        return reply["return"]
            raise ConnectionResetError("the machine is off")
        except OSError as error:
            self._agent = None
            raise CheckError(f"the guest agent does not answer: {error}") from error
