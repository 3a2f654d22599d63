"""Three secure sites behind NAT run a Compose application through faults, releases, upgrades and a restore.

A client at each floating address records every outage. Each step states how many seconds of outage it allows at which
site; at the other sites, no request may fail.
"""

import argparse
import hashlib
import re
import shutil
import tempfile
import time
from collections.abc import Callable
from contextlib import ExitStack
from pathlib import Path

from hosts import Host, isolate, run
from shop import Fleet
from sites import Site
from testbed import check, until


def boot(*boxes: Host) -> None:
    for box in boxes:
        box.power_on()
        box.start_node()


def wait_until_dark(fleet: Fleet, site: Site) -> None:
    until(f"{site.name} is dark", lambda: fleet.get(f"site status {site.name}")["state"] == "dark")


def cuts(fleet: Fleet) -> None:
    """All uplinks fail, and return with new public addresses."""
    before = fleet.processes()
    for site in fleet.sites:
        site.cut()
    for number, site in enumerate(fleet.sites):
        wait_until_dark(fleet, site)
        site.set_public_address(150 + number)
        site.heal()
    fleet.settle()
    check(fleet.processes() == before, "a cut restarted a task")


def dead_box(fleet: Fleet) -> None:
    """The holder of the floating address dies in a dark site."""
    site = fleet.sites[1]
    site.cut()
    holder = fleet.holder(site)
    holder.power_off()
    survivor = next(box for box in site.boxes if box != holder)

    def is_replaced() -> bool:
        time.sleep(1)
        status = fleet.as_root(survivor, "status")
        return bool(re.search(rf"{holder.name} +down", status) and re.search(r"/till/web/\S+ +2/2", status))

    until("two instances run on the other boxes", is_replaced)
    fleet.wait_for(site, sells=False)
    boot(holder)
    fleet.wait_for(site)
    site.heal()


def power_cut(fleet: Fleet) -> None:
    """A dark site loses power, and its boxes return with new addresses."""
    site = fleet.sites[2]
    site.cut()
    for number, box in enumerate(site.boxes):
        box.power_off()
        box.address = site.lan.address(50 + number)
    boot(*site.boxes)
    fleet.wait_for(site)
    site.heal()


def bad_release(fleet: Fleet) -> None:
    """A release passes its health check, but is wrong. The dark canary site rolls it back, and then loses power."""
    site = fleet.sites[0]
    fleet.publish("bad")
    fleet.wait_for(site, "bad")
    site.cut()
    print(fleet.as_root(site.boxes[0], "rollback --wait till/web"), end="")
    fleet.wait_for(site)
    for box in site.boxes:
        box.power_off()
    since = time.monotonic()
    boot(*site.boxes)
    fleet.wait_for(site)
    site.heal()
    until("the masters show the override", lambda: "local_override" in str(fleet.get("status")))
    until("the audit log has the rollback", lambda: "local rollback" in str(fleet.get("audit")))
    fleet.settle()
    canary, *others = ([it.began for it in client.results if it.release == "bad"] for client in fleet.clients)
    check(max(canary) < since, "the bad release returned after the rollback")
    check(not any(others), "the bad release passed the canary site")


def good_release(fleet: Fleet) -> None:
    """The next release ends the override. One site gets it only when its update window allows."""
    hour = (time.gmtime().tm_hour + 12) % 24
    fleet.run(f"site set shop-2 --update-window {hour:02}:00-{hour:02}:30 --bandwidth 2MiB")
    fleet.publish("two")
    fleet.promote("web")
    fleet.wait_for(fleet.sites[2], "two")
    check("update window of shop-2" in fleet.run("status till/web"), "shop-2 does not wait for its window")
    fleet.wait_for(fleet.sites[1])
    fleet.run("site set shop-2 --update-window none")
    fleet.wait_for_rollout("web", "complete")
    fleet.run("site set shop-2 --bandwidth unlimited")
    fleet.release = "two"
    check("local_override" not in str(fleet.get("status")), "the override outlived the new release")


def wait_for_upgrade(fleet: Fleet, state: str) -> set[str]:
    """Returns the digests of the binaries that the nodes run."""
    until(f"the upgrade is {state}", lambda: fleet.get("upgrade status")["rollout"]["state"] in {state, "halted"}, 900)
    fleet.run("upgrade status")
    rollout = fleet.get("upgrade status")["rollout"]
    check(rollout["state"] == state, f"the upgrade is {rollout['state']}")
    return {node["digest"] for node in rollout["nodes"]}


def digest_of(file: Path) -> str:
    return hashlib.sha256(file.read_bytes()).hexdigest()


def good_upgrade(fleet: Fleet) -> None:
    """Another build of Shoal reaches every node, and a dark site catches up."""
    before, dark, new = fleet.processes(), fleet.sites[1], fleet.files / "good"
    dark.cut()
    run("strip", "--remove-section", ".comment", "-o", new, fleet.cluster.binary)
    check(digest_of(new) != digest_of(fleet.cluster.binary), "stripping did not change the binary")
    fleet.sign("good")
    wait_until_dark(fleet, dark)
    fleet.run("upgrade apply good --canary shop-1 --healthy-for 3s")
    wait_for_upgrade(fleet, "catching_up")
    received = dark.received_bytes()
    dark.heal()
    check(wait_for_upgrade(fleet, "complete") == {digest_of(new)}, "a node runs the old binary")
    share = (dark.received_bytes() - received) / new.stat().st_size
    print(f"{share:.2f} times the binary's size crossed the uplink of {dark.name}")
    check(share <= 1.2, "the site downloaded the binary more than once")
    check(fleet.processes() == before, "the upgrade restarted a task")


def broken_upgrade(fleet: Fleet) -> None:
    """A signed binary crashes on the first box of the canary site, which returns to its previous one."""
    before, broken = fleet.processes(), fleet.files / "broken"
    run("cc", f'-DVERSION="{fleet.version()}"', "-o", broken, Path(__file__).with_name("broken_shoal.c"))
    fleet.sign("broken")
    fleet.run("upgrade apply broken --agents-only --canary shop-1")
    check(digest_of(broken) not in wait_for_upgrade(fleet, "halted"), "a node kept the broken binary")
    until("the status shows the failure", lambda: "upgrade_halted" in str(fleet.get("status")))
    fleet.run("upgrade cancel")
    fleet.settle()
    check(fleet.processes() == before, "the upgrade restarted a task")


def restore(fleet: Fleet) -> None:
    """All masters lose their disks. New ones start from a backup, and roll out another release."""
    before, (first, *others) = fleet.processes(), fleet.cluster.masters
    fleet.run("backup masters.backup")
    key = shutil.copy(first.directory / "recovery.key", fleet.files)
    for master in fleet.cluster.masters:
        master.power_off()
        shutil.rmtree(master.directory)
        master.power_on()
    first.enrol("master", "restore", str(fleet.files / "masters.backup"), "--recovery-key", str(key))
    fleet.settle()
    token = re.findall(r"shoal_join_\S+", fleet.cluster.shoal("cluster", "token", "create", "--roles", "master"))[0]
    for master in others:
        master.enrol("master", "join", token)
    check(fleet.processes() == before, "the restore restarted a task")
    fleet.publish("three")
    fleet.promote("web")
    fleet.wait_for_rollout("web", "complete")
    fleet.release = "three"
    check(all(master.name in str(fleet.get("members")) for master in others), "a master has not rejoined")


# A dead box keeps its address for up to 5 s, and its instance stays in the routes for 7 s, plus the client's timeout.
STEPS: dict[Callable[[Fleet], None], dict[str, float]] = {
    cuts: {},
    dead_box: {"shop-2": 10},
    power_cut: {"shop-3": 60},
    bad_release: {"shop-1": 60},
    good_release: {},
    good_upgrade: {},
    broken_upgrade: {},
    restore: {},
}


def play(fleet: Fleet, step: Callable[[Fleet], None]) -> list[str]:
    """Runs a step, prints its outages, and returns the problems."""
    print(f"\n== {time.strftime('%T')} {step.__name__}: {step.__doc__}")
    since, problems = time.monotonic(), []
    step(fleet)
    fleet.settle()
    for client in fleet.clients:
        name, pages, sales = client.site.name, client.outages(since), client.outages(since, of_sales=True)
        listed = [", ".join(f"{it:.1f} s" for it in outages) or "none" for outages in (pages, sales)]
        line = f"{step.__name__} at {name}: outages of the page: {listed[0]}; of sales: {listed[1]}"
        print(f"== {line}")
        # A database is down for as long as its box.
        if sum(pages) > STEPS[step].get(name, 0) or (sales and name not in STEPS[step]):
            problems.append(line)
    return problems


def main() -> None:
    names = {step.__name__: step for step in STEPS}
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("--step", action="append", choices=names, help="run only these steps")
    parser.add_argument("--dir", type=Path, help="keep the hosts' files and logs in this new directory")
    flags = parser.parse_args()
    isolate()
    with ExitStack() as stack:
        fleet = Fleet(flags.shoal, flags.dir or Path(stack.enter_context(tempfile.TemporaryDirectory())), stack)
        stack.callback(fleet.report)
        fleet.deploy()
        problems = [problem for name in flags.step or names for problem in play(fleet, names[name])]
        sales = sum(client.verify_sales() for client in fleet.clients)
        check(not problems, "\n".join(["too much outage:", *problems]))
    print(f"passed: all {sales} acknowledged sales were stored")


if __name__ == "__main__":
    main()
