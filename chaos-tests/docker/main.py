"""Runs generated Compose projects on Docker and on Shoal, and compares what their containers see and keep."""

import argparse
import json
import os
import resource
import sys
import tempfile
import time
from collections import Counter, defaultdict
from collections.abc import Iterator
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

import engines
from allowed import Difference, check_table, row_of
from facts import Facts
from hosts import isolate
from probes import compile_probe, serve
from projects import Project, save_images
from steps import Results, Trial
from testbed import check

RECORDED = Path(__file__).with_name("recorded")
# The projects that run on one host at a time. All their containers must start within a timeout after the reboot.
BATCH = 20


def store(project: Project, results: Results, directory: Path) -> None:
    """Writes one line for each step, with the facts that have changed."""
    lines = [json.dumps(project.fingerprint)]
    last: Facts = {}
    for step, facts in results.items():
        lines.append(json.dumps([step, {k: facts.get(k) for k in sorted(last | facts) if facts.get(k) != last.get(k)}]))
        last = facts
    directory.mkdir(parents=True, exist_ok=True)
    (directory / f"{project.seed}.jsonl").write_text("\n".join(lines) + "\n")


def load(project: Project, directory: Path) -> Results:
    """Returns nothing unless the directory has the results of this very project."""
    file = directory / f"{project.seed}.jsonl"
    lines = [json.loads(line) for line in file.read_text().splitlines()] if file.exists() else []
    results: Results = {}
    facts: Facts = {}
    if lines[:1] == [project.fingerprint]:
        for step, changes in lines[1:]:
            results[step] = facts = {name: value for name, value in (facts | changes).items() if value is not None}
    return results


class Suite:
    def __init__(self, directory: Path, results: Path) -> None:
        self.directory, self.results = directory, results
        self.probe = compile_probe(directory)
        self.trials: dict[str, Trial] = {}
        serve(lambda probe: self.trials[probe.project].arrived(probe))

    def prepare(self, name: str, seeds: list[int]) -> tuple[Path, list[Project]]:
        directory = self.directory / f"{name}{seeds[0]}"
        directory.mkdir()
        projects = [Project(seed, directory) for seed in seeds]
        save_images(projects, self.probe, directory / "images")
        return directory, projects

    def run(self, engine: engines.Engine, projects: list[Project]) -> list[Trial]:
        began = time.monotonic()
        trials = [Trial(project, engine, load(project, self.results)) for project in projects]
        self.trials = {trial.project.name: trial for trial in trials}
        with ThreadPoolExecutor(BATCH) as pool:
            list(pool.map(lambda trial: trial.take(trial.project.before_reboot), trials))
            engine.host.power_off()
            for probe in (probe for trial in trials for probe in trial.live()):
                probe.ended = time.monotonic()
            engine.host.power_on()
            engine.start()
            list(pool.map(lambda trial: trial.take(trial.project.after_reboot), trials))
        print(f"{type(engine).__name__} ran {len(trials)} seeds in {time.monotonic() - began:.0f} s")
        for trial in (trial for trial in trials if trial.failure):
            print(f"FAILED seed {trial.project.seed} at {trial.failure}")
        return trials

    def missing(self, seeds: list[int]) -> list[int]:
        return [seed for seed in seeds if not load(Project(seed, self.directory), self.results)]

    def record(self, seeds: list[int]) -> None:
        directory, projects = self.prepare("docker", seeds)
        with engines.docker(directory, directory / "images") as docker:
            for trial in self.run(docker, projects):
                if not trial.failure:
                    store(trial.project, trial.results, self.results)

    def replay(self, binary: Path, seeds: list[int]) -> list[Trial]:
        directory, projects = self.prepare("shoal", seeds)
        with engines.shoal(binary, directory, directory / "images") as shoal:
            trials = self.run(shoal, projects)
        for trial in trials:
            store(trial.project, trial.results, trial.project.directory)
            (trial.project.directory / "outputs.json").write_text(json.dumps(trial.outputs, indent=2))
        return trials


def differences(trial: Trial) -> Iterator[Difference]:
    for step, shoal in trial.results.items():
        docker = trial.reference[step]
        for fact in docker | shoal:
            if docker.get(fact) != shoal.get(fact):
                yield Difference(trial.project, step, fact, docker, shoal, trial.outputs["up"] + trial.outputs[step])


def report(trials: list[Trial]) -> bool:
    allowed: Counter[str] = Counter()
    others: dict[str, list[Difference]] = defaultdict(list)
    for difference in (difference for trial in trials for difference in differences(trial)):
        if row := row_of(difference):
            allowed[row] += 1
        else:
            others[difference.fact].append(difference)
    for row, count in sorted(allowed.items()):
        print(f"documented: {row} ({count})")
    for fact, found in sorted(others.items()):
        seeds, steps = sorted({d.project.seed for d in found}), sorted({d.step for d in found})
        print(f"DIFFERS {fact}: {len(seeds)} seeds {seeds[:8]} at {', '.join(steps)}")
        for d in list({(d.docker, d.shoal): d for d in reversed(found)}.values())[-3:]:
            print(f"    seed {d.project.seed} at {d.step}: Docker {d.docker!r}, Shoal {d.shoal!r}")
    failed = {d.project for found in others.values() for d in found} | {t.project for t in trials if t.failure}
    compared = sum(len(facts) for trial in trials for facts in trial.results.values())
    print(f"{len(trials) - len(failed)} of {len(trials)} seeds passed, {compared} facts compared")
    return not failed


def batches(seeds: list[int]) -> list[list[int]]:
    return [seeds[first : first + BATCH] for first in range(0, len(seeds), BATCH)]


def seed_list(text: str) -> list[int]:
    ranges = [part.split("-") for part in text.split(",")]
    return [seed for ends in ranges for seed in range(int(ends[0]), int(ends[-1]) + 1)]


def main() -> None:
    parser = argparse.ArgumentParser(prog="chaos-tests/docker/run", description=__doc__)
    parser.add_argument("shoal", type=Path, nargs="?", help="the binary to compare with Docker's results")
    parser.add_argument("--seeds", type=seed_list, help="such as 1-100 or 3,7 (default: those with results)")
    parser.add_argument("--results", type=Path, default=RECORDED, help="the directory of Docker's results")
    parser.add_argument("--record", action="store_true", help="run Docker for the seeds without current results")
    parser.add_argument("--keep", type=Path, help="a new directory that keeps the projects and logs")
    options = parser.parse_args()
    isolate()
    check_table()
    os.umask(0o022)
    # Both engines raise this limit for themselves, and containers inherit it.
    resource.setrlimit(resource.RLIMIT_NOFILE, (resource.getrlimit(resource.RLIMIT_NOFILE)[1],) * 2)
    seeds = options.seeds or sorted(int(file.stem) for file in options.results.glob("*.jsonl"))
    check(seeds, f"{options.results} has no results: use --record and --seeds")
    with tempfile.TemporaryDirectory() as scratch:
        directory = (options.keep or Path(scratch)).resolve()
        directory.mkdir(exist_ok=True)
        directory.chmod(0o755)
        suite = Suite(directory, options.results)
        if options.record:
            for batch in batches(suite.missing(seeds)):
                suite.record(batch)
        check(not suite.missing(seeds), f"no current results of Docker for {suite.missing(seeds)}: use --record")
        if options.shoal and not report([t for batch in batches(seeds) for t in suite.replay(options.shoal, batch)]):
            sys.exit(1)


if __name__ == "__main__":
    main()
