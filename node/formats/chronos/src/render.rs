//! Renders a native job as a Chronos job: for Chronos' API, and for the ledger below format level 3.
//!
//! Keys that Chronos' format lacks are omitted.

use serde_json::{Map, Value, json};
use shoal_api::extension::Extension;
use shoal_api::job::JobSpec;
use shoal_document::sparse::{merged, pruned};
use shoal_workload::defaults::{CPUS, JOB_DISK, MANUAL_SCHEDULE, MEMORY};
use shoal_workload::model::{
    Command, Delivery, Duration, EnvValue, Job, NetworkMode, Protocol, Pull, Runtime, Short,
};

use crate::Dialect;

/// The definition of a job in Chronos' format, without its name, trigger and counters.
pub fn stored(spec: &JobSpec) -> Map<String, Value> {
    let definition = match Job::stored(&spec.definition) {
        Some(mut job) => {
            // Chronos has another default, and a client that writes back what it read must not change the job.
            if spec.delivery == shoal_api::job::Delivery::AtMostOnce {
                job.delivery = Some(Delivery::AtMostOnce);
            }
            serde_json::from_value(crate::job::kept(&render("", &job), Dialect::Three))
        }
        None => serde_json::from_slice(&spec.definition),
    };
    definition.unwrap_or_default()
}

/// The Chronos job for a valid job. Read it with [`Dialect::Three`].
pub fn render(name: &str, job: &Job) -> Map<String, Value> {
    let period = |time: Option<Duration>| time.map(|time| format!("PT{}S", time.seconds()));
    let policies = json!({
        "name": name,
        "schedule": job.depends_on.is_empty().then(|| job.schedule.as_deref().unwrap_or(MANUAL_SCHEDULE)),
        "parents": job.depends_on,
        "scheduleTimeZone": job.timezone,
        "skippedHour": job.skipped_hour,
        "repeatedHour": job.repeated_hour,
        "maxCompletionTime": job.timeout.map(|time| time.0.div_ceil(1000)),
        "retries": job.retries.unwrap_or(0),
        "retryWait": period(job.backoff.delay),
        "retryFactor": job.backoff.factor,
        "retryWaitMax": period(job.backoff.max_delay),
        "epsilon": period(job.start_deadline),
        "overlap": job.overlap,
        "catchUp": job.catch_up,
        "delivery": job.delivery,
        "untrustedClock": job.untrusted_clock,
        "disabled": job.disabled.then_some(true),
        "softError": job.allow_failure.then_some(true),
        "highPriority": job.high_priority.then_some(true),
        "async": job.async_completion.then_some(true),
        "dataProcessingJobType": job.data_processing.then_some(true),
        "owner": job.owner,
        "ownerName": job.owner_name,
        "description": job.description,
    });
    let mut out = pruned(merged(policies, task(job)));
    out.extend(
        job.notify
            .as_ref()
            .map(|events| ("notify".to_owned(), json!(events))),
    );
    let extension = job.extension();
    if extension != Extension::default() {
        out.insert(Extension::KEY.to_owned(), json!(extension));
    }
    out
}

fn task(job: &Job) -> Value {
    let own = job.container();
    // Chronos has separate fields for the program and its arguments. Without a program, the image's
    // entrypoint gets them all.
    let command = match own.command_line() {
        Command::Shell(line) => json!({ "command": line }),
        Command::Exec(words)
            if own
                .image
                .as_ref()
                .is_some_and(|it| !it.0.override_entrypoint) =>
        {
            json!({ "shell": false, "command": "", "arguments": words })
        }
        Command::Exec(words) => {
            json!({ "shell": false, "command": words.first(), "arguments": words.get(1..) })
        }
    };
    let variables = own.env.iter().map(|(name, value)| match value {
        EnvValue::Text(text) => json!({ "name": name, "value": text }),
        EnvValue::Secret(from) => {
            json!({ "name": name, "secret": from.secret.trim_start_matches('/') })
        }
    });
    let downloads = own.fetch.iter().map(|Short(it)| {
        json!({
            "uri": it.url, "output_file": it.path, "extract": it.extract != Some(false),
            "executable": it.executable, "cache": it.cache,
        })
    });
    let constraints = (job.constraints.iter())
        .map(|it| json!([it.field, it.operator.replace("IS", "EQUALS"), it.value]));
    let task = json!({
        "cpus": own.cpus.unwrap_or(CPUS).0,
        "mem": own.memory.unwrap_or(MEMORY).0,
        "disk": own.disk.unwrap_or(JOB_DISK).0,
        "runAsUser": own.user,
        "environmentVariables": Value::from_iter(variables),
        "secrets": Value::from_iter(own.secrets().map(|name| (name, json!({ "source": name })))),
        "fetch": Value::from_iter(downloads),
        "constraints": Value::from_iter(constraints),
        "container": merged(container(job), network(job)),
    });
    merged(task, command)
}

fn container(job: &Job) -> Value {
    let mut container = json!(job.image.as_ref().map(|Short(image)| json!({
        "type": if image.runtime == Some(Runtime::Mesos) { "MESOS" } else { "DOCKER" },
        "image": image.name,
        "forcePullImage": image.pull == Some(Pull::Always),
        "parameters": Value::from_iter(image.options().map(|(key, value)| json!({ "key": key, "value": value }))),
    })));
    let volumes = job.volumes.iter().map(|it| match &it.secret {
        Some(name) => json!({ "containerPath": it.path, "secret": name.trim_start_matches('/') }),
        None => json!({ "containerPath": it.path, "hostPath": it.host, "mode": if it.read_only { "RO" } else { "RW" } }),
    });
    container["volumes"] = volumes.collect();
    container
}

fn network(job: &Job) -> Value {
    let (all, mode) = (&job.network.0, NetworkMode::of(&job.network.0));
    let infos = all.iter().enumerate().map(|(index, Short(one))| {
        let mappings = job.port_mappings.iter().filter(|it| it.position(all) == Some(index));
        json!({
            "name": (mode == NetworkMode::Cni).then_some(&one.name),
            "labels": Value::from_iter(one.labels.iter().map(|(key, value)| json!({ "key": key, "value": value }))),
            "portMappings": Value::from_iter(mappings.map(|it| json!({
                "hostPort": it.host,
                "containerPort": it.container.unwrap_or(it.host),
                "protocol": Protocol::names(it.protocol),
            }))),
        })
    });
    let name = match mode {
        NetworkMode::Host => None,
        NetworkMode::None => Some("NONE"),
        NetworkMode::Bridge => Some("BRIDGE"),
        NetworkMode::Cni => Some("USER"),
    };
    json!({ "network": name, "networkInfos": Value::from_iter(infos) })
}
