"""Takes one project through its steps on one engine, and collects the facts after each."""

import contextlib
import time
from collections import Counter

from engines import Docker, Engine
from facts import Facts, hostname, identity, leave_markers, named, observe
from probes import STOP_SECONDS, Probe
from projects import EDITED_FILES, Project
from testbed import CheckError, check, until

# The facts after each step.
Results = dict[str, Facts]

# The time in which a container that should stay stopped must not start.
QUIET_SECONDS = 3
NAME_SECONDS = 15


def merged(replicas: list[Facts]) -> Facts:
    names = {name for facts in replicas for name in facts}
    return {name: " | ".join(sorted({facts.get(name, "absent") for facts in replicas})) for name in names}


class Trial:
    """`reference` has Docker's results. It only tells a trial on Shoal how long to wait."""

    def __init__(self, project: Project, engine: Engine, reference: Results) -> None:
        self.project, self.engine, self.reference = project, engine, reference
        self.results: Results = {}
        self.outputs: dict[str, str] = {}
        self.failure = ""
        self.probes: list[Probe] = []
        self.hooks: list[Facts] = []
        self.start_ticks: dict[Probe, int] = {}
        self.found_db: dict[Probe, bool] = {}
        self.healthy: dict[Probe, float] = {}
        self.examined: list[Probe] = []
        self.since = 0.0

    def live(self, *services: str) -> list[Probe]:
        return [probe for probe in self.probes if not probe.ended and (not services or probe.service in services)]

    def running(self) -> list[str]:
        return sorted(probe.service for probe in self.live())

    def arrived(self, probe: Probe) -> None:
        if probe.argument == "health":
            # An engine that makes a plain dependency wait for health never starts `app`.
            passes = self.live("db") and (self.project.shape["depends_on"] == "healthy" or self.live(self.project.app))
            if passes:
                self.healthy = dict.fromkeys(self.live("db"), time.monotonic()) | self.healthy
            probe.exit(0 if any(db in self.healthy for db in self.live("db")) else 1)
        elif probe.argument == "post_start":
            self.hooks.append(identity(probe))
            probe.exit(0)
        else:
            self.start_ticks[probe] = int(probe.ask("read /proc/self/stat").split()[21])
            self.found_db[probe] = probe.ask("resolve db") != "ENOENT"
            if "expose" in self.project.keys and probe.service == self.project.app:
                # A server opens its exposed port when it starts, and an update waits for that.
                probe.ask("listen 0.0.0.0 7000")
            self.probes.append(probe)
            if probe.service == "setup":
                time.sleep(STOP_SECONDS)
                probe.exit(0)

    def take(self, steps: list[str]) -> None:
        for step in steps:
            if self.failure:
                return
            try:
                facts = self.act(step)
                self.project.save()
                self.outputs[step] = (self.engine.restart if step == "restart" else self.engine.up)(self.project)
                expected = sorted(["db", *[self.project.app] * self.project.keys.get("scale", 1)])
                self.await_exactly(expected)
                self.results[step] = facts | self.examine(step)
            except CheckError as error:
                self.failure = f"{step}: {error}"

    def await_exactly(self, services: list[str]) -> None:
        def matches() -> bool:
            check(self.running() == services, f"{self.running()} run")
            return True

        until(f"{services} run", matches, 60, 0.3)

    def act(self, step: str) -> Facts:
        project = self.project
        match step:
            case "up":
                project.create_files()
            case "crash" | "exit":
                for probe in self.live(project.app):
                    probe.exit(int(step == "crash"))
                return self.recovery(step)
            case "reboot":
                return self.recovery(step)
            case "reapply" if "mem_limit" in project.keys:
                return {"signal of a child without memory": self.live(project.app)[0].ask("exhaust")}
            case "edit":
                project.revision += 1
            case "edit-files":
                for name in EDITED_FILES:
                    (project.directory / name).write_text("edited")
            case "new-image":
                project.tag += 1
            case "rename":
                project.app = "new_app"
                # Compose creates the new container before it has removed the orphan.
                if "container_name" in project.keys:
                    project.keys["container_name"] += "-new"
            case "down-up":
                self.engine.down(project)
                self.await_exactly([])
        return {}

    def recovery(self, step: str) -> Facts:
        """Which services run again without a command."""
        time.sleep(QUIET_SECONDS)
        engine = self.engine
        if isinstance(engine, Docker):
            until("Docker is at rest", lambda: engine.running(self.project) == self.running(), pause=1)
        else:
            expected = Counter(self.reference[step]["recovers"].split())
            with contextlib.suppress(CheckError):
                until("the services recover", lambda: expected <= Counter(self.running()), 120, 0.3)
        return {"recovers": " ".join(self.running())}

    def examine(self, step: str) -> Facts:
        apps, (db,) = self.live(self.project.app), self.live("db")
        facts = merged([observe(app, self.project) for app in apps]) | self.names(apps, db)
        facts |= merged(leave_markers(apps, step)) | self.lifecycle(step, apps, db)
        self.examined, self.since = [*apps, db], time.monotonic()
        return facts

    def names(self, apps: list[Probe], db: Probe) -> Facts:
        project = self.project
        db.ask("listen 0.0.0.0 7002")
        facts = merged([app.ask_all(["listen 0.0.0.0 7000", "listen 0.0.0.0 80"]) for app in apps])
        routes = {f"app reaches {name}": (apps[0], f"connect {name} 7002") for name in ("db", f"{project.name}-db-1")}
        routes["app listens on its hostname"] = (apps[0], f"listen {hostname(apps[0])} 7003")
        routes["db reaches the hostname"] = (db, f"connect {hostname(apps[0])} 7000")
        if "sidecar" not in project.shape:
            names = [project.keys.get("container_name", f"{project.name}-{project.app}-{len(apps)}"), project.app]
            names += ["alias"] * ("networks" in project.keys)
            routes |= {f"db reaches {name}": (db, f"connect {name} 7000") for name in names}
            if len(apps) == 1:
                routes["app listens on its name"] = (apps[0], f"listen {project.app} 7001")
                routes["db reaches that listener"] = (db, f"connect {project.app} 7001")
        deadline = time.monotonic() + NAME_SECONDS
        for name, (probe, request) in routes.items():
            while (error := probe.ask(request)) and time.monotonic() < deadline:
                time.sleep(0.5)
            facts[name.replace(project.name, "PROJECT")] = error
        return facts

    def lifecycle(self, step: str, apps: list[Probe], db: Probe) -> Facts:
        started = [probe for probe in self.probes if probe.started > self.since]
        stopped = [probe for probe in self.examined if probe.signals]
        old_apps = [probe for probe in stopped if probe.service != "db"]
        facts = named("starts", {name: str(count) for name, count in Counter(role(p) for p in started).items()})
        facts |= {f"signals {role(probe)}": " ".join(probe.signals) for probe in stopped}
        if len(apps) == 1 and old_apps and apps[0].started < old_apps[0].ended:
            facts["overlaps its predecessor"] = "yes"
        if step in ("up", "down-up"):
            facts |= self.order(apps, db, started, stopped)
        hooks, self.hooks = self.hooks, []
        return facts | named("post_start", merged(hooks) | ({"runs": str(len(hooks))} if hooks else {}))

    def order(self, apps: list[Probe], db: Probe, started: list[Probe], stopped: list[Probe]) -> Facts:
        first = min(app.started for app in apps)
        holds = {}
        for setup in (probe for probe in started if probe.service == "setup"):
            holds["starts after setup"] = 0 < setup.ended < first
        if condition := self.project.shape.get("depends_on"):
            holds["starts after db"] = all(self.start_ticks[db] <= self.start_ticks[app] for app in apps)
            holds["resolves db at once"] = all(self.found_db[app] for app in apps)
            if condition == "healthy":
                holds["starts after db is healthy"] = self.healthy.get(db, first) < first
            for old in (probe for probe in stopped if probe.service == "db"):
                holds["stops before db"] = all(app.ended < old.signalled for app in stopped if app != old)
        return named("order", {name: str(value) for name, value in holds.items()})


def role(probe: Probe) -> str:
    return probe.service.removeprefix("new_")
