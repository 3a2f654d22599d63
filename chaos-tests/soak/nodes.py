"""The nodes of the secure development cluster under test."""

MASTERS = ["master1", "master2", "master3"]
AGENTS = [f"agent{number}" for number in range(1, 7)]
SITE = "site-1"
SITE_AGENTS = [f"{SITE}-{letter}" for letter in "abc"]
NODES = MASTERS + AGENTS + SITE_AGENTS
RESOURCES = "cpus:4;mem:4096;disk:8192;ports:[20000-29999]"
# These nodes get every fault but `kill`, so their memory and descriptors can be compared over the whole run.
NEVER_KILLED = [MASTERS[0], AGENTS[0], SITE_AGENTS[0]]
FLAGS = f"--tls --zookeeper --masters {len(MASTERS)} --agents {len(AGENTS)} --sites 1 --resources {RESOURCES}".split()
# How many seconds the masters may take to answer a read after an experiment.
READ_PATIENCE = 20
