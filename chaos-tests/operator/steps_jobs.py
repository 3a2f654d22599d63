"""What people do to jobs. Each run writes one row to its project's database."""

from dataclasses import replace

from driver import WAIT, Operator, weighted
from fleet import Machine
from harms import Judge, require
from projects import Project, Service
from steps_machines import act, allow_failovers

# Longer than the masters wait for a silent agent to report a start.
SILENCE_SECONDS = 20


def project_with_job(op: Operator) -> Project:
    """Adds the job to a project that has none."""
    project = op.project(lambda it: it.network != "host" and not it.services["db"].site)
    if "job" not in project.services:
        op.apply(project := replace(project, services={**project.services, "job": Service(project.name, "job", "job")}))
    return project


def runs(op: Operator, project: Project) -> int:
    return op.clients.rows(f"{project.name}/db").count(f"ran-{project.name}/job")


def listed(op: Operator, project: Project) -> list[dict[str, object]]:
    return [it for it in op.fleet.get("status", 30)["jobs"] if it["job"] == f"{project.name}_job"]


@weighted(3)
def run_job(op: Operator) -> None:
    project = project_with_job(op)
    job, before = f"{project.name}_job", runs(op, project)
    preludes = [[], [f"shoal job disable {job}", f"shoal job enable {job}"], ["shoal job pause", "shoal job resume"]]
    for line in (preludes + [[f"shoal job remove {job}"]])[index := op.draws.pick("prelude", range(4))]:
        op.terminal.must(line)
    if index == len(preludes):
        op.apply(project)
    op.terminal.must(f"shoal job run --wait {job}", project.name)
    count = runs(op, project) - before
    require(count == 1, Judge.REPETITION, "a job's run does not write once", count)


@weighted(1.5)
def disable_job(op: Operator) -> None:
    """The project is applied while its job is disabled, with or without a change of the job."""
    project = project_with_job(op)
    op.terminal.must(f"shoal job disable {project.name}_job", project.name)
    op.apply(project.edit("job", release=op.number) if op.draws.chance("release", 0.5) else project)
    require([it["state"] for it in listed(op, project)] == ["disabled"], Judge.REPETITION, "an apply enables a disabled job", project.name)
    op.terminal.must(f"shoal job enable {project.name}_job", project.name)


@weighted(2)
def run_job_on_failing_machine(op: Operator) -> None:
    """The only schedulable machine has just died, or its answers are lost. The others become schedulable a moment later."""
    project = project_with_job(op)
    home, before = op.clients.fresh().of(f"{project.name}/db")[0].machine, runs(op, project)
    agents, leader = op.fleet.agents_of(""), op.fleet.get("leader", 30)["name"]
    names = [it.name for it in agents if it is not home and it.name != leader]
    if not names:
        return
    machines = op.fleet.named([op.draws.pick("machine", names)])
    others = [it.name for it in op.fleet.machines if op.fleet.is_agent(it) and it not in machines]
    for name in others:
        op.terminal.must(f"shoal cordon {name}")
    allow_failovers(op)
    op.judges.has_fault = op.judges.had_fault = True
    if op.draws.chance("dies", 0.4):
        inject, heal = act(op, "cut the power of", machines, Machine.power_off), act(op, "boot", machines, Machine.boot)
    else:
        inject, heal = act(op, "mute", machines, lambda it: it.mute(op.fleet.masters)), act(op, "unmute", machines, Machine.unmute)
    inject()
    op.terminal.must(f"shoal job run {project.name}_job", project.name)
    for name in others:
        op.terminal.must(f"shoal uncordon {name}")
    op.judges.watch(SILENCE_SECONDS)
    heal()
    op.judges.has_fault = False
    op.judges.until(lambda _: runs(op, project) > before, Judge.SERVICE, "a failed machine costs a job's run", project.name)
    op.judges.settle()
    count = runs(op, project) - before
    require(count == 1, Judge.REPETITION, "a job's run does not write once", count)


@weighted(1.5)
def prune_directory(op: Operator) -> None:
    """A set that was applied file by file is applied as a directory. Nothing has left the files."""
    project = project_with_job(op)
    op.apply(project, f"--set {project.name}")
    op.terminal.run(f"shoal apply --set {project.name} --prune {project.name} {WAIT}", project.name)
    require(listed(op, project), Judge.DATA, "`--prune` removes a job that is in the files", project.name)
