"""Prints the licence notices of the crates in the `shoal` binary. Usage: notices.py TARGET-TRIPLE [PACKAGE]"""

import json
import re
import subprocess
import sys
from pathlib import Path
from typing import Any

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


def linked_crates(triple: str, root: str) -> list[dict[str, Any]]:
    """The metadata of the third-party crates in the binary of a package."""
    tree = cargo("tree", f"--package={root}", "--edges=normal,no-proc-macro", "--prefix=none", f"--target={triple}")
    linked = {tuple(line.split()[:2]) for line in tree.splitlines()}
    packages = json.loads(cargo("metadata", "--format-version=1", f"--filter-platform={triple}"))["packages"]
    found = [it for it in packages if it["source"] is not None and (it["name"], "v" + it["version"]) in linked]
    return sorted(found, key=lambda it: (it["name"], it["version"]))


def main(triple: str, root: str = "shoal-node") -> None:
    print(HEADER)
    crates_by_text: dict[str, list[str]] = {}
    for package in linked_crates(triple, root):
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
    main(*sys.argv[1:])
