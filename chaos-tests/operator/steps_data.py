"""What people do to volumes, snapshots and backups."""

import json

from draws import InapplicableError
from driver import Operator, weighted
from harms import Harm, Judge, Kind, announced, require
from projects import Project
from testbed import until


def has_volume(project: Project) -> bool:
    return project.services["db"].store != "host"


def move(op: Operator, project: Project, target: str) -> bool:
    """Returns whether the move has done harm. It has no dry run, and announces that when it starts."""
    database = project.services["db"]
    started = json.loads(op.terminal.must(f"shoal volumes move {database.id} --to {target} --detach -o json", project.name))
    announcements = announced(started.get("findings", []), [project])
    op.judges.excused |= {harm for it in announcements for harm in it.harms}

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
    op.judges.replaceable |= {database.key}
    if move(op, project, target):
        move(op, project, source.name)


@weighted(3)
def return_to_snapshot(op: Operator) -> None:
    """Takes a snapshot, and later imports it into the stopped database."""
    project = op.project(lambda it: has_volume(it) and it.services["db"].mount != "cache")
    database = project.services["db"]
    rows = set(op.clients.acknowledged[database.key])
    op.terminal.must(f"shoal volumes snapshot {database.id}", project.name)
    snapshot = op.snapshots(project)[-1]["id"]
    archive = f"{project.name}-{op.number}.tar"
    op.terminal.must(f"shoal volumes export {database.id} {archive} --snapshot {snapshot}", project.name)
    op.judges.watch(1)
    op.change(f"shoal scale {database.id} 0", project.edit("db", instances=0), spares=project.keys - {database.key})
    op.judges.excused.add(Harm(Kind.LOST, database.key))
    op.terminal.must(f"shoal volumes import {database.id} {archive}", project.name)
    op.change(f"shoal scale {database.id} 1", project, spares=project.keys - {database.key})
    require(rows <= set(op.clients.rows(database.key)), Judge.DATA, "a snapshot lacks earlier rows", database.key)
    if not database.snapshots:
        op.terminal.must(f"shoal volumes delete-snapshot {snapshot}", project.name)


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
