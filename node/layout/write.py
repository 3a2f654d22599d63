#!/usr/bin/env python3
"""Writes idle.ld: the functions that nodes run while they start, and while little happens.

usage: node/layout/write.py target/release/shoal

It runs two small clusters under valgrind for about two minutes, on 127.0.0.1:15150 and the ports that follow.
"""

import contextlib
import functools
import http.client
import json
import pathlib
import re
import subprocess
import sys
import tempfile
import time

ADDRESS = "127.0.0.1:15150"
# Bytes of other functions that one pattern may bring along. More make the script shorter and let it age more slowly.
SPARE = 1500


def call(path, body=None, **headers):
    connection = http.client.HTTPConnection(ADDRESS, timeout=60)
    headers = {name.replace("_", "-"): value for name, value in headers.items()}
    headers["Content-Type"] = "application/json"
    connection.request("POST" if body else "GET", path, body and json.dumps(body), headers)
    return connection.getresponse()


def decline(seconds):
    """Is a framework that wants nothing."""
    info = {"user": "root", "name": "idle", "roles": ["*"], "capabilities": [{"type": "MULTI_ROLE"}]}
    stream = call("/api/v1/scheduler", {"type": "SUBSCRIBE", "subscribe": {"framework_info": info}})
    end = time.monotonic() + seconds
    while time.monotonic() < end:
        event = json.loads(stream.read(int(stream.readline())))
        if event["type"] == "SUBSCRIBED":
            framework = event["subscribed"]["framework_id"]
        if event["type"] == "OFFERS":
            refusal = {"offer_ids": [offer["id"] for offer in event["offers"]["offers"]], "filters": {"refuse_seconds": 5}}
            body = {"type": "DECLINE", "framework_id": framework, "decline": refusal}
            call("/api/v1/scheduler", body, Mesos_Stream_Id=stream.getheader("Mesos-Stream-Id"))


def until(what, holds):
    end = time.monotonic() + 90
    while time.monotonic() < end:
        with contextlib.suppress(OSError, ValueError, KeyError):
            if holds():
                return
        time.sleep(0.2)
    sys.exit(f"in vain: {what}")


def nodes(shoal, folder):
    """The command lines of three masters, the first of which is an agent, too."""
    key = folder / "key"
    key.write_bytes(subprocess.check_output([shoal, "keyring", "generate"]))
    for number, roles in enumerate(["master,agent", "master", "master"], 1):
        ports = [f"--{name}=127.0.0.{number}:{port}" for port, name in enumerate(["http", "agent-http", "gossip", "peer"], 15150)]
        yield ["node", f"--name=n{number}", f"--data={folder}/n{number}", f"--roles={roles}", "--bootstrap-expect=3",
               f"--gossip-key-file={key}", "--join=127.0.0.1:15152", *ports]


def dev(_, folder):
    yield ["dev", f"--http={ADDRESS}", f"--data={folder}/data"]


def trace(shoal, cluster):
    """The names of all functions that a cluster runs."""
    with tempfile.TemporaryDirectory() as name:
        folder = pathlib.Path(name)
        valgrind = ["valgrind", "--tool=callgrind", "--demangle=no", "--compress-strings=no", "--child-silent-after-fork=yes",
                    f"--callgrind-out-file={folder}/calls.%p", f"--log-file={folder}/log.%p", shoal]
        start = lambda words: subprocess.Popen(valgrind + words, stdout=subprocess.DEVNULL, stderr=subprocess.DEVNULL)
        running = [start(words) for words in cluster(shoal, folder)]
        try:
            # An agent would start valgrind in the place of its own program.
            keepers = lambda: list(folder.glob("**/agent/keeper"))
            until("an agent starts", keepers)
            running.append(start(["keeper", f"--dir={keepers()[0]}"]))
            until("it has a session", lambda: json.load(call("/shoal/v1/agents"))["agents"])
            decline(25)
            for path in ["/health", "/metrics", "/shoal/v1/members", "/shoal/v1/leader"]:
                call(path, Accept="*/*").read()
        finally:
            for process in running:
                process.terminate()
            for process in running:
                process.wait(60)
        texts = [path.read_text() for path in folder.glob("calls.*")]
    return {name for text in texts for name in re.findall(r"^fn=([^'\n]+)", text, re.MULTILINE)}


def lasting(name):
    """A name without what differs from build to build: hashes of crates, places within the name, and suffixes."""
    name = re.sub(r"(?<=Cs)[0-9A-Za-z]{8,11}(?=_)|\..*|17h[0-9a-f]{16}E", "*", name)
    return re.sub(r"(?<=B)[0-9A-Za-z]{1,2}(?=_)", lambda place: "?" * len(place[0]), name).rstrip("*")


def patterns(shoal, run):
    """For each function that ran the shortest beginning of its name that few others have."""
    listed = subprocess.run(["nm", "--print-size", shoal], capture_output=True, text=True, check=True).stdout
    functions = [words for words in map(str.split, listed.splitlines()) if len(words) == 4 and words[2] in "tT"]
    # Functions that are the same are one, whose section is named after any of them.
    places = {place for place, *_, name in functions if name in run}
    wanted = {lasting(name) for place, *_, name in functions if place in places}
    others = sorted((lasting(name), int(size, 16)) for _, size, _, name in functions if lasting(name) not in wanted)

    @functools.cache
    def fitting(parts):
        """The other functions whose names have these parts in order, each with where the last of them ends."""
        *before, last = parts
        if not before:
            return [(name, size, len(last)) for name, size in others if name.startswith(last)]
        found = ((name, size, name.find(last, at)) for name, size, at in fitting(tuple(before)))
        return [(name, size, at + len(last)) for name, size, at in found if at >= 0]

    def shortest(name):
        # It ends with a word, and not within one.
        for word in re.finditer(r"[a-z]{2}(?=[0-9A-Z])", name):
            start = name[: word.end()]
            if sum(size for _, size, _ in fitting(tuple(start.split("*")))) <= SPARE:
                return start
        return name

    return sorted({shortest(name) + "*" for name in wanted})


def main(shoal):
    run = trace(shoal, dev) | trace(shoal, nodes)
    lines = "".join(f"    .text.{pattern}\n" for pattern in patterns(shoal, run))
    # What the compiler takes to run seldom has sections of other names, and is small.
    script = f"/* Written by write.py. */\nSECTIONS {{\n  .text.idle : {{ *(\n{lines}    .text.unlikely.*\n  ) }}\n}} INSERT BEFORE .text;\n"
    pathlib.Path(__file__).with_name("idle.ld").write_text(script)


if __name__ == "__main__":
    main(*sys.argv[1:]) if len(sys.argv) == 2 else sys.exit(__doc__)
