"""The machines of a run: a secure cluster with a remote site. Each machine has its own disk, which a step can fill."""

import os
import re
import shutil
from collections.abc import Mapping, Sequence
from pathlib import Path

from draws import Draws
from files import IMAGE, IMAGE_WITH_VOLUME, TRUSTED_HOST
from hosts import REBOOT_COMMAND, Cluster, Host, Lan, run
from images import Image, fill, pack
from projects import HOME, REMOTE
from sites import Site
from testbed import step, until

DISK_SIZE = "4g"
# The ports that agents give to tasks. The range is small, so that clients can try all of them.
TASK_PORTS = range(31000, 31048)
# Masters, other agents, and the roles of a master.
LAYOUTS = [(1, 3, "master"), (3, 0, "master,agent"), (3, 2, "master")]


class Machine(Host):
    """`shared` is the host directory of all machines. Each mounts a part of its own disk there."""

    def __init__(self, binary: Path, directory: Path, number: int, environment: Mapping[str, str], lan: Lan) -> None:
        self.shared = directory / "srv"
        self.is_on, self.is_plugged = False, True
        self.disk = directory / f"{lan.names}{number}"
        self.disk.mkdir()
        run("mount", "-t", "tmpfs", "-o", f"size={DISK_SIZE},mode=755", "disk", self.disk)
        (self.disk / "srv").mkdir()
        super().__init__(binary, directory, number, environment, lan)

    @property
    def is_remote(self) -> bool:
        return bool(self.lan.enter)

    def power_on(self) -> None:
        super().power_on()
        self.run("mount", "--bind", self.disk / "srv", self.shared)
        self.is_on = self.is_plugged = True

    def power_off(self) -> None:
        self.is_on = False
        super().power_off()

    def plug(self, is_plugged: bool) -> None:
        self.is_plugged = is_plugged
        self.lan.ip(f"link set {self.name} {'master lan' if is_plugged else 'nomaster'}")

    def mute(self, listeners: Sequence[Host]) -> None:
        """Drops the TCP segments that it sends to these machines. It still receives theirs."""
        rules = "".join(f"ip daddr {it.address} meta l4proto tcp drop; " for it in listeners if it is not self)
        self.run("nft", f"add table ip mute {{ chain out {{ type filter hook output priority 0; {rules}}}; }}")

    def unmute(self) -> None:
        self.run("nft", "delete table ip mute")

    def make_host_directory(self, name: str) -> None:
        """Native tasks do not run as root."""
        (self.disk / "srv" / name).mkdir(exist_ok=True)
        (self.disk / "srv" / name).chmod(0o777)

    def fill_disk(self, is_full: bool) -> None:
        # Processes still write while the size is measured, and tmpfs refuses a size below its use.
        def shrink() -> bool:
            run("mount", "-o", f"remount,size={shutil.disk_usage(self.disk).used if is_full else DISK_SIZE}", self.disk)
            return True

        until("the disk has its new size", shrink, 10)

    def wipe(self) -> None:
        run("find", self.disk, "-mindepth", "1", "-not", "-name", "srv", "-delete")

    def unique_name(self) -> str:
        """Its name, or its node's id if an earlier node of this machine has that name too."""
        ids = re.findall(r"node started .*\bid=(\w+)", self.log.read_text())
        return ids[-1] if len(set(ids)) > 1 else self.name

    def sessions(self) -> int:
        return self.log.read_text().count("the session with a master is open")


class Fleet(Cluster):
    """`machines` has every current member of the cluster, also one that is off."""

    def __init__(self, binary: Path, directory: Path, draws: Draws) -> None:
        masters, agents, self.master_roles = draws.pick("layout", LAYOUTS)
        self.sites = [REMOTE, *[HOME] * draws.chance("home", 0.35)]
        self.machines: list[Machine] = []
        self.all_machines: list[Machine] = []
        self.host_directory, self.program, self.key = directory / "srv", directory / "app", directory / "upgrade.key"
        self.host_directory.mkdir()
        run("minisign", "-G", "-W", "-s", self.key, "-p", f"{self.key}.pub")
        settings = {
            "docker_registry": str(self.host_directory),
            "host_paths": str(self.host_directory),
            "upgrade_keys": Path(f"{self.key}.pub").read_text().split()[-1],
            "resources": f"cpus:2;mem:4096;disk:2048;host_ports:[10000-19999];ports:[{TASK_PORTS[0]}-{TASK_PORTS[-1]}]",
        }
        # An earlier release refuses these keys.
        self.controls_hosts = "--allow-reboot" in run(binary, "node", "--help")
        if self.controls_hosts:
            settings |= {"allow_reboot": "true", "reboot_command": REBOOT_COMMAND, "allow_host_access": "true"}
        self.node_environment: dict[str, str] = {}
        super().__init__(binary, directory, masters, agents, self.master_roles, settings)
        self.cwd = directory / "files"
        self.cwd.mkdir()
        self.keep_credentials()
        self.site = Site(self, 1, draws.pick("boxes", {2: 1, 3: 2}))
        self.site.join()
        for lan in Lan(), self.site.lan:
            lan.ip(f"address add {lan.address(TRUSTED_HOST)}/24 dev lan")
        self.build_images()
        step(f"{masters} x {self.master_roles}, {agents} x agent, {len(self.site.boxes)} boxes; sites: {', '.join(self.sites)}")

    def new_host(self, number: int, environment: Mapping[str, str], lan: Lan) -> Machine:
        self.node_environment = self.node_environment or dict(environment)
        attributes = {"SHOAL_ATTRIBUTES": f"site:{HOME}"} if HOME in self.sites and not lan.enter else {}
        machine = Machine(self.binary, self.directory, number, self.node_environment | attributes, lan)
        self.machines = [*self.machines, machine]
        self.all_machines.append(machine)
        return machine

    def keep_credentials(self) -> None:
        """Copies the administrator's files off the first master."""
        for name in "admin.toml", "recovery.key":
            if (self.masters[0].directory / name).exists():
                shutil.copy(self.masters[0].directory / name, self.directory / name)
        self.context_file = self.directory / "admin.toml"

    def build_images(self) -> None:
        run("cc", "-static", "-s", "-O", "-w", "-o", self.program, Path(__file__).with_name("app.c"))
        root = self.directory / "root"
        fill(root, Image(IMAGE, "app", [], {}, {}, ["/data", "/cache"]), Path("/"))
        shutil.copy(self.program, root / "bin/app")
        os.chmod(root / "data", 0o777)
        run("tar", "-C", root, "-cf", self.directory / "layer.tar", ".")
        configs: dict[str, dict[str, object]] = {IMAGE: {}, IMAGE_WITH_VOLUME: {"Volumes": {"/data": {}}}, "spare:1": {"User": "app"}}
        for tag, config in configs.items():
            pack(tag, config | {"Env": ["PATH=/bin"]}, (self.directory / "layer.tar").read_bytes(), self.directory / f"files/{tag}.tar")

    def is_agent(self, machine: Machine) -> bool:
        return machine not in self.masters or "agent" in self.master_roles

    def agents_of(self, site: str) -> list[Machine]:
        """The machines that run a service with this `site`, and serve its ports."""
        return [it for it in self.machines if self.is_agent(it) and it.is_remote == (site == REMOTE)]

    def add(self, is_remote: bool) -> Machine:
        lan = self.site.lan if is_remote else Lan()
        machine = self.new_host(sum(it.is_remote == is_remote for it in self.all_machines) + 1, {}, lan)
        self.machines = self.machines[:-1]
        return machine

    def enrol(self, machine: Machine, roles: str, output: str, *flags: str) -> None:
        """Joins a machine with the token in the output of `shoal cluster token create`."""
        before = machine.sessions()
        machine.enrol(roles, "join", re.findall(r"shoal_join_\S+", output)[0], *flags, bind="eth0" if machine.is_remote else "")
        if "agent" in roles:
            until(f"{machine.name} has joined", lambda: machine.sessions() > before, 90)
        if machine not in self.machines:
            self.machines = [*self.machines, machine]

    def ask_to_join(self, machine: Machine, output: str) -> str:
        """Starts to join with an enrollment token, and returns the fingerprint that the machine shows."""
        token = re.findall(r"shoal_join_\S+", output)[0]
        machine.enrol("agent", "join", token, bind="eth0" if machine.is_remote else "")
        return str(until("the machine waits", lambda: re.findall(r"cluster approve ([0-9a-f-]+)", machine.log.read_text()))[0])

    def admit(self, machine: Machine) -> None:
        until(f"{machine.name} has joined", machine.sessions, 90)
        self.machines = [*self.machines, machine]

    def retire(self, machine: Machine) -> None:
        machine.power_off()
        self.machines = [it for it in self.machines if it is not machine]

    def named(self, names: Sequence[str]) -> list[Machine]:
        return [it for it in self.machines if it.name in names]

    def __exit__(self, *_: object) -> None:
        for machine in self.all_machines:
            machine.power_off()
            run("umount", "--lazy", machine.disk)
        self.site.__exit__()
