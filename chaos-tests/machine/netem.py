"""Measures the network faults of `shoal chaos`.

A busy machine only adds time, so each measurement is the fastest of several.
"""

import re

from testbed import check
from vm import Machine

LATENCY_MS = 300
MASTER = "10.0.2.15"
# The master's machine has this address too, but it is no node's.
GATEWAY = "10.9.0.1"
FAR = "ip netns exec far"
DEV = "ip netns exec dev"


def ping_ms(vm: Machine, address: str) -> float:
    return min(map(float, re.findall(r"time=([\d.]+)", vm.run(f"{FAR} ping -nc 5 -i 0.4 {address}"))))


def connect_ms(vm: Machine, namespace: str, source: str, destination: str) -> float:
    """The time of a TCP handshake. The request that follows it may fail."""
    curl = f"curl -s -m 3 --interface {source} -w '%{{time_connect}} '" + f" -o /dev/null {destination}" * 5
    times = [1000 * float(seconds) for seconds in vm.run(f"{namespace} {curl} || true").split()]
    check(any(times), f"{source} cannot connect to {destination}")
    return min(filter(None, times))


def expect_latency(what: str, measured: float, added: int) -> None:
    check(added <= measured < added + LATENCY_MS / 2, f"{what}: {measured:.1f} ms, expected {added} ms")
    print(f"ok {what}: {measured:.1f} ms")


def delay(vm: Machine) -> None:
    """Delays and drops the packets of a second agent, and ends a delay in every possible way."""
    vm.run(f"""
        ip netns add far
        ip link add far type veth peer name uplink netns far
        ip address add {GATEWAY}/24 dev far; ip link set far up
        ip -n far address add 10.9.0.2/24 dev uplink; ip -n far link set uplink up; ip -n far link set lo up
        ip -n far route add {MASTER} via {GATEWAY}
        systemd-run --unit shoal-far --collect -E SHOAL_CHAOS=true -p NetworkNamespacePath=/run/netns/far \\
          shoal cluster join --bind 10.9.0.2 --name far --dir /var/lib/far --foreground $(shoal cluster token create)""")
    try:
        measure_far_agent(vm)
    finally:
        vm.run("systemctl stop 'shoal-far*'; ip netns delete far")


def measure_far_agent(vm: Machine) -> None:
    def inject(fault: str) -> None:
        command = f"shoal chaos inject {fault} agents --node far --override-limit"
        vm.wait(f"injected {fault}", f"{command} || {{ shoal chaos halt; false; }}")

    def halt() -> None:
        # A slow machine can miss the 2 s in which a halt must be confirmed.
        vm.wait("the halt is confirmed", "shoal chaos halt")

    def start_delay(duration: str = "20m") -> None:
        inject(f"delay --latency {LATENCY_MS}ms --duration {duration}")
        vm.wait("netem is in place", f"{FAR} tc qdisc | grep netem")

    def expect_end(cause: str) -> None:
        vm.wait(f"{cause} ends the fault", no_plan)
        vm.expect("the default qdisc is back", f"{FAR} tc qdisc", default)
        expect_latency("ping afterwards", ping_ms(vm, MASTER), 0)

    no_plan = "[ -z \"$(find /var/lib/far -path '*/chaos/*.json')\" ]"
    default = vm.run(f"{FAR} tc qdisc")

    start_delay()
    expect_latency("ping to the master", ping_ms(vm, MASTER), LATENCY_MS)
    expect_latency("ping to another address", ping_ms(vm, GATEWAY), 0)
    expect_latency("the peer port", connect_ms(vm, FAR, "10.9.0.2", f"{MASTER}:7947"), LATENCY_MS)
    expect_latency("the API port", connect_ms(vm, FAR, "10.9.0.2", f"{MASTER}:5050"), 0)
    vm.run("kill -KILL $(pgrep -f '^[^ ]+ chaos-guard')")
    expect_end("the death of the guard")
    halt()

    start_delay(duration="15s")
    expect_end("the time limit")

    start_delay()
    halt()
    expect_end("a halt")

    replies = f"{{ {FAR} ping -nc 300 -i 0.01 -W 2 {MASTER} || true; }} | grep -c time="
    inject("loss --loss 30 --direction out --duration 20m")
    vm.wait("the rules are in place", f"{FAR} nft list tables | grep shoal_chaos")
    lost = 100 - int(vm.run(replies)) / 3
    check(15 < lost < 45, f"{lost:.0f}% of the packets are lost, expected 30%")
    print(f"ok {lost:.0f}% of the packets are lost")
    halt()
    expect_end("a halt")
    vm.run(f"{FAR} nft list tables | {{ ! grep shoal_chaos; }}")

    vm.run(f"{FAR} tc qdisc add dev uplink root handle 1: pfifo")
    refusal = "{ shoal chaos inject delay agents --node far --latency 1s --override-limit --dry-run 2>&1 || true; }"
    vm.wait("a configured qdisc is not replaced", f"{refusal} | grep 'already has a queueing discipline'")
    vm.run(f"{FAR} tc qdisc delete dev uplink root")

    start_delay(duration="15s")
    vm.run("ip link delete far")
    vm.wait("a fault ends although its interface is gone", no_plan)


def loopback(vm: Machine) -> None:
    """Delays two nodes of `shoal dev`, which share the loopback interface."""
    chaos = f"{DEV} shoal --addr http://127.0.0.1:5050 chaos"

    def expect_latencies(*added: int) -> None:
        count = sum(map(bool, added))
        vm.wait(f"{count} delays are in place", f"[ $({DEV} tc qdisc | grep -c netem) = {count} ]")
        for n, ms in enumerate(added, 1):
            expect_latency(f"agent{n} to the master", connect_ms(vm, DEV, f"127.0.0.{n + 1}", "127.0.0.1:7947"), ms)

    default = vm.run(f"ip netns add dev; ip -n dev link set lo up; {DEV} tc qdisc")
    vm.run("""systemd-run --unit shoal-dev --collect -p NetworkNamespacePath=/run/netns/dev -p KillMode=mixed \\
        shoal dev --agents 2 --data /var/lib/dev --clean""")
    try:
        for n in [1, 2]:
            fault = f"--node agent{n} --name d{n} --latency {n * LATENCY_MS}ms --duration 20m --override-limit"
            vm.wait(f"injected d{n}", f"{chaos} inject delay agents {fault}")
        expect_latencies(LATENCY_MS, 2 * LATENCY_MS)
        vm.run(f"{chaos} halt d1 || [ $? = 1 ]")
        expect_latencies(0, 2 * LATENCY_MS)
        vm.run(f"{chaos} halt d2 || [ $? = 1 ]")
        expect_latencies(0, 0)
        vm.expect("the default qdisc is back", f"{DEV} tc qdisc", default)
    finally:
        vm.run("systemctl stop shoal-dev; ip netns delete dev")
