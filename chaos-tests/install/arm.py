"""An aarch64 guest with pages of 16 KiB joins x86-64 masters, and runs its share of a Compose project."""

import json
import os
import shutil
import sys
from pathlib import Path

import shop
from hosts import Cluster, Lan, isolate, run
from images import pack
from machines import Laptop, guest
from registry import Registry, layer_of
from testbed import check, step, until, workspace

GUEST, ADDRESS = "pi", Lan().address(50)
BINFMT = "/proc/sys/fs/binfmt_misc"
SINGLE = """[service.{name}]
image = "{image}"
command = ["sleep", "3600"]
instances = {instances}
"""


def agents_of(laptop: Laptop, service: str) -> dict[str, str]:
    """The agent of each running task."""
    rows = [it.split() for it in laptop.shoal("tasks", service).splitlines()[1:]]
    return {row[0]: row[3] for row in rows if row[1] == "TASK_RUNNING"}


def join(laptop: Laptop, cluster: Cluster, release: Path, key: str) -> None:
    step("the guest gets the package for its architecture")
    facts = laptop.ssh(GUEST, "uname -m; getconf PAGESIZE; stat -fc %T /sys/fs/cgroup").split()
    check(facts == ["aarch64", "16384", "cgroup2fs"], f"the guest is {facts}")
    laptop.shoal("context", "add", "mixed", cluster.context_file)
    laptop.shoal("context", "use", "mixed")
    print(laptop.shoal("cluster", "join", "--ssh", f"root@{GUEST}", "--release", release, "--upgrade-key", key), end="")
    check(laptop.ssh(GUEST, "dpkg-query --show --showformat '${Architecture}' shoal") == "arm64", "the package is missing")
    cluster.until_agent(GUEST)


def serve(laptop: Laptop, ca: str) -> None:
    step("one image serves from both architectures, through both ingresses and a private network")
    laptop.shoal("apply", "--wait", "compose.yaml")
    for address in ADDRESS, Lan().address(11):
        shop.await_pages(address, ca, {"x86_64 first", "aarch64 first"})

    step("the container on the guest is confined and limited")
    (task,) = (task for task, agent in agents_of(laptop, "shop/web").items() if agent == GUEST)
    script = "grep Seccomp: /proc/self/status; cat /sys/fs/cgroup/memory.max /sys/fs/cgroup/pids.max; mount -t tmpfs a /www || echo denied"
    found = laptop.shoal("exec", task, "--", "sh", "-c", script).split()
    check(found == ["Seccomp:", "2", str(64 << 20), "50", "denied"], f"the container reports {found}")


def deploy(laptop: Laptop, name: str, image: str, instances: str, expected: set[str]) -> None:
    (laptop.directory / "single.toml").write_text(SINGLE.format(name=name, image=image, instances=instances))
    laptop.shoal("apply", "--wait", "single.toml")
    check(set(agents_of(laptop, name).values()) == expected, f"{name} runs on {agents_of(laptop, name)}")
    check("TASK_FAILED" not in laptop.shoal("tasks", "--all", name), f"{name} was tried on another agent")
    check("unchanged" in laptop.shoal("apply", "single.toml"), f"a second apply has changed {name}")


def place(laptop: Laptop, cluster: Cluster, registry: Registry, programs: dict[str, Path]) -> None:
    step("an image of one architecture runs only on the agents that have it")
    images = {name: registry.push(name, {name: it}) for name, it in programs.items()}
    deploy(laptop, "amd64", images["amd64"], '"all"', {"host1", "host2"})
    deploy(laptop, "arm64", images["arm64"], "3", {GUEST})
    pack("local:1", {"Env": ["PATH=/bin"]}, layer_of(programs["arm64"]), laptop.directory / "local.tar", "arm64")
    laptop.shoal("image", "load", "local.tar")
    deploy(laptop, "loaded", "local:1", "3", {GUEST})
    laptop.shoal("cordon", GUEST)
    laptop.shoal("scale", "arm64", "4")
    until("`shoal why` names the platform", lambda: "built for arm64" in laptop.shoal("why", "arm64"))

    step("an agent with an emulator takes the instance that waits, and the others stay")
    before, host = agents_of(laptop, "arm64"), cluster.hosts[1]
    host.run("mount", "-t", "binfmt_misc", "binfmt_misc", BINFMT)
    host.run("sh", "-c", f"test -e {BINFMT}/qemu-aarch64 || cat /usr/lib/binfmt.d/qemu-aarch64.conf >{BINFMT}/register")
    host.restart_node()
    until("the instance runs", lambda: sorted(agents_of(laptop, "arm64").values()) == [host.name, *[GUEST] * 3], pause=1)
    check(before.items() < agents_of(laptop, "arm64").items(), "an instance has moved")
    laptop.shoal("uncordon", GUEST)


def move(laptop: Laptop, ca: str) -> None:
    step("the volume moves to the other architecture and back")
    (first,) = agents_of(laptop, "shop/db").values()
    for target in "host1" if first == GUEST else GUEST, first:
        laptop.shoal("exec", "shop/db", "--", "sh", "-c", f"echo to-{target} >/data/row")
        laptop.shoal("volumes", "move", "shop/db", "--to", target)
        shop.await_pages(ADDRESS, ca, {f"x86_64 to-{target}", f"aarch64 to-{target}"})
        check(list(agents_of(laptop, "shop/db").values()) == [target], f"the service is not on {target}")


def upgrade(laptop: Laptop, release: Path, key: Path) -> None:
    step("each node gets the signed binary of its architecture, and no task restarts")
    tasks, version = agents_of(laptop, "shop/web"), json.loads(laptop.shoal("version", "--json"))["version"]
    files = [Path(shutil.copy(release / f"shoal-{version}-linux-{it}", laptop.directory)) for it in ("x86_64", "aarch64")]
    for file in files:
        # The nodes already run the release, so it needs another digest.
        with file.open("a") as output:
            output.write("next")
        run("minisign", "-S", "-s", key, "-m", file, "-t", f"shoal {version}")
    laptop.shoal("upgrade", "apply", *files, "--healthy-for", "2s", "--health-timeout", "10m", "--wait")
    running = laptop.ssh(GUEST, "tail -c 4 /proc/$(systemctl show --value -p MainPID shoal)/exe")
    check(running == "next", "the guest runs the old binary")
    check(agents_of(laptop, "shop/web") == tasks, "a task has restarted")
    until("status is clear", lambda: not json.loads(laptop.attempt("shoal", "status", "--json").stdout)["problems"], 120, 2)


def main(release: Path, image: Path) -> None:
    isolate()
    with workspace("arm") as directory:
        laptop, key = Laptop(release, directory), directory / "upgrade.key"
        run("minisign", "-G", "-W", "-s", key, "-p", f"{key}.pub")
        public = Path(f"{key}.pub").read_text().split()[-1]
        os.environ["SSL_CERT_FILE"] = str(directory / "registry.pem")
        binary = Path(shutil.copy(next(release.glob("shoal-[0-9]*-linux-x86_64")), directory / "shoal"))
        registry = Registry(directory)
        with Cluster(binary, directory, 1, 1, settings={"upgrade_keys": public}) as cluster:
            programs = {"amd64": Path(run("which", "busybox").strip()), "arm64": image / "early/busybox"}
            shop.write(laptop.directory, registry.push("both", programs), has_limits=True)
            with guest(laptop, image, registry, GUEST, ADDRESS):
                join(laptop, cluster, release, public)
                laptop.shoal("ingress", "enable")
                ca = until("the ingress has a CA", lambda: laptop.shoal("ingress", "ca"))
                serve(laptop, ca)
                place(laptop, cluster, registry, programs)
                move(laptop, ca)
                upgrade(laptop, release, key)
    step("passed")


if __name__ == "__main__":
    main(*map(Path, sys.argv[1:]))
