#!/usr/bin/env python3
"""Sign-in, issuers, wildcards and the owners of host names survive a reboot, a restore and a new CA.

Usage: restore.py SHOAL. Needs root and `.ci/tools oidc`.
"""

import shutil
import sys
from pathlib import Path

from acme_zone import ZONE, AcmeZone
from dns01 import serial, service
from hosts import Cluster, isolate
from oidc import AUDIENCE, PIPELINE, Provider, Workstation
from testbed import check, step, until, workspace


def reboot(cluster: Cluster) -> None:
    step("the master reboots")
    cluster.hosts[0].power_off()
    cluster.hosts[0].power_on()
    cluster.hosts[0].start_node()


def restore(cluster: Cluster) -> None:
    step("the master loses its disk, and is restored")
    master, files = cluster.hosts[0], cluster.directory
    cluster.shoal("backup", files / "backup")
    shutil.copy(master.directory / "recovery.key", files)
    master.power_off()
    shutil.rmtree(master.directory)
    master.power_on()
    master.enrol("master,agent", "restore", str(files / "backup"), f"--recovery-key={files}/recovery.key")
    until("the restore has written a context", cluster.context_file.exists)


def rotate(cluster: Cluster) -> None:
    step("the cluster replaces its CA")
    cluster.shoal("cluster", "rotate-ca")


def renew(cluster: Cluster, zone: AcmeZone, old: str) -> str:
    """Checks the stored certificate, and then replaces it, which needs the TSIG key."""
    host = cluster.hosts[0]
    check(serial(host, zone, "web", "*") == old, "the wildcard's certificate was lost")
    cluster.shoal("ingress", "renew", f"web.{ZONE}")
    until("the wildcard is renewed", lambda: serial(host, zone, "web", "*") != old)
    return serial(host, zone, "web", "*")


def main() -> None:
    isolate()
    with (
        workspace("restore") as directory,
        Cluster(Path(sys.argv[1]), directory, 1, 0) as cluster,
        AcmeZone(directory) as zone,
        Provider(cluster) as provider,
    ):
        cluster.shoal("ingress", "enable")
        zone.grant_wildcard(cluster, "/shop")
        provider.register()
        provider.rule("ci", f"--audience={AUDIENCE}", f"--subject={PIPELINE}", "--role=deployer", "--prefix=/shop")
        provider.rule("blog", f"--audience={AUDIENCE}", "--subject=blog", "--role=deployer", "--prefix=/blog")
        shop = Workstation(cluster, "shop")
        shop.shoal("login", *shop.flags, id_token=provider.pipeline_token())
        # The team keeps the first name, which no service uses afterwards.
        for label in "former.shop", "web":
            shop.shoal("apply", "--wait", service(cluster, "shop/web", label))
        current = serial(cluster.hosts[0], zone, "web", "*")
        for event in reboot, restore, rotate:
            event(cluster)
            until("the earlier token works", lambda: shop.shoal("services"))
            blog = Workstation(cluster, event.__name__)
            blog.shoal("login", *blog.flags, id_token=provider.pipeline_token(sub="blog"))
            refusal = blog.shoal("apply", service(cluster, "blog/web", "former.shop"), status=1)
            check("release" in refusal, f"the host name has no owner: {refusal}")
            # The provider starts a device flow only for the right client secret.
            cluster.call("POST", "/shoal/v1/sso/device/start", {"provider": "corp"})
            current = renew(cluster, zone, current)
    step("passed")


if __name__ == "__main__":
    main()
