"""The operator: keeps the files of its projects, previews and makes changes, and has each one judged."""

import json
from collections.abc import Callable, Set
from dataclasses import dataclass
from pathlib import Path
from typing import Any, TypeVar

from clients import Clients, Projects
from draws import Draws
from files import USERS, Files
from fleet import Fleet, Machine
from harms import Announcement, Harm, Judge, Kind, announced, announced_in_words, consents, require
from judges import Judges
from projects import FINITE, SHOWN, Project
from terminal import Done, Terminal
from truth import Truth

WAIT = "--wait --timeout 90"
# A snapshot's time is in whole seconds, and is taken beside the freeze.
SNAPSHOT_SLACK_SECONDS = 1
# How often the operator repeats a refused experiment with the consent that the refusal names.
CONSENT_PROBABILITY = 0.4


@dataclass(frozen=True)
class Outcome:
    done: Done
    is_refused: bool = False
    # Whether a client suffers a harm, which was then excused.
    is_harmful: bool = False

    @property
    def is_clean(self) -> bool:
        return self.done.returncode == 0 and not self.is_harmful


class Operator:
    def __init__(self, fleet: Fleet, truth: Truth, next_binary: Path, avoided: Set[str]) -> None:
        """The operator abandons an experiment whose dry run has a finding with a code in `avoided`."""
        self.fleet, self.next_binary, self.avoided = fleet, next_binary, avoided
        self.terminal, self.clients = Terminal(fleet), Clients(fleet, truth)
        self.number, self.draws, self.judges = 0, Draws(""), Judges(self.clients, self.terminal)
        # The project that each directory had at its last successful apply, unless another command has changed it since.
        self.applied: dict[str, Project] = {}
        self.secrets: dict[str, str] = {}
        self.has_dry_runs = self.translates_labels = False
        self.read_manual()

    def read_manual(self) -> None:
        self.has_dry_runs = "--dry-run" in self.fleet.shoal("scale", "--help")

    def begin(self, number: int, draws: Draws) -> None:
        self.number, self.draws, self.judges = number, draws, Judges(self.clients, self.terminal)

    @property
    def projects(self) -> Projects:
        return self.clients.projects

    def project(self, suits: Callable[[Project], object] = lambda _: True) -> Project:
        return self.projects[self.draws.pick("project", [name for name, it in self.projects.items() if suits(it)])]

    def machine(self, suits: Callable[[Machine], object] = lambda _: True) -> Machine:
        """Mostly the machine of a service, and above all of a database."""
        hosts = {it.key: it.machine for it in self.clients.facts.processes if suits(it.machine)}
        if hosts and self.draws.chance("busy machine", 0.8):
            return hosts[self.draws.pick("machine of", {it: 4 if it.endswith("/db") else 1 for it in hosts})]
        machines = {it.name: it for it in self.fleet.machines if suits(it)}
        return machines[self.draws.pick("machine", list(machines))]

    def keys_on(self, machine: Machine) -> set[str]:
        return {it.key for it in self.clients.facts.processes if it.machine is machine}

    def expect(self, projects: Projects, meanwhile: Projects | None = None) -> None:
        """Sets what the clients use. While `meanwhile` may still run, only what both protect counts as protected."""
        still_open = {it.key for own in (meanwhile or {}).values() for it in own.servers() if not it.is_protected}
        self.clients.protected = [it for own in projects.values() for it in own.servers() if it.is_protected and it.key not in still_open]
        self.clients.projects = projects

    def with_project(self, project: Project) -> Projects:
        return {**self.projects, project.name: project}

    def files(self, project: Project) -> Files:
        return Files(project, self.fleet.program, self.fleet.host_directory)

    def set_secret(self, name: str, value: str) -> None:
        if self.secrets.get(name) != value:
            self.terminal.write("secret", value)
            self.terminal.must(f"shoal secret set {name} --file secret", name.partition("/")[0])
            self.secrets[name] = value

    def write(self, project: Project, parent: str = "", repository: str = "") -> str:
        """Writes the project's files and secrets, and returns the command that applies it. `parent` is for another checkout."""
        files, directory = self.files(project), str(Path(parent, project.name))
        for name, text in files.contents().items():
            self.terminal.write(f"{directory}/{name}", text)
        if repository or project.origin == "git":
            self.terminal.clone(directory, repository or project.name)
        self.set_secret(f"{project.name}/users", USERS[project.password])
        for service in project.services.values():
            if service.mount == "secret" and project.form == "native":
                self.set_secret(f"{service.key}-key", f"content-{service.content}")
        return "shoal apply " + " ".join(f"{directory}/{it}" for it in files.documents())

    def unchanged(self, project: Project) -> set[str]:
        """The services that the file defines as it did at the last apply."""
        if not (old := self.applied.get(project.name)):
            return set()

        def definition(own: Project, role: str) -> list[object]:
            pod = [own.services.get(it) for it in (("web", "sidecar") if role in ("web", "sidecar") else [role])]
            # A label `forwardauth` defines a port of the service that it names.
            is_named = role == "auth" and own.has_labels and any(it.route and it.guard == "forward" for it in own.services.values())
            files, main = self.files(own), pod[0]
            is_server = main and files.is_server(main)
            return [is_named, is_server, *((files.definition(it), it.name, it.mount in SHOWN and it.content) for it in pod if it)]

        return {it.key for role, it in project.services.items() if role in old.services and definition(project, role) == definition(old, role)}

    def apply(
        self, project: Project, flags: str = "", *, may_fail: bool = False, insists: bool = False, asked: Set[Harm] = frozenset()
    ) -> Outcome:
        unchanged, database = self.unchanged(project), f"{project.name}/db"
        finite = [it.key for it in project.services.values() if it.role in FINITE and it.key in unchanged]
        # The runs are counted in the database, so two counts are comparable only on one volume.
        if finite and self.applied[project.name].services["db"].wrong_store != project.services["db"].wrong_store:
            finite = []

        def runs() -> list[int]:
            rows = self.clients.rows(database) if finite else []
            return [rows.count(f"ran-{it}") for it in finite]

        # Shoal refuses to create such replicas without the flag. The operator has accepted them in an earlier step.
        shares_cache = any(it.needs_second_writer for it in project.servers())
        flags += " --allow-second-writer" * (shares_cache and not may_fail and self.has_dry_runs)
        before = runs()
        line = f"{self.write(project)} {flags}".strip()
        outcome = self.change(line, project, may_fail=may_fail, insists=insists, asked=asked, spares=unchanged)
        if outcome.is_clean:
            self.applied[project.name] = project
            is_repeated = any(new > old for old, new in zip(before, runs(), strict=True))
            require(not is_repeated, Judge.REPETITION, "an unchanged one-shot ran again", finite)
        return outcome

    def state(self) -> list[list[Any]]:
        """What a dry run and a refused command must leave as it is."""
        services = self.fleet.get("services", 30)["services"]
        agents = self.fleet.get("agents", 30)["agents"]
        return [
            [(it["service"], it["version"], it["wanted"]) for it in services],
            [(it["name"], it["deactivated"]) for it in agents],
            [it["name"] for it in self.fleet.get("named-volumes", 30)["named_volumes"]],
            self.fleet.get("secrets", 30)["secrets"],
        ]

    def require_same(self, state: list[list[Any]], what: str) -> None:
        """An earlier update may fail meanwhile. Its automatic rollback adds one version, which is not the command's."""
        now = self.state()
        if now[0] != state[0]:
            deployments = self.fleet.get("deployments?ended=true", 30)["deployments"]
            undoes = {service: it["undoes"] for it in deployments for service in it["services"]}
            versions = {service: version for service, version, _ in now[0]}
            rolled_back = {service for service, version, _ in state[0] if undoes.get(service) and versions.get(service) == version + 1}
            state, now = ([[row for row in it[0] if row[0] not in rolled_back], *it[1:]] for it in (state, now))
        differences = [it for it in zip(state, now, strict=True) if it[0] != it[1]]
        require(not differences, Judge.REPETITION, f"{what} has changed the cluster", differences)

    def refused(self, line: str, project: str = "") -> Done:
        """Runs a command that is a mistake."""
        state, done = self.state(), self.terminal.run(line, project)
        require(done.returncode, Judge.TRUTH, "a command that cannot work exits with 0", line)
        self.require_same(state, "a refused command")
        return done

    def preview(self, line: str, project: str) -> tuple[Done, dict[str, Any]]:
        """Returns a dry run and its document, which has `refusal` if the command would change nothing."""
        state, done = self.state(), self.terminal.run(f"{line} --dry-run -o json", project, is_quiet=True)
        self.require_same(state, "a dry run")
        document: dict[str, Any] = json.loads(done.stdout or "{}")
        return done, document if done.returncode == 0 or {"findings", "refusal"} & document.keys() else {"refusal": done.stderr}

    def change(
        self,
        line: str,
        project: Project | None = None,
        *,
        may_fail: bool = False,
        insists: bool = False,
        asked: Set[Harm] = frozenset(),
        spares: Set[str] = frozenset(),
    ) -> Outcome:
        """Previews a command that leaves `project` as given, runs it, and judges the result.

        `asked` are the harms that it is meant to cause, and `spares` the project's services that it must not restart.
        If a refusal asks for consent, the operator gives it always if it `insists`, and sometimes if the command `may_fail`.
        """
        name, before, state = project.name if project else "", self.projects, self.state()
        after = self.with_project(project) if project else before
        verb, both = line.split()[1], [*before.values(), *after.values()]
        preview, document = self.preview(line, name) if self.has_dry_runs and verb not in ("resume", "promote") else (None, {})
        if may_fail and (codes := self.avoided & {it["code"] for it in document.get("findings", [])}):
            self.terminal.note(f": abandon `{line}`")
            self.terminal.counts.update(f"avoided {it}" for it in codes)
            return Outcome(Done(line, 1, "", ""), is_refused=True)
        announcements = announced(document.get("findings", []), both)
        if not document.get("refusal"):
            self.judges.excused |= asked | {harm for it in announcements for harm in it.excuses(line)}
            self.judges.excused |= self.lack_of_room(project, announcements)
        self.expect(after, before)
        # A change that is expected to get stuck is not awaited for long.
        is_doomed = may_fail and any(it.blocks_deployment for it in announcements)
        wait = "" if verb in ("gone", "cluster", "secret", "ingress") else "--wait --timeout 20" if is_doomed else WAIT
        done = self.terminal.run(f"{line} {wait}", name)
        if document.get("refusal") or not preview and done.returncode and state == self.state():
            flags = self.judge_refusal(line, done, document, state)
            require(may_fail or insists and flags, Judge.SERVICE, f"an ordinary `{verb}` is refused", done.stderr)
            self.expect(before)
            if flags and (insists or self.draws.chance(f"consents to {flags}", CONSENT_PROBABILITY)):
                self.terminal.counts["consents"] += 1
                return self.change(f"{line} {flags}", project, may_fail=may_fail, insists=insists, asked=asked, spares=spares)
            return Outcome(done, is_refused=True)
        if not preview:
            announcements = announced_in_words(done.stderr, both)
            self.judges.excused |= {harm for it in announcements for harm in it.harms}
        if project:
            self.applied.pop(name, None)
            self.judges.replaceable |= (project.keys | before.get(name, project).keys) - spares
        self.judge_exit(done, preview, project, announcements, may_fail)
        return self.judge_outcome(done, announcements, before, after)

    def judge_refusal(self, line: str, done: Done, document: dict[str, Any], state: list[list[Any]]) -> str:
        """Returns the flags with which the command would consent to its harms, if there are any."""
        require(done.returncode, Judge.TRUTH, "a command succeeds after its dry run was refused", document)
        self.require_same(state, "a refused command")
        self.terminal.counts["refusals"] += 1
        flags = [f"--accept {it}" for it in consents(document)]
        require(all(done.returncode == 1 and it in done.stderr for it in flags), Judge.TRUTH, "a refusal lacks its consent", done)
        new = [it for it in flags if f"{it} " not in f"{line} "]
        require(new or not flags, Judge.TRUTH, "a command is refused despite its consent", done.stderr)
        return " ".join(new)

    def lack_of_room(self, project: Project | None, said: list[Announcement]) -> set[Harm]:
        """A service that cannot start also lacks instances if it has a fixed port, and more instances than machines."""
        fixed = [it for it in project.servers() if it.port == "fixed"] if project else []
        crowded = [it.key for it in fixed if it.instances > len(self.fleet.agents_of(it.site))]
        return {Harm(Kind.DOWN, key) for key in crowded if any(Harm(Kind.STALE, key) in it.harms for it in said)}

    def judge_exit(self, done: Done, preview: Done | None, project: Project | None, said: list[Announcement], may_fail: bool) -> None:
        if done.returncode:
            require(may_fail, Judge.TRUTH, "a command fails without a cause", done.stderr)
            is_flawed = project and any(it.flaw for it in project.services.values())
            # A second writer crashes on the lock of its database.
            is_blocked = any(it.blocks_deployment or any(harm.kind in (Kind.DOWN, Kind.WRITERS) for harm in it.harms) for it in said)
            is_foreseen = not preview or preview.returncode or is_flawed or is_blocked
            require(is_foreseen, Judge.TRUTH, "a command fails after a dry run without an objection", done.stderr)
            return
        require(not preview or not preview.returncode, Judge.TRUTH, "a command succeeds after its dry run failed", preview)
        facts = self.clients.observe({})
        for service in project.servers() if project and not self.judges.has_fault else []:
            count = sum(it.release == service.release for it in facts.of(service.key))
            is_excused = {Harm(Kind.DOWN, service.key), Harm(Kind.STALE, service.key)} & self.judges.excused
            holds = project and count >= project.count(service.role) or is_excused
            require(holds, Judge.TRUTH, "`--wait` exits with 0 before the instances run", f"{service.key} has {count}")

    def judge_outcome(self, done: Done, announcements: list[Announcement], before: Projects, after: Projects) -> Outcome:
        self.terminal.counts["announcements"] += len(announcements)
        if done.returncode:
            # A failed change may leave any version of a service, but what answered must answer.
            self.expect(before, after)
            self.judges.is_half_done = True
            self.judges.service({Harm(Kind.STALE, key) for it in before.values() for key in it.keys})
            return Outcome(done, is_harmful=True)
        self.judges.service()
        self.expect(after)
        self.judges.announcements([] if self.judges.is_half_done else announcements, [before, after])
        self.judges.protections(before, after)
        is_exposed = self.judges.access()
        self.judges.truth()
        has_two_writers = any(it.kind in (Kind.WRITERS, Kind.SERVERS) for it in self.clients.incidents)
        return Outcome(done, is_harmful=is_exposed or has_two_writers or bool(self.clients.facts.failing))

    def snapshots(self, project: Project, away_from: str = "") -> list[dict[str, Any]]:
        listed = self.terminal.read(f"shoal volumes snapshots {project.services['db'].id}").get("snapshots", [])
        return sorted((it for it in listed if it["available"] and it["agent"] != away_from), key=lambda it: it["taken"])

    def allow_return_to_snapshot(self, project: Project, away_from: str = "") -> None:
        """Excuses the loss of the writes since the newest snapshot."""
        for snapshot in self.snapshots(project, away_from)[-1:]:
            self.judges.durable[f"{project.name}/db"] = snapshot["taken"] - SNAPSHOT_SLACK_SECONDS


Step = Callable[[Operator], None]
# Each step by its name, with its weight.
STEPS: dict[str, tuple[Step, float]] = {}
S = TypeVar("S", bound=Step)


def weighted(weight: float) -> Callable[[S], S]:
    """Adds a step to the repertoire. It raises `InapplicableError` only before it has changed anything."""

    def register(function: S) -> S:
        STEPS[function.__name__] = function, weight
        return function

    return register
