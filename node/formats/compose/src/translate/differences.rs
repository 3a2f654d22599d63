//! Warnings for the keys that the translation has left.

use shoal_document::{Node, nearest};

use crate::context::Context;
use crate::load::Project;
use crate::report::Report;
use crate::tree::Tree;

/// Keys, separated by spaces, and what happens instead. A key matches at any depth.
const DIFFERENCES: &[(&str, &str)] = &[
    (
        "init platform pids_limit pids group_add dns dns_opt dns_search post_start",
        "it needs Docker's rules, which `shoal apply --docker-rules` gives to this service",
    ),
    (
        "build",
        "the service runs its `image`; push that, or send it with `docker save IMAGE | shoal image load -`",
    ),
    (
        "develop",
        "Shoal does not watch files; run `shoal apply` after a change",
    ),
    (
        "logging",
        "the agent stores and rotates the logs; read them with `shoal logs`",
    ),
    (
        "attach stdin_open",
        "tasks run detached; use `shoal logs` and `shoal exec`",
    ),
    (
        "pull_policy pull_refresh_after",
        "an agent pulls the image if it is missing, and with `always` each apply resolves its tag",
    ),
    (
        "runtime isolation credential_spec",
        "the agent's own Linux runtime runs the task; for a GPU, set `gpus`",
    ),
    (
        "pid uts ipc cgroup userns_mode",
        "the agent's `isolation` decides the namespaces, and the task sees only its own processes",
    ),
    ("cgroup_parent", "the task's cgroup is below the agent's"),
    (
        "cpu_shares",
        "the CPU weight follows `deploy.resources.reservations.cpus`",
    ),
    (
        "cpuset cpu_count cpu_percent cpu_rt_period cpu_rt_runtime",
        "the task can run on any CPU; limit it with `cpus`",
    ),
    (
        "memswap_limit mem_swappiness oom_kill_disable oom_score_adj",
        "only `mem_limit` and `mem_reservation` control memory",
    ),
    (
        "blkio_config storage_opt",
        "disk use is not limited; `x-shoal.disk` reserves space",
    ),
    (
        "device_cgroup_rules devices generic_resources",
        "a task gets only GPUs and the paths in `devices`",
    ),
    (
        "security_opt",
        "the agent's `isolation` applies; `x-shoal.seccomp` selects one of its profiles",
    ),
    ("cap_drop", "a privileged container has all capabilities"),
    ("shm_size", "the task uses the host's /dev/shm"),
    ("domainname", "write the full name in `hostname`"),
    (
        "hostname template_driver",
        "Swarm's templates are not expanded; `x-shoal.templates` renders files",
    ),
    (
        "external_links",
        "join the other project's network, and use the service's name",
    ),
    (
        "ipam ipv4_address ipv6_address link_local_ips mac_address",
        "Shoal assigns the addresses; connect to services by name",
    ),
    (
        "interface_name priority gw_priority",
        "a task has one interface for all its networks",
    ),
    ("enable_ipv4 enable_ipv6", "private networks use IPv4"),
    (
        "driver driver_opts",
        "Shoal has no Docker drivers, and uses its own networks and secrets",
    ),
    (
        "endpoint_mode",
        "the name resolves to one stable address, and `tasks.NAME` to all instances",
    ),
    (
        "rollback_config",
        "a rollback uses the settings of the update",
    ),
    (
        "max_failure_ratio",
        "the first failure fails the update; set `x-shoal.update.max_failures`",
    ),
    ("delay", "the next batch starts after `monitor`"),
    ("window", "failures are counted only with `max_attempts`"),
    (
        "preferences",
        "instances can be spread only by `node.labels.NAME`",
    ),
    (
        "user privileged working_dir environment per_replica",
        "a hook runs with the settings of its service",
    ),
    (
        "models",
        "Shoal runs no models; add a model server as a service",
    ),
    ("labels", "only services have labels"),
    (
        "propagation recursive",
        "mounts do not propagate between the task and the host",
    ),
    (
        "option",
        "it is unknown to Compose too; a read-only mount has `ro`",
    ),
];

pub(super) fn of_service(name: &str, mut rest: Node, report: &mut Report) {
    let key = format!("services.{name}");
    rest.take_if("deploy.endpoint_mode", |it| it == "vip");
    if let Some(port) = rest.list("ports").iter().find(|it| it.has("target")) {
        report.warn(
            port.position,
            &format!("{key}.ports"),
            "ignored, as in Compose, because the service has no network of its own",
        );
        rest.take("ports");
    }
    for (network, attachment) in rest.take_map("networks") {
        remaining(&attachment, &format!("{key}.networks.{network}"), report);
    }
    remaining(&rest, &key, report);
}

pub(super) fn of_project(project: &Project, context: &Context, report: &mut Report) {
    let mut rest = project.root.clone();
    for kind in ["networks", "volumes", "configs", "secrets"] {
        for (name, mut node) in rest.take_map(kind) {
            let key = format!("{kind}.{name}");
            node.take_if("driver", |it| {
                matches!(it, "bridge" | "overlay" | "local" | "default")
            });
            node.take_if("enable_ipv4", |it| it == "true");
            match kind {
                "volumes" if super::nfs::is_mounted(project, context, &node) => {
                    node.take("driver_opts");
                }
                "volumes" => volume(&key, &mut node, report),
                "networks" => {
                    if let Some(driver) = node.take("driver") {
                        report.warn(driver.position, &key, "becomes a private network, which the LAN cannot reach; publish ports, or name a CNI network in `x-shoal.network`");
                    }
                }
                _ => {}
            }
            for key in [
                "name",
                "external",
                "internal",
                "attachable",
                "file",
                "content",
                "environment",
                "driver_opts.encrypted",
            ] {
                node.take(key);
            }
            remaining(&node, &key, report);
        }
    }
    for key in ["name", "services", "x-shoal"] {
        rest.take(key);
    }
    remaining(&rest, "", report);
}

fn volume(key: &str, node: &mut Node, report: &mut Report) {
    let options = node
        .take("driver_opts")
        .filter(|it| !it.str("o").contains("bind") || it.str("device").is_empty());
    // A refusal of this volume has said more.
    let driver = node.take("driver").or(options);
    if let Some(driver) = driver.filter(|_| report.errors.is_empty()) {
        report.warn(driver.position, key, "the driver and its options are ignored, so this is an empty directory on one agent; to use remote storage, mount it on the agents and bind its path");
    }
}

/// A key that is false or empty asks for nothing, and other tools own the keys that start with `x-`.
fn remaining(node: &Node, path: &str, report: &mut Report) {
    for element in node.list("") {
        remaining(element, path, report);
    }
    if node.text().is_some() {
        report.warn(
            node.position,
            path,
            "ignored; it does not apply to this kind of service",
        );
    }
    for (name, member) in node.entries("") {
        let key = format!("{path}.{name}");
        let key = key.trim_start_matches('.');
        let is_off = member.str("") == "false" && name != "enable_ipv4";
        if is_off
            || member.text().is_none() && member.entries("").len() + member.list("").len() == 0
        {
            continue;
        }
        match DIFFERENCES
            .iter()
            .find(|it| it.0.split(' ').any(|it| it == name))
        {
            Some((_, why)) => report.warn(member.position, key, &format!("ignored; {why}")),
            None if nearest(name, &["x-shoal"]).is_some() => report.warn(
                member.position,
                key,
                "ignored; Shoal reads `x-shoal` at the top level and in a service",
            ),
            None if name.starts_with("x-") => {}
            None => remaining(member, key, report),
        }
    }
}
