"""What people do to their applications, on purpose and by mistake."""

import signal
import time
from dataclasses import replace

from draws import InapplicableError
from driver import WAIT, Operator, weighted
from files import USERS
from harms import Harm, Judge, Kind, require
from projects import FLAWS, Project, Service, edited, generate, released
from terminal import Done, quoted_commands
from testbed import until

MAX_PROJECTS = 3
# The stores that `docker compose down -v` discards, and Shoal's own kind.
VOLUMES = ("named", "anonymous", "image", "subpath", "sized")


def create_token(op: Operator, project: Project) -> None:
    needs_host = project.form == "compose" and project.network == "host" or project.services["db"].store == "host"
    grants = f"--allow-{'' if needs_host else 'container-'}root --publish-ports {project.port('db')}-{project.port('job')}"
    (op.fleet.directory / f"files/{project.name}.toml").unlink(missing_ok=True)
    flags = f"--role deployer --prefix /{project.name} {grants} --context-file {project.name}.toml"
    op.terminal.must(f"shoal token create {project.name}-{op.number} {flags}")
    op.terminal.tokens.add(project.name)


def stops_in(done: Done) -> list[str]:
    """In earlier releases, a project stops only after its services with sized volumes, which the refusal names."""
    return [it for it in quoted_commands(done.stderr) if done.returncode and it.startswith("shoal stop /")]


def discard(op: Operator, project: Project) -> None:
    database = f"{project.name}/db"
    op.judges.excused |= {Harm(Kind.LOST, database)}
    op.judges.replaceable |= project.keys
    op.expect({name: it for name, it in op.projects.items() if name != project.name})
    line = f"shoal stop -v --force {WAIT} {project.name}"
    if first := stops_in(op.terminal.run(line, project.name)):
        op.terminal.follow(f"{first[0]} --force {WAIT}")
        op.terminal.run(line, project.name)
    until("the project's processes have exited", lambda: not project.keys & {it.key for it in op.judges.watch().processes}, 30, 0.5)
    op.terminal.must(f"shoal secret delete {project.name}/users")
    op.clients.acknowledged.pop(database, None)


@weighted(12)
def create(op: Operator) -> None:
    if len(op.projects) >= MAX_PROJECTS:
        raise InapplicableError
    project = generate(op.draws, op.number, op.fleet.sites)
    project = replace(project, has_labels=op.translates_labels and project.form == "compose")
    for machine in op.fleet.machines:
        machine.make_host_directory(project.name)
    if project.services["db"].store == "directory" and op.draws.chance("existing data", 0.5):
        op.terminal.write(f"{project.name}/data/rows", "row-imported\n")
        op.clients.acknowledged[f"{project.name}/db"] = {"row-imported": (0, 0)}
    if op.draws.chance("token", 0.5):
        create_token(op, project)
    if project.form == "compose" and project.services["db"].store == "named" and op.draws.chance("foreign volume", 0.3):
        wrong = op.draws.pick("wrong store", ["external", "driver"])
        done = op.terminal.run(op.write(project.edit("db", wrong_store=wrong)), project.name)
        require(done.returncode, Judge.DATA, "an empty volume stands in for one that is elsewhere", wrong)
    if not op.apply(project, may_fail=True).is_clean:
        discard(op, project)


@weighted(4)
def remove(op: Operator) -> None:
    if len(op.projects) < 2:
        raise InapplicableError
    discard(op, op.project())


def try_out(op: Operator, old: Project, new: Project, flags: str = "") -> None:
    """Applies a file, and returns to the old one if the new one does harm."""
    outcome = op.apply(new, flags, may_fail=True)
    if not outcome.is_clean and not outcome.is_refused:
        op.apply(old, f"--force {flags}", insists=True)


@weighted(22)
def edit(op: Operator) -> None:
    project = op.project()
    try_out(op, project, edited(op.draws, project, op.fleet.sites))


@weighted(2)
def move_to_site(op: Operator) -> None:
    """Gives one stateless service another site, or none. Its neighbours stay behind."""
    project = op.project(lambda it: it.network != "host")
    role = op.draws.pick("role", [it for it in project.targets() if it not in ("db", "backup")])
    site = op.draws.pick("site", [it for it in ("", *op.fleet.sites) if it != project.services[role].site])
    try_out(op, project, project.edit(role, site=site))


@weighted(3)
def reshape(op: Operator) -> None:
    """Adds a service to the file, or removes one."""
    project = op.project(lambda it: it.network != "host" and it.form == "compose")
    role = op.draws.pick("role", ["worker", "proxy", "sidecar", "seed", "migrate"])
    added = {**project.services, role: Service(project.name, role, role, op.number, site=project.services["db"].site)}
    try_out(op, project, project.without(role) if role in project.services else replace(project, services=added), "--remove-orphans")


def next_release(op: Operator, project: Project) -> Project:
    return released(op.draws, project, op.number)


@weighted(5)
def release(op: Operator) -> None:
    op.apply(next_release(op, op.project()))


@weighted(2)
def release_with_surge(op: Operator) -> None:
    """Asks for a release without downtime, for which a service with a fixed port may have no room."""
    project = op.project(lambda it: it.network != "host")
    services = [it for it in project.servers() if not (it.store or it.has_container_name or it.mount == "cache" or it.role in ("sidecar", "backup"))]
    role = op.draws.pick("role", {it.role: 9 if it.port == "fixed" else 1 for it in services})
    op.apply(project.edit(role, release=op.number, must_surge=True), may_fail=True)
    op.apply(project.edit(role, release=op.number), "--force")


@weighted(2)
def release_canary(op: Operator) -> None:
    def allows_canaries(own: Project) -> bool:
        """The flag applies to every service of the file, and a database with failover cannot run twice."""
        return own.services["web"].port != "fixed" and own.services["db"].snapshots != "failover"

    project = op.project(lambda it: it.count("web") > 1 and allows_canaries(it))
    new, web = project.edit("web", release=op.number), project.services["web"]
    if project.name not in op.applied:
        op.apply(project)
    op.terminal.must(f"{op.write(new)} --canaries 1", project.name)
    op.judges.excused.add(Harm(Kind.STALE, web.key))
    until("the canary awaits its promotion", lambda: any(it["condition"] == "rollout_waiting" for it in op.judges.problems()), 60, 1)
    releases = sorted(it.release for it in op.judges.service({Harm(Kind.STALE, f"{project.name}/sidecar")}).of(web.key))
    require(releases.count(op.number) == 1, Judge.TRUTH, "a release has another number of canaries", releases)
    op.judges.excused.clear()
    op.change(f"shoal promote {web.id}", new, spares=project.keys - {web.key, f"{project.name}/sidecar"})
    # The flag stays in the stored definition, where it would also pause a restart.
    op.change(op.write(new), new, spares={web.key})


@weighted(5)
def apply_again(op: Operator) -> None:
    project = op.project()
    if project.name not in op.applied:
        op.apply(project)
        op.judges.conclude()
        op.begin(op.number, op.draws)
    op.apply(project)


@weighted(4)
def rename(op: Operator) -> None:
    project = op.project(lambda it: it.form == "compose")
    service = project.services[op.draws.pick("role", {it: 3 if it == "db" else 1 for it in project.targets()})]
    new = project.edit(service.role, name=f"{service.role}-{op.number}")
    # In the host's network, the orphan would keep the port.
    if project.network != "host" and op.draws.chance("forgets the orphan", 0.5):
        # The orphan keeps running. It is another database if the volume belongs to the service's name.
        asked = {Harm(Kind.STALE, it) for it in (service.key, f"{project.name}/sidecar")}
        asked |= {Harm(Kind.SERVERS, service.key)} if service.store in ("anonymous", "image") else set()
        outcome = op.apply(new, may_fail=True, asked=asked)
        is_mentioned = outcome.is_refused or "--remove-orphans" in outcome.done.stderr
        require(is_mentioned, Judge.TRUTH, "an orphan is not mentioned", outcome.done.stderr)
    # Only a volume that belongs to the service's name can be lost.
    op.apply(new, "--remove-orphans --force", insists=service.store in ("anonymous", "image"))


@weighted(3)
def apply_from_elsewhere(op: Operator) -> None:
    """Another directory has the project's name. It is a fresh checkout, or it belongs to another application."""
    project = op.project(lambda it: it.origin and it.name in op.applied)
    parent = f"elsewhere-{op.number}"
    if project.origin == "git" and op.draws.chance("same repository", 0.4):
        op.change(op.write(project, parent), project, spares=project.keys)
        return
    other = replace(project.edit("db", release=op.number), origin="path")
    line, state = op.write(other, parent, op.draws.pick("repository", ["", "another"])), op.state()
    done = op.terminal.run(f"{line} {op.draws.pick('flags', ['', '--force'])}", project.name)
    require(done.returncode, Judge.DATA, "another origin takes over a project's data", line)
    op.require_same(state, "a refused command")


@weighted(2)
def prune(op: Operator) -> None:
    """A service of a set gets a new name."""
    project = op.project(lambda it: it.form == "compose" and it.network != "host" and op.fleet.controls_hosts)
    flags = f"--set {project.name} --revision commit-{op.number}"
    op.apply(project, flags)
    service = project.services[op.draws.pick("role", [it for it in project.targets() if it != "db" or project.services[it].store == "named"])]
    new = project.edit(service.role, name=f"{service.role}-{op.number}")
    op.apply(new, f"{flags} --prune --force")
    require(op.terminal.run(f"shoal history {service.id}").returncode, Judge.TRUTH, "a pruned service exists", service.id)
    history = op.terminal.must(f"shoal history {new.services[service.role].id}")
    require(f"commit-{op.number}" in history, Judge.TRUTH, "the history lacks a revision", history)


@weighted(7)
def scale(op: Operator) -> None:
    project = op.project()
    service = project.services[op.draws.pick("role", project.targets())]
    # Each instance has its own sized volume, and so would be another database.
    is_single = service.store == "sized" or project.network == "host" and project.form == "compose" and not service.store
    count = op.draws.pick("count", {it: 3 if it == 2 else 1 for it in ([0] if is_single else range(4)) if it != service.instances})
    spares = project.keys - {service.key, *[f"{project.name}/sidecar"] * (service.role == "web")}
    line, new = f"shoal scale {service.id} {count}", project.edit(service.role, instances=count)
    # The count asks for several servers, but neither for a shared directory nor for an empty one.
    asked = {Harm(Kind.SERVERS, service.key)} if count > 1 else set()
    outcome = op.change(line, new, may_fail=True, asked=asked, spares=spares)
    if outcome.is_refused and "--allow-second-writer" in outcome.done.stderr and op.draws.chance("insists", 0.3):
        asked.add(Harm(Kind.WRITERS, service.key))
        outcome = op.change(f"{line} --allow-second-writer", new, may_fail=True, asked=asked, spares=spares)
    if not outcome.is_refused and (not outcome.is_clean or count == 0 or service.store or service.has_container_name):
        flags = "--force" + " --allow-second-writer" * (service.needs_second_writer and op.has_dry_runs)
        op.change(f"shoal scale {flags} {service.id} {service.instances}", project, insists=bool(service.store) and count > 1, spares=spares)


@weighted(3)
def restart(op: Operator) -> None:
    project = op.project()
    weights = {it: 3 if it == "db" else 1 for it in project.targets()}
    roles = project.targets() if op.draws.chance("project", 0.4) else [op.draws.pick("role", weights)]
    keys = {project.services[it].key for it in roles}
    old = [it for it in op.clients.facts.processes if it.key in keys]
    target = project.services[roles[0]].id if len(roles) == 1 else project.name
    op.change(f"shoal restart {target}", project, spares=project.keys - keys - {f"{project.name}/sidecar"})
    op.judges.settle()
    require(not any(it.exists() for it in old), Judge.TRUTH, "`restart` leaves an old process", target)


@weighted(4)
def roll_back(op: Operator) -> None:
    project = op.project()
    if project.name not in op.applied:
        op.apply(project)
    role = op.draws.pick("role", project.targets())
    # A secret keeps its latest value through a rollback.
    op.apply(project.edit(role, release=op.number, **{"content": op.number} if project.services[role].mount != "secret" else {}))
    op.change(f"shoal rollback {project.name if op.draws.chance('project', 0.5) else project.services[role].id}", project)


def require_stopped(op: Operator, project: Project) -> None:
    left = [it.key for it in op.judges.watch().processes if it.key in project.keys]
    require(not left, Judge.TRUTH, "`suspend --wait` leaves a process", left)


@weighted(2)
def suspend(op: Operator) -> None:
    project = op.project()
    op.change(f"shoal suspend {project.name}", replace(project, is_stopped=True))
    require_stopped(op, project)
    op.change(f"shoal resume {project.name}", project)


@weighted(5)
def stop(op: Operator) -> None:
    """Stops a project or its database, and applies it again. Data that went to the trash comes back by the printed remedy."""
    project = op.project()
    database, flags = project.services["db"], op.draws.pick("flags", {"": 1, "-v": 1})
    asked = {Harm(Kind.LOST, database.key)} if flags and database.store in VOLUMES else set()
    line, stopped = f"shoal stop {flags} {project.name}", replace(project, is_stopped=True)
    if not flags and op.draws.chance("only the database", 0.4):
        line, stopped = f"shoal stop {database.id}", project.edit("db", instances=0)
    done = op.change(line, stopped, may_fail=database.store == "sized", asked=asked).done
    if first := stops_in(done):
        done = op.change(first[0], project.edit("db", instances=0)).done
        op.change(line, stopped)
    rows = set(op.clients.acknowledged[database.key])
    op.apply(project)
    if asked and op.draws.chance("regrets it", 0.6):
        lines = [it for it in (done.stderr + done.stdout).splitlines() if "-cache" not in it]
        remedies = {it for own in lines for it in quoted_commands(own) if it.startswith("shoal trash restore")}
        require(remedies, Judge.TRUTH, "a removed volume has no remedy", done)
        op.change(f"shoal suspend {project.name}", replace(project, is_stopped=True))
        for remedy in sorted(remedies):
            op.terminal.follow(remedy)
        op.change(f"shoal resume {project.name}", project)
        require(rows <= set(op.clients.rows(database.key)), Judge.DATA, "the trash has not returned the rows", database.key)


@weighted(5)
def mistake(op: Operator) -> None:
    """Applies a flawed definition, and then follows the hint or corrects the file."""
    project = op.project()
    service, flaw = project.services[op.draws.pick("role", project.targets())], op.draws.pick("flaw", FLAWS)
    if project.name not in op.applied:
        op.apply(project)
    # Shoal cannot tell that a program listens on another port unless the definition names one.
    asked = {Harm(Kind.DOWN, service.key)} if flaw == "wrong_port" else set()
    outcome = op.apply(project.edit(service.role, flaw=flaw, release=op.number), may_fail=True, asked=asked)
    require(outcome.done.returncode or flaw == "wrong_port", Judge.TRUTH, "a release that cannot run exits with 0", flaw)
    if outcome.is_refused:
        return
    op.judges.truth()
    remedies = [it for it in quoted_commands(outcome.done.stderr) if it.startswith("shoal rollback")]
    if remedies and op.draws.chance("follows the hint", 0.7):
        op.terminal.follow(remedies[0])
    else:
        op.apply(project, "--force")


@weighted(2)
def slip(op: Operator) -> None:
    """Types a command that must be refused."""
    project = op.project()
    database = project.services["db"]
    lines = [f"shoal restart {project.name}/unknown", f"shoal rollback {database.id} 999", "shoal drain unknown"]
    lines += [f"shoal volumes remove {project.name}/data"] * (database.store == "named")
    lines += [f"shoal secret delete {it.key}-key" for it in project.servers() if it.mount == "secret"]
    lines += ["shoal image remove app:1"] * (project.form == "compose")
    lines += [f"shoal volumes restore {database.id}", f"shoal volumes import {database.id} app:1.tar"]
    op.refused(op.draws.pick("line", lines))


@weighted(4)
def interrupt(op: Operator) -> None:
    """Kills a command. The project must then be wholly old or wholly new, and the command must work again."""
    project = op.project()
    new = op.draws.pick("command", {"release": 3, "suspend": 1}) == "release" and next_release(op, project)
    new = new or replace(project, is_stopped=True)
    line = f"shoal suspend {project.name}" if new.is_stopped else op.write(new)
    models = [op.projects, op.with_project(new)]
    op.judges.replaceable |= project.keys
    op.applied.pop(project.name, None)
    op.expect(models[1])
    command = op.terminal.start(f"{line} {WAIT}", project.name)
    time.sleep(delay := op.draws.pick("delay", [0.05, 0.15, 0.3, 0.6, 1.5]))
    command.send_signal(how := op.draws.pick("signal", [signal.SIGINT, signal.SIGKILL]))
    op.terminal.note(f"sleep {delay}; kill -{how.name} $!")
    command.wait(30)
    deadline = time.monotonic() + 60
    while failing := min((op.clients.observe(it).failing for it in models), key=len):
        require(time.monotonic() < deadline, Judge.SERVICE, "an interrupted command leaves half a change", sorted(map(str, failing)))
        op.judges.watch(1)
    if not new.is_stopped:
        op.change(f"{line} --force", new)
        return
    # The first suspension may still be changing the cluster, so a dry run cannot be judged.
    op.terminal.must(f"{line} --force {WAIT}", project.name)
    require_stopped(op, project)
    op.change(f"shoal resume {project.name}", project)


@weighted(2)
def change_secret(op: Operator) -> None:
    """The services that use a secret restart with its new value."""
    project = op.project(lambda it: any(own.mount == "secret" for own in it.servers()))
    service = project.services[op.draws.pick("role", [it.role for it in project.servers() if it.mount == "secret"])]
    new = project.edit(service.role, content=op.number)
    op.judges.replaceable |= {service.key, f"{project.name}/sidecar"}
    op.applied.pop(project.name, None)
    op.write(new)
    if project.form == "compose":
        op.terminal.must(f"shoal secret set {service.key}-key --file {service.key}/app.conf", project.name)
    op.expect(op.with_project(new))


@weighted(3)
def change_password(op: Operator) -> None:
    def has_one_source(project: Project) -> bool:
        """Labels beside a native route keep their password until an apply, whatever the project's secret says."""
        guards = {it.guard for it in project.servers() if it.is_protected}
        return "password" in guards and (project.has_labels or "labels" not in guards)

    project = op.project(has_one_source)
    new = replace(project, password=next(it for it in USERS if it != project.password))
    if project.has_labels:
        op.apply(new)
    else:
        if op.draws.chance("deletes it first", 0.3):
            op.change(f"shoal secret delete --force {project.name}/users")
            del op.secrets[f"{project.name}/users"]
        op.set_secret(f"{project.name}/users", USERS[new.password])
        op.expect(op.with_project(new))
    op.judges.settle()
    admitted = op.clients.admitted(project)
    require(not admitted, Judge.ACCESS, "the old password still works", admitted)


@weighted(2)
def rotate_token(op: Operator) -> None:
    project = op.project(lambda it: it.name in op.terminal.tokens)
    old = op.terminal.read(f"shoal --context ./{project.name}.toml token whoami")["name"]
    (op.fleet.directory / f"files/{project.name}.toml").rename(op.fleet.directory / "files/old.toml")
    create_token(op, project)
    op.terminal.must(f"shoal token extend {project.name}-{op.number} --ttl 100d")
    op.terminal.must(f"shoal token revoke {old}")
    op.refused(f"shoal --context ./old.toml restart {project.name}")


@weighted(1)
def pause_release(op: Operator) -> None:
    project = op.project(lambda it: it.name in op.applied)
    new = project.edit(role := op.draws.pick("role", project.targets()), release=op.number)
    op.terminal.must(op.write(new), project.name)
    op.judges.replaceable |= {project.services[role].key, f"{project.name}/sidecar"}
    # The deployment may have ended already.
    if op.terminal.run(f"shoal pause {project.services[role].id}", project.name).returncode == 0:
        op.judges.watch(2)
        op.terminal.must(f"shoal resume {project.services[role].id}", project.name)
    op.expect(op.with_project(new))
    op.applied[project.name] = new


@weighted(1)
def look_inside(op: Operator) -> None:
    project = op.project(lambda it: it.form == "compose")
    service = project.services[op.draws.pick("role", project.targets())]
    op.terminal.write("note", text := f"note-{op.number}")
    op.terminal.must(f"shoal cp note {service.id[1:]}:/tmp/note", project.name)
    shown = op.terminal.must(f"shoal exec {service.id} -- cat /tmp/note", project.name)
    require(shown == text, Judge.TRUTH, "`cp` has not copied the file", shown)


@weighted(2)
def kill_instance(op: Operator) -> None:
    project = op.project()
    service = project.services[op.draws.pick("role", project.targets())]
    tasks = [it["id"] for it in op.terminal.read("shoal tasks")["tasks"] if it["service"] == service.id and not it["terminal"]]
    op.judges.replaceable |= {service.key, f"{project.name}/sidecar"}
    old = op.clients.facts.of(service.key)
    op.terminal.must(f"shoal kill {min(tasks)}")
    until("the task has exited", lambda: not all(it.exists() for it in old), 60)
