#!/usr/bin/env python3
"""Compares the HTTPS request rate of `shoal` with an earlier release, haproxy and Caddy. docs/bench.md has the method."""

import argparse
import json
import os
import re
import statistics
import subprocess
import sys
from contextlib import ExitStack
from dataclasses import dataclass
from pathlib import Path

from hosts import LoopbackCluster, isolate, run
from testbed import spawn, until, workspace

# The lowest ratios of the request rate.
TARGETS = {"previous": 0.9, "haproxy": 0.8}
HOST = "bench.test"
BACKEND = "127.0.0.1:8000"
# As many as the data plane has.
THREADS = min(len(os.sched_getaffinity(0)), 4)
LOADS = {"HTTP/1.1": ["--h1", "-c64"], "HTTP/2": ["-c8", "-m8"]}
NGINX = """
daemon off; master_process off; pid nginx.pid;
events {{ worker_connections 1024; }}
http {{
    access_log off; keepalive_requests 100000000;
    client_body_temp_path .; proxy_temp_path .; fastcgi_temp_path .;
    uwsgi_temp_path .; scgi_temp_path .;
    server {{ listen {backend}; return 200 {body}; }}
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
    bind 127.0.0.2:443 ssl crt both.pem alpn h2,http/1.1
    http-request set-header X-Forwarded-For %[src]
    http-request set-header X-Real-IP %[src]
    http-request set-header X-Forwarded-Host %[req.hdr(host)]
    http-request set-header X-Forwarded-Proto https
    use_backend web if {{ hdr(host) -i {host} }}
backend web
    http-reuse always
    server web {backend}
"""


@dataclass
class Server:
    pid: int
    address: str

    def cpu_seconds(self) -> float:
        fields = Path(f"/proc/{self.pid}/stat").read_text().rpartition(")")[2].split()
        return (int(fields[11]) + int(fields[12])) / os.sysconf("SC_CLK_TCK")


def nginx(address: str) -> str:
    """The command of an instance."""
    file = Path(f"{address}.conf").resolve()
    file.write_text(NGINX.format(backend=address, body="x" * 1024))
    return f"/usr/sbin/nginx -p . -c {file} -e stderr"


def serving(address: str) -> Server:
    """Waits for the proxy on this address."""
    until(f"{address} serves", lambda: run("curl", "-fsk", "--resolve", f"{HOST}:443:{address}", f"https://{HOST}/"), 90)
    return Server(int(re.findall(r"pid=(\d+)", run("ss", "-Hltnp", "src", f"{address}:443"))[0]), address)


def start_shoal(stack: ExitStack, binary: Path, name: str) -> Server:
    cluster = stack.enter_context(LoopbackCluster(binary, Path(name).resolve()))
    cluster.enrol("m1")
    cluster.enrol("a1")
    cluster.until_agent("a1")
    cluster.shoal("ingress", "enable")
    address = cluster.host("a1")
    command = nginx(f"{address}:31000")
    cluster.apply(f"""[service.web]
        command = "exec {command}"
        cpus = 2
        ports.http = {{ host = 31000, hostnames = ["{HOST}"], tls = true }}""")
    return serving(address)


def start_others() -> dict[str, Server]:
    request = f"openssl req -x509 -newkey ec -pkeyopt ec_paramgen_curve:P-256 -nodes -subj /CN={HOST} -keyout -"
    Path("both.pem").write_text(run(*request.split(), "-addext", f"subjectAltName=DNS:{HOST}"))
    spawn(nginx(BACKEND).split(), Path("nginx.log"))
    Path("haproxy.cfg").write_text(HAPROXY.format(threads=THREADS, host=HOST, backend=BACKEND))
    spawn(["haproxy", "-db", "-f", "haproxy.cfg"], Path("haproxy.log"))
    pool = {"protocol": "http", "keep_alive": {"max_idle_conns_per_host": 64}}
    proxy = {"handler": "reverse_proxy", "upstreams": [{"dial": BACKEND}], "transport": pool}
    server = {
        "listen": ["127.0.0.3:443"],
        "automatic_https": {"disable": True},
        "tls_connection_policies": [{}],
        "routes": [{"match": [{"host": [HOST]}], "handle": [proxy]}],
    }
    tls = {"certificates": {"load_files": [{"certificate": "both.pem", "key": "both.pem"}]}}
    apps = {"tls": tls, "http": {"servers": {"bench": server}}}
    Path("caddy.json").write_text(json.dumps({"admin": {"disabled": True}, "apps": apps}))
    environment = {"PATH": os.environ["PATH"], "HOME": str(Path.cwd()), "GOMAXPROCS": str(THREADS)}
    spawn(["caddy", "run", "--config", "caddy.json"], Path("caddy.log"), environment)
    return {"haproxy": serving("127.0.0.2"), "caddy": serving("127.0.0.3")}


def measure(proxy: Server, load: list[str], seconds: int) -> tuple[float, float]:
    """Returns requests per second, and the proxy's CPU microseconds per request."""
    command = ["h2load", *load, f"-D{seconds}", "--tls13-ciphers=TLS_AES_128_GCM_SHA256"]
    command += [f"--connect-to={proxy.address}:443", f"https://{HOST}/"]
    before = proxy.cpu_seconds()
    output = subprocess.check_output(command, text=True, timeout=seconds + 30)
    done = re.search(r" ([1-9]\d*) succeeded, 0 failed, 0 errored", output)
    if not done or " 0 3xx, 0 4xx, 0 5xx" not in output:
        sys.exit(f"requests failed:\n{output}")
    return int(done[1]) / seconds, (proxy.cpu_seconds() - before) * 1e6 / int(done[1])


def compare(proxies: dict[str, Server], protocol: str, rounds: int, seconds: int) -> list[str]:
    """Returns the missed targets."""
    rates: dict[str, list[float]] = {name: [] for name in proxies}
    costs: dict[str, list[float]] = {name: [] for name in proxies}
    for index in range(rounds):
        for name in sorted(proxies, reverse=index % 2 == 1):
            rate, cost = measure(proxies[name], LOADS[protocol], seconds)
            rates[name].append(rate)
            costs[name].append(cost)
    missed = []
    for name in proxies:
        rate, cost = statistics.median(rates[name]), statistics.median(costs[name])
        ratios = [a / b for a, b in zip(rates["shoal"], rates[name], strict=True)]
        ratio, spread = statistics.median(ratios), f"{min(ratios):.2f} to {max(ratios):.2f}"
        print(f"{protocol:9}{name:9}{rate:.0f} requests/s, {cost:.1f} µs of CPU each, ratio {ratio:.2f} ({spread})")
        if ratio < TARGETS.get(name, 0):
            missed.append(f"{protocol}: the ratio to {name} is below {TARGETS[name]}")
    return missed


def main() -> None:
    parser = argparse.ArgumentParser(description=__doc__)
    parser.add_argument("shoal", type=Path)
    parser.add_argument("previous", type=Path, help="the last release, built with the same profile")
    parser.add_argument("--rounds", type=int, default=5)
    parser.add_argument("--seconds", type=int, default=2, help="for each proxy in a round")
    options = parser.parse_args()
    isolate()
    binaries = {"shoal": options.shoal.resolve(), "previous": options.previous.resolve()}
    print(f"{os.cpu_count()} CPUs, load average {os.getloadavg()[0]:.1f}")
    with workspace("ingress-bench") as directory, ExitStack() as stack:
        os.chdir(directory)
        # Instances run as `nobody`.
        directory.chmod(0o755)
        proxies = {name: start_shoal(stack, binary, name) for name, binary in binaries.items()} | start_others()
        missed = [it for name in LOADS for it in compare(proxies, name, options.rounds, options.seconds)]
    if missed:
        sys.exit("\n".join(missed))


if __name__ == "__main__":
    main()
