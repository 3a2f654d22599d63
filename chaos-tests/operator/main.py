"""Runs seeds of the generated operator, each in its own namespaces. A failed seed is reduced, and printed as a shell script."""

import argparse
import shutil
import signal
import subprocess
import sys
import tempfile
import time
from collections import Counter
from concurrent.futures import ThreadPoolExecutor
from pathlib import Path

from driver import STEPS
from hosts import isolate, run
from reduction import reduce, script
from testbed import step, workspace
from trial import Result, candidates, run_seed


def parse() -> argparse.Namespace:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("named", nargs="*", metavar="[NUMBER:]STEP", help=f"the first steps: {', '.join(STEPS)}")
    parser.add_argument("--seed", type=int, default=int(time.time()), help="the first seed; by default a new one")
    parser.add_argument("--seeds", type=int, default=1, help="how many seeds to run")
    parser.add_argument("--steps", type=int, help="the steps of each seed; by default 25, or only the named ones")
    parser.add_argument("--skip", action="append", default=[], choices=STEPS, metavar="STEP", help="a step that is never drawn")
    parser.add_argument("--avoid", action="append", default=[], metavar="CODE", help="make no experiment whose dry run has this finding")
    parser.add_argument("--jobs", type=int, default=1, help="how many clusters run at once")
    parser.add_argument("--from", dest="old", type=Path, help="the binary that the cluster runs until its first upgrade")
    parser.add_argument("--reduce", type=float, default=600, metavar="SECONDS", help="the time for reducing each failure")
    parser.add_argument("--hold", type=float, default=0, metavar="SECONDS", help="how long a failed cluster keeps running")
    parser.add_argument("--inside", type=Path, help=argparse.SUPPRESS)
    arguments = parser.parse_intermixed_args()
    if unknown := {it.rpartition(":")[2] for it in arguments.named} - STEPS.keys():
        parser.error(f"unknown steps: {', '.join(sorted(unknown))}")
    arguments.steps = arguments.steps or (0 if arguments.named else 25)
    return arguments


class Search:
    def __init__(self, arguments: argparse.Namespace, directory: Path) -> None:
        self.arguments, self.directory = arguments, directory
        # Tasks must reach the binaries, and an upgrade copies them to every machine.
        self.binaries = [str(self.install(arguments.shoal, "new"))]
        self.binaries += ["--from", str(self.install(arguments.old, "old"))] if arguments.old else []

    def install(self, binary: Path, name: str) -> Path:
        (self.directory / name).mkdir()
        run("strip", "-o", self.directory / name / "shoal", binary)
        return self.directory / name / "shoal"

    def trial(self, seed: int, count: int, named: list[str], is_shown: bool = False) -> Result:
        directory = Path(tempfile.mkdtemp(prefix=f"{seed}-", dir=self.directory))
        directory.chmod(0o755)
        flags = [f"--seed={seed}", f"--steps={count}", f"--hold={self.arguments.hold}", f"--inside={directory}"]
        flags += [f"--skip={it}" for it in self.arguments.skip] + [f"--avoid={it}" for it in self.arguments.avoid]
        with (directory / "operator.log").open("w") as log:
            output = None if is_shown else log
            subprocess.run([sys.executable, "-B", __file__, *self.binaries, *flags, *named], stdout=output, stderr=output, check=False)
        if not (directory / "result.json").exists():
            return Result(seed, rule="no result", evidence=f"the run ended without a result; see {directory}")
        result = Result.load(directory / "result.json")
        if not result.rule:
            shutil.rmtree(directory)
        return result

    def seed(self, seed: int) -> Result:
        arguments = self.arguments
        result = self.trial(seed, arguments.steps, arguments.named, arguments.seeds == 1)
        if not result.rule:
            step(f"seed {seed}: {len(result.steps)} steps passed")
            return result
        step(f"seed {seed} FAILED at step {result.steps[-1] if result.steps else 0}: {result.evidence[:1000]}")
        reduced = result.steps and reduce(result, lambda steps: self.trial(seed, 0, list(map(str, steps))), arguments.reduce)
        command = [str(Path(__file__).with_name("run").resolve()), str(arguments.shoal.resolve()), *(f"--avoid={it}" for it in arguments.avoid)]
        text = script(reduced or result, command + (["--from", str(arguments.old.resolve())] if arguments.old else []))
        file = self.directory / f"repeat-{seed}.sh"
        file.write_text(text)
        file.chmod(0o755)
        print(f"{file} repeats it:\n{text}", flush=True)
        return result


def summarize(results: list[Result]) -> None:
    steps = Counter(it.kind for result in results for it in result.steps)
    counts = sum((Counter(it.counts) for it in results), Counter[str]())
    print("steps:", ", ".join(f"{steps[it]} {it}" for it in STEPS if steps[it]))
    print("in all:", f"{steps.total()} steps,", ", ".join(f"{count} {name}" for name, count in sorted(counts.items())))


def main() -> None:
    arguments = parse()
    if arguments.inside:
        isolate()
        # A shell's background job ignores SIGINT. The commands that a step interrupts must not inherit that.
        signal.signal(signal.SIGINT, signal.default_int_handler)
        first = arguments.old or arguments.shoal
        steps = candidates(arguments.seed, arguments.steps, arguments.named, arguments.skip)
        result = run_seed(arguments.shoal, first, arguments.inside, arguments.seed, steps, set(arguments.avoid), arguments.hold)
        result.save(arguments.inside / "result.json")
        return
    with workspace("operator") as directory, ThreadPoolExecutor(arguments.jobs) as pool:
        directory.chmod(0o755)
        results = list(pool.map(Search(arguments, directory).seed, range(arguments.seed, arguments.seed + arguments.seeds)))
        summarize(results)
        if failed := [str(it.seed) for it in results if it.rule]:
            sys.exit(f"failed seeds: {' '.join(failed)}")
    print("passed")


if __name__ == "__main__":
    main()
