"""An NFS volume from the machine's own server. The project is guest/nfs.yaml."""

from steps import INSTALL
from vm import Machine

SERVE = """
echo '/data 127.0.0.1(rw,no_root_squash,no_subtree_check)' >/etc/exports
printf '[nfsd]\\ngrace-time=10\\n' >/etc/nfs.conf
systemctl start nfs-server
rm /sbin/mount.nfs
"""
SILENCE = "nft 'table ip nfs { chain in { type filter hook input priority 0; tcp dport 2049 reject with tcp reset; }; }'"
APPLY = "shoal apply --wait --timeout 300 /payload/nfs.yaml"


def nfs(vm: Machine) -> None:
    """On a new machine, an allowed export is mounted, its outage is reported, and its files outlive the project."""
    vm.create()
    vm.run(SERVE)
    vm.run(f"{INSTALL}; /payload/prepare; /lib/systemd/systemd-networkd-wait-online; shoal cluster init --bind eth0")
    vm.wait("an export needs permission", f"(! {APPLY} 2>&1) | grep 'may not mount'")
    vm.run(f"shoal team set /shop --nfs 127.0.0.1:/data; {APPLY}")
    vm.wait("the task writes to the export", "grep 'nfs4 rw,nosuid,nodev' /data/starts")
    vm.run("(! shoal team remove /shop 2>&1) | grep 'still mounts'")

    vm.run(f"{SILENCE}; systemctl restart shoal")
    vm.wait("a restarted agent reports the dead server", "(shoal status -o json || true) | grep nfs_failing")
    vm.wait("other tasks start", "shoal run -- true")
    vm.run("nft delete table ip nfs; shoal stop --volumes shop")
    vm.wait("the export is unmounted", "! grep shoal-nfs /proc/mounts")
    vm.expect("its files stay", "wc -l </data/starts", "1")
