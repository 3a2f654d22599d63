"""Checks the counts of `shoal bench footprint`. A previous release runs at the same time, and provides the ratios.

Usage: footprint.py SHOAL [PREVIOUS]. Needs root. With PREVIOUS, both must be optimized builds.
"""

import json
import subprocess
import sys
from concurrent.futures import ThreadPoolExecutor

from testbed import check

# A start flushes for its launch, RUNNING and health records, twice for its root, and twice in a later journal commit.
MOST = {"idle_programs": 0, "start_flushes": 7, "crash_uplink": 30, "other_written": 200, "history_written": 10}
# A build that skips work must not pass. The nominal counts are 17,280 and 4,320 a day.
LEAST = {"idle_checks": 15_000, "crash_restarts": 2_800}
# One more idle connection on each box adds a tenth to the uplink.
MOST_RATIOS = {"idle_memory": 1.0, "idle_uplink": 1.05}


def measure(binary: str) -> dict[str, tuple[float, str]]:
    report = json.loads(subprocess.check_output([sys.argv[1], "bench", "footprint", "--binary", binary, "-o", "json"]))
    return {it["name"].removeprefix("footprint."): (it["value"], it["unit"]) for it in report["figures"]}


def main() -> None:
    with ThreadPoolExecutor() as pool:
        current, *previous = pool.map(measure, sys.argv[1:3])
    missed = []
    for name, (value, unit) in current.items():
        line, most = f"{name:15} {value:10.2f} {unit:9}", MOST.get(name, value)
        if previous and (old := previous[0][name][0]):
            line += f" = {value / old:.2f} x {old:.2f}"
            most = MOST_RATIOS[name] * old if name in MOST_RATIOS else most
        print(line)
        if not LEAST.get(name, value) <= value <= most:
            missed.append(name)
    check(not missed, f"outside their bounds: {', '.join(missed)}")


if __name__ == "__main__":
    main()
