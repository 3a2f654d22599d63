"""Prints the licence notices of the crates in the `shoal` binary. Usage: notices.py TARGET-TRIPLE"""

import json
import re
import subprocess
import sys
from pathlib import Path

HEADER = """\
The shoal binary contains the Rust standard library (MIT OR Apache-2.0), the
protocol definitions of Apache Mesos (Apache-2.0, Copyright The Apache Software
Foundation), and the crates below. The source of each crate is available at
https://crates.io/crates/NAME/VERSION.
"""
NOTICE = re.compile(r"(licen[cs]e|copying|copyright|notice)", re.IGNORECASE)


def cargo(*arguments: str) -> str:
    return subprocess.check_output(["cargo", *arguments, "--locked", "--quiet"], encoding="utf-8")


def notice_files(crate: Path) -> list[Path]:
    """Includes subdirectories, where crates keep the C libraries that they bundle."""
    return sorted(
        path for path in crate.rglob("*") if NOTICE.match(path.name) and path.suffix != ".rs" and path.is_file()
    )


def main(triple: str) -> None:
    tree = cargo("tree", "--package=shoal-node", "--edges=normal,no-proc-macro", "--prefix=none", f"--target={triple}")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={triple}"))["packages"]

    print(HEADER)
    crates_by_text: dict[str, list[str]] = {}
    for package in sorted(packages, key=lambda package: (package["name"], package["version"])):
        if package["source"] is None or (package["name"], "v" + package["version"]) not in linked:
            continue
        crate = f"{package['name']} {package['version']}"
        files = notice_files(Path(package["manifest_path"]).parent)
        # Without a licence file, the manifest is the only attribution.
        authors = "" if files else ", ".join(package["authors"]) or package["repository"]
        print(f"{crate}: {package['license']}" + (f" ({authors})" if authors else ""))
        for text in dict.fromkeys(file.read_text("utf-8", "replace").strip() for file in files):
            crates_by_text.setdefault(text, []).append(crate)
    for text, crates in crates_by_text.items():
        print("", "=" * 80, *crates, "-" * 80, text, sep="\n")


if __name__ == "__main__":
    main(sys.argv[1])
