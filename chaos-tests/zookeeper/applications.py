"""What the suites of Patroni and Solr share: tokens, nodes, and calls of their HTTP APIs."""

import json
import os
from pathlib import Path
from typing import Any
from urllib.error import HTTPError
from urllib.request import Request, urlopen

from servers import Shoal
from testbed import CheckError

TOOLS = Path(os.environ["TEST_TARGET"]) / "tools"


def fetch(url: str, body: object = None) -> Any:
    """Sends and receives JSON. A failure is a `CheckError`, which `until` retries."""
    data = None if body is None else json.dumps(body).encode()
    try:
        with urlopen(Request(url, data, {"Content-Type": "application/json"}), timeout=120) as response:
            return json.load(response)
    except HTTPError as error:
        raise CheckError(f"{url}: {error.read(2000)!r}") from error
    except OSError as error:
        raise CheckError(f"{url}: {error}") from error


def create_token(cluster: Shoal, name: str, prefix: str, *flags: str) -> str:
    created = cluster.shoal("token", "create", name, "--role=deployer", f"--prefix={prefix}", *flags, "-o", "json")
    return str(json.loads(created)["token"])


def node(cluster: Shoal, path: str) -> Any:
    """A node's value and metadata. They differ if an ephemeral node was lost and created again."""
    return json.loads(cluster.shoal("kv", "get", path, "-o", "json"))
