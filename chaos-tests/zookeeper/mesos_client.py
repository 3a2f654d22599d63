"""Subscribes with pymesos through a zk:// URL. For each input line it waits until it is subscribed, and echoes it."""

import sys
import time

from pymesos import MesosSchedulerDriver, Scheduler

driver = MesosSchedulerDriver(Scheduler(), {"user": "root", "name": "zk", "failover_timeout": 300}, sys.argv[1])
driver.start()
for line in sys.stdin:
    # The line names a master that was killed.
    while not driver.connected or driver.master.split(":")[0] == line.strip():
        time.sleep(0.1)
    print(line, end="", flush=True)
driver.stop()
