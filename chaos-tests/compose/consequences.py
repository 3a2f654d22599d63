"""Compares each dry run, and each `shoal plan --lose`, with what clients, neighbours, disks and process tables then show.

A mismatch fails the run, but the remaining steps still follow.
"""

import argparse
import json
import subprocess
import sys
import time
from collections.abc import Callable, Iterable, Set
from pathlib import Path
from typing import Any

from hosts import Cluster, isolate
from sites import Site
from testbed import CheckError, check, step, until, workspace
from verdicts import CLASSES, Comparison, Finding, differ, names
from witnesses import ADMIN, DATA, INSTANCES, JOB, SIDE_NAME, SIDE_PORT, SITE, USES, Application, Facts

APPLY = "apply shop.yaml job.toml"
SHOP = {it for it in INSTANCES if it.startswith("/shop/")}
BYPASS = "protection_bypassed:/shop/proxy"
HOST_PORT = {"ports": [{"target": 8000, "published": SIDE_PORT, "mode": "host"}]}
# Longer than the masters or a site wait before they replace an instance, so that a late replacement is seen.
OUTAGE_SECONDS = 100
RECOVERY_SECONDS = 300


class Trial:
    def __init__(self, application: Application, seconds: float) -> None:
        self.application, self.cluster, self.seconds = application, application.cluster, seconds
        self.mismatches: list[str] = []
        self.outcomes: set[str] = set()

    def report(self, line: str, problems: Iterable[str]) -> None:
        for problem in problems:
            self.mismatches.append(f"shoal {line}: {problem}")
            step(f"MISMATCH {self.mismatches[-1]}")

    def run(self, line: str, status: int | None = 0) -> subprocess.CompletedProcess[str]:
        done = self.cluster.attempt(*line.split())
        if status not in (None, done.returncode):
            self.report(line, [f"exits with {done.returncode}, and not {status}: {done.stdout}{done.stderr}"])
        return done

    def show(self, line: str, status: int | None = 0) -> subprocess.CompletedProcess[str]:
        step(f"$ shoal {line}")
        done = self.run(line, status)
        print(done.stderr + done.stdout, end="")
        return done

    def get(self, route: str) -> Any:
        return self.cluster.get(route, self.seconds)

    def has_job(self) -> bool:
        return any(it["job"] == JOB for it in self.get("status")["jobs"])

    def observe(self, has_job: bool) -> Facts:
        facts = self.application.observe()
        facts.connections |= self.application.run_job() if has_job else set()
        return facts

    def state(self) -> list[object]:
        """What a dry run must leave as it is."""
        return [
            [(it["service"], it["version"], it["wanted"]) for it in self.get("services")["services"]],
            [(it["name"], it["status"], it["deactivated"], it["drain"]) for it in self.get("agents")["agents"]],
            [it["name"] for it in self.get("named-volumes")["named_volumes"]],
            self.get("secrets")["secrets"],
            [self.get("ingress")[it] for it in ("enabled", "on")],
            self.get("deployments")["deployments"],
            self.has_job(),
            self.application.processes(),
        ]

    def healthy(self) -> Facts:
        """Waits until the whole application serves, with its standbys and snapshots."""

        def probe() -> Facts:
            site = json.loads(self.cluster.shoal("site", "status", SITE, "-o", "json"))
            states = {it["state"] for it in self.get("services")["services"]} | {it["state"] for it in self.get("agents")["agents"]}
            check(states == {"healthy", "ready"} and site["covered"], f"{states} {site['uncovered']}")
            check(not self.get("deployments")["deployments"], "a deployment is in progress")
            facts = self.observe(has_job=True)
            check({it: len(facts.of(it)) for it in INSTANCES} == INSTANCES, str(facts.processes))
            check({(client, it) for client, all in USES.items() for it in all} <= facts.connections, str(facts.connections))
            check([len(facts.routes.get(it, [])) for it in ("admin.test", "shop.test", ":8080")] == [3, 3, 3], str(facts.routes))
            for service, marks in facts.marks.items():
                check(marks == {self.application.marks.setdefault(service, min(marks))}, f"{service} has lost its data")
            check(all(facts.originals[it] == facts.hosts(it) for it in DATA), f"the data is on {facts.originals}")
            for service in "/shop/db", "/till/db":
                listed = json.loads(self.cluster.shoal("volumes", "snapshots", service, "-o", "json"))["snapshots"]
                holders = {it["agent"] for it in listed if it["available"]}
                stored = facts.snapshots[service]
                check(stored <= holders and stored - facts.hosts(service), f"{service} has snapshots on {stored}, and lists {holders}")
            check(facts.processes == self.application.processes(), "instances still change")
            return facts

        return until("the application is healthy", probe, RECOVERY_SECONDS, 1)

    def restore(self, *flags: str) -> None:
        self.application.write()
        self.cluster.shoal(*APPLY.split(), "--wait", "--force", *flags)

    def preview(self, line: str, codes: Set[str], status: int = 0) -> list[Finding]:
        """Returns the findings of a dry run, which has at least these codes. `--fail-on` must select its warnings that lack consent."""
        state = self.state()
        document = json.loads(self.run(f"{line} --dry-run -o json", status).stdout or "{}")
        findings: list[Finding] = document.get("findings", [])
        step(f"dry run of `{line}`: {[(it['severity'], it['code'], *(own['name'] for own in it['objects'])) for it in findings]}")
        self.report(line, (f"the dry run lacks {it}: {document}" for it in codes - {it["code"] for it in findings}))
        if status == 0:
            classes = {it["class"] for it in findings if it["severity"] != "note" and not it.get("consent")}.intersection(CLASSES)
            for selected in [*classes, "all"] if classes else []:
                self.run(f"{line} --fail-on {selected}", 1)
            if others := set(CLASSES) - classes:
                self.run(f"{line} --dry-run --fail-on {','.join(others)}")
        self.report(line, (f"a dry run has changed {old} to {new}" for old, new in zip(state, self.state(), strict=True) if old != new))
        return findings

    def judge(self, line: str, mismatches: Callable[[], list[str]]) -> None:
        """Waits for two observations in a row without a mismatch."""
        deadline, matches = time.monotonic() + self.seconds, 0
        while matches < 2:
            try:
                problems = mismatches()
            except CheckError as error:
                problems = [str(error)]
            if problems and time.monotonic() > deadline:
                self.report(line, problems)
                return
            matches = 0 if problems else matches + 1
            time.sleep(1)

    def change(self, line: str, *codes: str, targets: Set[str] = frozenset(), leaves: str = "", status: int = 0) -> list[Finding]:
        """Previews a command, runs it, and compares. `leaves` is the machine that it removes from the cluster."""
        before = until("the application can be observed", lambda: self.observe(self.has_job()), self.seconds)
        findings = self.preview(line, set(codes))
        waits = line.split()[0] in ("apply", "scale", "stop", "rollback", "drain")
        printed = self.show(line + " --wait" * waits, status).stderr.splitlines()
        warnings = sum(it["severity"] == "warning" for it in findings)
        if (count := sum(it.startswith("warning:") for it in printed)) != warnings:
            self.report(line, [f"prints {count} warnings, and its dry run has {warnings}"])
        lost = {leaves} if leaves else set()
        self.application.removed |= lost

        def mismatches() -> list[str]:
            has_job = self.has_job()
            comparison = Comparison(findings, before, self.observe(has_job), targets, lost, has_job)
            return [*comparison.mismatches(), *comparison.snapshots()]

        self.judge(line, mismatches)
        return findings

    def refused(self, line: str, status: int = 1) -> None:
        """Both the dry run and the command must fail, and change nothing."""
        state = self.state()
        self.preview(line, set(), status)
        self.show(line, status)
        self.report(line, ["a refused command has changed the cluster"] * (state != self.state()))

    def edit(self, *codes: str, targets: Set[str], status: int = 0, accept: str = "", **edits: dict[str, Any]) -> list[Finding]:
        """An edit with `accept` must be refused without that consent."""
        self.application.write(**edits)
        if accept:
            self.refused(APPLY)
        consent = f" --accept {accept}" * bool(accept)
        planned = json.loads(self.run(f"plan shop.yaml job.toml -o json{consent}").stdout or "{}").get("findings")
        findings = self.change(APPLY + consent, *codes, targets=targets, status=status)
        self.report("plan", [f"reports {planned}, unlike `apply --dry-run`"] * (planned != findings))
        return findings

    def find_in_trash(self) -> None:
        """Follows the remedy for the removed volume of the database, which then starts empty."""
        mark = self.application.marks.pop("/shop/db")
        entries = json.loads(self.cluster.shoal("trash", "list", "--service", DATA["/shop/db"], "-o", "json"))["entries"]
        check(entries, "the trash lacks the volume")
        self.cluster.shoal("trash", "restore", entries[-1]["id"], "--to", mark)
        check((self.application.directory / mark / "mark").read_text().strip() == mark, "the trash has other data")

    def has_quorum(self) -> bool:
        """Whether a master commits a write."""
        return self.cluster.attempt("kv", "put", "probe", "1").returncode == 0

    def lose(self, selector: str, machines: list[str]) -> None:
        line, before = f"plan --lose {selector}", self.healthy()
        state = self.state()
        self.show(line)
        loss = json.loads(self.cluster.shoal(*line.split(), "-o", "json"))
        self.run(f"{line} --fail-on all", int(any(it["severity"] != "note" for it in loss["findings"])))
        self.report(line, ["has changed the cluster"] * (state != self.state()))
        self.outcomes |= {it["outcome"] for it in loss["services"]}
        self.application.power_off(machines)
        time.sleep(OUTAGE_SECONDS)

        def mismatches() -> list[str]:
            has_quorum = self.has_quorum()
            comparison = Comparison(loss["findings"], before, self.observe(has_quorum), set(), set(machines), has_quorum)
            hosts, boxes = (sum(it.name not in machines for it in all) for all in (self.cluster.hosts, self.application.site.boxes))
            # The site's database is exclusive, so it runs only with a majority.
            real = {(None, hosts, 3, has_quorum), *[(SITE, boxes, 3, bool(comparison.after.of("/till/db")))] * (boxes < 3)}
            predicted = {(it["site"], it["remaining"], it["total"], it["holds"]) for it in loss["majorities"]}
            warned = {min(names(it, "site"), default=None) for it in comparison.coded("majority_lost")}
            return [
                *comparison.mismatches(),
                *comparison.loss(loss),
                *differ("majorities", predicted, real),
                *differ("lost majorities", warned, {it[0] for it in real if not it[3]}),
            ]

        self.judge(line, mismatches)
        self.application.power_on()


def apply(trial: Trial) -> None:
    for files in "shop.yaml job.toml", "till.yaml":
        findings = trial.change(f"apply {files}")
        trial.report(f"apply {files}", (f"an unchanged apply has {it}" for it in findings if it["severity"] != "note"))
    trial.edit(targets={"/shop/cache"}, cache={"environment": {"RELEASE": "2"}})
    trial.restore()
    trial.application.write(proxy={"ports": ["8088:8000"]})
    trial.refused(APPLY, 2)
    trial.edit("protection_bypassed", targets={"/shop/proxy"}, accept=BYPASS, proxy=HOST_PORT)
    trial.edit(targets={"/shop/proxy"})
    side = {"container": 8000, "hostnames": [SIDE_NAME]}
    trial.edit("protection_bypassed", targets={"/shop/proxy"}, accept=BYPASS, proxy={"x-shoal": {"ports": {"admin": ADMIN, "side": side}}})
    trial.restore()
    trial.edit("cut_off_by_site", targets={"/shop/cache"}, accept="cut_off_by_site:/shop/cache", cache={"x-shoal": {"site": SITE}})
    trial.edit(targets={"/shop/cache"})
    obstacles: list[tuple[str, str, dict[str, Any]]] = [
        ("cannot_start", "cache", {"x-shoal": {"constraints": ["rack == z"]}}),
        ("cannot_start", "files", {"x-shoal": {"cpus": 5000}}),
        ("secret_missing", "db", {"x-shoal": {"env": {"PASSWORD": {"secret": "shop/none"}}}}),
        ("cannot_start", "db", {"volumes": ["data:/data", "/srv/forbidden:/forbidden:ro"]}),
    ]
    for code, name, edit in obstacles:
        trial.edit(code, targets={f"/shop/{name}"}, status=1, accept="", **{name: edit | {"environment": {"RELEASE": "2"}}})
        trial.restore()


def scale(trial: Trial) -> None:
    trial.change("scale shop/api 0", "connection_broken", "route_removed", targets={"/shop/api"})
    trial.change("scale shop/api 2", targets={"/shop/api"})
    trial.change("scale shop/db 0", "connection_broken", targets={"/shop/db"})
    trial.change("scale shop/db 1", targets={"/shop/db"})
    for line in "scale shop/db 2", "scale shop/db 2 --force":
        trial.refused(line)
        refusal = json.loads(trial.run(f"{line} --dry-run -o json", 1).stdout or "{}").get("refusal", {})
        trial.report(line, [f"is refused with {refusal}"] * (refusal.get("code") != "second_writer"))
    trial.change("scale shop/db 2 --allow-second-writer", "second_writer", targets={"/shop/db"})
    trial.change("scale shop/db 1", targets={"/shop/db"})


def rollback(trial: Trial) -> None:
    route = {"ports": {"http": {"container": 8000, "hostnames": ["cache.test"]}}}
    trial.edit(targets={"/shop/cache"}, cache={"environment": {"RELEASE": "2"}, "x-shoal": route})
    trial.change("rollback shop/cache", "route_removed", targets={"/shop/cache"})
    trial.application.write(proxy=HOST_PORT)
    trial.cluster.shoal(*APPLY.split(), "--wait", "--accept", BYPASS)
    trial.restore()
    trial.refused("rollback shop")
    trial.change(f"rollback shop --accept {BYPASS}", "protection_bypassed", targets={"/shop/proxy"})
    trial.restore()


def stop(trial: Trial) -> None:
    trial.change("stop shop/cache", "connection_broken", targets={"/shop/cache"})
    trial.change("stop shop/proxy", "route_removed", targets={"/shop/proxy"})
    trial.restore()
    trial.healthy()
    trial.change("stop -v shop", "volumes_lost", "route_removed", targets=SHOP)
    trial.find_in_trash()
    trial.restore()


def volumes(trial: Trial) -> None:
    trial.refused("volumes remove shop/data")
    trial.edit("volume_replaced", targets={"/shop/db"}, accept="volume_replaced:/shop/db", db={"volumes": ["spare:/data"]})
    trial.restore("--accept", "volume_replaced:/shop/db")
    trial.cluster.shoal("volumes", "remove", "shop/spare")
    trial.healthy()
    trial.change("stop shop/db", "connection_broken", "volume_unused", targets={"/shop/db"})
    trial.change("volumes remove shop/data", "volumes_lost")
    trial.find_in_trash()
    trial.restore()


def secrets(trial: Trial) -> None:
    trial.refused("secret delete shop/users")
    trial.change("secret delete --force shop/users", "route_unavailable")
    trial.cluster.shoal("secret", "set", "shop/users", "--file", "users")
    trial.healthy()
    line = "secret delete --force shop/key"
    announced = {name for it in trial.change(line, "secret_missing") for name in names(it, "service")}
    failing = {it for it in sorted(SHOP) if trial.run(f"restart --wait --timeout 100 {it}", None).returncode}
    trial.report(line, differ("services that cannot start again", announced, failing))
    trial.restore()


def ingress(trial: Trial) -> None:
    trial.change("ingress enable --on rack==b", "route_removed")
    trial.change("ingress enable --on rack==z", "route_removed")
    trial.change("ingress enable --on=")
    trial.change("ingress disable", "route_removed")
    findings = trial.change("ingress enable", "host_port_opens")
    opened = {name for it in findings for name in names(it, "route")}
    application, host = trial.application, trial.cluster.hosts[0]
    served = {it for it in trial.healthy().routes if application.page(host, it)}
    trial.report("ingress enable", differ("routes without a password", opened, served))


def drain(trial: Trial) -> None:
    def empty(service: str, flags: str, *codes: str) -> None:
        (host,) = trial.healthy().hosts(service)
        trial.change(f"drain {host} {flags}", *codes)
        # Data that a drain leaves behind is at stake in the usual next step.
        line, originals = f"gone --yes {losing(host)}", trial.application.observe().originals
        lost = {name for it in trial.preview(line, set()) if it["code"] == "volumes_lost" for name in names(it, "volume", "service")}
        trial.report(line, differ("data on a drained agent", lost, {DATA[it] for it in DATA if host in originals[it]}))
        trial.cluster.shoal("undrain", host)

    empty("/shop/db", "", "service_stops", "connection_broken")
    empty("/shop/db", "--move-volumes", "instances_move")
    empty("/shop/files", "--move-volumes", "service_stops", "connection_broken")
    empty("/shop/proxy", "", "instances_move")
    empty("/till/db", "", "service_stops")
    empty("/till/db", "--move-volumes", "instances_move")


def prefix(trial: Trial) -> None:
    """The administrator connects `shop` to a service of another team, whose token must not learn of that."""
    cluster, application = trial.cluster, trial.application
    context = application.directory / "other.toml"
    cluster.shoal("token", "create", "other", "--role=deployer", "--prefix=/other", "--allow-container-root", "--context-file", context)
    claim = {"http": {"container": 8000, "hostnames": ["admin.test/x"]}}
    files: dict[str, dict[str, Any]] = {"other": {}, "claim": {"ports": claim}, "site": {"site": SITE}}
    for name, keys in files.items():
        project = {"name": "other", "services": {"queue": application.service("/other/queue", **keys)}}
        (application.directory / f"{name}.yaml").write_text(json.dumps(project))
    cluster.shoal("apply", "--wait", "other.yaml")
    application.write(cache={"x-shoal": {"depends_on": ["/other/queue"], "private_network": ["/shop/default", "/other/default"]}})
    cluster.shoal(*APPLY.split(), "--wait")
    own = ["scale other/queue 0", "stop other/queue", "stop -v other", "apply site.yaml --accept cut_off_by_site:/other/queue"]
    for line in own:
        seen = {name for it in trial.preview(line, set()) for name in names(it, "service")}
        trial.report(line, ["the administrator is not told about /shop/cache"] * ("/shop/cache" not in seen))
        trial.run(f"--context {context} {line} --dry-run")
    trial.refused("apply site.yaml")
    others = ["apply site.yaml", "apply claim.yaml", "ingress disable", "drain host1", "gone host2", "cluster evict host3"]
    lines = [f"{it} --dry-run" for it in [*own, *others]]
    for line in [*lines, *(f"plan --lose {it}" for it in ["rack=a", "rack=b", SITE])]:
        done = trial.show(f"--context {context} {line} -o json", None)
        hidden = ["/shop/", "/till/", "shop.test", ":8080", JOB, str(application.disk)]
        trial.report(line, (f"a token with another prefix learns {it}" for it in hidden if it in done.stdout + done.stderr))
    for line in "scale {}/db 2", "stop -v {}", "volumes remove {}/data", "secret delete --force {}/users":
        real, absent = (trial.run(f"--context {context} {line.format(it)} --dry-run", None) for it in ("shop", "void"))
        same = (real.returncode, (real.stdout + real.stderr).replace("shop", "void")) == (absent.returncode, absent.stdout + absent.stderr)
        trial.report(line, [f"a token with another prefix learns that it exists: {real.stderr}{absent.stderr}"] * (not same))
    trial.restore()
    cluster.shoal("stop", "--wait", "other")


def lose_hosts(trial: Trial) -> None:
    for host in trial.cluster.hosts:
        trial.lose(host.name, [host.name])
    check({"stops", "shrinks", "moves"} <= trial.outcomes, f"the only outcomes were {trial.outcomes}")


def lose_boxes(trial: Trial) -> None:
    for box in trial.application.site.boxes:
        trial.lose(box.name, [box.name])
    check({"fails_over", "moves"} <= trial.outcomes, f"the only outcomes were {trial.outcomes}")


def lose_groups(trial: Trial) -> None:
    boxes = [it.name for it in trial.application.site.boxes]
    trial.lose("rack=a", ["host1", "host2"])
    trial.lose(SITE, boxes)
    others = sorted(set(boxes) - trial.healthy().hosts("/till/db"))
    trial.lose(",".join(others), others)


def losing(agent: str) -> str:
    """The arguments that remove an agent together with its data."""
    return f"--accept volumes_lost:{agent} --accept snapshots_lost:{agent} {agent}"


def remove(trial: Trial, command: str) -> None:
    """Removes the running machines of both databases."""
    facts = trial.healthy()
    (box,), (host,) = facts.hosts("/till/db"), facts.hosts("/shop/db")
    trial.change(f"{command} --yes {losing(box)}", "volumes_lost", leaves=box)
    trial.change(f"{command} --yes {losing(host)}", "volumes_lost", "service_stops", leaves=host)
    trial.show("volumes restore shop/db")
    mark = trial.application.marks["/shop/db"]
    until("the snapshot has the data", lambda: trial.application.observe().marks.get("/shop/db") == {mark}, trial.seconds)


def gone(trial: Trial) -> None:
    remove(trial, "gone")
    (host,) = trial.application.observe().hosts("/shop/files")
    trial.change(f"gone --yes {losing(host)}", "volumes_lost", leaves=host)


def evict(trial: Trial) -> None:
    remove(trial, "cluster evict")


def gone_dead(trial: Trial) -> None:
    """Only the effects of the command count, and not those of the outage before it."""
    (host,) = trial.healthy().hosts("/shop/files")
    trial.application.power_off([host])
    time.sleep(OUTAGE_SECONDS)
    until("the cache and the proxy run", lambda: {"/shop/cache", "/shop/proxy"} <= trial.application.processes().keys())
    trial.change(f"gone --yes {losing(host)}", "volumes_lost", "instances_move", leaves=host)


STEPS = [apply, scale, rollback, stop, volumes, secrets, ingress, drain, prefix, lose_hosts, lose_boxes, lose_groups]
STEPS += [gone, evict, gone_dead]
PARTS = {it.__name__: it for it in STEPS}


def exercise(binary: Path, directory: Path, parts: list[str], seconds: float) -> list[str]:
    """Takes parts from the list, until one has removed a machine from the cluster. Returns the mismatches."""
    settings = {"docker_registry": str(directory), "host_paths": str(directory / "disk")}
    with Cluster(binary, directory, masters=3, agents=0, settings=settings) as cluster, Site(cluster, 1) as site:
        trial = Trial(Application(cluster, site), seconds)
        trial.application.deploy()
        trial.healthy()
        while parts and not trial.application.removed:
            step(f"== {parts[0]}")
            PARTS[parts.pop(0)](trial)
            if not trial.application.removed:
                trial.healthy()
    return trial.mismatches


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("parts", nargs="*", metavar="PART", help=f"{', '.join(PARTS)}; by default all")
    parser.add_argument("--seconds", type=float, default=180, help="how long a prediction may take to come true")
    arguments = parser.parse_args()
    if unknown := set(arguments.parts) - PARTS.keys():
        parser.error(f"unknown parts: {', '.join(unknown)}")
    isolate()
    parts, mismatches = list(arguments.parts or PARTS), []
    with workspace("consequences") as directory:
        directory.chmod(0o755)
        while parts:
            mismatches += exercise(arguments.shoal, directory / f"cluster{len(parts)}", parts, arguments.seconds)
        if mismatches:
            sys.exit("\n".join([f"{len(mismatches)} mismatches:", *mismatches]))
    print("passed")


if __name__ == "__main__":
    main()
