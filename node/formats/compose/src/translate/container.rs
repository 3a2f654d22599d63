//! The image, the process, its privileges, its resources and its health check.

use serde_json::{Value, json};
use shoal_document::Node;

use super::{Service, local, size};
use crate::context::Rules;
use crate::tree::{Tree, placed};

/// The keys whose values need no conversion, with their native names.
const RENAMED: [(&str, &str); 11] = [
    ("user", "user"),
    ("working_dir", "working_dir"),
    ("tty", "tty"),
    ("read_only", "read_only"),
    ("stop_signal", "stop_signal"),
    ("stop_grace_period", "kill_timeout"),
    ("extra_hosts", "extra_hosts"),
    ("sysctls", "sysctls"),
    ("cap_add", "capabilities.add"),
    ("privileged", "image.privileged"),
    ("command", "args"),
];

/// What a service without reservations counts for in placement.
const RESERVED_CPUS: f64 = 0.05;
const RESERVED_BYTES: f64 = 32.0 * 1024.0 * 1024.0;

/// The longest `interval` of a health check, in seconds. An instance gets traffic only after a check has passed.
const LONGEST_INTERVAL: f64 = 60.0;

pub(super) fn translate(service: &mut Service<'_>) {
    image(service);
    for (from, to) in RENAMED {
        service.rename(from, to);
    }
    service.native.put_default("kill_timeout", "10s");
    service.rename("entrypoint", "entrypoint");
    if service.native.value("entrypoint") == json!([""]) {
        service.native.put("entrypoint", json!([]));
    }
    if !service.written.str("hostname").contains("{{") {
        service.rename("hostname", "hostname");
    }
    metadata(service);
    privileges(service);
    devices(service);
    resources(service);
    health(service);
}

fn image(service: &mut Service<'_>) {
    let (written, tag) = (
        service.written,
        format!("{}-{}", service.project.name, service.name).to_lowercase(),
    );
    service.rename("image", "image.name");
    service.native.put("image.docker_defaults", true);
    if let Some(provider) = service.rest.take("provider") {
        service.refuse(
            &provider,
            "provider",
            "Shoal runs no Compose plugins; create the resource yourself, and remove this service",
        );
    } else if !written.has("image") && !service.extension.has("image") {
        let why = format!(
            "Shoal builds no images; add `image: {tag}`, then run `docker compose build` and `docker save {tag} | shoal image load -`"
        );
        match service.rest.take("build") {
            Some(build) => service.refuse(&build, "build", &why),
            None => service.refuse(written, "image", "is required"),
        }
    }
    service.rest.take_if("pull_policy", |it| {
        matches!(it, "missing" | "if_not_present")
    });
    if written.str("pull_policy") == "always" {
        service.rename("pull_policy", "image.pull");
    }
}

fn metadata(service: &mut Service<'_>) {
    for (from, to) in [
        ("environment", "env"),
        ("annotations", "labels"),
        ("deploy.labels", "labels"),
        ("labels", "labels"),
    ] {
        for (name, value) in service
            .rest
            .take_map(from)
            .into_iter()
            .filter(|it| it.1.has(""))
        {
            let text = value.str("");
            let key = format!("services.{}.{from}.{name}", service.name);
            local::check_private_key(&json!(text), value.position, &key, service.report);
            if text.contains("{{")
                && [".Node.", ".Task.", ".Service."]
                    .iter()
                    .any(|it| text.contains(it))
            {
                service.warn(
                    &value,
                    &format!("{from}.{name}"),
                    "Swarm's templates are not expanded; the task can read $SHOAL_INSTANCE_INDEX",
                );
            }
            let is_routed = service.extension.has("ports") || service.context.traefik.is_some();
            if to == "labels" && name.starts_with("traefik.") && !is_routed {
                service.warn(&value, from, "Traefik's labels create no routes; an admin can run `shoal ingress enable --traefik-labels`, or set `container` and `hostnames` in `x-shoal.ports.http`");
            }
            service.native.make(to).map().insert(name, value);
        }
    }
}

fn privileges(service: &mut Service<'_>) {
    if !service.written.is("privileged") {
        service.rename("cap_drop", "capabilities.drop");
    }
    for option in service.rest.take_list("security_opt") {
        match option.str("").replace('=', ":").as_str() {
            "seccomp:unconfined" => service
                .native
                .set("seccomp", placed("unconfined", option.position)),
            "apparmor:unconfined" | "label:disable" => {}
            "no-new-privileges" | "no-new-privileges:true" if service.rules == Rules::Docker => {
                service.native.put("no_new_privileges", true);
            }
            "no-new-privileges" | "no-new-privileges:true" => {
                service.report.warn(option.position, "no-new-privileges", "setuid never has an effect, but file capabilities do, unless the agent's `isolation` has `linux/nnp`");
            }
            _ => service.rest.push("security_opt", option),
        }
    }
    service
        .rest
        .take_if("ipc", |it| matches!(it, "private" | "shareable"));
    if let Some(ipc) = service.rest.take_if("ipc", |it| it == "host") {
        service.native.set("ipc", placed("shared", ipc.position));
    } else if let Some(bytes) = service.rest.take("shm_size").filter(|it| it.str("") != "0") {
        service.native.set("shm_size", size(&bytes));
    }
    for (name, mut limit) in service.rest.take_map("ulimits") {
        for bound in limit
            .children("")
            .into_iter()
            .filter(|it| it.str("") == "-1")
        {
            // Linux always limits open files. This is the default of `fs.nr_open`.
            bound.put(
                "",
                if name == "nofile" {
                    json!(1 << 20)
                } else {
                    json!("unlimited")
                },
            );
        }
        service.native.make("ulimits").map().insert(name, limit);
    }
}

fn devices(service: &mut Service<'_>) {
    const RESERVED: &str = "deploy.resources.reservations.devices";
    let mut requests = service.rest.take_list("gpus");
    for device in service.rest.take_list("devices") {
        if device.str("source").contains("/gpu=") {
            requests.push(device);
            continue;
        }
        let read_only = device.has("permissions") && !device.str("permissions").contains('w');
        let native = json!({ "host": device.str("source"), "path": device.str("target"), "read_only": read_only.then_some(true) });
        service
            .native
            .push("devices", placed(native, device.position));
    }
    for request in service.rest.take_list(RESERVED) {
        match request.str("driver") == "nvidia"
            || request
                .list("capabilities")
                .iter()
                .any(|it| it.str("") == "gpu")
        {
            true => requests.push(request),
            false => service.rest.push(RESERVED, request),
        }
    }
    for request in requests {
        let exact = request.value("count").as_u64();
        let count = exact.unwrap_or(request.list("device_ids").len().max(1) as u64);
        if exact.is_none() || request.has("options") {
            service.warn(&request, "gpus", &format!("the agent chooses {count} of its GPUs, without driver options; set `count` to change the number"));
        }
        let total = count.saturating_add(service.native.value("gpus").as_u64().unwrap_or(0));
        service.native.set("gpus", placed(total, request.position));
    }
}

fn resources(service: &mut Service<'_>) {
    let number = |it: &Node| it.to_value().as_f64().unwrap_or_default();
    // Zero and -1 mean that there is no limit.
    let mut take = |key: &str| service.rest.take(key).filter(|it| number(it) > 0.0);
    let period = take("cpu_period").map_or(100_000.0, |it| number(&it));
    let quota = take("cpu_quota").map(|it| placed(number(&it) / period, it.position));
    let cpus = [
        take("deploy.resources.reservations.cpus"),
        take("deploy.resources.limits.cpus")
            .or(take("cpus"))
            .or(quota),
    ];
    let memory = [
        take("deploy.resources.reservations.memory").or(take("mem_reservation")),
        take("deploy.resources.limits.memory").or(take("mem_limit")),
    ];
    for (key, [reserved, limit], default) in [
        ("cpus", cpus, RESERVED_CPUS),
        ("memory", memory, RESERVED_BYTES),
    ] {
        let at = service.written.position;
        let native = |it: Node| match key {
            "cpus" => it,
            _ => size(&placed(number(&it) as u64, it.position)),
        };
        let default = placed(limit.as_ref().map_or(default, number).min(default), at);
        service.native.set(key, native(reserved.unwrap_or(default)));
        service
            .native
            .make("limits")
            .set(key, limit.map_or(placed("unlimited", at), native));
    }
}

/// A normalized duration.
fn seconds(text: &str) -> f64 {
    let number: f64 = text
        .trim_end_matches(['m', 's'])
        .parse()
        .unwrap_or_default();
    if text.ends_with("ms") {
        number / 1000.0
    } else {
        number
    }
}

fn health(service: &mut Service<'_>) {
    let mut check = service
        .rest
        .take("healthcheck")
        .unwrap_or(placed(Value::Null, service.written.position));
    // Docker reads zero as the default.
    check
        .map()
        .retain(|_, it| !matches!(it.str(""), "0" | "0s"));
    let words = Vec::from_iter(check.list("test").iter().map(|it| it.str("")));
    let native = match words[..] {
        _ if check.is("disable") => return,
        ["NONE", ..] => return,
        [] => json!({ "image": true }),
        ["CMD", _, ..] => json!({ "command": words[1..] }),
        ["CMD-SHELL", line] => json!({ "command": line }),
        ["CMD-SHELL", _, ..] => json!({ "command": ([&["/bin/sh", "-c"], &words[1..]].concat()) }),
        _ => {
            return service.refuse(
                &check,
                "healthcheck.test",
                "must be NONE, or CMD or CMD-SHELL and a command",
            );
        }
    };
    let mut native = placed(native, check.position);
    for (from, to) in [
        ("interval", "interval"),
        ("timeout", "timeout"),
        ("start_period", "grace"),
        ("retries", "failures"),
    ] {
        check
            .take(from)
            .into_iter()
            .for_each(|it| native.set(to, it));
    }
    if native.has("command") {
        native.put_default("interval", "30s");
        native.put_default("timeout", "30s");
    }
    if seconds(native.str("interval")) > LONGEST_INTERVAL {
        let why = format!(
            "shortened to {LONGEST_INTERVAL}s, because a new instance waits for a passed check; `x-shoal.health.interval` overrides this"
        );
        service.warn(native.make("interval"), "healthcheck.interval", &why);
        native.put("interval", format!("{LONGEST_INTERVAL}s"));
    }
    // Set a short delay: a failed first check would postpone readiness by a whole interval.
    if seconds(native.str("interval")) > 5.0 {
        native.put("delay", "5s");
    }
    if let Some(first) = check.take("start_interval") {
        service.warn(
            &first,
            "healthcheck.start_interval",
            "applies only to the first check; later ones follow `interval`",
        );
        native.set("delay", first);
    }
    if !service.is_stack {
        if let (Some(retries), Rules::Docker) = (native.take("failures"), service.rules) {
            native.set("update_failures", retries);
        }
        native.put("failures", 0);
    }
    service.native.set("health", native);
}
