"""What a container sees, as named strings that do not depend on the host."""

import os
import re
from pathlib import Path

from probes import Probe
from projects import Project

Facts = dict[str, str]

# Each step leaves a marker in these directories, and the next step looks for it.
PLACES = ["/tmp", "/srv", "/data", "/var/lib/app", "/fresh", "/cache", "/state", "/etc/app", "/config", "/scratch"]
PLACES += ["/dev/shm"]
FILES = [f"{path}/file" for path in ("/data", "/var/lib/app", "/cache", "/state", "/etc/app", "/config")]
FILES += ["/etc/app.conf", "/etc/settings", "/run/secrets/key"]
SYSTEM = ["/", "/dev", "/dev/pts", "/etc/hosts", "/etc/hostname", "/etc/resolv.conf", "/proc", "/sys"]
MASKED = [f"/proc/{name}" for name in ("acpi", "asound", "kcore", "keys", "latency_stats", "sched_debug", "scsi")]
MASKED += ["/proc/timer_list", "/proc/timer_stats", "/sys/firmware"]
READ_ONLY = ["/proc/bus", "/proc/fs", "/proc/irq", "/proc/sys", "/proc/sysrq-trigger", "/sys/fs/cgroup/memory"]
READ_ONLY += ["/sys/fs/cgroup/cgroup.procs"]
STATUS = ["Uid", "Gid", "Umask", "CapInh", "CapPrm", "CapEff", "CapBnd", "CapAmb", "NoNewPrivs", "Seccomp"]
FLAGS = {"ro": os.ST_RDONLY, "nosuid": os.ST_NOSUID, "nodev": os.ST_NODEV, "noexec": os.ST_NOEXEC}
# The files of cgroups v2 and v1.
LIMITS = {
    "memory": ["memory.max", "memory/memory.limit_in_bytes"],
    "cpu": ["cpu.max", "cpu/cpu.cfs_quota_us"],
    "pids": ["pids.max", "pids/pids.max"],
}


def each(probe: Probe, verb: str, paths: list[str]) -> Facts:
    """The answers for those paths that exist."""
    answers = probe.ask_all([f"{verb} {path}" for path in paths])
    return {request.split()[1]: answer for request, answer in answers.items() if answer != "ENOENT"}


def named(subject: str, facts: Facts) -> Facts:
    return {f"{subject} {name}": value for name, value in facts.items()}


def hostname(probe: Probe) -> str:
    return probe.ask("read /proc/sys/kernel/hostname").strip()


def identity(probe: Probe) -> Facts:
    status = {line.split(":")[0]: line.split()[1:] for line in probe.ask("read /proc/self/status").splitlines()}
    return {name: " ".join(status[name]) for name in STATUS} | {
        "groups": " ".join(sorted({*status["Groups"], status["Gid"][0]})),
        "directory": probe.ask("link /proc/self/cwd"),
        "is process 1": str(status["Pid"] == ["1"]),
    }


def process(probe: Probe, project: Project) -> Facts:
    name = hostname(probe)
    variables = dict(entry.split("=", 1) for entry in probe.ask("read /proc/self/environ").split("\0")[:-1])
    first = probe.ask("read /proc/1/cmdline")
    return {
        **identity(probe),
        **named("env", {k: "the hostname" if (k, v) == ("HOSTNAME", name) else v for k, v in variables.items()}),
        "arguments": repr(probe.ask("read /proc/self/cmdline").split("\0")[:-1]),
        "hostname": name if "hostname" in project.keys or name == "host1" else "generated",
        "hostname is in its file": str(probe.ask("read /etc/hostname").strip() == name),
        "sees the host's processes": str(first.startswith("bash\0")),
        "terminals": probe.ask("tty"),
        "reopens stdout": probe.ask("append /dev/stdout"),
    }


def limits(probe: Probe) -> Facts:
    inherited = Path("/proc/self/limits").read_text().splitlines()
    changed = [line for line in probe.ask("read /proc/self/limits").splitlines() if line not in inherited]
    facts = {f"ulimit {line[4:26].strip()}": " ".join(line[26:].split()[:2]) for line in changed}
    for name, files in LIMITS.items():
        for text in each(probe, "read", [f"/sys/fs/cgroup/{file}" for file in files]).values():
            if re.fullmatch(r"\d{1,15}", text.split()[0]):
                facts[f"limit {name}"] = text.split()[0]
    for name in ("core/somaxconn", "ipv4/ip_unprivileged_port_start", "ipv4/ping_group_range"):
        facts[f"sysctl {name}"] = " ".join(probe.ask(f"read /proc/sys/net/{name}").split())
    return facts | named("size", each(probe, "size", ["/dev/shm"]))


def mounts(probe: Probe) -> Facts:
    points = {line.split()[4] for line in probe.ask("read /proc/self/mountinfo").splitlines()}
    known = [*SYSTEM, *PLACES, *FILES]
    facts = {f"mount {p}": "present" for p in points if p not in known and not p.startswith(("/proc", "/sys", "/dev"))}
    for path, flags in each(probe, "flags", [path for path in known if path in points]).items():
        facts |= {f"flag {name} {path}": "set" for name, bit in FLAGS.items() if flags.isdigit() and int(flags) & bit}
    facts |= {f"unmasked {path}": "yes" for path in each(probe, "stat", MASKED) if path not in points}
    for path, flags in each(probe, "flags", READ_ONLY).items():
        if flags.isdigit() and not int(flags) & os.ST_RDONLY:
            facts[f"writable {path}"] = "yes"
    return facts


def devices(probe: Probe) -> Facts:
    # `core` exists only if the kernel has /proc/kcore.
    facts = {f"device {name}": "present" for name in probe.ask("list /dev").split() if name not in (".", "..", "core")}
    for node in ("/dev/node", "/tmp/node", "/data/node"):
        _, opened, _ = probe.ask_all([f"mknod {node}", f"open {node}", f"remove {node}"]).values()
        facts[f"new device {node}"] = "refused" if opened in ("ENOENT", "EPERM", "EACCES") else "usable"
    return facts | named("opens", each(probe, "append", ["/dev/null", "/dev/extra", "/dev/ptmx"]))


def files(probe: Probe) -> Facts:
    others = ["/", "/etc/hosts", "/opt/setuid", "/made/by/image", "/made/by/file"]
    return {
        **named("owner", each(probe, "stat", [*PLACES, *FILES, *others])),
        **named("content", each(probe, "read", FILES)),
        **named("opens", each(probe, "append", [*FILES, "/etc/hosts"])),
        **named("data", each(probe, "read", [f"{place}/marker" for place in PLACES])),
    }


def resolver(probe: Probe) -> Facts:
    facts = named("resolves", each(probe, "resolve", ["localhost", "extra", "outside", "outside.example.test"]))
    return facts | {"has dns_opt": str("attempts:3" in probe.ask("read /etc/resolv.conf"))}


def observe(probe: Probe, project: Project) -> Facts:
    facts = process(probe, project) | limits(probe) | mounts(probe) | devices(probe) | files(probe) | resolver(probe)
    # Without a filter, the answers depend on the kernel's configuration.
    if "seccomp:unconfined" not in project.keys.get("security_opt", []):
        facts |= named("syscall", dict(line.split("=") for line in probe.ask("calls").split()))
    return facts


def leave_markers(replicas: list[Probe], step: str) -> list[Facts]:
    """A directory that replicas share gets the step's name once from each."""
    for probe in replicas:
        each(probe, "remove", [f"{place}/marker" for place in PLACES])
    return [named("writes", each(probe, "append", [f"{p}/marker {step}" for p in PLACES])) for probe in replicas]
