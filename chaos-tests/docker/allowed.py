"""The accepted differences. Each rule is named after its row in docs/reference/compose.md."""

import re
from collections.abc import Callable
from dataclasses import dataclass
from pathlib import Path

from facts import Facts
from projects import Project
from testbed import check

REFERENCE = Path(__file__).resolve().parents[2] / "docs/reference/compose.md"
UPDATES = ("edit", "edit-files", "new-image")


@dataclass(frozen=True)
class Difference:
    project: Project
    step: str
    fact: str
    of_docker: Facts
    of_shoal: Facts
    # What `shoal apply` printed in the first step and in this one.
    output: str

    @property
    def docker(self) -> str | None:
        return self.of_docker.get(self.fact)

    @property
    def shoal(self) -> str | None:
        return self.of_shoal.get(self.fact)

    @property
    def place(self) -> str:
        """The directory, if the fact is its data."""
        return "".join(re.findall("^data (.*)/marker$", self.fact))

    def matches(self, fact: str, docker: str = ".*", shoal: str = ".*") -> bool:
        """Takes regular expressions. A missing fact has the value `None`."""
        pairs = [(fact, self.fact), (docker, self.docker), (shoal, self.shoal)]
        return all(re.fullmatch(pattern, str(value)) for pattern, value in pairs)


def is_anonymous(d: Difference) -> bool:
    """Whether the fact is the data of an anonymous volume, or of an unmounted VOLUME."""
    mounts = d.project.keys["volumes"]
    paths = {path.rstrip("/") for path in [*d.project.image.get("Volumes", []), *mounts]}
    return d.place in paths and not is_mounted(d)


def is_mounted(d: Difference) -> bool:
    return any(mount.split(":")[1:2] == [d.place] for mount in d.project.keys["volumes"])


def is_replacement(d: Difference, service: str) -> bool:
    return d.matches(f"starts {service}", "None", "1|2") or d.matches(f"signals {service}", "None", r"SIG\w+")


def edited_file(d: Difference) -> bool:
    has_copies = "configs" in d.project.keys or any(re.match(r"\./(conf|app\.conf):", it) for it in d.project.keys["volumes"])
    loses_layer = d.matches("data .*", shoal="None") and not is_mounted(d) and not is_anonymous(d)
    is_announced = "writable layer" in d.output
    return d.step == "edit-files" and has_copies and (is_replacement(d, "app") or loses_layer and is_announced)


def write_of_replicas(d: Difference) -> bool:
    targets = [it.split(":")[1] for it in d.project.keys["volumes"] if it.startswith("./") and not it.endswith(":ro")]
    return "scale" in d.project.keys and d.place in targets and "is mounted read-only" in d.output


def kept_volume(d: Difference) -> bool:
    has_slash = f"{d.place}/" in d.project.image.get("Volumes", [])
    return is_anonymous(d) and d.docker is None and (d.step == "down-up" or has_slash and d.step in UPDATES)


def volume_of_replicas(d: Difference) -> bool:
    is_lost = is_anonymous(d) and d.shoal is None and d.step in UPDATES
    return "scale" in d.project.keys and is_lost and d.place in d.output


def empty_volume(d: Difference) -> bool:
    mounts = [mount for mount in d.project.keys["volumes"] if re.search("missing|nocopy", mount)]
    user = f"{d.of_docker['Uid'].split()[0]}:{d.of_docker['Gid'].split()[0]}"
    return any(
        d.matches(f"owner {path}", "0:0 40755", f"{user} 40755") or is_writable_only_here(d, path)
        for path in (mount.split(":")[1] for mount in mounts)
    )


def is_writable_only_here(d: Difference, path: str) -> bool:
    is_denied = d.of_docker.get(f"writes {path}/marker") == "EACCES"
    return is_denied and (d.matches(f"writes {path}/marker", shoal="") or d.matches(f"data {path}/marker", "None"))


def restarted_tmpfs(d: Difference) -> bool:
    was_reset = d.step != "up" and d.of_docker.get("owner /scratch", "").endswith(" 40755")
    keeps_mode = d.matches("owner /scratch", shoal="0:0 41777|999:0 40770")
    return was_reset and (keeps_mode or is_writable_only_here(d, "/scratch"))


def restart_policy(d: Difference) -> bool:
    keys = d.project.keys
    by_default = "restart" not in keys and ("scale" in keys or "expose" in keys and d.step == "crash")
    return d.matches("recovers", "db", ".*app.*") and (d.step == "reboot" or by_default)


def sidecar(d: Difference) -> bool:
    is_replaced = d.step in (*UPDATES, "rename", "restart") and is_replacement(d, "db")
    return "sidecar" in d.project.shape and (is_replaced or d.matches("recovers", "db", ".*app.*"))


def extra_hook(d: Difference) -> bool:
    return d.matches("post_start .*", "None") and d.of_shoal["post_start runs"] == d.of_shoal.get("starts app")


RULES: dict[str, Callable[[Difference], bool]] = {
    "Updates": lambda d: d.matches("overlaps its predecessor", "None") and d.step in UPDATES and "expose" in d.project.keys,
    "Restart policy": restart_policy,
    "One-shot services": lambda d: d.matches("starts setup", "1", "None") and d.step not in ("up", "down-up"),
    "Sidecars": sidecar,
    "`post_start`": extra_hook,
    "Edits of copied files": edited_file,
    "Writes of replicas to local files": write_of_replicas,
    "Anonymous volumes": kept_volume,
    "Anonymous volumes of replicas": volume_of_replicas,
    "Owner of an empty volume": empty_volume,
    "Mode of a `tmpfs`": restarted_tmpfs,
    "Variables": lambda d: d.matches("env SHOAL_(INSTANCE_INDEX|TASK_KEY)", "None"),
    "Sandbox": lambda d: d.matches("mount /mnt/mesos/sandbox(/.private/secrets)?", "None"),
    "Set-id bits and device nodes": lambda d: (
        d.matches("flag no(suid|dev) .*", "None") or d.matches("owner /opt/setuid", shoal="0:0 100755")
    ),
    "System calls": lambda d: d.matches("syscall io_uring_setup", "allowed"),
    "Processes": lambda d: d.matches("limit pids", "None", "4096"),
}
# Rows that the generated projects on one host cannot show.
NOT_GENERATED = ["Moves", "Deleted local files", "Addresses", "Access to the host"]


def row_of(difference: Difference) -> str | None:
    return next((row for row, applies in RULES.items() if applies(difference)), None)


def check_table() -> None:
    section = REFERENCE.read_text().partition("\n## Differences from Docker\n")[2].partition("\n## ")[0]
    rows = set(re.findall(r"^\| (.+?) \|", section, re.MULTILINE)[2:])
    unmatched = rows ^ {*RULES, *NOT_GENERATED}
    check(not unmatched, f"{sorted(unmatched)} must be both in allowed.py and in the table of {REFERENCE}")
