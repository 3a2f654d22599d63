"""A Mesos framework that reserves resources, creates a volume and runs tasks on it."""

import contextlib
import json
from collections.abc import Callable
from typing import Any

from hosts import LoopbackCluster
from testbed import check

PATH = "/api/v1/scheduler"
ROLE = "analytics"
Json = dict[str, Any]


def scalar(name: str, value: float, **terms: object) -> Json:
    resource = {"name": name, "type": "SCALAR", "scalar": {"value": value}}
    return {**resource, "allocation_info": {"role": ROLE}, **terms}


RESERVED = [{"type": "DYNAMIC", "role": ROLE}]
CPUS = scalar("cpus", 0.5, reservations=RESERVED)
MEM = scalar("mem", 64, reservations=RESERVED)
DISK = scalar("disk", 32, reservations=RESERVED)
VOLUME = {
    **DISK,
    "disk": {"persistence": {"id": "results"}, "volume": {"container_path": "out", "mode": "RW"}},
}


class Framework:
    def __init__(self, cluster: LoopbackCluster, name: str, agent: str) -> None:
        """Subscribes. The framework uses only offers of the agent with this id."""
        self.cluster, self.agent = cluster, {"value": agent}
        self.offers: list[Json] = []
        info = {
            "name": name,
            "user": "",
            "roles": [ROLE],
            "failover_timeout": 1e9,
            "checkpoint": True,
            "capabilities": [
                {"type": kind}
                for kind in ("MULTI_ROLE", "RESERVATION_REFINEMENT", "PARTITION_AWARE")
            ],
        }
        self.connection = cluster.connect()
        has_hostname = {"selector": {"pseudoattribute_type": "HOSTNAME"}, "predicate": {"exists": {}}}
        groups = {"groups": [{"attribute_constraints": [has_hostname]}]}
        constraints = {"role_constraints": {ROLE: groups}}
        subscribe = {"framework_info": info, "offer_constraints": constraints}
        call = {"type": "SUBSCRIBE", "subscribe": subscribe}
        headers = {"Content-Type": "application/json", "Accept": "application/json"}
        self.connection.request("POST", PATH, json.dumps(call), headers)
        self.events = self.connection.getresponse()
        check(self.events.status == 200, f"SUBSCRIBE: status {self.events.status}")
        self.stream = self.events.headers["Mesos-Stream-Id"]
        self.id = self.next_event()["subscribed"]["framework_id"]

    def next_event(self) -> Json:
        event: Json = json.loads(self.events.read(int(self.events.readline())))
        return event

    def call(self, kind: str, body: Json | None = None) -> None:
        call = {"framework_id": self.id, "type": kind, **({kind.lower(): body} if body else {})}
        self.cluster.call("POST", PATH, call, headers={"Mesos-Stream-Id": self.stream})

    def until(self, done: Callable[[Json], object]) -> None:
        """Handles events, acknowledging each update, until one satisfies the condition."""
        while True:
            event = self.next_event()
            for offer in event.get("offers", {}).get("offers", []):
                if offer["agent_id"] == self.agent:
                    self.offers.append(offer["id"])
                else:
                    self.call("DECLINE", {"offer_ids": [offer["id"]]})
            if "rescind" in event:
                with contextlib.suppress(ValueError):
                    self.offers.remove(event["rescind"]["offer_id"])
            status = event.get("update", {}).get("status", {})
            check(status.get("state") != "TASK_ERROR", f"a launch was refused: {status}")
            if "uuid" in status:
                keys = ("agent_id", "task_id", "uuid")
                self.call("ACKNOWLEDGE", {key: status[key] for key in keys})
            status = event.get("update_operation_status", {}).get("status", {})
            if "uuid" in status:
                body = {"operation_id": status["operation_id"], "uuid": status["uuid"]["value"]}
                self.call("ACKNOWLEDGE_OPERATION_STATUS", {"agent_id": self.agent, **body})
            if done(event):
                return

    def until_state(self, state: str) -> None:
        self.until(lambda event: event.get("update", {}).get("status", {}).get("state") == state)

    def accept(self, *operations: Json) -> None:
        if not self.offers:
            self.until(lambda _: self.offers)
        offers, self.offers = self.offers, []
        body = {"offer_ids": offers, "operations": operations, "filters": {"refuse_seconds": 0}}
        self.call("ACCEPT", body)

    def launch(self, name: str, command: str, *resources: Json) -> Json:
        task = {
            "name": name,
            "task_id": {"value": name},
            "agent_id": self.agent,
            "command": {"value": command},
            "resources": resources,
        }
        return {"type": "LAUNCH", "launch": {"task_infos": [task]}}

    def close(self) -> None:
        self.events.close()
        self.connection.close()


def exercise(cluster: LoopbackCluster, agent: str) -> None:
    """Tears one framework down, and leaves another disconnected with a reservation and a volume."""
    passing = Framework(cluster, "passing", agent)
    passing.accept(passing.launch("idle", "sleep 1000", scalar("cpus", 0.1), scalar("mem", 32)))
    passing.until_state("TASK_RUNNING")
    passing.call("TEARDOWN")
    passing.close()

    framework = Framework(cluster, "analytics", agent)
    framework.accept(
        {"type": "RESERVE", "id": {"value": "first"}, "reserve": {"resources": [CPUS, MEM, DISK]}},
        {"type": "CREATE", "create": {"volumes": [VOLUME]}},
        framework.launch("store", "echo 42 > out/answer; exec sleep 1000", CPUS, MEM, VOLUME),
    )
    framework.until_state("TASK_RUNNING")
    cluster.shoal("maintenance", "schedule", "--in", "86400", agent)
    framework.until(lambda event: "inverse_offers" in event)
    cluster.shoal("maintenance", "cancel", agent)
    framework.call("RECONCILE", {"tasks": []})
    framework.call("SUPPRESS")
    framework.call("REVIVE")
    framework.call("KILL", {"task_id": {"value": "store"}})
    framework.until_state("TASK_KILLED")
    framework.close()
