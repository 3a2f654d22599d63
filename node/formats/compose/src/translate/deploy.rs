//! Replicas, restarts, updates, placement and hooks.

use std::collections::BTreeMap;

use serde_json::json;
use shoal_document::Node;

use super::{Service, names};
use crate::context::{Context, Rules};
use crate::load::Project;
use crate::tree::{Tree, placed, table};

/// Whether the project is written for Swarm: it has a key that only Swarm reads, and none that only Compose reads.
pub(super) fn is_stack(project: &Project) -> bool {
    let any = |keys: &[&str]| {
        project
            .root
            .entries("services")
            .any(|(_, it)| keys.iter().any(|key| it.has(key)))
    };
    let has_overlay = project
        .root
        .entries("networks")
        .any(|(_, it)| it.str("driver") == "overlay");
    let has_condition = project
        .root
        .entries("services")
        .flat_map(|it| it.1.entries("depends_on"))
        .any(|it| it.1.str("condition") != "service_started");
    (has_overlay
        || any(&[
            "deploy.mode",
            "deploy.placement",
            "deploy.update_config",
            "deploy.endpoint_mode",
        ]))
        && !any(&["restart", "container_name", "profiles"])
        && !has_condition
}

pub(super) fn translate(service: &mut Service<'_>) {
    service.rest.take("profiles");
    if service.rules == Rules::Docker {
        post_start(service);
    }
    let written = service.written;
    let is_implied = ["links", "network_mode", "ipc", "pid"]
        .iter()
        .any(|it| written.has(it));
    for (name, dependency) in service.rest.take_map("depends_on") {
        if dependency.is("restart") && !is_implied {
            service.warn(&dependency, &format!("depends_on.{name}.restart"), "ignored; the dependency keeps its address, and `shoal restart` restarts this service");
        }
    }
    let all = service.project.root.entries("services");
    let conditions = Vec::from_iter(
        all.filter_map(|(_, it)| Some(it.get("depends_on")?.get(service.name)?.str("condition"))),
    );
    let is_oneshot = conditions.contains(&"service_completed_successfully")
        || written.str("deploy.mode") == "replicated-job";
    if service.is_sidecar {
        if is_oneshot {
            service.refuse(written, "network_mode", "a service that runs once cannot share another's network; remove this key, and connect by name");
        }
        service
            .rest
            .take_if("restart", |it| matches!(it, "always" | "unless-stopped"));
        return;
    }
    service.rename("scale", "instances");
    service.rename("deploy.replicas", "instances");
    if let Some(mode) = service.rest.take("deploy.mode") {
        match mode.str("") {
            "global" => service
                .native
                .set("instances", placed("all", mode.position)),
            "global-job" => service.refuse(
                &mode,
                "deploy.mode",
                "is not supported; use `replicated-job` with `max_replicas_per_node: 1`",
            ),
            _ => {}
        }
    }
    if is_oneshot || service.extension.is("oneshot") {
        service.native.put("oneshot", true);
        service.native.take("expose");
        if !written.has("healthcheck") {
            service.native.take("health");
        }
    }
    let is_server = !conditions.is_empty()
        || service.extension.has("ports")
        || ["ports", "expose", "healthcheck"]
            .iter()
            .any(|it| written.has(it));
    restart(service, is_server);
    update(service, is_server);
    placement(service);
    hooks(service);
}

/// Lists the dependencies of which all containers of a pod need only the start.
pub(super) fn start_conditions(
    project: &Project,
    context: &Context,
    services: &mut BTreeMap<&str, Node>,
) {
    let mut is_plain = BTreeMap::new();
    for (name, service) in project.root.entries("services") {
        for (other, item) in service.entries("depends_on") {
            let edge = (
                names::main(project, name),
                names::service(project, names::main(project, other)),
            );
            *is_plain.entry(edge).or_insert(true) &= item.str("condition") == "service_started";
        }
    }
    for ((from, to), is_plain) in is_plain {
        if is_plain
            && context.rules(from) == Rules::Docker
            && let Some(native) = services.get_mut(from)
            && let Some(entry) = native
                .list("depends_on")
                .iter()
                .find(|it| it.str("") == to)
                .cloned()
        {
            native.push("wait_for_start", entry);
        }
    }
}

/// Whether the service's own keys show that it is meant to keep running. Having dependents does not
/// show that, because it may be a one-off task that seeds a database.
fn serves(service: &Service<'_>) -> bool {
    let written = service.written;
    ["ports", "expose"]
        .iter()
        .any(|it| !written.list(it).is_empty())
        || service.extension.has("ports")
        || written.has("healthcheck") && service.native.has("health")
}

fn restart(service: &mut Service<'_>, is_server: bool) {
    let policy = service
        .rest
        .take("deploy.restart_policy.condition")
        .or(service.rest.take("restart"));
    let text = policy.as_ref().map_or("", |it| it.str(""));
    let (condition, count) = text.split_once(':').unwrap_or((text, ""));
    let attempts = service.rest.take("deploy.restart_policy.max_attempts");
    let attempts = attempts
        .as_ref()
        .map_or(count, |it| it.str(""))
        .parse::<u32>()
        .ok()
        .filter(|it| *it > 0);
    let (is_oneshot, extension) = (service.native.is("oneshot"), &service.extension);
    let is_managed =
        service.is_stack || service.is_replicated() || service.written.has("deploy.restart_policy");
    let is_elastic = service.is_global() || extension.has("autoscale");
    let (on_success, on_failure) = match condition {
        "no" | "none" => (false, false),
        "on-failure" => (false, true),
        "" if is_managed || is_elastic => (true, true),
        "" => (
            false,
            is_server && !is_oneshot || extension.has("sites") || extension.has("site"),
        ),
        _ => (true, true),
    };
    let finishes = !on_success && !is_oneshot && !extension.is("restart.on_success");
    if finishes && is_elastic {
        service.warn(
            policy.as_ref().unwrap_or(service.written),
            "restart",
            "a global or autoscaled service also restarts after it exits with 0",
        );
    } else if finishes {
        let on_apply = service.rules == Rules::Docker && serves(service);
        service.native.put(
            "restart",
            json!({ "on_success": false, "on_apply": on_apply }),
        );
    }
    if let Some(attempts) = if on_failure { attempts } else { Some(0) } {
        service
            .native
            .put("restart.max_failures", attempts.saturating_add(1));
        if service.rest.str("deploy.restart_policy.window") != "0s" {
            service.rename("deploy.restart_policy.window", "restart.within");
        }
    }
    if let Some(delay) = service.rest.take("deploy.restart_policy.delay") {
        service.native.set("backoff.max_delay", delay.clone());
        service.native.set("backoff.delay", delay);
    }
}

fn update(service: &mut Service<'_>, is_server: bool) {
    let order = service.rest.take("deploy.update_config.order");
    let mounts = service.native.list("volumes");
    let has_volume = mounts.iter().any(|it| {
        it.has("source") && !it.is("on_write")
            || it.has("size")
            || it.has("nfs") && !it.is("read_only")
    });
    let is_exclusive = mounts
        .iter()
        .any(|it| it.has("host") && !it.is("read_only"))
        || service.native.entries("ports").any(|it| it.1.has("host"))
        || service.native.str("network") == "host"
        || service.native.has("devices")
        || service.native.has("gpus")
        || service
            .project
            .root
            .entries("services")
            .any(|it| it.1.str("network_mode").strip_prefix("service:") == Some(service.name));
    // Only a server gains from an overlap. A single worker or scheduler may rely on being the only one.
    let is_single = !service.is_replicated() && !service.is_global();
    let default = is_exclusive || is_single && !is_server;
    let stops_first = order
        .as_ref()
        .map_or(default, |it| it.str("") == "stop-first");
    if let Some(order) = order.filter(|_| has_volume && !stops_first) {
        service.warn(
            &order,
            "deploy.update_config.order",
            "ignored; two versions never use a volume at once",
        );
    }
    if stops_first && !has_volume {
        service.native.put(
            "update",
            json!({ "surge": "0%", "min_healthy": if is_single { "0%" } else { "50%" } }),
        );
    }
    parallelism(service);
    service
        .rest
        .take_if("deploy.update_config.max_failure_ratio", |it| it == "0.0");
    service.rename("deploy.update_config.monitor", "update.watch");
    if !service.native.has("update.watch") {
        service.rename("deploy.update_config.delay", "update.watch");
    }
    if service
        .rest
        .take_if("deploy.update_config.failure_action", |it| it == "continue")
        .is_some()
    {
        service.native.put("update.auto_rollback", false);
    }
    service.rename("deploy.update_config.failure_action", "update.on_failure");
}

/// Translates `parallelism` to `update.batch`. A global service cannot surge, so `min_healthy`
/// would limit its batches. It gets `update.whole_batch`, because changing `min_healthy` would
/// restart its instances.
fn parallelism(service: &mut Service<'_>) {
    const KEY: &str = "deploy.update_config.parallelism";
    let extension = &service.extension;
    let is_system = match extension.has("instances") {
        true => extension.str("instances") == "all",
        false => service.is_global(),
    };
    // `x-shoal` can also remove the batch, with a null.
    let has_own_pace = extension.get("update").is_some_and(|it| {
        !it.has("") || it.has("min_healthy") || it.get("batch").is_some_and(|it| !it.has(""))
    });
    let is_whole = is_system
        && !has_own_pace
        && service.rest.has(KEY)
        && service.rules == Rules::Docker
        && service.context.stores_whole_batch;
    if service.rest.take_if(KEY, |it| it == "0").is_some() && is_whole {
        service.native.put("update.batch", "100%");
    }
    service.rename(KEY, "update.batch");
    if is_whole {
        service.native.put("update.whole_batch", true);
    }
}

/// The native field for a property of a Swarm node.
fn field(name: &str) -> Option<&str> {
    let label = name
        .strip_prefix("node.labels.")
        .or(name.strip_prefix("engine.labels."));
    label.or((name == "node.hostname").then_some("hostname"))
}

fn placement(service: &mut Service<'_>) {
    const KEY: &str = "deploy.placement.constraints";
    let mut all = Vec::new();
    for item in service.rest.take_list(KEY) {
        let text = item.str("");
        let operator = if text.contains("!=") { "!=" } else { "==" };
        let Some((name, value)) = text.split_once(operator) else {
            service.refuse(
                &item,
                KEY,
                "expected a comparison such as `node.labels.zone == east`",
            );
            continue;
        };
        match field(name.trim()) {
            Some(field) => all.push(placed(format!("{field} {operator} {}", value.trim()), item.position)),
            None if text.replace(' ', "") == "node.platform.os==linux" => {}
            None => service.warn(&item, KEY, &format!("`{text}` is ignored; use `node.hostname`, or `node.labels.NAME` for an attribute of the agent")),
        }
    }
    for item in service.rest.take_list("deploy.placement.preferences") {
        match field(item.str("spread")) {
            Some(field) => {
                service.warn(
                    &item,
                    "deploy.placement.preferences",
                    &format!(
                        "becomes the constraint `spread {field}`, so agents need that attribute"
                    ),
                );
                all.push(placed(format!("spread {field}"), item.position));
            }
            None => service.rest.push("deploy.placement.preferences", item),
        }
    }
    let most = service
        .rest
        .take("deploy.placement.max_replicas_per_node")
        .filter(|it| it.str("") != "0");
    all.extend(most.map(|it| placed(format!("max {} per hostname", it.str("")), it.position)));
    all.into_iter()
        .for_each(|it| service.native.push("constraints", it));
}

fn post_start(service: &mut Service<'_>) {
    for mut hook in service.rest.take_list("post_start") {
        let mut native = table(hook.position);
        hook.take_if("user", |it| it == service.written.str("user"));
        for key in ["command", "user", "working_dir"] {
            hook.take(key)
                .into_iter()
                .for_each(|it| native.set(key, it));
        }
        for (name, value) in hook
            .take_map("environment")
            .into_iter()
            .filter(|it| it.1.has(""))
        {
            native.make("env").map().insert(name, value);
        }
        if hook.take("image").is_some() || !native.has("command") {
            service.refuse(
                &hook,
                "post_start",
                "needs `command`, and cannot have `image`",
            );
        }
        service.native.push("post_start", native);
        for key in ["privileged", "per_replica"]
            .into_iter()
            .filter(|it| hook.is(it))
        {
            service.warn(
                &hook,
                &format!("post_start.{key}"),
                "ignored; the hook runs in each instance, with its privileges",
            );
        }
    }
}

fn hooks(service: &mut Service<'_>) {
    for key in ["pre_start", "pre_stop"] {
        let mut commands = Vec::new();
        for mut hook in service.rest.take_list(key) {
            if hook
                .take("image")
                .is_some_and(|it| it.str("") != service.written.str("image"))
            {
                service.refuse(&hook, key, "cannot use another image; make it a service, and wait for it with `service_completed_successfully`");
            }
            if key == "pre_start" && hook.take_if("per_replica", |it| it == "true").is_none() {
                service.warn(&hook, key, "runs each time that an instance starts");
            }
            match hook.take("command") {
                Some(command) => commands.push(command),
                None => service.refuse(&hook, key, "needs `command`"),
            }
            service.rest.push(key, hook);
        }
        let quote = |word: &Node| format!("'{}'", word.str("").replace('\'', r"'\''"));
        let line = |it: &Node| Vec::from_iter(it.list("").iter().map(quote)).join(" ");
        match (key, &commands[..]) {
            ("pre_stop", [only]) => service.native.set(key, only.clone()),
            ("pre_stop", [_, ..]) => service
                .native
                .put(key, Vec::from_iter(commands.iter().map(line)).join(" && ")),
            _ => commands
                .into_iter()
                .for_each(|it| service.native.push("init", it)),
        }
    }
}
