"""Reduces a failed run to the steps that matter, and writes the shell script that repeats it."""

import re
import shlex
import time
from collections.abc import Callable, Iterator

from trial import Result, Taken

Replay = Callable[[list[Taken]], Result]


def projects_in(text: str) -> set[str]:
    return set(re.findall(r"\b(?:shop|blog|wiki|till)\d+\b", text))


def guesses(result: Result) -> Iterator[list[Taken]]:
    """The last step with the creation of the projects that it names, and then with all their steps."""
    *earlier, last = result.steps
    names = projects_in(result.evidence) or projects_in(" ".join(last.transcript))
    related = [it for it in earlier if names & projects_in(" ".join(it.transcript))]
    yield [*(it for it in related if it.kind == "create"), last]
    yield [*related, last]


def reduce(result: Result, replay: Replay, seconds: float) -> Result:
    """Removes ever smaller runs of steps, as long as the same rule is violated and time remains."""
    deadline = time.monotonic() + seconds

    def shrinks(steps: list[Taken]) -> bool:
        nonlocal result
        if len(steps) >= len(result.steps) or time.monotonic() > deadline:
            return False
        shorter = replay(steps)
        result = shorter if shorter.rule == result.rule else result
        return result is shorter

    any(shrinks(it) for it in guesses(result))
    size = len(result.steps) // 2
    while size:
        start = 0
        while start < len(result.steps) - 1:
            end = min(start + size, len(result.steps) - 1)
            start = start if shrinks(result.steps[:start] + result.steps[end:]) else end
        size //= 2
    return result


def script(result: Result, command: list[str]) -> str:
    """The comments show what each step did. The steps are run again, and not their commands, so that the judges run too."""
    lines = ["#!/bin/sh", f"# Seed {result.seed}. {result.evidence}".replace("\n", "\n# "), "set --"]
    for taken in result.steps:
        lines += ["", f'set -- "$@" {taken}', *(f"#   {it}".replace("\n", "\n#   ") for it in taken.transcript)]
    return "\n".join([*lines, "", f'exec {shlex.join([*command, "--seed", str(result.seed), "--reduce", "0"])} "$@"', ""])
