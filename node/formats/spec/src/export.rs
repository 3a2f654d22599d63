//! Converts stored services and jobs to the native format, without the keys that have their default.
//!
//! Each field of a service is taken out of the stored JSON as it is converted. Whatever remains has no native key and
//! is reported. A job is converted from its parsed form, because Chronos' JSON has loose types.

mod checks;
mod container;
mod extension;
mod job;
mod policy;
mod ports;
mod service;
mod source;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::json;
use shoal_api::extension::Extension;
use shoal_api::job::JobSpec;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_marathon::{App, replaces_instances, stored};
use shoal_workload::KeyError;
use shoal_workload::compile::{self, VALIDATED_AT};

use crate::model::{Document, Instances, Job, Service};
use crate::read::MultiSite;
use crate::store::level2;
pub use extension::native_only;
pub use policy::constraint;

/// The route that returns [`Specs`]: everything, or with `/NAME` the services and jobs of that name.
pub const PATH: &str = "/shoal/v1/specs";

/// What a caller that may not read secrets gets in place of a value. No definition may contain it.
pub const HIDDEN: &str = "(hidden by shoal)";

/// A definition in the native format.
#[derive(Clone, Debug, PartialEq)]
pub struct Exported<T> {
    /// The service or the job.
    pub native: T,
    /// One sentence for each stored field that `native` does not express.
    pub warnings: Vec<String>,
}

/// Services, jobs and lanes in the native format, whichever format they were written in.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
pub struct Specs {
    /// The definitions, without the keys that have their default. Their strings are literal: variables are not escaped.
    pub document: Document,
    /// What the definitions do not express. Each names its service or job.
    pub warnings: Vec<String>,
    /// The number of matching definitions. Pages hold the services, then the jobs, then the lanes.
    #[serde(default)]
    pub total: usize,
    /// The jobs that are disabled although their files do not say so. An apply leaves them disabled.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub switched_off: Vec<String>,
    /// The definitions for many sites. They have a route of their own, so the client adds them.
    #[serde(skip)]
    pub multi_site: Vec<MultiSite>,
}

impl Specs {
    /// How the error for an unknown name starts. It tells that error from the one for an unknown route.
    pub const UNKNOWN: &str = "no service or job is named";

    /// Adds a service.
    pub fn add_service(&mut self, id: &ServiceId, spec: &ServiceSpec) {
        let Exported {
            mut native,
            warnings,
        } = service(spec);
        native.digests.clear();
        let errors = compile::service(id.as_str(), &native).err();
        self.warn(&format!("service {id}"), warnings, errors);
        let name = id.as_str().trim_start_matches('/');
        self.document.service.insert(name.to_owned(), native);
    }

    /// Adds a job.
    pub fn add_job(&mut self, name: &str, spec: &JobSpec) {
        let Exported { native, warnings } = job(spec);
        let errors = compile::job(name, &native, VALIDATED_AT).err();
        self.warn(&format!("job {name}"), warnings, errors);
        self.document.job.insert(name.to_owned(), native);
        if crate::store::is_switched_off(spec) {
            self.switched_off.push(name.to_owned());
        }
    }

    /// Adds a lane, from the JSON of its native definition.
    pub fn add_lane(&mut self, name: &str, definition: &str) {
        match serde_json::from_str(definition) {
            Ok(lane) => drop(self.document.lane.insert(name.to_owned(), lane)),
            Err(error) => self.warnings.push(format!("lane {name}: {error}")),
        }
    }

    /// The document as a TOML file.
    pub fn to_toml(&self) -> String {
        let why = "a document has no null and only strings as keys";
        let ordinary = toml::to_string(&self.document).expect(why);
        let multi_site = toml::to_string(&self.with_multi_site(json!({}))).expect(why);
        let gap = if ordinary.is_empty() || multi_site.is_empty() {
            ""
        } else {
            "\n"
        };
        escape(&format!("{ordinary}{gap}{multi_site}"))
    }

    /// The document as a JSON file.
    pub fn to_json(&self) -> String {
        let text = match self.multi_site.is_empty() {
            true => serde_json::to_string_pretty(&self.document),
            false => serde_json::to_string_pretty(&self.with_multi_site(json!(self.document))),
        };
        escape(&text.expect("a document has only strings as keys")) + "\n"
    }

    fn with_multi_site(&self, mut document: serde_json::Value) -> serde_json::Value {
        for one in &self.multi_site {
            document[one.kind.table()][one.name.trim_start_matches('/')] = json!(one.definition);
        }
        document
    }

    /// `errors` are what Marathon's and Chronos' formats accept and the native one refuses.
    fn warn(&mut self, subject: &str, warnings: Vec<String>, errors: Option<Vec<KeyError>>) {
        let errors = errors.into_iter().flatten();
        let errors = errors.map(|error| format!("edit it before you apply it: {error}"));
        let all = warnings.into_iter().chain(errors);
        self.warnings
            .extend(all.map(|why| format!("{subject}: {why}")));
    }
}

/// Keeps text that looks like a variable literal. Neither TOML nor JSON escapes any of these characters.
fn escape(file: &str) -> String {
    file.replace("${var.", "$${var.")
}

/// Converts a service. One that Marathon's format can express has the same spelling in whichever form it is stored, so
/// that exports can be compared. Any other is exported as it was written.
pub fn service(spec: &ServiceSpec) -> Exported<Service> {
    let Some(mut native) = Service::stored(&spec.definition) else {
        return service::export(spec);
    };
    if let Some(ServiceSpec { definition, .. }) = level2::service("a", &native) {
        return service::export(&ServiceSpec {
            definition,
            ..spec.clone()
        });
    }
    let is_implied = spec.instances == 1 || native.autoscale.is_some() && spec.instances > 0;
    native.instances = native
        .instances
        .or((!is_implied).then_some(Instances::Count(spec.instances)));
    let warnings = Vec::new();
    Exported { native, warnings }
}

/// Converts a job, with the same rule for its spelling.
pub fn job(spec: &JobSpec) -> Exported<Job> {
    let Some(mut native) = Job::stored(&spec.definition) else {
        return job::export(spec);
    };
    if let Some(read) = level2::job("a", &native, VALIDATED_AT) {
        let definition = read.spec.definition;
        let mut exported = job::export(&JobSpec {
            definition,
            ..spec.clone()
        });
        // The two formats have different defaults.
        exported.native.delivery = native.delivery;
        return exported;
    }
    // The ledger disables a job and replaces its trigger without writing a definition.
    (native.schedule, native.depends_on) = Default::default();
    job::trigger(spec, &mut native);
    native.disabled = spec.switch == shoal_api::job::Switch::Off;
    let warnings = Vec::new();
    Exported { native, warnings }
}

/// Keeps the stored definition of a service if the native definition `new` only spells it differently.
///
/// Call this whenever a native service replaces `old`, before comparing or writing
/// it. That is what makes applying the output of `shoal get` restart nothing, whichever format `old` was written in.
/// If nothing differs, `new` becomes equal to `old`. If only the instance count, the policies or the routing differ,
/// `new` becomes `old` with those changes. Otherwise `new` is left alone.
pub fn keep_equivalent(id: &ServiceId, old: &ServiceSpec, new: &mut ServiceSpec) {
    let wanted = service(new).native;
    let highest = Some(crate::model::KillFirst::HighestIndex);
    if service(old).native == wanted && (old.instances == 0) == (new.instances == 0) {
        return new.clone_from(old);
    }
    match [old, new].map(|spec| Service::stored(&spec.definition)) {
        [_, None] => keep_marathon_fields(id, old, new, &wanted),
        // Another release may have computed the stored hash, so compile the old definition again.
        [Some(mut before), Some(after)] => {
            if [before.kill_first, after.kill_first].contains(&highest) {
                before.kill_first = after.kill_first;
            }
            // Under Docker's rules, `on_apply` affects only masters, so it replaces no instance.
            if after.image.as_ref().is_some_and(|it| it.0.docker_rules) {
                before.restart.on_apply = after.restart.on_apply;
            }
            if compile::service(id.as_str(), &before).is_ok_and(|(_, it)| it.config == new.config) {
                new.config = old.config;
            }
        }
        // Marathon's format cannot hold these keys, so the definition changes its form and keeps its hash.
        [None, Some(mut after)]
            if after.snapshots.is_some()
                || after.stay_on_agent.or(after.colocate).is_some()
                || !after.expose.is_empty()
                || after.restart.per_index
                || after.update.max_error_rate.is_some()
                || after.update.whole_batch
                || after.all_ports().any(|(_, it)| {
                    it.issuer.is_some() || it.http != crate::model::HttpOptions::default()
                })
                || after.kill_first == highest =>
        {
            after.snapshots = None;
            (after.stay_on_agent, after.colocate) = (None, None);
            after.expose.clear();
            (after.update.max_error_rate, after.update.whole_batch) = (None, false);
            let of_sidecars = after
                .sidecars
                .values_mut()
                .flat_map(|it| it.ports.values_mut());
            for port in after.ports.values_mut().chain(of_sidecars) {
                (port.issuer, port.http) = Default::default();
            }
            after.restart.per_index = false;
            if after.kill_first == highest {
                after.kill_first = service(old).native.kill_first;
            }
            if let Ok((_, mut plain)) = compile::service(id.as_str(), &after) {
                plain.instances = new.instances;
                keep_equivalent(id, old, &mut plain);
                new.config = plain.config;
            }
        }
        [None, Some(after)] => {
            let Some(mut lowered) = level2::service(id.as_str(), &after) else {
                return;
            };
            lowered.instances = new.instances;
            keep_marathon_fields(id, old, &mut lowered, &wanted);
            shoal_marathon::keep_equivalent(old, &mut lowered);
            if lowered.config == old.config {
                *new = lowered;
            }
        }
    }
}

/// Both definitions are in Marathon's format, and `wanted` is the export of `new`.
fn keep_marathon_fields(
    id: &ServiceId,
    old: &ServiceSpec,
    new: &mut ServiceSpec,
    wanted: &Service,
) {
    let (mut kept, mut given) = (stored(old), stored(new));
    let labels = |definition: &serde_json::Map<_, _>| {
        let labels = definition.get("labels");
        let labels = labels.and_then(serde_json::Value::as_object);
        labels.cloned().unwrap_or_default().into_iter()
    };
    let fixed = labels(&kept).filter(|(name, _)| replaces_instances(name));
    let policies = labels(&given).filter(|(name, _)| !replaces_instances(name));
    kept.insert("labels".to_owned(), fixed.chain(policies).collect());
    kept.remove(Extension::KEY);
    kept.extend(given.remove_entry(Extension::KEY));
    let changed = match old.is_pod() {
        true => {
            kept.insert("scaling".to_owned(), json!({ "instances": new.instances }));
            App::read_pod(id.clone(), &kept, "")
        }
        false => {
            kept.insert("instances".to_owned(), json!(new.instances));
            App::read(id.clone(), &kept, "")
        }
    };
    if let Ok(App { spec, .. }) = changed
        && service(&spec).native == *wanted
    {
        *new = spec;
    }
}

/// Whether two jobs have the same native form. If so, applying the native job `new` must not write anything: a write
/// would restart a schedule that counts its runs, and drop the fields of `old` that have no native key.
pub fn is_same_job(old: &JobSpec, new: &JobSpec) -> bool {
    let (mut before, after) = (job(old).native, job(new).native);
    // A job in Chronos' format always names its delivery, which `new` may have by default.
    if Job::stored(&old.definition).is_none() && old.delivery == new.delivery {
        before.delivery = after.delivery;
    }
    before == after
}

#[cfg(test)]
mod tests;
