"""Tests a package in a virtual machine with Debian's kernel, systemd and cgroups v2."""

import argparse
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from pathlib import Path

import netem
import nfs
import steps
import story
from testbed import CheckError
from vm import HERE, QEMU, Machine

# Each of these needs the cluster of `install`, and leaves it running.
ON_CLUSTER = [steps.restart, steps.watchdog, steps.cgroups, steps.dns, steps.reboot, steps.power, netem.delay,
              netem.loopback, steps.reinstall, steps.purge, steps.rpm]  # fmt: skip
STEPS = {step.__name__: step for step in [steps.install, *ON_CLUSTER, steps.upgrade, nfs.nfs, steps.wireguard, story.story]}

DIAGNOSTICS = """
set +e; exec 2>&1; set -x
journalctl --no-pager --no-hostname --lines 40 --unit 'shoal*'
systemctl --failed; ps -N --ppid 2 -o pid,stat,cgroup:60,args; dmesg | tail; tail -n 5 /run/probe/*
timeout 30 shoal status; timeout 30 shoal tasks --all | tail -n 20; true
"""


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(
        prog="chaos-tests/machine/run",
        description=__doc__,
        epilog="steps:\n" + "\n".join(f"  {name:10} {step.__doc__}" for name, step in STEPS.items()),
        formatter_class=argparse.RawDescriptionHelpFormatter,
    )
    parser.add_argument("deb", type=Path, help="the package to test")
    parser.add_argument("steps", nargs="*", help="default: all")
    parser.add_argument("--old", type=Path, metavar="DEB", help="the package to upgrade from (default: the same one)")
    parser.add_argument("--rpm", type=Path, help="the same build as an .rpm")
    parser.add_argument("--tunnels", type=Path, metavar="PROGRAM", help="the test program `tunnels` of shoal-wireguard")
    parser.add_argument("--image", type=Path, required=True, help=argparse.SUPPRESS)
    parser.add_argument(
        "--keep", type=Path, metavar="DIR", help="use the machine in DIR, and leave it running; its pid is in DIR/pid"
    )
    parser.add_argument("--shell", metavar="SCRIPT", help="with --keep, run this in the machine instead of any step")
    options = parser.parse_intermixed_args()
    if unknown := set(options.steps) - set(STEPS):
        parser.error(f"unknown step {min(unknown)}; choose from {', '.join(STEPS)}")
    if options.shell and not options.keep:
        parser.error("--shell needs --keep")
    if not shutil.which(QEMU):
        parser.error(f"{QEMU} is not installed; on Debian, install qemu-system-x86")
    return options


def passes(machine: Machine, name: str) -> bool:
    try:
        if STEPS[name] in ON_CLUSTER:
            machine.boot()
            steps.wait_for_services(machine)
        STEPS[name](machine)
        return True
    except CheckError as error:
        print(f"FAIL {name}: {error}")
    try:
        print(machine.run(DIAGNOSTICS))
    except CheckError:
        print((machine.directory / "console").read_text(errors="replace")[-4000:])
        machine.cut_power()
    return False


def run(machine: Machine, names: list[str]) -> bool:
    if STEPS[names[0]] in ON_CLUSTER and not (machine.directory / "root").exists():
        names = ["install", *names]
    summary, failed = [], []
    for name in names:
        if "install" in failed and STEPS[name] in ON_CLUSTER:
            continue
        print(f"-- {name}")
        start = time.monotonic()
        if not passes(machine, name):
            failed.append(name)
        summary.append(f"{name:10} {time.monotonic() - start:4.0f} s  {'FAILED' if name in failed else 'ok'}")
    print("", *summary, sep="\n")
    return not failed


def main() -> int:
    options = parse()
    signal.signal(signal.SIGTERM, lambda *_: sys.exit(143))
    subprocess.run([HERE / "image", options.image], check=True)
    packages = {"new.deb": options.deb, "old.deb": options.old or options.deb, "new.rpm": options.rpm}
    packages["tunnels"] = options.tunnels
    directory = (options.keep or Path(tempfile.mkdtemp(prefix="shoal-machine-"))).resolve()
    directory.mkdir(parents=True, exist_ok=True)
    machine = Machine(options.image, directory, {name: path for name, path in packages.items() if path})
    try:
        if options.shell:
            print(machine.run(options.shell))
            return 0
        return 0 if run(machine, options.steps or list(STEPS)) else 1
    finally:
        if not options.keep:
            machine.cut_power()
            shutil.rmtree(directory)


if __name__ == "__main__":
    sys.exit(main())
