"""The loss of every machine of a `hosts.Cluster`, and its recovery from an off-site backup."""

import re
import shutil
from collections.abc import Mapping, Sequence

from hosts import Cluster
from sites import Site
from testbed import until


def recovery_key(cluster: Cluster) -> str:
    return str(re.findall(r"shoal_recovery_\S+", (cluster.hosts[0].directory / "recovery.key").read_text())[0])


def destroy(cluster: Cluster, sites: Sequence[Site]) -> None:
    """Replaces every machine with an empty one of the same name and address."""
    hosts = [*cluster.hosts, *(box for site in sites for box in site.boxes)]
    for host in hosts:
        host.power_off()
    for host in hosts:
        shutil.rmtree(host.directory)
        host.log.rename(host.log.with_suffix(".destroyed.log"))
        host.log.touch()
        host.power_on()


def recover(cluster: Cluster, sites: Sequence[Site], target: str, key: str, credentials: Mapping[str, str]) -> None:
    """Restores one master, joins the boxes with a new token for each site, and restores their data."""
    master, file = cluster.hosts[0], cluster.directory / "recovery.key"
    file.write_text(key)
    master.environment |= credentials
    master.enrol("master", "restore", target, "--recovery-key", str(file), "--all-machines-lost")
    cluster.masters = [master]
    until("the restored master answers", lambda: cluster.context_file.exists() and cluster.shoal("agents") is not None, 180)
    for site in sites:
        site.join()
    print(cluster.shoal("backup", "restore"), end="")
