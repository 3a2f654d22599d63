"""Prints the crates in a binary as CycloneDX 1.5. Usage: sbom.py TARGET-TRIPLE PACKAGE, in the root of the repository."""

import json
import sys
import tomllib
from pathlib import Path
from urllib.parse import quote

from notices import linked_crates


def main(triple: str, root: str) -> None:
    locked = {(it["name"], it["version"]): it for it in tomllib.loads(Path("Cargo.lock").read_text())["package"]}
    own = tomllib.loads(Path("Cargo.toml").read_text())["workspace"]["package"]
    components = [
        {
            "type": "library",
            "name": crate["name"],
            "version": crate["version"],
            "purl": f"pkg:cargo/{crate['name']}@{quote(crate['version'])}",
            # Old crates separate alternatives with a slash.
            "licenses": [{"expression": " OR ".join(it.strip() for it in crate["license"].split("/"))}],
            "hashes": [{"alg": "SHA-256", "content": locked[crate["name"], crate["version"]]["checksum"]}],
        }
        for crate in linked_crates(triple, root)
    ]
    program = {"type": "application", "name": root, "version": own["version"], "licenses": [{"expression": own["license"]}]}
    metadata = {"component": program, "properties": [{"name": "cdx:rustc:sbom:target:triple", "value": triple}]}
    document = {"bomFormat": "CycloneDX", "specVersion": "1.5", "version": 1, "metadata": metadata, "components": components}
    print(json.dumps(document, indent=1))


if __name__ == "__main__":
    main(*sys.argv[1:])
