"""What people do to volumes, snapshots and backups."""

import json
import signal

from draws import InapplicableError
from driver import WAIT, Operator, weighted
from harms import Harm, Judge, Kind, announced, require
from projects import COPIES, PARTS, Project
from testbed import until

# Five intervals of the schedule.
NOTICE_SECONDS = 50


def has_volume(project: Project) -> bool:
    return project.services["db"].store not in ("host", *COPIES)


def has_one_volume(project: Project) -> bool:
    """Whether the database has one volume, which it does not share."""
    database = project.services["db"]
    return has_volume(project) and database.store not in PARTS and not database.mount.startswith(("cache", "writable"))


@weighted(3)
def mistype_volume(op: Operator) -> None:
    """Gives the database another volume. After a consent to that, the correct file must bring back the rows."""
    project = op.project(lambda it: it.services["db"].store in ("named", "directory", *PARTS))
    database = project.services["db"]
    is_declared = project.form == "compose" and database.store in ("named", "subpath")
    wrong = op.draws.pick("wrong store", {"typo": 2} | ({"external": 1, "driver": 1} if is_declared else {}))
    rows = set(op.clients.acknowledged[database.key])
    if not op.apply(project.edit("db", wrong_store=wrong), op.draws.pick("flags", ["", "--force"]), may_fail=True).is_refused:
        op.apply(project, "--force", insists=True)
        require(rows <= set(op.clients.rows(database.key)), Judge.DATA, "a replaced volume has lost its rows", database.key)


def move(op: Operator, project: Project, target: str) -> bool:
    """Returns whether the move has done harm. It has no dry run, and announces that when it starts."""
    database = project.services["db"]
    started = json.loads(op.terminal.must(f"shoal volumes move {database.id} --to {target} --detach -o json", project.name))
    announcements = announced(started.get("findings", []), [project])
    op.judges.excused |= {harm for it in announcements for harm in it.excuses("shoal volumes move")}

    def phase() -> str:
        return str(next(it["phase"] for it in op.terminal.read("shoal volumes moves")["transfers"] if it["id"] == started["id"]))

    until("the move is done", lambda: phase() == "done", 90, 0.5)
    machines = [it.machine.name for it in op.judges.service().of(database.key)]
    require(machines == [target], Judge.TRUTH, "a moved service is not on its target", machines)
    op.judges.announcements(announcements, [op.projects])
    op.judges.truth()
    return bool(announcements)


@weighted(3)
def move_volume(op: Operator) -> None:
    project = op.project(has_volume)
    database = project.services["db"]
    source = op.clients.facts.of(database.key)[0].machine
    target = op.draws.pick("target", [it.name for it in op.fleet.agents_of(database.site) if it is not source])
    op.judges.replaceable |= {database.key, f"{project.name}/backup"}
    if move(op, project, target):
        move(op, project, source.name)


@weighted(2)
def restart_while_cordoned(op: Operator) -> None:
    """The database must run until its machine can start the replacement, even if nodes restart in that time."""
    project = op.project()
    database = project.services["db"]
    old = op.clients.facts.of(database.key)[0]
    op.terminal.must(f"shoal cordon {old.machine.name}")
    op.judges.replaceable |= project.keys
    command = op.terminal.start(f"shoal restart {database.id} {WAIT}", project.name)
    op.judges.watch(5)
    restarted = {"none": [], "agent": [old.machine], "masters": [it for it in op.fleet.machines if it in op.fleet.masters]}
    for machine in restarted[op.draws.pick("restarts", list(restarted))]:
        op.terminal.note(f": restart the node of {machine.name}")
        machine.restart_node(signal.SIGKILL)
        op.judges.watch(5)
    require(old.exists(), Judge.SERVICE, "an update stops an instance that it cannot replace", database.key)
    op.terminal.must(f"shoal uncordon {old.machine.name}")
    require(command.wait(150) == 0, Judge.SERVICE, "an update does not continue after `uncordon`", database.key)
    require(not old.exists(), Judge.TRUTH, "`restart` leaves an old process", database.key)


@weighted(3)
def return_to_snapshot(op: Operator) -> None:
    """Takes a snapshot, reads it in four terminals at once, and later imports it into the stopped database."""
    project = op.project(has_one_volume)
    database = project.services["db"]
    rows = set(op.clients.acknowledged[database.key])
    op.terminal.must(f"shoal volumes snapshot {database.id}", project.name)
    snapshot = op.snapshots(project)[-1]["id"]
    archive = f"{project.name}-{op.number}.tar"
    readers = [op.terminal.start(f"shoal volumes files {database.id} --at {snapshot}", project.name) for _ in range(3)]
    op.terminal.must(f"shoal volumes export {database.id} {archive} --snapshot {snapshot}", project.name)
    codes = [it.wait(150) for it in readers]
    require(not any(codes), Judge.TRUTH, "readers of one snapshot disturb each other", codes)
    op.judges.watch(1)
    op.change(f"shoal scale {database.id} 0", project.edit("db", instances=0), spares=project.keys - {database.key})
    op.judges.excused.add(Harm(Kind.LOST, database.key))
    op.terminal.must(f"shoal volumes import {database.id} {archive}", project.name)
    op.change(f"shoal scale {database.id} 1", project, spares=project.keys - {database.key})
    require(rows <= set(op.clients.rows(database.key)), Judge.DATA, "a snapshot lacks earlier rows", database.key)
    if not database.snapshots:
        op.terminal.must(f"shoal volumes delete-snapshot {snapshot}", project.name)


def replace_data(op: Operator, project: Project, rows: set[str], line: str) -> None:
    """Restores in place, to a point that has these rows."""
    key = project.services["db"].key
    op.judges.watch(1)
    later = set(op.clients.acknowledged[key])
    op.judges.replaceable |= project.keys
    op.judges.excused.add(Harm(Kind.LOST, key))
    op.terminal.must(line, project.name)
    op.judges.service()
    restored = set(op.clients.rows(key))
    require(rows <= restored, Judge.DATA, "a restore point lacks earlier rows", key)
    require(not later - rows or not later <= restored, Judge.TRUTH, "a restore has discarded nothing", key)


@weighted(3)
def restore_in_place(op: Operator) -> None:
    project = op.project(has_one_volume)
    database = project.services["db"]
    rows = set(op.clients.acknowledged[database.key])
    [taken] = json.loads(op.terminal.must(f"shoal volumes snapshot {database.id} -o json", project.name))["snapshots"]
    line = f"shoal volumes restore {database.id} --at {taken['id']}"
    op.refused(line, project.name)
    op.judges.watch(2)
    replace_data(op, project, rows, f"{line} --yes")
    if not database.snapshots:
        op.terminal.must(f"shoal volumes delete-snapshot {taken['id']}", project.name)


@weighted(1.5)
def notice_late(op: Operator) -> None:
    """Damages the rows, and looks for an earlier snapshot only after several more, or after the schedule was removed."""
    project = op.project(has_one_volume)
    if not project.services["db"].snapshots:
        op.apply(project := project.edit("db", snapshots="scheduled"))
    database = project.services["db"]

    def taken() -> set[str]:
        return {it["id"] for it in op.snapshots(project)}

    until("the database has a snapshot", taken, 90, 1)
    earlier = taken()
    newest = op.snapshots(project)[0]["taken"]
    rows = {row for row, times in dict(op.clients.acknowledged[database.key]).items() if times[1] < newest - 1}
    op.terminal.note(f": damage the rows of {database.id}")
    op.judges.watch(NOTICE_SECONDS)
    if op.draws.chance("ends the schedule", 0.4):
        op.apply(project := project.edit("db", snapshots=""))
        kept = taken()
        op.terminal.must(f"shoal volumes snapshot {database.id}", project.name)
        op.judges.watch(3)
        require(kept <= taken(), Judge.DATA, "a removed schedule deletes snapshots", kept - taken())
    left = [it["id"] for it in op.snapshots(project) if it["id"] in earlier]
    require(left, Judge.DATA, "no snapshot from before an accident is left", database.key)
    replace_data(op, project, rows, f"shoal volumes restore {database.id} --at {left[-1]} --yes")


@weighted(2)
def restore_from_off_site(op: Operator) -> None:
    """Rehearses, restores a copy beside the database, and then replaces its data."""
    project = op.project(has_one_volume)
    database, target = project.services["db"], op.fleet.directory / f"backups-{op.number}"
    rows, copy = set(op.clients.acknowledged[database.key]), f"{project.name}/copy-{op.number}"
    target.mkdir()
    for line in f"shoal backup set {target}", "shoal backup run", "shoal backup restore --rehearse":
        op.terminal.must(line)
    points = op.terminal.read(f"shoal volumes restore-points {database.id}")["restore_points"]
    point = next(it["id"] for it in reversed(points) if it["kind"] == "backup")
    op.terminal.must(f"shoal volumes restore {database.id} --at {point} --into {copy}", project.name)
    op.terminal.must(f"shoal volumes remove {copy}", project.name)
    op.refused(f"shoal backup restore {database.id} --at {point}", project.name)
    replace_data(op, project, rows, f"shoal backup restore {database.id} --replace")
    op.terminal.must("shoal backup unset")


@weighted(1)
def acknowledge_losses(op: Operator) -> None:
    database = op.project(lambda it: it.services["db"].snapshots == "failover").services["db"]
    op.terminal.must(f"shoal volumes acknowledge {database.id}")
    volumes = op.terminal.read(f"shoal status {database.id}")["service"]["volumes"]
    require(not any(it["unacknowledged"] for it in volumes), Judge.TRUTH, "an acknowledged loss stays", volumes)


@weighted(1)
def empty_trash(op: Operator) -> None:
    if not op.terminal.read("shoal trash list").get("entries"):
        raise InapplicableError
    op.terminal.must("shoal trash purge --all --yes")


@weighted(1)
def back_up_off_site(op: Operator) -> None:
    target = op.fleet.directory / f"backups-{op.number}"
    target.mkdir()
    op.terminal.must(f"shoal backup set {target}")
    for line in "shoal backup run", "shoal backup verify", "shoal backup pause", "shoal backup resume", "shoal backup unset":
        op.terminal.must(line)
    until("the target has a backup", lambda: any(target.rglob("snapshots/*")), 1)
