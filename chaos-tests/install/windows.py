"""Runs the Windows client under Wine against the laptop's cluster, with Windows paths and line ends in a project."""

import subprocess
import urllib.request
import zipfile
from pathlib import Path

import shop
from hosts import Lan, run
from machines import Laptop
from testbed import check, spawn, step, until

HOST = "till.example.test"
# Wine 8 lacks this function, which Rust's standard library imports.
RANDOM = """int __stdcall SystemFunction036(void *, unsigned long);
__declspec(dllexport) int __stdcall ProcessPrng(void *to, unsigned long long size) { return SystemFunction036(to, size) & 1; }
"""
FILES = {
    ".env": "GREETING=hello\n",
    "conf/app.env": "COLOUR=blue\n",
    "www/docs/index.html": "page",
    "www/cgi-bin/index.cgi": "",
    "data/notes/first.txt": "one",
    "../elsewhere/motd": "far",
    "key.txt": "s3cret",
    "compose.yaml": r"""services:
  web:
    image: IMAGE
    command: sh -c 'echo started; exec httpd -f -p 8000 -h /www'
    init: true
    environment: [GREETING]
    env_file: .\conf\app.env
    secrets: [key]
    volumes:
      - .\www:/www:ro
      - .\data:/data
      - ELSEWHERE\motd:/etc/motd:ro
    x-shoal:
      ports:
        http: {container: 8000, hostnames: [till.example.test], tls: true}
x-shoal:
  mounts: {./data: volume}
secrets:
  key: {file: .\key.txt}
""",
}
PAGE = """#!/bin/sh
printf 'Content-Type: text/plain\\r\\n\\r\\n'
echo "$GREETING,$COLOUR,$(cat /www/docs/index.html),$(cat /data/notes/first.txt),$(cat /etc/motd),$(cat /run/secrets/key)"
"""


def windows_path(path: Path) -> str:
    return "Z:" + str(path.resolve()).replace("/", "\\")


class Client:
    def __init__(self, archive: Path, home: Path) -> None:
        with zipfile.ZipFile(archive) as files:
            files.extractall(home)
        self.program, self.project = next(home.glob("*/shoal.exe")), home / "My Projects/till"
        self.project.mkdir(parents=True)
        (home / "random.c").write_text(RANDOM)
        library = self.program.with_name("bcryptprimitives.dll")
        run("python-zig", "cc", "-target", "x86_64-windows-gnu", "-shared", "-o", library, home / "random.c", "-ladvapi32")
        # Without the overrides, Wine would offer to download Mono and Gecko.
        self.environment = {"PATH": "/usr/bin", "HOME": str(home), "WINEDEBUG": "-all", "WINEDLLOVERRIDES": "mscoree,mshtml="}
        # The server and its services must not inherit the pipes of a command.
        spawn(["sh", "-c", "mkdir ~/.wine; wineserver -p; wineboot --init"], home / "wine.log", self.environment).wait()

    def shoal(self, *arguments: str, status: int = 0, text: str = "") -> str:
        command = ["wine", str(self.program), *arguments]
        done = subprocess.run(command, env=self.environment, cwd=self.project, input=text, capture_output=True, text=True, timeout=300)
        check(done.returncode == status, f"shoal.exe {arguments} exited with {done.returncode}: {done.stdout}{done.stderr}")
        return done.stdout + done.stderr * bool(status)


def write_project(project: Path, image: str) -> None:
    for name, text in FILES.items():
        (project / name).parent.mkdir(parents=True, exist_ok=True)
        filled = text.replace("IMAGE", image).replace("ELSEWHERE", windows_path(project / "../elsewhere"))
        (project / name).write_text(filled, newline="\r\n")
    # The kernel needs Unix line ends in a script. Like every file on Windows, it has no executable bit.
    (project / "www/cgi-bin/index.cgi").write_text(PAGE)


def use_client(laptop: Laptop, archive: Path, image: str) -> None:
    step("the Windows client applies a project with Windows paths and line ends")
    client, address, ca = Client(archive, laptop.directory / "windows"), Lan().address(11), laptop.shoal("ingress", "ca")
    write_project(client.project, image)
    client.shoal("context", "add", "prod", windows_path(laptop.directory / ".config/shoal/contexts/host1.toml"))
    client.shoal("context", "use", "prod")
    client.shoal("apply", "--wait", r".\compose.yaml")
    shop.await_pages(address, ca, {"hello,blue,page,one,far,s3cret"}, host=HOST)
    definition = client.shoal("get", "till/web", "--json")
    check('"cgi-bin/index.cgi"' in definition and "Z:" not in definition, f"the definition has Windows paths: {definition}")

    step("an edit reaches the volume without a restart")
    tasks = client.shoal("tasks", "till/web")
    (client.project / "data/notes/first.txt").write_text("two")
    client.shoal("apply", "--wait", windows_path(client.project / "compose.yaml"))
    shop.await_pages(address, ca, {"hello,blue,page,two,far,s3cret"}, host=HOST)
    check(client.shoal("tasks", "till/web") == tasks, "the service has restarted")

    step("logs, exec, cp, port-forward, backups and locks")
    check("started" in client.shoal("logs", "till/web"), "the logs are missing")
    check(client.shoal("exec", "-i", "till/web", "--", "sh", "-c", "cat; exit 7", text="input", status=7) == "input", "exec")
    client.shoal("cp", windows_path(client.project / "conf"), "till/web:/data/")
    client.shoal("cp", "till/web:/data/conf", r".\back")
    check((client.project / "back/app.env").read_bytes() == b"COLOUR=blue\r\n", "the copy differs")
    command = ["wine", str(client.program), "port-forward", "till/web", "18000:8000"]
    forward = spawn(command, client.project / "forward.log", client.environment)
    page = until("the port is forwarded", lambda: urllib.request.urlopen("http://127.0.0.1:18000/docs/").read(), 60, 1, (OSError,))
    check(page == b"page", f"the forwarded port answers {page!r}")
    forward.kill()
    client.shoal("backup", "ledger.backup")
    client.shoal("volumes", "export", "till/web", "data.tar")
    check("notes/first.txt" in run("tar", "-tf", client.project / "data.tar"), "the export lacks a file")
    client.shoal("lock", "migration", "--", "cmd", "/C", "exit 5", status=5)
    check("Linux node" in client.shoal("node", "--name", "a", status=2), "the error names no remedy")
