"""The last release upgrades itself on a host that it shares with Docker and ufw. The application is in guest/story."""

import subprocess
from pathlib import Path

from steps import INSTALL, UNIT_STATE
from testbed import check
from vm import Machine

HOST, ALLOWED, DENIED = "10.0.2.15", "198.51.100.2", "198.51.100.3"
FROM_LAN = "nsenter --net=/run/netns/lan"
GET = "busybox timeout 300 busybox wget -qO-"
SHOP, DOCKER = (f"{FROM_LAN} {GET} {HOST}:{port}/cgi-bin/api" for port in (8080, 8081))
DATABASE = "pgrep -ox redis-server"
PROCESSES = f"{DATABASE}; pgrep -ox web; pgrep -ox dockerd; pgrep -ox sshd"
NODE = "systemctl show -P MainPID shoal"
CONFIRMED = "/var/lib/shoal/upgrade/shoal"
# An emulated CPU encrypts, hashes and verifies the whole binary.
UPGRADE_SECONDS = 1800


def sign_releases(deb: Path, directory: Path) -> dict[str, Path]:
    """Signs the package's binary as `release`, and a copy with another digest as `patch`. Returns the guest's files."""
    script = """
        dpkg-deb --fsys-tarfile "$0" | tar -xO ./usr/bin/shoal >release
        { cat release; echo; } >patch
        chmod +x release patch
        minisign -G -f -W -p minisign.pub -s minisign.key
        minisign -S -s minisign.key -t "$(./release --version)" -m release patch"""
    subprocess.run(["bash", "-eo", "pipefail", "-c", script, deb.resolve()], cwd=directory, check=True, stdout=subprocess.DEVNULL)
    return {name: directory / name for name in ["release", "release.minisig", "patch", "patch.minisig", "minisign.pub"]}


def has_package_0_3(vm: Machine) -> bool:
    """That release has neither Docker's rules nor a `shoal backup` for later levels."""
    return vm.run("dpkg-query --show shoal").split()[1].startswith("0.3.")


def expect_orders(vm: Machine) -> None:
    before = vm.run("wc -l </data/acknowledged")
    vm.wait("the shop takes orders", f"[ $(wc -l </data/acknowledged) -gt {before} ]")
    acknowledged = set(vm.run("cat /data/acknowledged").split())
    lost = acknowledged - set(vm.run(f"{SHOP}/list?orders").split())
    check(not lost, f"{len(lost)} of {len(acknowledged)} acknowledged orders are lost")
    print(f"ok all {len(acknowledged)} acknowledged orders are stored")


def expect_neighbors(vm: Machine) -> None:
    vm.wait("Docker's container answers and reaches the LAN", f"{DOCKER}/call?{ALLOWED} | grep -x lan")
    vm.expect("sshd accepts a login", f"{FROM_LAN} ssh -o BatchMode=yes -o StrictHostKeyChecking=accept-new {HOST} id -un", "root")


def expect_shared_host(vm: Machine) -> None:
    expect_orders(vm)
    expect_neighbors(vm)
    vm.wait("the shop reaches the LAN", f"{SHOP}/call?{ALLOWED} | grep -x lan")
    vm.expect("the host reaches the address that ufw denies to containers", f"{GET} {DENIED}", "lan")
    vm.expect("ufw's denial wins", f"{SHOP}/call?{DENIED}", "unreachable")
    if has_package_0_3(vm):
        vm.expect("the upgrade opens no new listener", "ss -Hltn src 127.0.0.1:8080", "")


def adopt_docker_rules(vm: Machine) -> None:
    vm.run(f"{CONFIRMED} apply --docker-rules --wait --timeout 360 /payload/story/compose.yaml")
    vm.wait("the shop answers on loopback", f"{GET} 127.0.0.1:8080 | grep -x shop")
    expect_orders(vm)


def deploy(vm: Machine) -> None:
    vm.run("/payload/story/prepare")
    expect_neighbors(vm)
    print(vm.run("dpkg --install /payload/old.deb >&2; shoal --version"))
    vm.run("shoal cluster init --bind eth0 --upgrade-key $(tail -n 1 /payload/minisign.pub)")
    vm.wait("a key is stored", "shoal kv put /motto kept")
    vm.wait("the agent has registered", "shoal agents | grep -w connected")
    vm.run("shoal apply --wait --timeout 360 /payload/story/compose.yaml; systemctl start client")
    expect_orders(vm)


def apply(vm: Machine, name: str) -> None:
    vm.run(f"shoal upgrade apply --wait --health-timeout 6m /payload/{name}", UPGRADE_SECONDS)
    vm.wait(f"the node runs the {name}", f"test /proc/$({NODE})/exe -ef {CONFIRMED}; cmp {CONFIRMED} /payload/{name}")


def finalize_and_back_up(vm: Machine) -> None:
    # The old package's command line cannot print the new release's advice.
    vm.wait("the upgrade is finalized", f"cd /srv; {CONFIRMED} upgrade finalize 2>&1 | tee finalized")
    if has_package_0_3(vm):
        advice = vm.run("cat /srv/finalized")
        check("package on machine" in advice and f" {CONFIRMED} " in advice, f"finalize omits the box or its binary: {advice}")
    vm.run(f"{CONFIRMED} backup /srv/backup; {CONFIRMED} inspect /srv/backup")
    # A restore is refused where it can reach the running cluster.
    restore = f"{CONFIRMED} cluster restore /srv/backup --recovery-key /etc/shoal/recovery.key --dir /srv/restored --bind 127.0.0.1"
    vm.run(f"unshare --net sh -c 'ip link set lo up; {restore}'")
    print("ok the binary that finalize names takes a backup and restores it")


def leak(vm: Machine) -> None:
    vm.expect("the database fills its cache", f"{SHOP}/cache?1050", "OK")
    share = float(vm.run(f"ps -o %mem= $({DATABASE})"))
    check(share > 50, f"the leak could outgrow the database, which has only {share} % of the memory")
    survivors = f"{NODE}; {PROCESSES}"
    before = vm.run(survivors)
    vm.run("touch /run/probe/leak")
    vm.wait("the leaking service has restarted", "test -e /run/probe/restarted")
    vm.expect("the node and the larger database survive", survivors, before)
    vm.expect("the keeper acts before the kernel stalls the host", "dmesg | grep 'Out of memory' || true", "")
    vm.wait("the service's status names the cause", "shoal status shop/reports -o json | grep 'ran out of memory'")
    expect_orders(vm)
    expect_neighbors(vm)


def reboot(vm: Machine) -> None:
    before = vm.run(f"{SHOP}/list?events").split()
    vm.reboot()
    expect_shared_host(vm)
    vm.run(f"test /proc/$({NODE})/exe -ef {CONFIRMED}")
    vm.expect("the web server starts after its database", "find /run/probe -name started-early", "")
    vm.expect("it has stopped before its database", f"{SHOP}/list?events", "\n".join([*before, "closed", "opened"]))
    vm.wait("the key is kept", "shoal kv get /motto | grep -x kept")


def replace_package(vm: Machine) -> None:
    vm.run(INSTALL)
    vm.wait("the new package takes a backup", "shoal backup /srv/second-backup")
    # Only after another upgrade does the confirmed binary differ from the package's.
    apply(vm, "patch")
    command = vm.run("sleep 600 2>/dev/null | shoal secret set /unfinished &>/dev/null & echo $!")
    vm.wait("a command runs the confirmed binary", f"test /proc/{command}/exe -ef {CONFIRMED}; kill {command}")
    expect_orders(vm)


def purge(vm: Machine) -> None:
    message = vm.run("dpkg --purge shoal")
    for part in ["remain in /etc/shoal and /var/lib/shoal", "links and firewall rules (shoal*) remain", "A reboot removes them"]:
        check(part in message, f"the purge does not say `{part}`: {message}")
    vm.expect("the purge says what remains, and stops the node", UNIT_STATE, "inactive")
    expect_neighbors(vm)


def story(vm: Machine) -> None:
    """Beside Docker and ufw, the old package loses no write through `upgrade apply`, a memory leak and a reboot."""
    if vm.packages["old.deb"] == vm.packages["new.deb"]:
        print("SKIP the story: pass --old")
        return
    vm.create(**sign_releases(vm.packages["new.deb"], vm.directory))
    deploy(vm)
    processes = vm.run(PROCESSES)
    apply(vm, "release")
    finalize_and_back_up(vm)
    expect_shared_host(vm)
    leak(vm)
    vm.expect("the shop, Docker and sshd keep their pids", PROCESSES, processes)
    reboot(vm)
    adopt_docker_rules(vm)
    processes = vm.run(PROCESSES)
    replace_package(vm)
    purge(vm)
    vm.expect("the shop, Docker and sshd keep their pids", PROCESSES, processes)
