//! A job as a Chronos job.

use serde_json::{Value, json};
use shoal_api::Timestamp;
use shoal_api::job::JobName;
use shoal_builtin::jobs::calendar;
use shoal_chronos::Dialect;

use super::output::{At, Output};
use super::ports::Mode;
use super::{KeyError, Translated, container, extension, messages, ports, volumes};
use crate::defaults::{CPUS, JOB_DISK, MANUAL_SCHEDULE, MEMORY};
use crate::model::{Command, Container, Duration, EnvValue, Job, Network, Pull, Runtime, Short};

/// The time at which schedules are validated. Only a schedule's first run depends on it.
pub(super) const VALIDATED_AT: Timestamp = Timestamp::from_nanos(1_700_000_000_000_000_000);

pub(super) fn translate(name: &str, job: &Job) -> Result<Translated, Vec<KeyError>> {
    let (mut out, root, own) = (Output::default(), At::default(), job.container());
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    if JobName::new(name).is_err() || !name.chars().all(is_plain) {
        let most = JobName::BYTES;
        let why = format!("invalid name: use at most {most} letters, digits, `.`, `_` and `-`");
        out.refuse(&root, "", why);
    }
    out.set(&root, "name", "", name);
    command(&mut out, &own);
    task(&mut out, &own);
    image(&mut out, &own);
    network(&mut out, job);
    trigger(&mut out, job);
    policies(&mut out, job);
    constraints(&mut out, job);
    extension::of_job(&mut out, job);
    let definition = out.finish()?;
    shoal_chronos::read(&definition, Dialect::Three, VALIDATED_AT)
        .map_err(|message| vec![messages::of_chronos(&out, &message)])?;
    let is_pod = false;
    Ok(Translated { is_pod, definition })
}

fn command(out: &mut Output, own: &Container) {
    let root = At::default();
    let words = match container::command(out, &root, own) {
        Command::Shell(line) => return out.set(&root, "command", "command", line),
        Command::Exec(words) => words,
    };
    // Chronos takes the program apart from its arguments. Without one, the image's entrypoint gets them all.
    let (program, arguments) = match (&own.image, words.split_first()) {
        (Some(Short(image)), _) if !image.override_entrypoint => {
            if words.iter().any(String::is_empty) {
                let why =
                    "a job cannot pass an empty argument to an image; write `command` as a string";
                out.refuse(&root, "command", why);
            }
            ("", &words[..])
        }
        (_, Some((program, arguments))) => (program.as_str(), arguments),
        (_, None) => return,
    };
    out.set(&root, "shell", "command", false);
    out.set(&root, "command", "command", program);
    out.set(&root, "arguments", "command", arguments);
}

fn task(out: &mut Output, own: &Container) {
    let root = At::default();
    for (field, key, amount) in [
        ("cpus", "cpus", own.cpus.unwrap_or(CPUS).0),
        ("mem", "memory", own.memory.unwrap_or(MEMORY).0),
        ("disk", "disk", own.disk.unwrap_or(JOB_DISK).0),
    ] {
        out.refuse_any(
            &root,
            &[(key, amount < 0.001)],
            "must be more than 0 in a job",
        );
        out.set(&root, field, key, amount);
    }
    out.set(&root, "runAsUser", "user", &own.user);
    let variables = own.env.iter().map(|(name, value)| match value {
        EnvValue::Text(text) => json!({ "name": name, "value": text }),
        EnvValue::Secret(from) => {
            let at = root.join("", "env").item(name);
            json!({ "name": name, "secret": out.secret(&at, "secret", &from.secret) })
        }
    });
    let variables: Vec<Value> = variables.collect();
    out.set(&root, "environmentVariables", "env", variables);
    container::downloads(out, &root.join("fetch", "fetch"), own, "output_file");
    volumes::of_job(out, &own.volumes);
}

fn image(out: &mut Output, own: &Container) {
    let Some(Short(image)) = &own.image else {
        return;
    };
    let at = At::default().join("container", "image");
    let is_mesos = image.runtime == Some(Runtime::Mesos);
    out.set(
        &at,
        "type",
        "runtime",
        if is_mesos { "MESOS" } else { "DOCKER" },
    );
    out.set(&at, "image", "", &image.name);
    out.set(
        &at,
        "forcePullImage",
        "pull",
        image.pull == Some(Pull::Always),
    );
    out.set(
        &at,
        "parameters",
        "docker_options",
        container::docker_options(image),
    );
    let unsupported = [
        ("auth_secret", image.auth_secret.is_some()),
        ("privileged", image.privileged),
    ];
    out.refuse_any(&at, &unsupported, "is not supported in a job");
    if is_mesos && !image.docker_options.is_empty() {
        out.refuse(&at, "docker_options", container::NEEDS_DOCKER);
    }
    if image.override_entrypoint && !is_mesos {
        out.refuse(
            &at,
            "override_entrypoint",
            "needs `runtime = \"mesos\"` in a job",
        );
    }
}

fn network(out: &mut Output, job: &Job) {
    let (root, networks) = (At::default(), &job.network.0);
    let mode = ports::mode(out, networks);
    // Chronos ignores a container that has neither an image nor a secret.
    if job.image.is_none() && job.volumes.iter().all(|volume| volume.secret.is_none()) {
        let keys = [
            ("volumes", !job.volumes.is_empty()),
            ("network", mode != Mode::Host),
        ];
        out.refuse_any(&root, &keys, "needs an `image` in a job");
    }
    let field = match mode {
        Mode::Host => None,
        Mode::None => Some("NONE"),
        Mode::Bridge => Some("BRIDGE"),
        Mode::Cni => Some("USER"),
    };
    out.set(&root, "container/network", "network", field);
    let is_mapped = matches!(mode, Mode::Bridge | Mode::Cni);
    let info = |index: usize| root.join(&format!("container/networkInfos/{index}"), "network");
    for (index, Short(network)) in networks.iter().enumerate().filter(|_| is_mapped) {
        let name = (mode == Mode::Cni).then_some(&network.name);
        out.set(&info(index), "name", "", name);
        let labels = network.labels.iter();
        let labels = labels.map(|(key, value)| json!({ "key": key, "value": value }));
        out.set(&info(index), "labels", "", Vec::from_iter(labels));
        if mode == Mode::Bridge && !network.labels.is_empty() {
            out.refuse(&root, "network.labels", "has no effect on a job's bridge");
        }
    }
    for (index, mapping) in job.port_mappings.iter().enumerate() {
        let at = root.join("", "port_mappings").item(index);
        out.refuse_any(
            &at,
            &[("host", mapping.host == 0)],
            "is required, and cannot be 0",
        );
        let is_named = |one: &Short<Network>| {
            (mapping.network.as_ref()).is_none_or(|name| *name == one.0.name)
        };
        let Some(position) = networks.iter().position(is_named).filter(|_| is_mapped) else {
            out.refuse(
                &at,
                "network",
                "must be a bridge or CNI network that the job's `network` names",
            );
            continue;
        };
        let shown = json!({
            "hostPort": mapping.host,
            "containerPort": mapping.container.unwrap_or(mapping.host),
            "protocol": ports::protocol(mapping.protocol),
        });
        let at = out.next(&info(position).join("portMappings", ""));
        out.set(&at, "", "", shown);
    }
}

fn trigger(out: &mut Output, job: &Job) {
    let root = At::default();
    if job.depends_on.is_empty() {
        let schedule = job.schedule.as_deref().unwrap_or(MANUAL_SCHEDULE);
        if schedule.trim().is_empty() {
            let why = "is empty; write one such as \"0 3 * * *\", or remove it to run the job only by hand";
            out.refuse(&root, "schedule", why);
        }
        out.set(&root, "schedule", "schedule", schedule);
    } else {
        let of_schedules = [
            ("schedule", job.schedule.is_some()),
            ("timezone", job.timezone.is_some()),
            ("skipped_hour", job.skipped_hour.is_some()),
            ("repeated_hour", job.repeated_hour.is_some()),
        ];
        out.refuse_any(&root, &of_schedules, "cannot be combined with `depends_on`");
    }
    for name in job
        .depends_on
        .iter()
        .filter(|name| JobName::new(name).is_err())
    {
        out.refuse(
            &root,
            "depends_on",
            format!("`{name}` is not the name of a job"),
        );
    }
    out.set(&root, "parents", "depends_on", &job.depends_on);
    if let Some(zone) = job
        .timezone
        .as_ref()
        .filter(|zone| calendar::zone(zone).is_none())
    {
        let why = format!("unknown time zone `{zone}`; use a name such as \"Europe/Berlin\"");
        out.refuse(&root, "timezone", why);
    }
    out.set(&root, "scheduleTimeZone", "timezone", &job.timezone);
    out.set(&root, "skippedHour", "skipped_hour", job.skipped_hour);
    out.set(&root, "repeatedHour", "repeated_hour", job.repeated_hour);
}

fn policies(out: &mut Output, job: &Job) {
    let root = At::default();
    let period = |time: Option<Duration>| time.map(|time| format!("PT{}S", time.seconds()));
    if job.timeout.is_some_and(|time| time.0 % 1000 != 0) {
        out.refuse(&root, "timeout", "must be a whole number of seconds");
    }
    let timeout = job.timeout.map(|time| time.0 / 1000);
    out.set(&root, "maxCompletionTime", "timeout", timeout);
    out.set(&root, "retries", "retries", job.retries.unwrap_or(0));
    let backoff = &job.backoff;
    out.set(&root, "retryWait", "backoff.delay", period(backoff.delay));
    out.set(&root, "retryFactor", "backoff.factor", backoff.factor);
    out.set(
        &root,
        "retryWaitMax",
        "backoff.max_delay",
        period(backoff.max_delay),
    );
    if backoff
        .factor
        .is_some_and(|factor| !(1.0..=100.0).contains(&factor))
    {
        out.refuse(&root, "backoff.factor", "must be between 1 and 100");
    }
    out.set(
        &root,
        "epsilon",
        "start_deadline",
        period(job.start_deadline),
    );
    out.set(&root, "overlap", "overlap", job.overlap);
    out.set(&root, "catchUp", "catch_up", job.catch_up);
    out.set(&root, "delivery", "delivery", job.delivery);
    out.set(
        &root,
        "untrustedClock",
        "untrusted_clock",
        job.untrusted_clock,
    );
    for (field, key, is_set) in [
        ("disabled", "disabled", job.disabled),
        ("softError", "allow_failure", job.allow_failure),
        ("highPriority", "high_priority", job.high_priority),
        ("async", "async_completion", job.async_completion),
        (
            "dataProcessingJobType",
            "data_processing",
            job.data_processing,
        ),
    ] {
        out.set(&root, field, key, is_set.then_some(true));
    }
    if let Some(events) = &job.notify {
        out.insert(&root, "notify", "notify", json!(events));
    }
    out.set(&root, "owner", "owner", &job.owner);
    out.set(&root, "ownerName", "owner_name", &job.owner_name);
    out.set(&root, "description", "description", &job.description);
}

fn constraints(out: &mut Output, job: &Job) {
    let root = At::default();
    for (index, constraint) in job.constraints.iter().enumerate() {
        let at = root.join(&format!("constraints/{index}"), "constraints");
        let at = at.item(index);
        if !constraint.is_comparison() {
            out.refuse(&at, "", "a job takes only `==`, `!=`, `=~` and `!~`");
        }
        let mut words = constraint.words();
        words[1] = words[1].replace("IS", "EQUALS");
        out.set(&at, "", "", words);
    }
}
