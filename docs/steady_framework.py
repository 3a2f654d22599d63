"""A Mesos framework whose scheduler runs as a service: it keeps three tasks running, and a restarted scheduler
resumes as the same framework.

Usage: steady_framework.py HOST:PORT[,HOST:PORT...] FILE

The addresses are those of masters. FILE keeps the framework's id: put it on a persistent volume.
On a secure cluster, use the masters' `plain_http` addresses, and set SHOAL_TOKEN to a deployer token.
"""

import os
import sys
import time
import uuid

from pymesos import MesosSchedulerDriver, Scheduler

TASKS = ["steady-0", "steady-1", "steady-2"]
CPUS, MEM = 0.1, 16
RUNS = {"TASK_STAGING", "TASK_STARTING", "TASK_RUNNING", "TASK_KILLING"}


class Steady(Scheduler):
    def __init__(self, masters, path):
        self.masters = masters
        self.path = path
        # Whether each task is there; only those that a master has told of.
        self.there = {}

    def registered(self, driver, framework_id, master_info):
        with open(self.path + ".new", "w") as file:
            file.write(framework_id["value"])
            file.flush()
            os.fsync(file.fileno())
        os.replace(self.path + ".new", self.path)
        directory = os.open(os.path.dirname(self.path) or ".", os.O_RDONLY)
        os.fsync(directory)
        os.close(directory)
        print("registered as", framework_id["value"], flush=True)
        self.ask(driver)

    def reregistered(self, driver, master_info):
        print("back as", driver.framework_id, flush=True)
        self.ask(driver)

    def ask(self, driver):
        """What was launched before is the master's to say, and it answers for each of them."""
        self.there = {}
        driver.reconcileTasks([{"task_id": {"value": task}} for task in TASKS])

    def statusUpdate(self, driver, update):
        print(update["task_id"]["value"], update["state"], flush=True)
        self.there[update["task_id"]["value"]] = update["state"] in RUNS

    def resourceOffers(self, driver, offers):
        for offer in offers:
            scalars = [r for r in offer["resources"] if r["type"] == "SCALAR"]
            free = {r["name"]: r["scalar"]["value"] for r in scalars}
            tasks = []
            for name in TASKS:
                fits = free.get("cpus", 0) >= CPUS and free.get("mem", 0) >= MEM
                if self.there.get(name) is False and fits:
                    free["cpus"] -= CPUS
                    free["mem"] -= MEM
                    self.there[name] = True
                    tasks.append(self.task(name, offer["agent_id"]))
            # Launching nothing declines the offer.
            driver.launchTasks(offer["id"], tasks, {"refuse_seconds": 1.0})

    def task(self, name, agent_id):
        return {
            "task_id": {"value": name},
            "agent_id": agent_id,
            "name": name,
            "command": {"shell": True, "value": f"echo started {uuid.uuid4()}; exec sleep 100000"},
            "resources": [
                {"name": "cpus", "type": "SCALAR", "scalar": {"value": CPUS}},
                {"name": "mem", "type": "SCALAR", "scalar": {"value": MEM}},
            ],
        }

    def disconnected(self, driver):
        if not driver.aborted:
            time.sleep(0.2)
            at = self.masters.index(driver.master)
            driver.change_master(self.masters[(at + 1) % len(self.masters)])

    def error(self, driver, message):
        print(message, file=sys.stderr, flush=True)
        # After any other error the tasks still run, and the next scheduler needs the id.
        if message == "Framework has been removed":
            os.remove(self.path)
        os._exit(1)


def main():
    masters, path = sys.argv[1].split(","), sys.argv[2]
    # An empty user selects the agent's default_user. The master takes the principal from the token.
    framework = {"user": "", "name": "steady", "failover_timeout": 3600, "checkpoint": True}
    if os.path.exists(path):
        with open(path) as file:
            framework["id"] = {"value": file.read()}
    # With failover, the end of the driver is not that of the framework.
    driver = MesosSchedulerDriver(Steady(masters, path), framework, masters[0], failover=True,
                                  principal="steady", secret=os.environ.get("SHOAL_TOKEN"))
    driver.run()
    # The driver has given up: the service starts another one.
    sys.exit(1)


if __name__ == "__main__":
    main()
