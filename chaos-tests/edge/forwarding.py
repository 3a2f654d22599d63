"""Forwards logs and metrics from a remote site through a cut, restarts, a reboot and a full disk.

Usage: chaos-tests/edge/run SHOAL forwarding
"""

import itertools
import re
import shutil
import signal
import sys
import tempfile
import time
from pathlib import Path

from hosts import LAN_ADDRESS, Cluster, isolate, run
from receivers import Otlp, Prometheus, Rsyslog, create_certificates
from sites import ROUTER_ADDRESS, Site
from testbed import check, spawn, until

WORKLOADS = r"""
[service.till]
command = 'n=$(wc -l <stdout); while :; do n=$((n + 1)); echo $n; sleep 0.1; done'
site = "shop-1"
cpus = 0.1

[service.pod]
command = "exec sleep inf"
site = "shop-1"
cpus = 0.1
sidecars.helper = { command = "echo sidecar >&2; exec sleep inf", cpus = 0.1 }

[job.odd]
command = '''printf 'a\377b\n27 <0>1 - forged - - - - text\n'; head -c 40000 /dev/zero | tr '\0' x'''
site = "shop-1"
schedule = "0 0 29 2 *"
cpus = 0.1

[job.flood]
command = "head -c 1500000 /dev/urandom | base64 -w 1000"
site = "shop-1"
schedule = "0 0 29 2 *"
cpus = 0.1
"""


class Scenario:
    """The site's box uses TLS and a proxy. The master is also an agent, and sends syslog over plain TCP."""

    def __init__(self, cluster: Cluster, site: Site) -> None:
        self.cluster, self.site, self.box, self.directory = cluster, site, site.boxes[0], cluster.directory
        self.syslog, self.otlp = Rsyslog(self.directory), Otlp(self.directory, "first")
        self.prometheus = Prometheus(self.directory)
        proxy = self.directory / "tinyproxy.conf"
        proxy.write_text(f"Listen {ROUTER_ADDRESS}\nPort 3128\nConnectPort 4318\n")
        spawn([*site.lan.enter, "tinyproxy", "-d", "-c", proxy], self.directory / "tinyproxy.log")
        site.run("nft", "add rule ip router firewall tcp dport 4318 drop")
        self.box.environment["SHOAL_FORWARD_SYSLOG"] = f"tls://{LAN_ADDRESS}"
        self.box.environment |= {"https_proxy": f"http://{ROUTER_ADDRESS}:3128", "no_proxy": f"{LAN_ADDRESS}:7947"}
        site.join()
        (self.directory / "workloads.toml").write_text(WORKLOADS)
        cluster.shoal("apply", "--wait", self.directory / "workloads.toml")
        self.till = next(self.box.directory.glob("**/executors/till*/runs/latest/stdout"))

    def texts(self, **labels: str) -> list[list[str]]:
        """The lines with these labels at the syslog receiver, and those at the OTLP receiver."""
        both = (self.syslog.lines(), self.otlp.lines())
        return [[line["text"] for line in lines if labels.items() <= line.items()] for lines in both]

    def written(self) -> list[str]:
        return self.till.read_text().split()

    def await_output(self, lines: int) -> None:
        goal = len(self.written()) + lines
        until("the service has written more", lambda: len(self.written()) >= goal)

    def await_status(self, pattern: str) -> None:
        def is_shown() -> bool:
            status = run("sh", "-c", '"$0" status || true', self.cluster.binary, env=self.cluster.environment)
            check(re.search(pattern, status), status)
            return True

        until(f"the status has {pattern!r}", is_shown)

    def check_complete(self, after: str) -> None:
        self.await_output(10)
        written, began = self.written(), time.monotonic()
        until("the logs have caught up", lambda: all(written[-1] in it for it in self.texts(service="till")))
        both = self.texts(service="till", site="shop-1", node=self.box.name, stream="stdout", region="north")
        for texts in both:
            check(list(dict.fromkeys(texts))[: len(written)] == written, f"lost or reordered lines after {after}")
        repeated = [len(it) - len(set(it)) for it in both]
        print(f"{after}: {len(written)} lines complete in {time.monotonic() - began:.0f} s; repeated {repeated}")

    def unusual_output(self) -> None:
        self.cluster.shoal("job", "run", "odd")
        self.cluster.shoal("run", "--", "echo", "short")
        odd = "a\ufffdb27 <0>1 - forged - - - - text" + "x" * 40000
        until("the job's output has arrived", lambda: ["".join(it) for it in self.texts(job="odd")] == [odd] * 2)
        until("the short task's line has arrived", lambda: self.texts(node="host1") == [["short"]] * 2)
        sidecar = {"service": "pod", "sidecar": "helper", "stream": "stderr"}
        until("the sidecar's line has arrived", lambda: self.texts(**sidecar) == [["sidecar"]] * 2)

    def cut(self) -> None:
        self.site.cut()
        began = time.time()
        self.await_output(150)
        killed = time.time()
        self.box.stop_node(signal.SIGKILL)
        self.await_output(30)
        self.box.start_node()
        self.await_output(100)
        self.box.power_off()
        self.box.power_on()
        self.box.start_node()
        self.await_output(50)
        self.site.heal()
        healed, up = time.time(), f'up{{job="shoal",instance="shop-1/{self.box.name}",site="shop-1"}}'
        self.check_complete("a cut with a crash and a reboot")
        until("the metrics have caught up", lambda: max(self.prometheus.samples(up)) > healed)
        times = [began, *(it for it in self.prometheus.samples(up) if began < it < killed), killed]
        gap = max(later - earlier for earlier, later in itertools.pairwise(times))
        check(gap < (killed - began) / 2, f"the metrics have a gap of {gap} s")
        print(f"the longest gap between samples during the cut: {gap:.1f} s")

    def broken_receivers(self) -> None:
        """The kernel of a frozen rsyslogd acknowledges data that is lost when the process is killed."""
        self.otlp.token = "second"
        self.syslog.process.send_signal(signal.SIGSTOP)
        self.cluster.shoal("run", "--", "echo", "unread")
        self.await_status("401 Unauthorized; forward_syslog: .* timed out")
        self.syslog.process.kill()
        self.syslog.process.wait()
        self.syslog = Rsyslog(self.directory)
        (self.directory / "headers").write_text("Authorization: Bearer second")
        self.check_complete("a frozen rsyslogd and an expired token")
        until("the unread line has arrived", lambda: all(self.texts(text="unread")))
        self.cluster.shoal("run", "--", "echo", "poison")
        self.await_status("has dropped data on host1: forward_otlp")
        self.cluster.shoal("run", "--", "echo", "later")
        until("a line after the rejected one has arrived", lambda: all(self.texts(text="later")))
        alert = 'shoal_problems{condition="forwarding_dropping"}'
        until("the alert's metric is set", lambda: any(self.prometheus.samples(alert).values()))

    def full_disk(self) -> None:
        state = next(self.box.directory.glob("**/forwarding"))
        self.box.stop_node()
        fill = 'cd "$0"; mount -t tmpfs -o size=8m full "$0"; cp -a . "$0"; ! cat /dev/zero >"$0/filler"'
        self.box.run("sh", "-c", fill, state)
        self.box.start_node()
        self.check_complete("a full disk")
        self.box.run("rm", state / "filler")

    def overflow(self) -> None:
        def missing() -> int:
            till, flood = self.texts(service="till")[1], self.texts(job="flood")[1]
            return int(till[-1]) - len(set(till)) + 2000 - len(set(flood))

        def dropped() -> float:
            series = 'shoal_forward_dropped_total{site="shop-1",destination="otlp",reason="buffer_full"}'
            return max(self.prometheus.samples(series).values())

        self.otlp.token = "third"
        self.cluster.shoal("job", "run", "flood")
        until("the buffer overflows", dropped)
        self.await_status(r"has dropped data on \S+ and 1 more")
        self.otlp.token = "second"
        until("every missing line is counted", lambda: missing() == dropped())
        print(f"an overflow: {missing()} lines are missing and counted")


def main() -> None:
    isolate()
    directory = Path(tempfile.mkdtemp(prefix="shoal-forwarding-"))
    print(f"logs are in {directory}")
    create_certificates(directory)
    (directory / "headers").write_text("Authorization: Bearer first")
    settings = {
        "forward_otlp": f"https://{LAN_ADDRESS}:4318",
        "forward_otlp_headers_file": f"{directory}/headers",
        "forward_syslog": f"tcp://{LAN_ADDRESS}",
        "forward_metrics": Prometheus.url,
        "forward_metrics_interval": "2",
        "forward_labels": "region=north",
        "forward_buffer_size": "1MB",
        "forward_ca_file": f"{directory}/ca.pem",
        "forward_client_certificate_file": f"{directory}/client.pem",
    }
    with Cluster(Path(sys.argv[1]), directory, agents=0, settings=settings) as cluster, Site(cluster, 1, 1) as site:
        scenario = Scenario(cluster, site)
        scenario.check_complete("the start")
        scenario.unusual_output()
        scenario.cut()
        scenario.broken_receivers()
        scenario.full_disk()
        scenario.overflow()
    shutil.rmtree(directory, ignore_errors=True)


if __name__ == "__main__":
    main()
