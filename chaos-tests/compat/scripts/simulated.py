"""Records logs of the whole-system simulation for a format level.

Usage: simulated.py SIM LEVEL SEED...

A seed's log ends before its upgrade or its first restore. A seed that starts at another level is skipped.
"""

import gzip
import subprocess
import sys
from collections import defaultdict
from collections.abc import Iterable, Iterator
from pathlib import Path

DIRECTORY = Path(__file__).resolve().parents[1] / "simulated"
MAX_ENTRIES = 3000
# A cluster has reached its first level by this index.
BOOTSTRAP_ENTRIES = 20


def committed(output: Iterable[str], wanted: int) -> Iterator[str]:
    """Yields `INDEX HASH ENTRY` for each applied entry with commands. Of entries that apply together, the last has the hash."""
    stored: defaultdict[str, dict[int, str]] = defaultdict(dict)
    last = 0
    for line in output:
        match line.split():
            case ["stored", master, index, *entry]:
                stored[master][int(index)] = "".join(entry)
            case ["applied", master, index, state_hash, level, incarnation]:
                is_other_level = int(level) > wanted or (int(level) < wanted and int(index) > BOOTSTRAP_ENTRIES)
                if is_other_level or int(incarnation) > 1 or last >= MAX_ENTRIES:
                    return
                new = [it for it in range(last + 1, int(index) + 1) if stored[master].get(it)]
                yield from (f"{it} {state_hash if it == new[-1] else '-'} {stored[master][it]}\n" for it in new)
                last = int(index)


def main() -> None:
    if len(sys.argv) < 4:
        sys.exit(__doc__)
    sim, level, *seeds = sys.argv[1:]
    for seed in seeds:
        command = [sim, "--world", "whole", "--seeds", "1", "--seed", seed]
        with subprocess.Popen(command, env={"SHOAL_SIM_ENTRIES": "1"}, stdout=subprocess.PIPE, text=True) as process:
            lines = list(committed(process.stdout or [], int(level)))
            process.kill()
        if len(lines) > BOOTSTRAP_ENTRIES:
            with (DIRECTORY / f"level-{level}-seed-{seed}.gz").open("xb") as file:
                file.write(gzip.compress("".join(lines).encode(), mtime=0))
            print(f"seed {seed}: {len(lines)} entries")


if __name__ == "__main__":
    main()
