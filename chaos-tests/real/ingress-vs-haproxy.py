#!/usr/bin/env python3
"""Compares the HTTPS request rate of the ingress with haproxy's. docs/bench.md has the method."""

import argparse
import os
import re
import socket
import statistics
import subprocess
import sys
import tempfile
import time
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

TARGET = 0.8
LOADS = {"HTTP/1.1": ["--h1", "-c64"], "HTTP/2": ["-c8", "-m8"]}
NGINX = """
daemon off; master_process off; pid nginx.pid;
events {{ worker_connections 1024; }}
http {{
    access_log off; keepalive_requests 100000000;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .;
    uwsgi_temp_path .; scgi_temp_path .;
    server {{ listen 127.0.0.1:{backend}; return 200 {body}; }}
}}
"""
HAPROXY = """
global
    nbthread {threads}
    maxconn 400
defaults
    mode http
    timeout connect 2s
    timeout client 75s
    timeout server 60s
frontend https
    bind 127.0.0.1:{port} ssl crt both.pem alpn h2,http/1.1
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Real-IP %[src]
    http-request set-header X-Forwarded-Host %[req.hdr(host)]
    http-request set-header X-Forwarded-Proto https
    use_backend web if {{ hdr(host) -i localhost }}
backend web
    http-reuse always
    server web 127.0.0.1:{backend}
"""


@dataclass
class Server:
    pid: int
    port: int

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def free_port() -> int:
    with socket.create_server(("127.0.0.1", 0)) as listener:
        return int(listener.getsockname()[1])


def start(stack: ExitStack, port: int, *command: str) -> Server:
    process = stack.enter_context(subprocess.Popen(command))
    stack.callback(process.kill)
    deadline = time.monotonic() + 20
    while process.poll() is None and time.monotonic() < deadline:
        with socket.socket() as probe:
            if probe.connect_ex(("127.0.0.1", port)) == 0:
                return Server(process.pid, port)
        time.sleep(0.05)
    sys.exit(f"{command[0]} does not listen on port {port}")


def start_proxies(stack: ExitStack, program: Path, threads: int) -> dict[str, Server]:
    request = "openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes"
    request += " -subj /CN=localhost -keyout -"
    made = subprocess.run(request.split(), check=True, capture_output=True)
    Path("both.pem").write_bytes(made.stdout)
    backend = free_port()
    Path("nginx.conf").write_text(NGINX.format(backend=backend, body="x" * 1024))
    start(stack, backend, "nginx", "-p", ".", "-c", "nginx.conf", "-e", "stderr")
    port = free_port()
    Path("haproxy.cfg").write_text(HAPROXY.format(threads=threads, port=port, backend=backend))
    haproxy = start(stack, port, "haproxy", "-db", "-f", "haproxy.cfg")
    port = free_port()
    addresses = f"127.0.0.1:{port}", f"127.0.0.1:{backend}"
    shoal = start(stack, port, str(program), *addresses, "both.pem", str(threads))
    return {"shoal": shoal, "haproxy": haproxy}


def measure(proxy: Server, load: list[str], seconds: int) -> tuple[float, float]:
    """Returns requests per second, and the proxy's CPU microseconds per request."""
    command = ["h2load", *load, f"-D{seconds}", "--tls13-ciphers=TLS_AES_128_GCM_SHA256"]
    command += [f"--connect-to=127.0.0.1:{proxy.port}", "https://localhost/"]
    before = proxy.cpu_seconds()
    output = subprocess.check_output(command, text=True, timeout=seconds + 30)
    done = re.search(r" ([1-9]\d*) succeeded, 0 failed, 0 errored", output)
    if not done or " 0 3xx, 0 4xx, 0 5xx" not in output:
        sys.exit(f"requests failed:\n{output}")
    return int(done[1]) / seconds, (proxy.cpu_seconds() - before) * 1e6 / int(done[1])


def compare(proxies: dict[str, Server], protocol: str, rounds: int, seconds: int) -> float:
    rates: dict[str, list[float]] = {name: [] for name in proxies}
    costs: dict[str, list[float]] = {name: [] for name in proxies}
    for index in range(rounds):
        for name in sorted(proxies, reverse=index % 2 == 1):
            rate, cost = measure(proxies[name], LOADS[protocol], seconds)
            rates[name].append(rate)
            costs[name].append(cost)
    for name in proxies:
        rate, cost = statistics.median(rates[name]), statistics.median(costs[name])
        print(f"{protocol:9}{name:8}{rate:.0f} requests/s, {cost:.1f} µs of CPU each")
    ratios = [a / b for a, b in zip(rates["shoal"], rates["haproxy"], strict=True)]
    ratio = statistics.median(ratios)
    print(f"{protocol:9}ratio   {ratio:.2f} (rounds: {min(ratios):.2f} to {max(ratios):.2f})")
    return ratio


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("program", type=Path, help="the example `standalone` of shoal-ingress")
    parser.add_argument("--threads", type=int, default=1, help="of each proxy")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="for each proxy in a round")
    options = parser.parse_args()
    program = options.program.resolve()
    print(f"{os.cpu_count()} CPUs, load average {os.getloadavg()[0]:.1f}")
    with tempfile.TemporaryDirectory() as directory, ExitStack() as stack:
        os.chdir(directory)
        proxies = start_proxies(stack, program, options.threads)
        ratios = [compare(proxies, name, options.rounds, options.seconds) for name in LOADS]
    if min(ratios) < TARGET:
        sys.exit(f"the ingress is below {TARGET} of haproxy's request rate")


if __name__ == "__main__":
    main()
