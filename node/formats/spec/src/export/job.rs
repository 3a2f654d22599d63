//! A Chronos job as a job.

use serde::de::DeserializeOwned;
use serde_json::{Map, Value, json};
use shoal_api::Timestamp;
use shoal_api::extension::Extension;
use shoal_api::image::Rules;
use shoal_api::isolation::Mount;
use shoal_api::job::{self as parsed, JobSpec, News, Trigger};
use shoal_api::secret::SecretPlace;
use shoal_api::task::Demand;
use shoal_chronos::Dialect;

use super::source::{duration, unless};
use super::{Exported, container, extension, policy, ports};
use crate::defaults::{JOB_DISK, MANUAL_SCHEDULE};
use crate::model::{
    CatchUp, Delivery, Duration, EnvValue, Job, Network, Overlap, Parameter, PortMapping,
    RepeatedHour, SecretRef, Short, Shorthand, SkippedHour, UntrustedClock, Volume,
};

type Object = Map<String, Value>;

pub(super) fn export(spec: &JobSpec) -> Exported<Job> {
    let mut stored: Object = serde_json::from_slice(&spec.definition).unwrap_or_default();
    let extension: Extension = field(&stored, Extension::KEY).unwrap_or_default();
    stored.remove(Extension::KEY);
    let text = |key| field(&stored, key).filter(|text: &String| !text.is_empty());
    let parameters = extension.parameters.iter();
    let parameters = parameters.map(|(name, default)| (name.clone(), Parameter(default.clone())));
    let mut job = Job {
        constraints: policy::constraints(&spec.task.constraints, extension.site.is_some()),
        site: extension.site.clone(),
        templates: extension::templates(&extension),
        init: extension.init.iter().map(extension::command).collect(),
        pre_stop: extension.pre_stop.as_ref().map(extension::command),
        pre_stop_timeout: extension.pre_stop_timeout_ms.map(Duration),
        parameters: parameters.collect(),
        data_processing: field(&stored, "dataProcessingJobType").unwrap_or(false),
        owner: text("owner"),
        owner_name: text("ownerName"),
        description: text("description"),
        ..container::task(&spec.task, Rules::Docker).into()
    };
    job.disk = job.disk.filter(|disk| *disk != JOB_DISK);
    for Short(fetch) in &mut job.fetch {
        let url = fetch.url.split("#sha256=").next();
        fetch.cache = spec.kept_uris.iter().any(|kept| Some(&**kept) == url);
    }
    trigger(spec, &mut job);
    policies(spec, &mut job);
    let idle = shoal_chronos::idle(&stored).into_iter();
    let mut warnings = Vec::from_iter(idle.map(|why| format!("a field is omitted: {why}")));
    match demands(stored) {
        Ok(demands) => demands
            .iter()
            .for_each(|demand| add_demand(demand, &mut job)),
        Err(why) => warnings.push(format!("its volumes and networks are omitted: {why}")),
    }
    secrets(spec, &mut job);
    Exported {
        native: job,
        warnings,
    }
}

fn field<T: DeserializeOwned>(stored: &Object, key: &str) -> Option<T> {
    T::deserialize(stored.get(key)?).ok()
}

/// The networks and mounts of a job, which are stored apart from its [`JobSpec`].
fn demands(mut stored: Object) -> Result<Vec<Demand>, String> {
    stored.insert("name".to_owned(), json!("job"));
    stored.insert("parents".to_owned(), json!(["parent"]));
    stored.remove("delivery");
    shoal_chronos::read(&stored, Dialect::Three, Timestamp::default()).map(|job| job.demands)
}

fn add_demand(demand: &Demand, job: &mut Job) {
    if *demand == Demand::NoNetwork {
        job.network.0.push(Short(Network::expand("none")));
    } else if let Demand::Networks(networks) = demand {
        job.network = ports::networks(networks);
        for (index, (network, Short(own))) in networks.iter().zip(&job.network.0).enumerate() {
            let mappings = network.ports.iter().map(|mapping| PortMapping {
                host: mapping.host,
                container: unless(mapping.container, mapping.host),
                protocol: ports::protocol(&[mapping.transport]),
                network: (index > 0).then(|| own.name.clone()),
            });
            job.port_mappings.extend(mappings);
        }
    } else if let Demand::Mounts(mounts) = demand {
        for mounted in mounts {
            if let Mount::Host(path) | Mount::Sandbox(path) = &mounted.what {
                job.volumes.push(Volume {
                    path: mounted.at.to_string(),
                    host: Some(path.to_string()),
                    read_only: mounted.read_only,
                    ..Volume::default()
                });
            }
        }
    }
}

fn secrets(spec: &JobSpec, job: &mut Job) {
    for one in &spec.secrets {
        let secret = one.name.to_string();
        match &one.place {
            SecretPlace::Variable(name) => {
                let value = EnvValue::Secret(SecretRef { secret });
                job.env.insert(name.to_string(), value);
            }
            SecretPlace::File(path) => job.volumes.push(Volume {
                path: path.to_string(),
                secret: Some(secret),
                ..Volume::default()
            }),
            // Templates name their own secrets, and a job has no `auth_secret`.
            SecretPlace::Template | SecretPlace::KvValue | SecretPlace::PullConfig => {}
        }
    }
}

pub(super) fn trigger(spec: &JobSpec, job: &mut Job) {
    let schedule = match &spec.trigger {
        Trigger::Schedule(schedule) => schedule,
        Trigger::Parents(parents) => {
            job.depends_on = parents.iter().map(ToString::to_string).collect();
            return;
        }
    };
    let shown = shoal_chronos::show::stored_schedule(schedule);
    let expression = shown["expression"].as_str();
    job.schedule = (expression.filter(|text| *text != MANUAL_SCHEDULE)).map(str::to_owned);
    job.timezone = unless(&*schedule.zone, "").map(str::to_owned);
    let clocks = schedule.clocks;
    job.skipped_hour = (clocks.skipped == parsed::SkippedHour::Skip).then_some(SkippedHour::Skip);
    job.repeated_hour =
        (clocks.repeated == parsed::RepeatedHour::Twice).then_some(RepeatedHour::Twice);
}

fn policies(spec: &JobSpec, job: &mut Job) {
    job.timeout = spec.limit.map(duration).filter(|limit| limit.0 > 0);
    job.retries = unless(spec.retries, 0);
    let longest = Duration(3_600_000).max(duration(spec.retry_wait.first));
    job.backoff = policy::backoff(spec.retry_wait, (Duration(60_000), 1_000, longest));
    job.start_deadline = spec.lateness.map(duration);
    job.catch_up = match (spec.catch_up, spec.lateness) {
        (parsed::CatchUp::All, Some(_)) | (parsed::CatchUp::Last, None) => None,
        (parsed::CatchUp::All, None) => Some(CatchUp::All),
        (parsed::CatchUp::Last, Some(_)) => Some(CatchUp::Last),
        (parsed::CatchUp::None, _) => Some(CatchUp::None),
    };
    job.overlap = match spec.overlap {
        parsed::Overlap::Skip => None,
        parsed::Overlap::Queue => Some(Overlap::Queue),
        parsed::Overlap::Replace => Some(Overlap::Replace),
        parsed::Overlap::Allow => Some(Overlap::Allow),
    };
    job.delivery = match spec.delivery {
        parsed::Delivery::Once => Some(Delivery::Once),
        parsed::Delivery::AtMostOnce => Some(Delivery::AtMostOnce),
        parsed::Delivery::AtLeastOnce => Some(Delivery::AtLeastOnce),
        parsed::Delivery::Local if job.site.is_some() => None,
        parsed::Delivery::Local => Some(Delivery::Local),
    };
    let holds = spec.untrusted_clock == parsed::UntrustedClock::Hold;
    job.untrusted_clock = holds.then_some(UntrustedClock::Hold);
    job.disabled = spec.switch == parsed::Switch::Off;
    job.allow_failure = spec.failure == parsed::Failure::Soft;
    job.high_priority = spec.urgency == parsed::Urgency::High;
    job.async_completion = spec.completion == parsed::Completion::Call;
    let events = spec.news.iter();
    let events = events.filter_map(|news| serde_json::from_value(news.as_str().into()).ok());
    job.notify = (spec.news != News::USUAL).then(|| events.collect());
}
