"""The events in the life of a machine. The services are in guest/workloads.toml."""

from collections.abc import Iterator
from contextlib import contextmanager

from testbed import check
from vm import Machine

KEEPER = "pgrep -of '^[^ ]+ keeper'"
TASKS = "pgrep -ofx '/bin/sh /bin/app app'; for n in 1 2 3; do pgrep -fx \"sleep 8640$n\"; done"
SCOPE = "shoal-tasks.scope"
UNIT_STATE = "systemctl show -P ActiveState,UnitFileState shoal | xargs"
INSTALL = "dpkg --install /payload/new.deb"


def show(vm: Machine, name: str) -> str:
    return vm.run(f"systemctl show -P {name} shoal")


def wait_for_services(vm: Machine) -> None:
    healthy = "shoal services | grep -cE '^/(app|saver|small) +1/1 ' | grep -x 3"
    vm.wait("the services run", f"test -s /run/probe/app; {TASKS}; {healthy}")


def expect_whole_files(vm: Machine, name: str) -> None:
    vm.wait(f"{name} has started", f"test -s /run/probe/{name}")
    vm.expect(f"{name} has its image, fetched file, template and secret", f"sort -u /run/probe/{name}", "whole")


@contextmanager
def tasks_survive(vm: Machine) -> Iterator[None]:
    before = vm.run(f"{KEEPER}; {TASKS}")
    yield
    vm.wait("a new task runs as the package's user", "shoal run -- id -un | grep -x shoal-task")
    wait_for_services(vm)
    vm.expect("the keeper and the tasks keep their pids", f"{KEEPER}; {TASKS}", before)


def create_cluster(vm: Machine) -> None:
    vm.run("/payload/prepare; /lib/systemd/systemd-networkd-wait-online; shoal cluster init --bind eth0")
    vm.wait("the secret is stored", "printf swordfish | shoal secret set /password")
    vm.run("shoal apply --wait --timeout 300 /payload/workloads.toml; sync")
    wait_for_services(vm)
    expect_whole_files(vm, "app")


def install(vm: Machine) -> None:
    """Installs the package on a new machine, creates a secure cluster and deploys the services."""
    vm.create()
    print(vm.run("uname -srm; systemctl --version | sed 1!d; systemd-detect-virt"))
    vm.run(INSTALL)
    vm.expect("the unconfigured node does not start", UNIT_STATE, "inactive disabled")
    expect_kernel_features(vm)
    create_cluster(vm)
    vm.expect("the node starts at boot", UNIT_STATE, "active enabled")


def expect_kernel_features(vm: Machine) -> None:
    vm.expect("overlayfs is not loaded", "sed -n /overlay/p /proc/filesystems", "")
    for user in ["nobody", "root"]:
        # Other findings decide the exit code.
        report = vm.run(f"setpriv --reuid {user} shoal doctor --data /tmp/doctor-{user} || true")
        kernel = [line for line in report.splitlines() if line.split()[1:2] == ["kernel"]]
        check("overlayfs" in str(kernel) and all(line.startswith("ok") for line in kernel), f"as {user}:\n{report}")
    print("ok `shoal doctor` finds every kernel feature")


def restart(vm: Machine) -> None:
    """Tasks survive a restart of the unit."""
    with tasks_survive(vm):
        vm.run("systemctl restart shoal")


def watchdog(vm: Machine) -> None:
    """The node reports readiness and feeds the watchdog, which replaces a frozen node."""
    check(show(vm, "Type") == "notify", "the unit does not wait for readiness")
    vm.run("grep ^WatchdogSec= /usr/lib/systemd/system/shoal.service")
    drop_in = "/run/systemd/system/shoal.service.d"
    reload = "systemctl daemon-reload; systemctl restart shoal"
    with tasks_survive(vm):
        try:
            vm.run(f"mkdir -p {drop_in}; printf '[Service]\\nWatchdogSec=30\\n' >{drop_in}/watchdog.conf")
            vm.expect("a started unit listens", f"{reload}; ss -Hltn sport 5050 | cut -c -6 | uniq", "LISTEN")
            node = show(vm, "MainPID")
            for _ in range(2):
                fed = show(vm, "WatchdogTimestampMonotonic")
                vm.wait("the watchdog is fed", f"[ $(systemctl show -P WatchdogTimestampMonotonic shoal) -gt {fed} ]")
            vm.run(f"kill -STOP {node}")
            vm.wait("systemd replaces the frozen node", f"test ! -e /proc/{node}; systemctl is-active shoal")
            vm.run("journalctl --boot --unit shoal --grep 'Watchdog timeout'")
        finally:
            vm.run(f"rm -r {drop_in}; {reload}")


def expect_delegation(vm: Machine) -> None:
    vm.expect("the scope is delegated", f"systemctl show -P Delegate {SCOPE}", "yes")
    vm.expect("the keeper is in the scope", f"cat /proc/$({KEEPER})/cgroup", f"0::/{SCOPE}/keeper")


def cgroups(vm: Machine) -> None:
    """Tasks are in a delegated subtree, see their own limits, and survive an `exec` that exceeds them."""
    with tasks_survive(vm):
        vm.run("systemctl daemon-reload")
        expect_delegation(vm)
        parents = f"for pid in $({TASKS}); do cut -d / -f 2,3 /proc/$pid/cgroup; done | uniq"
        vm.expect("the tasks are in the scope", parents, f"{SCOPE}/shoal")
        for task, mib in [("small", 64), ("app", 64), ("app -c side", 32)]:
            vm.expect(f"{task} sees its limit", f"shoal exec {task} -- cat /sys/fs/cgroup/memory.max", str(mib << 20))
        for task in ["small", "app"]:
            hog = f"shoal exec {task} -- dd if=/dev/zero of=/dev/null bs=300M count=1 || echo $?"
            vm.expect(f"an exec in {task} runs out of memory", hog, "137")


def dns(vm: Machine) -> None:
    """Tasks on the bridge resolve names after systemd-resolved has rewritten its files."""
    with tasks_survive(vm):
        for domain in ["one.test", "two.test"]:
            vm.run(f"resolvectl domain eth0 {domain}")
            vm.wait(f"resolv.conf has {domain}", f"grep {domain} /etc/resolv.conf")
            for task in ["saver", "small"]:
                lookup = f"shoal exec {task} -- busybox nslookup -type=a db.test. | grep -oF 192.0.2.7"
                vm.expect(f"{task} resolves a name", lookup, "192.0.2.7")


def reboot(vm: Machine) -> None:
    """A reboot stops tasks gracefully. Services return, and an interrupted job has failed."""
    vm.run("rm -f /data/stops; shoal job run interrupted; shoal exec app -- sh -c 'echo kept >/volume/unsynced'")
    vm.wait("the job runs", "test -e /run/probe/job")
    vm.reboot()
    vm.expect("pre_stop and the SIGTERM handler wrote to the data disk", "xargs </data/stops", "pre_stop saved")
    wait_for_services(vm)
    expect_whole_files(vm, "app")
    vm.expect("the volume is kept", "shoal exec app -- cat /volume/unsynced", "kept")
    outcomes = "shoal job history interrupted | grep -owE 'succeeded|failed' | sort -u"
    vm.wait("the job's run has ended", outcomes)
    vm.expect("the interrupted run has failed", outcomes, "failed")
    vm.run("test ! -e /run/probe/job")


def power(vm: Machine) -> None:
    """Five power cuts under writes lose nothing that was acknowledged, and damage no file of a task."""
    for cut in range(1, 6):
        name = vm.run("cat /proc/sys/kernel/random/boot_id")
        vm.run(f"shoal apply --force --var round={cut} /payload/fresh.toml")
        expect_whole_files(vm, f"fresh{cut}")
        vm.run(f"""
            echo {name} >/run/probe/app.write
            for n in $(seq 10000); do
              if shoal kv put /{name}/$n $n; then echo $n >>/run/probe/kv.acknowledged; fi
            done &>/dev/null &""")
        vm.wait("both writers run", "for log in kv volume; do [ $(wc -l </run/probe/$log.acknowledged) -ge 5 ]; done")
        lines, *keys = vm.run("cd /run/probe; tail -n 1 volume.acknowledged; cat kv.acknowledged").split()
        vm.cut_power()
        vm.boot()
        wait_for_services(vm)
        expect_whole_files(vm, "app")
        expect_whole_files(vm, f"fresh{cut}")
        vm.run(f"shoal exec app -- head -n {lines} /volume/{name} | cmp - <(seq {lines})")
        stored = vm.run(f"shoal kv list /{name}").split()
        lost = [key for key in keys if f"/{name}/{key}" not in stored]
        check(not lost, f"acknowledged keys are lost: {lost}; the store has {stored}")
        vm.expect("the last key has its value", f"shoal kv get /{name}/{keys[-1]}", keys[-1])
        print(f"ok power cut {cut}: {len(keys)} keys and {lines} synced lines survive")
    vm.run("shoal stop --force fresh")


def remove_and_install(vm: Machine, remove: str, add: str) -> None:
    vm.expect("removal stops the node", f"{remove} >&2; {UNIT_STATE}", "inactive")
    vm.expect("reinstalling enables and starts it", f"{add} >&2; {UNIT_STATE}", "active enabled")
    vm.run(f"systemctl disable shoal; {remove}; {add}")
    vm.expect("a disabled unit stays disabled", UNIT_STATE, "inactive disabled")


@contextmanager
def package_changes(vm: Machine) -> Iterator[None]:
    with tasks_survive(vm):
        try:
            yield
        finally:
            vm.run(f"[ -e /usr/bin/shoal ] || {INSTALL}; systemctl enable --now shoal")


def reinstall(vm: Machine) -> None:
    """Reinstalling a removed package restores the state of its unit."""
    with package_changes(vm):
        remove_and_install(vm, "dpkg --remove shoal", INSTALL)


def purge(vm: Machine) -> None:
    """A purge removes the unit, and keeps keys, data and tasks."""
    checksums = "find /etc/shoal /var/lib/shoal/tls/*key* -type f | sort | xargs sha256sum"
    before = vm.run(checksums)
    with package_changes(vm):
        vm.expect("a purge stops the node", f"dpkg --purge shoal >&2; {UNIT_STATE}", "inactive")
        vm.expect("no unit remains", "find /etc/systemd /usr/lib/systemd -name 'shoal*'", "")
        vm.expect("the keys remain", checksums, before)
        vm.expect("a new installation starts nothing", f"{INSTALL} >&2; {UNIT_STATE}", "inactive disabled")


def rpm(vm: Machine) -> None:
    """The same as `reinstall`, with the scriptlets of the .rpm."""
    if "new.rpm" not in vm.packages:
        print("SKIP the .rpm: pass --rpm")
        return
    # Debian's packages are not in rpm's database.
    add = "rpm --install --nodeps --nodigest --nofiledigest /payload/new.rpm"
    with package_changes(vm):
        vm.run(f"dpkg --purge shoal; {add}; systemctl enable --now shoal")
        remove_and_install(vm, "rpm --erase shoal", add)
        vm.run("rpm --erase shoal")


def upgrade(vm: Machine) -> None:
    """On a new machine, the tasks of the old package survive an upgrade, and then pass `reboot`."""
    vm.create()
    print(vm.run("dpkg --install /payload/old.deb >&2; shoal --version"))
    create_cluster(vm)
    with tasks_survive(vm):
        vm.run(INSTALL)
        for name, pid in [("node", "systemctl show -P MainPID shoal"), ("keeper", KEEPER)]:
            vm.wait(f"the {name} runs the new binary", f"test /proc/$({pid})/exe -ef /usr/bin/shoal")
        vm.wait("the upgrade is finalized", "cd /root; shoal upgrade finalize")
    expect_delegation(vm)
    reboot(vm)


def wireguard(vm: Machine) -> None:
    """The tunnel tests pass between the kernel's WireGuard and the user-space one."""
    if "tunnels" not in vm.packages:
        print("SKIP the kernel's WireGuard: pass --tunnels")
        return
    if not vm.pid():
        vm.create()
    output = vm.run("SHOAL_TEST_KERNEL_WIREGUARD=1 /payload/tunnels --skip wireguard_go 2>&1")
    print(output)
    check("SKIP" not in output, "a test was skipped")
