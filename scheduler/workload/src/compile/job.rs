//! A job.

use std::collections::BTreeSet;
use std::sync::Arc;

use serde_json::json;
use shoal_api::job::{
    self, Clocks, Completion, Failure, JobName, JobSpec, News, Switch, Trigger, Urgency,
};
use shoal_api::service::Backoff;
use shoal_api::task::Demand;
use shoal_api::{Range, Resource, Resources, Timestamp, Value};
use shoal_calendar::{calendar, interval};

use super::key::{Key, KeyError};
use super::task::Task;
use super::volumes::Scratch;
use super::{context, extension, network};
use crate::Workload;
use crate::defaults::{JOB_DISK, MANUAL_SCHEDULE};
use crate::model::{
    self, CatchUp, Container, Delivery, Duration, Event, Job, Overlap, RepeatedHour, SkippedHour,
    UntrustedClock,
};

/// The time at which schedules are validated. Only a schedule's first run depends on it.
pub const VALIDATED_AT: Timestamp = Timestamp::from_nanos(1_700_000_000_000_000_000);

/// A job as the ledger stores it.
#[derive(Clone, Debug, PartialEq)]
pub struct CompiledJob {
    /// Its name.
    pub name: JobName,
    /// Its task, trigger and policies.
    pub spec: JobSpec,
    /// What each run needs from its agent.
    pub demands: Vec<Demand>,
}

/// Maps an enum of the model to the ledger's enum with the same variants.
macro_rules! convert {
    ($value:expr, $from:ident => $to:path: $($variant:ident)*) => {
        match $value { $($from::$variant => <$to>::$variant,)* }
    };
}

/// Compiles a job. A schedule without a start begins at `now`.
///
/// # Errors
/// The keys that are invalid.
pub fn job(name: &str, own: &Job, now: Timestamp) -> Result<CompiledJob, Vec<KeyError>> {
    let root = Key::root(&json!(own));
    let private = super::private_network::of_job(&root, name, own);
    let name = self::name(&root, name);
    let container = Container {
        disk: own.disk.or(Some(JOB_DISK)),
        ..own.container()
    };
    let mut task = task(&root, &own.with_implied_network(), &container);
    let variables = context::of_job(
        own.owner.as_deref().unwrap_or_default(),
        &task.template.resources,
    );
    task.template.context.extend(variables);
    let mut demands = std::mem::take(&mut task.demands);
    super::named::of_job(
        &root,
        name.as_ref().map_or("", JobName::as_str),
        own,
        &mut demands,
    );
    demands.extend(private);
    let role = own.role.as_deref().filter(|role| *role != "*");
    demands.extend(role.map(|role| Demand::Role(root.role(role))));
    let trigger = trigger(&root, own, now);
    let has_trigger = trigger.is_some();
    let mut spec = policies(
        &root,
        own,
        task,
        trigger.unwrap_or(Trigger::Parents(Vec::new())),
    );
    check_delivery(&root, own);
    let additions = own.extension();
    extension::check(&root, &own.templates, &additions);
    if has_trigger {
        root.include(extension::add_to_job(&additions, &mut spec, &mut demands));
    }
    root.finish(name.map(|name| CompiledJob {
        name,
        spec,
        demands,
    }))
}

pub(super) fn name(root: &Key, name: &str) -> Option<JobName> {
    let is_plain = name
        .chars()
        .all(|c| c.is_ascii_alphanumeric() || "._-".contains(c));
    let why = format!(
        "invalid name: use at most {} letters, digits, `.`, `_` and `-`",
        JobName::BYTES
    );
    root.accept("", JobName::new(name).ok().filter(|_| is_plain).ok_or(why))
}

/// A task that runs to completion, with the constraints and the network of `job`.
pub(super) fn task(root: &Key, job: &Job, own: &Container) -> Task {
    root.refuse_if(
        own.memory.is_some_and(|it| it.0 < 0.001),
        "memory",
        "must be more than 0",
    );
    for (index, volume) in own.volumes.iter().enumerate() {
        let key = root.at("volumes").item(index);
        let why = "each task can run on another agent, so it has no volume of its own; use `source` or `host`";
        key.refuse_if(volume.size.is_some(), "size", why);
        key.refuse_if(volume.name.is_some(), "name", why);
    }
    super::container::check_network(root, own, model::NetworkMode::of(&job.network.0));
    // An empty user or path means the default.
    let mut own = own.clone();
    own.user.take_if(|user| user.is_empty());
    for fetch in &mut own.fetch {
        fetch.0.path.take_if(|path| path.is_empty());
    }
    let mut task = Task::compile(root, &own, Scratch::Own);
    let template = &mut task.template;
    for (name, value) in &own.labels {
        let variable = format!("SHOAL_LABEL_{}", context::plain(name));
        template
            .context
            .push((variable.into(), Arc::from(value.as_str())));
    }
    for (index, constraint) in job.constraints.iter().enumerate() {
        let why = "only a service has instances to distribute; use `==`, `!=`, `=~` or `!~`";
        root.at("constraints")
            .item(index)
            .refuse_if(!constraint.is_comparison(), "", why);
        template.constraints.push(constraint.compile());
    }
    let ports = BTreeSet::from_iter(job.port_mappings.iter().map(|it| u64::from(it.host)));
    let ports = (ports.into_iter()).map(|port| {
        Resource::plain(
            "ports",
            Value::Ranges(vec![Range {
                begin: port,
                end: port,
            }]),
        )
    });
    root.accept(
        "port_mappings",
        template
            .resources
            .add(&Resources::from_list(ports).unwrap_or_default()),
    );
    task.demands.splice(
        ..0,
        network::demand(root, &job.network.0, &job.port_mappings),
    );
    task
}

fn trigger(root: &Key, own: &Job, now: Timestamp) -> Option<Trigger> {
    if !own.depends_on.is_empty() {
        let why = "cannot be combined with `depends_on`";
        root.refuse_if(own.schedule.is_some(), "schedule", why);
        root.refuse_if(own.timezone.is_some(), "timezone", why);
        root.refuse_if(own.skipped_hour.is_some(), "skipped_hour", why);
        root.refuse_if(own.repeated_hour.is_some(), "repeated_hour", why);
        let parse = |name: &String| {
            JobName::new(name).map_err(|_| format!("`{name}` is not the name of a job"))
        };
        let parents: Result<_, String> = own.depends_on.iter().map(parse).collect();
        return root.accept("depends_on", parents).map(Trigger::Parents);
    }
    let text = own.schedule.as_deref().unwrap_or(MANUAL_SCHEDULE);
    let why = "is empty; write one such as \"0 3 * * *\", or remove it to run the job only by hand";
    root.refuse_if(text.trim().is_empty(), "schedule", why);
    let zone = own.timezone.as_deref().unwrap_or_default();
    let why = format!("unknown time zone `{zone}`; use a name such as \"Europe/Berlin\"");
    root.refuse_if(calendar::zone(zone).is_none(), "timezone", &why);
    let (skipped, repeated) = (
        own.skipped_hour.unwrap_or(SkippedHour::Run),
        own.repeated_hour.unwrap_or(RepeatedHour::Once),
    );
    let clocks = Clocks {
        skipped: convert!(skipped, SkippedHour => job::SkippedHour: Run Skip),
        repeated: convert!(repeated, RepeatedHour => job::RepeatedHour: Once Twice),
    };
    let schedule = interval::parse_as("invalid schedule", text, zone, clocks, now);
    root.accept("schedule", schedule).map(Trigger::Schedule)
}

fn policies(root: &Key, own: &Job, task: Task, trigger: Trigger) -> JobSpec {
    // No run can start in zero time.
    let deadline = own
        .start_deadline
        .map(|it| if it.0 == 0 { Duration(1_000) } else { it });
    let catch_up = own
        .catch_up
        .unwrap_or(deadline.map_or(CatchUp::Last, |_| CatchUp::All));
    let (overlap, delivery) = (
        own.overlap.unwrap_or(Overlap::Skip),
        own.delivery.unwrap_or(Delivery::Once),
    );
    let clock = own.untrusted_clock.unwrap_or(UntrustedClock::Run);
    let news = |event: &Event| convert!(event, Event => News: Failure Completion Lateness Recovery Disabled Removed);
    JobSpec {
        task: task.template,
        trigger,
        retries: own.retries.unwrap_or(0),
        retry_wait: backoff(&root.at("backoff"), &own.backoff),
        lateness: deadline.map(|it| exact(root, "start_deadline", it)),
        catch_up: convert!(catch_up, CatchUp => job::CatchUp: None Last All),
        overlap: convert!(overlap, Overlap => job::Overlap: Skip Queue Replace Allow),
        delivery: convert!(delivery, Delivery => job::Delivery: Once AtMostOnce AtLeastOnce Local),
        limit: own
            .timeout
            .filter(|it| it.0 > 0)
            .map(|it| exact(root, "timeout", it)),
        failure: if own.allow_failure {
            Failure::Soft
        } else {
            Failure::Hard
        },
        urgency: if own.high_priority {
            Urgency::High
        } else {
            Urgency::Normal
        },
        switch: if own.disabled {
            Switch::Off
        } else {
            Switch::On
        },
        news: (own.notify.as_ref())
            .map_or(News::USUAL.to_vec(), |all| all.iter().map(news).collect()),
        definition: Workload::Job(Box::new(own.clone())).encode(),
        decoded: Default::default(),
        completion: if own.async_completion {
            Completion::Call
        } else {
            Completion::Task
        },
        kept_uris: task.cached,
        secrets: task.secrets,
        untrusted_clock: convert!(clock, UntrustedClock => job::UntrustedClock: Run Hold),
    }
}

/// Jobs store whole milliseconds, even in a duration of many months.
fn exact(key: &Key, path: &str, time: Duration) -> std::time::Duration {
    key.time(path, time);
    std::time::Duration::from_millis(time.0)
}

fn backoff(key: &Key, own: &model::Backoff) -> Backoff {
    let first = exact(key, "delay", own.delay.unwrap_or(Duration(60_000)));
    Backoff {
        first,
        factor: (key.within("factor", own.factor.unwrap_or(1.0), 1.0..=100.0) * 1000.0) as u32,
        most: first.max(exact(
            key,
            "max_delay",
            own.max_delay.unwrap_or(Duration(3_600_000)),
        )),
    }
}

fn check_delivery(root: &Key, own: &Job) {
    let why = "cannot be combined with `site`: one agent of the site runs each due time";
    root.refuse_if(
        own.site.is_some() && own.delivery.is_some(),
        "delivery",
        why,
    );
    if own.delivery == Some(Delivery::Local) {
        let why =
            "a local job needs a schedule: its agents cannot know when other jobs have succeeded";
        root.refuse_if(!own.depends_on.is_empty(), "delivery", why);
        let why = "a local job has resources for one run on each agent; set `overlap` to skip, queue or replace";
        root.refuse_if(own.overlap == Some(Overlap::Allow), "delivery", why);
        let why = "a local job cannot have `async_completion`: the call might not reach its agent";
        root.refuse_if(own.async_completion, "delivery", why);
    }
}
