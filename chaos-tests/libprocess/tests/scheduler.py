"""A framework on the libmesos driver, for Python 2.7. It prints one JSON object per event.

Usage: scheduler.py MASTER TASKS LOG [PRINCIPAL SECRET]

Each task appends its id to LOG. A task is launched again only after the master has reported it as lost.
FAILOVER_TIMEOUT in the environment sets that field. A line on standard input starts a reconciliation.
"""

import json
import os
import sys
import threading

from mesos.interface import Scheduler, mesos_pb2
from mesos.scheduler import MesosSchedulerDriver

CPUS = 0.25
MEMORY = 32


def report(event, **fields):
    sys.stdout.write(json.dumps(dict(fields, event=event)) + "\n")
    sys.stdout.flush()


class Batch(Scheduler):
    def __init__(self, count, log):
        self.count, self.log = count, log
        self.waiting = ["task-" + str(number) for number in range(count)]
        self.launched, self.finished = set(), set()
        self.lock = threading.Lock()

    def registered(self, driver, framework, master):
        report("registered", master=master.pid)

    def reregistered(self, driver, master):
        report("reregistered", master=master.pid)
        self.reconcile(driver)

    def reconcile(self, driver):
        with self.lock:
            statuses = [mesos_pb2.TaskStatus(state=mesos_pb2.TASK_STAGING) for _ in self.launched]
            for index, name in enumerate(self.launched):
                statuses[index].task_id.value = name
        driver.reconcileTasks(statuses)

    def task(self, name, offer):
        task = mesos_pb2.TaskInfo(name=name)
        task.task_id.value, task.slave_id.value = name, offer.slave_id.value
        task.command.value = "echo " + name + " >>" + self.log + "; sleep 0.2"
        for resource, amount in (("cpus", CPUS), ("mem", MEMORY)):
            task.resources.add(name=resource, type=mesos_pb2.Value.SCALAR).scalar.value = amount
        return task

    def resourceOffers(self, driver, offers):
        for offer in offers:
            free = {it.name: it.scalar.value for it in offer.resources}
            room = int(min(free.get("cpus", 0) / CPUS, free.get("mem", 0) / MEMORY))
            with self.lock:
                names, self.waiting = self.waiting[:room], self.waiting[room:]
                self.launched.update(names)
            tasks = [self.task(name, offer) for name in names]
            driver.launchTasks(offer.id, tasks, mesos_pb2.Filters(refuse_seconds=0.1))

    def statusUpdate(self, driver, status):
        name, state = status.task_id.value, mesos_pb2.TaskState.Name(status.state)
        if state in ("TASK_STAGING", "TASK_STARTING", "TASK_RUNNING"):
            return
        with self.lock:
            if name not in self.launched:
                return
            self.launched.remove(name)
            if state == "TASK_FINISHED":
                self.finished.add(name)
            elif state == "TASK_LOST":
                self.waiting.append(name)
        report(state, task=name, finished=len(self.finished), message=status.message)
        if len(self.finished) == self.count or state not in ("TASK_FINISHED", "TASK_LOST"):
            driver.stop()

    def error(self, driver, message):
        report("error", message=message)


def main(master, count, log, principal=None, secret=None):
    framework = mesos_pb2.FrameworkInfo(user="", name="libmesos", checkpoint=True)
    framework.failover_timeout = float(os.environ.get("FAILOVER_TIMEOUT", "600"))
    batch = Batch(int(count), log)
    if principal:
        framework.principal = principal
        credential = mesos_pb2.Credential(principal=principal, secret=secret)
        driver = MesosSchedulerDriver(batch, framework, master, 1, credential)
    else:
        driver = MesosSchedulerDriver(batch, framework, master)
    driver.start()
    threading.Thread(target=lambda: report("stopped", status=mesos_pb2.Status.Name(driver.join()))).start()
    # The driver sends TEARDOWN asynchronously, so the process stays until its standard input is closed.
    while sys.stdin.readline():
        batch.reconcile(driver)
    os._exit(0)


main(*sys.argv[1:])
