"""What people do to machines and to the cluster, and the faults that they suffer."""

import json
import shutil
import signal
import time
from collections.abc import Callable
from dataclasses import replace

from clients import Facts, is_from
from draws import InapplicableError
from driver import WAIT, Operator, weighted
from fleet import Machine
from harms import Harm, Judge, Kind, require
from hosts import run
from projects import REMOTE, Project
from steps_data import has_volume
from steps_projects import MAX_PROJECTS, create, next_release
from terminal import quoted_commands
from testbed import until

MAX_AGENTS = 4
# How long an override is watched after the uplink has returned.
OVERRIDE_SECONDS = 15


@weighted(5)
def drain(op: Operator) -> None:
    machine = op.machine(op.fleet.is_agent)
    op.judges.replaceable |= op.keys_on(machine)
    line = f"shoal drain {machine.name} {op.draws.pick('flags', {'': 3, '--move-volumes': 2, '--safe': 1})}"
    outcome = op.change(line, may_fail="--safe" in line)
    if outcome.is_refused:
        return
    require(not op.keys_on(machine), Judge.TRUTH, "a drained machine runs a service", op.keys_on(machine))
    if "shoal drain --move-volumes" in quoted_commands(outcome.done.stderr) and op.draws.chance("follows the remedy", 0.6):
        # The remedy is for volumes, and not for host directories.
        tied = {key for it in op.projects.values() if it.services["db"].store == "host" for key in it.keys}
        op.judges.excused = {it for it in op.judges.excused if it.judge != Judge.SERVICE or it.service in tied}
        op.change(f"shoal drain {machine.name} --move-volumes")
    op.terminal.must(f"shoal undrain {machine.name}")


def repeat(op: Operator, line: str, project: Project) -> None:
    """Runs a command after a fault, until it succeeds."""
    op.applied.pop(project.name, None)
    until("the command succeeds again", lambda: op.terminal.run(f"{line} --force {WAIT}", project.name).returncode == 0, 150, 5)


def suffer(op: Operator, inject: Callable[[], object], heal: Callable[[], object], seconds: float) -> None:
    """Injects a fault, perhaps during a command, which is repeated after the fault has ended."""
    project = op.project() if op.projects and op.draws.chance("during a command", 0.5) else None
    if project:
        new = next_release(op, project) if op.draws.chance("release", 0.7) else project
        line = op.write(new) if new != project else f"shoal restart {project.name}"
        command = op.terminal.start(f"{line} {WAIT}", project.name)
        time.sleep(op.draws.pick("head start", [0, 0.3, 1, 2.5]))
    op.judges.has_fault = op.judges.had_fault = True
    inject()
    op.judges.watch(seconds)
    op.judges.truth()
    heal()
    op.judges.has_fault = False
    if project:
        command.wait(150)
        op.expect(op.with_project(new))
        repeat(op, line, project)


def outage(op: Operator) -> float:
    """From a blink to longer than a site or the masters wait before they replace an instance."""
    return op.draws.pick("seconds", {0: 3, 6: 3, 35: 2})


def allow_failovers(op: Operator) -> None:
    for project in op.projects.values():
        if project.services["db"].snapshots == "failover":
            op.allow_return_to_snapshot(project, op.clients.facts.of(f"{project.name}/db")[0].machine.name)


def act(op: Operator, what: str, machines: list[Machine], action: Callable[[Machine], object]) -> Callable[[], None]:
    def perform() -> None:
        op.terminal.note(f": {what} {' '.join(it.name for it in machines)}")
        for machine in machines:
            action(machine)

    return perform


@weighted(4)
def reboot(op: Operator) -> None:
    machines = [op.machine()]
    suffer(op, act(op, "shut down", machines, Machine.shut_down), act(op, "boot", machines, Machine.boot), op.draws.pick("seconds", [0, 6]))


@weighted(3)
def reboot_safely(op: Operator) -> None:
    """Unlike a power cut, it excuses no lost write, not even of a database with failover."""
    if not op.fleet.controls_hosts:
        raise InapplicableError
    machine = op.machine()
    line, state = f"shoal maintenance reboot {machine.name}", op.state()
    preview = op.terminal.run(f"{line} --dry-run")
    op.require_same(state, "a dry run")
    if preview.returncode:
        require("--allow-downtime" in preview.stderr, Judge.SERVICE, "a reboot is refused without a remedy", preview.stderr)
        line += " --allow-downtime"
    op.judges.replaceable |= op.keys_on(machine)
    op.judges.has_fault = op.judges.had_fault = True
    command, boots = op.terminal.start(f"{line} --wait --timeout 240"), 0
    while command.poll() is None:
        if machine.wants_reboot():
            processes = op.clients.observe({}).processes
            left = {it.key for it in processes} - {it.key for it in processes if it.machine is not machine}
            require(preview.returncode or not left, Judge.TRUTH, "a reboot stops a service without consent", left)
            act(op, "reboot", [machine], Machine.obey_reboot)()
            boots += 1
        op.judges.watch(1)
    is_done = (command.returncode, boots) == (0, 1)
    require(is_done, Judge.TRUTH, "a machine does not reboot once", op.terminal.read("shoal maintenance reboot"))
    op.judges.has_fault = False


@weighted(1)
def reach_host(op: Operator) -> None:
    if not op.fleet.controls_hosts:
        raise InapplicableError
    machine, name = op.machine(op.fleet.is_agent), f"on-call-{op.number}"
    op.terminal.must(f"shoal token create {name} --role viewer --allow-host --context-file {name}.toml")
    line = f"shoal --context ./{name}.toml exec --host {machine.name} hostname"
    answer = until("the host answers", lambda: op.terminal.run(line).stdout.strip(), 30, 2)
    require(answer == machine.name, Judge.TRUTH, "`exec --host` reaches another machine", answer)
    op.terminal.must(f"shoal token revoke {name}")
    for refused in line, f"shoal exec --host {machine.name} hostname":
        require(not op.terminal.run(refused).stdout, Judge.ACCESS, "a token without the permission reaches a host", refused)


@weighted(4)
def power_cut(op: Operator) -> None:
    first = op.machine()
    extents = {"machine": [first], "room": [it for it in op.fleet.machines if it.is_remote == first.is_remote], "all": op.fleet.machines}
    machines = extents[op.draws.pick("extent", {"machine": 6, "room": 2, "all": 1})]
    allow_failovers(op)
    suffer(op, act(op, "cut the power of", machines, Machine.power_off), act(op, "boot", machines, Machine.boot), outage(op))


@weighted(2)
def partition(op: Operator) -> None:
    machines = [op.machine()]
    allow_failovers(op)
    suffer(op, act(op, "unplug", machines, lambda it: it.plug(False)), act(op, "plug in", machines, lambda it: it.plug(True)), outage(op))


@weighted(2)
def cut_uplink(op: Operator) -> None:
    site, first = op.fleet.site, op.fleet.agents_of(REMOTE)[:1]
    suffer(op, act(op, "cut the uplink of", first, lambda _: site.cut()), act(op, "reconnect", first, lambda _: site.heal()), outage(op))


@weighted(2)
def override_on_site(op: Operator) -> None:
    """Suspends or rolls back a service in a dark site, while a release waits at the masters. The release is the older decision."""
    project = op.project(lambda it: it.services["web"].site == REMOTE)
    role = op.draws.pick("role", [it for it in project.targets() if it != "db" and project.services[it].site == REMOTE])
    service, site, box = project.services[role], op.fleet.site, op.draws.pick("box", [it.name for it in op.fleet.agents_of(REMOTE)])
    verb = op.draws.pick("verb", {"suspend": 2, "rollback": 1})
    if verb == "rollback":
        op.apply(project)
        op.apply(project.edit(role, release=1000 + op.number))
    new, boxes = project.edit(role, release=op.number), op.fleet.agents_of(REMOTE)

    def is_dark() -> bool:
        return any(it["condition"] == "site_dark" for it in op.judges.problems())

    def holds(facts: Facts) -> bool:
        return {it.release for it in facts.of(service.key)} == (set() if verb == "suspend" else {service.release})

    op.judges.has_fault = op.judges.had_fault = True
    act(op, "cut the uplink of", boxes, lambda _: site.cut())()
    until("the site is dark", is_dark, 90, 1)
    op.terminal.must(op.write(new), project.name)
    done = op.terminal.run_on(op.fleet.named([box])[0], f"shoal {verb} {service.id}")
    require(done.returncode == 0, Judge.SERVICE, f"a local `{verb}` is refused", done.stderr)
    op.judges.until(holds, Judge.TRUTH, "a local override has no effect", service.key)
    act(op, "reconnect", boxes, lambda _: site.heal())()
    until("the site is back", lambda: not is_dark(), 90, 1)
    for _ in range(OVERRIDE_SECONDS):
        require(holds(op.judges.watch(1)), Judge.SERVICE, "an earlier change ends a local override", service.key)
    op.terminal.must(f"shoal site clear {service.id}")
    op.judges.has_fault = False
    op.expect(op.with_project(new))
    repeat(op, op.write(new), new)


@weighted(2)
def edit_while_away(op: Operator) -> None:
    """Changes a database while another machine is off. The old instance or the new one must run."""
    project = op.project(has_volume)
    database = project.services["db"]
    home = op.clients.facts.of(database.key)[0].machine
    machines = [op.machine(lambda it: it is not home and it in op.fleet.agents_of(database.site))]
    snapshots = op.draws.pick("snapshots", {"": 1, "scheduled": 1, "failover": 4 if database.store == "named" else 1})
    allow_failovers(op)
    op.judges.has_fault = op.judges.had_fault = True
    act(op, "cut the power of", machines, Machine.power_off)()
    until("status misses the machine", lambda: any(it["condition"] in ("agent_disconnected", "site_dark") for it in op.judges.problems()), 90, 1)
    op.terminal.run(f"{op.write(project.edit('db', release=op.number, snapshots=snapshots))} --wait --timeout 25", project.name)
    rule = "an apply stops a database that it cannot replace"
    op.judges.until(lambda facts: any(is_from(it.key, it.get("/")) for it in facts.of(database.key)), Judge.SERVICE, rule, database.key)
    act(op, "boot", machines, Machine.boot)()
    op.judges.has_fault = False
    repeat(op, op.write(project), project)


@weighted(2)
def full_disk(op: Operator) -> None:
    machines = [op.machine()]
    allow_failovers(op)
    fill = act(op, "fill the disk of", machines, lambda it: it.fill_disk(True))
    suffer(op, fill, act(op, "free the disk of", machines, lambda it: it.fill_disk(False)), outage(op))


@weighted(1)
def take_down(op: Operator) -> None:
    """Mesos' maintenance, which kills the machine's tasks and keeps its volumes."""
    machine = op.machine(lambda it: it not in op.fleet.masters and not it.is_remote)

    def down() -> None:
        op.terminal.must(f"shoal maintenance schedule {machine.name}")
        op.terminal.must(f"shoal maintenance down {machine.name}")
        until("the machine's tasks have exited", lambda: not op.keys_on(machine), 60)
        act(op, "switch off", [machine], Machine.power_off)()

    def up() -> None:
        op.terminal.must(f"shoal maintenance up {machine.name}")
        act(op, "boot", [machine], Machine.boot)()

    allow_failovers(op)
    suffer(op, down, up, 6)


@weighted(2)
def restart_node(op: Operator) -> None:
    """Tasks outlive their node, so this excuses nothing."""
    machine, how = op.machine(), op.draws.pick("signal", [signal.SIGTERM, signal.SIGKILL])
    act(op, f"restart with {how.name} the node of", [machine], lambda it: it.restart_node(how))()
    op.judges.watch(2)


def join(op: Operator, machine: Machine, roles: str) -> None:
    for name in op.projects:
        machine.make_host_directory(name)
    if roles == "agent" and op.fleet.controls_hosts and op.draws.chance("enrolls", 0.5):
        fingerprint = op.fleet.ask_to_join(machine, op.terminal.must("shoal cluster token create --enroll"))
        require(fingerprint in op.terminal.must("shoal cluster approve"), Judge.TRUTH, "a waiting machine is not listed", fingerprint)
        op.terminal.must(f"shoal cluster approve {fingerprint} --name {machine.name} {f'--site {REMOTE}' if machine.is_remote else '--no-site'}")
        op.fleet.admit(machine)
        return
    token = op.terminal.must(f"shoal cluster token create {f'--site {REMOTE}' if machine.is_remote else f'--roles {roles}'}")
    act(op, f"join as {roles}", [machine], lambda it: op.fleet.enrol(it, roles, token))()
    if "agent" in roles:
        op.terminal.must(f"shoal cluster token revoke {token.split('_')[3]}")


@weighted(1.5)
def add_machine(op: Operator) -> None:
    site = op.draws.pick("site", [it for it in ("", REMOTE) if len(op.fleet.agents_of(it)) < MAX_AGENTS])
    join(op, op.fleet.add(site == REMOTE), "agent")
    if op.draws.chance("rebalances", 0.5):
        op.judges.replaceable |= {it.key for own in op.projects.values() for it in own.servers() if not it.store}
        op.terminal.must(f"shoal rebalance {WAIT}")


@weighted(2.5)
def replace_machine(op: Operator) -> None:
    """A machine is drained or dies, is removed from the cluster, and gets a successor."""
    fleet = op.fleet
    machine = op.machine(lambda it: it not in fleet.masters or len(fleet.masters) > 1)
    is_master, is_agent = machine in fleet.masters, fleet.is_agent(machine)
    successor = fleet.add(machine.is_remote)
    if not is_master:
        join(op, successor, "agent")
    if is_agent and op.draws.chance("drains it", 0.5):
        op.judges.replaceable |= op.keys_on(machine)
        op.change(f"shoal drain {machine.name} --move-volumes")
    for project in op.projects.values():
        if f"{project.name}/db" in op.keys_on(machine) and has_volume(project):
            op.allow_return_to_snapshot(project, machine.name)
    op.judges.has_fault = op.judges.had_fault = op.judges.has_lost_machine = True
    act(op, "scrap", [machine], fleet.retire)()
    if is_master:
        fleet.masters.remove(machine)
    op.judges.watch(op.draws.pick("seconds", [4, 12]))
    op.judges.truth()
    # The loss of snapshots needs consent only while their agent is connected, and the dry run must see the same state.
    connected = (machine.name, "connected")
    until("the session ends", lambda: all((it["name"], it["status"]) != connected for it in fleet.get("agents", 30)["agents"]), 90, 1)
    if is_master or op.draws.chance("evicts it", 0.4):
        op.change(f"shoal cluster evict --yes {machine.unique_name()}", insists=True)
    else:
        op.change(f"shoal gone --yes {machine.name}", insists=True)
    if is_master:
        fleet.masters.append(successor)
        join(op, successor, fleet.master_roles)
    op.judges.has_fault = False


@weighted(1.5)
def restore_masters(op: Operator) -> None:
    """All masters lose their disks, perhaps after a release or with a stopped project that the backup lacks."""
    fleet, projects = op.fleet, op.projects
    if fleet.master_roles != "master":
        raise InapplicableError
    backup = fleet.directory / f"files/masters-{op.number}.backup"
    op.terminal.must(f"shoal backup {backup.name}")
    secrets = dict(op.secrets)
    if projects and op.draws.chance("release", 0.5):
        op.apply(next_release(op, project := op.project()))
        del op.applied[project.name]
    elif len(projects) < MAX_PROJECTS:
        create(op)
    unknown = [it for name, it in op.projects.items() if name not in projects]
    for project in unknown:
        op.judges.settle()
        op.change(f"shoal suspend {project.name}", replace(project, is_stopped=True))
        op.terminal.tokens.discard(project.name)

    def reinstall(machine: Machine) -> None:
        machine.power_off()
        machine.wipe()
        machine.binary = fleet.binary
        machine.power_on()

    first, *others = masters = fleet.named([it.name for it in fleet.masters])
    # Outside a site, masters grant the lease of a database with failover. Its apply has announced that it stops without them.
    databases = [it.services["db"] for it in projects.values()]
    op.judges.replaceable |= {it.key for it in databases if it.snapshots == "failover" and not it.site}
    act(op, "wipe", masters, reinstall)()
    op.terminal.note(f"shoal cluster restore {backup.name} --recovery-key recovery.key")
    first.enrol("master", "restore", str(backup), "--recovery-key", str(fleet.directory / "recovery.key"))
    until("the restore has written a context", (first.directory / "admin.toml").exists, 120)
    fleet.keep_credentials()
    until("the master has a leader", lambda: op.terminal.read("shoal status").get("nodes", {}).get("leader"), 120, 1)
    for machine in others:
        join(op, machine, "master")
    op.secrets = secrets
    op.expect(projects)
    op.judges.service()
    for project in unknown:
        # The masters hold all services until the agents have reported, which `--wait` outlasts.
        op.apply(project)


@weighted(0.5)
def upgrade(op: Operator) -> None:
    """Rolls out the binary under test, with a new digest. No task may restart."""
    file = op.fleet.directory / "files/shoal"
    file.unlink(missing_ok=True)
    shutil.copy(op.next_binary, file)
    with file.open("a") as output:
        output.write(str(op.number))
    version = json.loads(run(file, "version", "-o", "json"))["version"]
    run("minisign", "-S", "-s", op.fleet.key, "-m", file, "-t", f"shoal {version}")
    command = op.terminal.start("shoal upgrade apply shoal --healthy-for 2s --wait")
    deadline = time.monotonic() + 900
    while command.poll() is None and time.monotonic() < deadline:
        op.judges.watch(1)
    require(command.poll() == 0, Judge.SERVICE, "an upgrade fails", op.terminal.read("shoal upgrade status"))
    op.fleet.binary = op.next_binary
    op.read_manual()
    op.terminal.must("shoal upgrade finalize")
    op.applied.clear()


@weighted(1)
def switch_ingress(op: Operator) -> None:
    op.clients.has_ingress = False
    op.change("shoal ingress disable", asked={Harm(Kind.ROUTE, key) for it in op.projects.values() for key in it.keys})
    op.change("shoal ingress enable")
    op.clients.has_ingress = True


@weighted(5)
def chore(op: Operator) -> None:
    """Administration that no client may notice."""
    agent, number = op.machine(op.fleet.is_agent).name, op.number
    secured = [it for project in op.projects.values() for it in project.servers() if it.route == "tls"]
    chores = [
        (f"shoal cordon {agent}", f"shoal uncordon {agent}"),
        (f"shoal maintenance schedule --in 3600 {agent}", f"shoal maintenance cancel {agent}"),
        (f"shoal kv put /chores/{number} done", f"shoal lock chores-{number} -- true", f"shoal kv delete /chores/{number}"),
        ("shoal quota set batch --limit cpus:1", "shoal weights set batch 2", "shoal quota remove batch"),
        (f"shoal team set /team{number} --max-priority 5", f"shoal team remove /team{number}"),
        (f"shoal site set {REMOTE} --bandwidth 50MiB", f"shoal site set {REMOTE} --bandwidth unlimited"),
        ("shoal image load spare:1.tar", "shoal run --image spare:1 -- true", "shoal image remove spare:1"),
        (f"shoal event chore {number}",),
        ("shoal cluster rotate-gossip-key",),
        ("shoal cluster rotate-ca",),
        *[(f"shoal ingress renew {it.hostname}",) for it in secured[:1]],
        *[("shoal quorum transfer",)] * (len(op.fleet.masters) > 1),
    ]
    for line in chores[op.draws.pick("chore", range(len(chores)))]:
        op.terminal.must(line)
