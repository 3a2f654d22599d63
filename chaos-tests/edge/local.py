"""Local control of a secure site without its uplink: as root, with tokens, and with expired certificates.

Usage: chaos-tests/edge/run SHOAL local
"""

import json
import re
import shutil
import subprocess
import sys
import tempfile
from collections import Counter
from pathlib import Path

from hosts import Cluster, Host, isolate
from sites import Site
from testbed import TIMEOUT_SECONDS, check, until

FAKETIME = Path(__file__).resolve().parents[2] / "target/tools/libfaketime.so.1"
SMALL = 'site = "shop-1"\ncpus = 0.01\nmemory = "128MiB"'
WORK = f"""
[service."shop/till"]
{SMALL}
command = "echo VERSION | tee version; exec sleep inf"
user = "nobody"

[service."shop/db"]
{SMALL}
command = "cat data/rows wal/rows > loaded; exec sleep inf"
user = "root"
volumes = [{{ path = "data", size = "16MiB" }}, {{ path = "wal", source = "wal" }}]

[job.report]
{SMALL}
command = "echo counted; sleep 2; exit 7"
schedule = "0 0 29 2 *"
retries = 0
"""
PROBE = f"""
[service.probe]
{SMALL}
command = "(setsid SHOAL --addr unix:. status &) 2>&1; exec sleep inf"
user = "root"
volumes = [{{ path = "control", host = "/run/control" }}]
"""
TOKENS = {
    "shop": "--role deployer --prefix /shop",
    "other": "--role deployer --prefix /other",
    "viewer": "--role viewer",
    "expired": "--role deployer --ttl 1s",
}


class Scenario:
    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site, self.boxes = cluster, site, site.boxes

    def expect(self, box: Host, command: list[str | Path], text: str, code: int) -> str:
        done = subprocess.run(
            box.command(*command),
            env=box.environment,
            input="",
            capture_output=True,
            text=True,
            timeout=TIMEOUT_SECONDS,
        )
        output = done.stdout + done.stderr
        check(done.returncode == code and text in output, f"{command} exited with {done.returncode}: {output}")
        print(f"{box.name}# {' '.join(map(str, command[-4:]))}\n{output}", end="")
        return output

    def root(self, box: Host, line: str, text: str = "", code: int = 0) -> str:
        """Everything after ` -- ` is a shell script."""
        words, _, script = line.partition(" -- ")
        rest = words.split() + (["--", "sh", "-c", script] if script else [])
        return self.expect(box, [box.binary, f"--addr=unix:{box.directory}/data", *rest], text, code)

    def token(self, box: Host, name: str, line: str, text: str, code: int = 1, port: int = 5051) -> str:
        files = [f"--ca-file={self.cluster.directory}/ca.pem", f"--token-file={self.cluster.directory}/{name}"]
        return self.expect(box, [box.binary, f"--addr=https://{box.address}:{port}", *files, *line.split()], text, code)

    def refuse_tasks(self) -> None:
        """The task runs as root, and has the socket in a volume."""
        for box in self.boxes:
            box.environment["SHOAL_HOST_PATHS"] = "/run"
        self.site.join()
        for box in self.boxes:
            box.run("mount", "--mkdir", "--bind", box.directory / "data/control", "/run/control")
        file = self.cluster.directory / "probe.toml"
        file.write_text(PROBE.replace("SHOAL", str(box.binary)))
        self.cluster.shoal("apply", "--wait", file)
        until("the task is refused", lambda: self.root(box, "logs probe", "refuses this process"))
        self.root(box, f"exec probe -- {box.binary} --addr unix:. status", "refuses this process", 1)
        self.cluster.shoal("stop", "--wait", "probe")

    def deploy(self) -> None:
        shoal, directory = self.cluster.shoal, self.cluster.directory
        (directory / "ca.pem").write_text(shoal("context", "show", "--ca"))
        for name, flags in TOKENS.items():
            created = shoal("token", "create", name, *flags.split())
            (directory / name).write_text(re.findall(r"shoal_api_\S+", created)[0])
        for version in ["first", "second"]:
            (directory / "work.toml").write_text(WORK.replace("VERSION", version))
            shoal("apply", "--wait", directory / "work.toml")
        shoal("exec", "shop/db", "--", "sh", "-c", "echo good | tee data/rows wal/rows")
        shoal("volumes", "snapshot", "shop/db")
        self.restore(self.boxes[0])
        self.token(self.boxes[0], "shop", "restart shop/till", "does not allow local actions")
        self.token(self.boxes[0], "shop", "exec shop/till -- cat version", "second", 0)
        shoal("site", "set", "shop-1", "--local-tokens", "true")
        until("tokens may act", lambda: [self.token(it, "shop", "restart shop/x", "no service", 4) for it in self.boxes])
        self.site.cut()

    def restore(self, box: Host, name: str = "shop/db") -> None:
        self.root(box, "exec shop/db -- echo damaged | tee data/rows wal/rows loaded")
        self.root(box, f"volumes restore {name} --yes", "in the trash")
        until("the service has the snapshot's data", lambda: self.root(box, "exec shop/db -- cat loaded", "good\ngood"))

    def access(self) -> None:
        box = self.boxes[0]
        status: list[str | Path] = [box.binary, f"--addr=unix:{box.directory}/data", "status"]
        self.expect(box, ["setpriv", "--reuid=65534", *status], "Permission denied", 3)
        self.expect(box, ["unshare", "--pid", "--fork", *status], "in a container", 1)
        box.run("sh", "-c", f"mount -t tmpfs lib /var/lib && ln -s {box.directory}/data /var/lib/shoal")
        self.expect(box, [box.binary, "status", "shop"], "/shop/till", 0)
        self.token(box, "viewer", "status", "/shop/till", 0)
        self.token(box, "viewer", "suspend shop/till", "has the role viewer")
        self.token(box, "other", "suspend shop/till", "is limited to /other")
        self.token(box, "expired", "suspend shop/till", "expired")
        self.token(box, "shop", "job run report", "is limited to /shop")
        self.token(box, "shop", "volumes restore shop/db --yes", "root")
        for box, port in zip(self.boxes, [5050, 5051, 5051], strict=True):
            self.token(box, "shop", "suspend shop/db", "root", port=port)
            self.token(box, "shop", "restart --wait shop/till", "complete", 0, port)

    def act(self) -> None:
        for box, name in zip(self.boxes, ["shop/db", "shop/db --index 0", "shop/wal"], strict=True):
            self.root(box, "logs shop/till", "second")
            self.root(box, "job run --wait report", "counted", 7)
            self.root(box, "volumes snapshots shop/db", "/shop/db")
            self.restore(box, name)
        trashed = [it.read_text() for it in self.cluster.directory.glob("*/data/agent/volumes/trash/*/*/rows")]
        check(trashed == ["damaged\n"] * 8, f"the trash has {trashed}")
        self.root(box, "volumes restore shop/db", "--yes", 2)
        self.root(box, "volumes restore shop/db --snapshot x --yes", "no snapshot x", 4)
        self.root(box, "suspend --wait shop/db")
        self.root(box, "volumes restore shop/db --yes")
        self.root(box, "status shop/db", "suspended")
        self.root(box, "resume shop/db")
        self.root(box, "rollback --wait shop/till")
        self.root(box, "exec shop/till -- cat version", "first")

    def reboot(self) -> None:
        for box in self.boxes:
            box.power_off()
        for box in self.boxes:
            box.power_on()
            box.start_node()
        until("the site runs", lambda: [self.root(it, "exec shop/db -- cat loaded", "good") for it in self.boxes])

    def reported(self) -> Counter[str]:
        """Counts the stored entries, in which a repeated report would show."""
        files = self.cluster.masters[0].directory.glob("data/audit/site-*.jsonl")
        entries = [json.loads(line) for file in files for line in file.read_text().splitlines()]
        return Counter(f"{it['action']} {it['result']}" for it in entries)

    def reconnect(self) -> None:
        shoal = self.cluster.shoal
        self.reboot()
        self.site.heal()
        counts = {"restart": 3, "job run": 3, "volumes restore": 5, "suspend": 1, "resume": 1, "rollback": 1}
        until("all is reported", lambda: {it: self.reported()[f"local {it} ok"] for it in counts} == counts)
        check("token:viewer" in shoal("audit", "--refused"), "a refusal is missing")
        print(shoal("audit", "--principal", "root:shop-1-3"), shoal("audit", "--verify"))
        until("the history has the runs", lambda: shoal("job", "history", "report", "-o", "json").count('"hand"') == 3)
        until("masters clear the override", lambda: shoal("site", "clear", "shop/till"))
        until("the site follows", lambda: "second" in shoal("exec", "shop/till", "--", "cat", "version"))

    def expire(self) -> None:
        self.site.cut()
        for box in self.boxes:
            box.environment |= {"LD_PRELOAD": str(FAKETIME), "DONT_FAKE_MONOTONIC": "1", "FAKETIME": "+200d"}
        self.reboot()
        self.token(box, "shop", "status", "expired", 3)
        for box in self.boxes:
            self.root(box, "restart --wait shop/till")
            self.root(box, "logs shop/till", "second")
        self.restore(box)
        self.root(box, "job run --wait report", "counted", 7)
        self.root(box, "suspend --wait shop/till")
        self.root(box, "site clear shop/till")
        self.root(box, "audit -n 3", "local clear")


def main() -> None:
    isolate()
    directory = Path(tempfile.mkdtemp(prefix="shoal-local-"))
    print(f"if a check fails, the logs stay in {directory}")
    with Cluster(Path(sys.argv[1]), directory, agents=0, master_roles="master") as cluster, Site(cluster, 1) as site:
        scenario = Scenario(cluster, site)
        scenario.refuse_tasks()
        for step in [scenario.deploy, scenario.access, scenario.act, scenario.reconnect, scenario.expire]:
            step()
            print(f"ok: {step.__name__}")
    shutil.rmtree(directory)


if __name__ == "__main__":
    main()
