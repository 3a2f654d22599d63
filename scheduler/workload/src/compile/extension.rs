//! Adds templates, hooks, parameters and a site to a compiled workload.
//!
//! Definitions in Marathon's and Chronos' formats carry these keys as an [`Extension`], so their readers share this module.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::extension::{Exposure, Extension, Step, TemplateText};
use shoal_api::job::{Completion, Delivery, JobSpec, Overlap, Trigger};
use shoal_api::pod::Container;
use shoal_api::policy::Offline;
use shoal_api::secret::Secret;
use shoal_api::service::{ServiceKind, ServicePort, ServiceSpec, TaskTemplate, Unreachable};
use shoal_api::task::Demand;
use shoal_builtin::extension::template::{Piece, parse};
use shoal_builtin::extension::{self as shared, Invalid, Subject, parameters, site};
use shoal_builtin::limits::{SITE_GIVE_UP_AFTER, SITE_REPLACE_AFTER};

use super::key::Key;
use crate::model::{self, Command, Constraint, EnvValue, Job, Service, Template};

/// The part of an extension that services and jobs share.
macro_rules! hooks {
    ($own:expr) => {
        Extension {
            templates: templates(&$own.templates, &$own.env),
            init: $own.init.iter().map(step).collect(),
            pre_stop: $own.pre_stop.as_ref().map(step),
            pre_stop_timeout_ms: $own.pre_stop_timeout.map(|time| time.0),
            site: $own.site.clone(),
            ..Extension::default()
        }
    };
}

impl Service {
    /// Its routing, hooks and site.
    pub fn extension(&self) -> Extension {
        let ports = self
            .ports
            .iter()
            .chain(self.sidecars.values().flat_map(|it| &it.ports));
        let ports = ports.filter_map(|(name, port)| {
            let exposure = Exposure {
                publish: port.publish,
                publish_on: port.publish_on.iter().map(Constraint::words).collect(),
                hostnames: port.hostnames.clone(),
                tls: port.tls,
                serverset: port.serverset,
            };
            (exposure != Exposure::default()).then(|| (name.clone(), exposure))
        });
        // The routers of other agents must drop an instance before it stops listening.
        let implied = (!self.private_network.0.is_empty())
            .then_some(shoal_builtin::limits::SHUTDOWN_DELAY.as_millis() as u64);
        Extension {
            ports: ports.collect(),
            shutdown_delay_ms: self.shutdown_delay.map(|time| time.0).or(implied),
            standby: self
                .standby
                .or((self.fails_over() && self.site.is_some()).then_some(1)),
            takeover_after_ms: (self.takeover_after.map(|time| time.0))
                .filter(|_| self.master_lease().is_none()),
            ..hooks!(self)
        }
    }
}

impl Job {
    /// Its parameters, hooks and site.
    pub fn extension(&self) -> Extension {
        let parameters = self
            .parameters
            .iter()
            .map(|(name, default)| (name.clone(), default.0.clone()));
        Extension {
            parameters: parameters.collect(),
            ..hooks!(self)
        }
    }
}

fn step(command: &Command) -> Step {
    match command {
        Command::Shell(line) => Step::Shell(line.clone()),
        Command::Exec(words) => Step::Exec(words.clone()),
    }
}

fn templates(
    all: &BTreeMap<String, Template>,
    env: &BTreeMap<String, EnvValue>,
) -> BTreeMap<String, TemplateText> {
    let texts = all.iter().map(|(path, own)| {
        let mut content = own.content.clone().unwrap_or_default();
        if own.verbatim {
            content = content.replace("{{", r#"{{ "{{" }}"#);
        }
        let mode = own.mode.filter(|_| !shares_secret(own, env)).map(|it| it.0);
        (path.clone(), TemplateText { content, mode })
    });
    texts.collect()
}

/// Whether a template contains a secret and has a mode beyond 0600. An [`Extension`] cannot hold that mode, so it
/// becomes a container setting.
pub(super) fn shares_secret(own: &Template, env: &BTreeMap<String, EnvValue>) -> bool {
    let is_secret = |piece: &Piece<'_>| match piece {
        Piece::Secret(_) => true,
        Piece::Env(name) => matches!(env.get(*name), Some(EnvValue::Secret(_))),
        Piece::Text(_) | Piece::Port(_) | Piece::Index | Piece::Host | Piece::Kv(_) => false,
    };
    !own.verbatim
        && own.mode.is_some_and(|it| it.0 & 0o177 != 0)
        && parse(own.content.as_deref().unwrap_or_default())
            .is_ok_and(|all| all.iter().any(|it| is_secret(&it.piece)))
}

/// Adds the templates of a sidecar to its compiled container.
pub(super) fn add_to_sidecar(
    key: &Key,
    name: &str,
    own: &model::Container,
    spec: &mut ServiceSpec,
) {
    let extension = Extension {
        templates: templates(&own.templates, &own.env),
        ..Extension::default()
    };
    check(key, &own.templates, &extension);
    let mut containers = spec.pod.iter_mut().flat_map(|pod| &mut pod.containers);
    if let Some(one) = containers.find(|one| *one.name == *name) {
        key.include(add(&extension, &spec.ports, &one.task, &mut one.demands));
    }
}

/// Adds the service's shutdown delay to a sidecar, which keeps its templates.
fn delay_sidecar(extension: &Extension, demands: &mut Vec<Demand>) {
    let Some(Demand::Lifecycle(delayed)) = shared::sidecar_demand(extension) else {
        return;
    };
    for demand in demands.iter_mut() {
        if let Demand::Lifecycle(own) = demand {
            Arc::make_mut(own).shutdown_delay = delayed.shutdown_delay;
            return;
        }
    }
    demands.push(Demand::Lifecycle(delayed));
}

pub(super) fn check(root: &Key, templates: &BTreeMap<String, Template>, extension: &Extension) {
    for (path, template) in templates {
        let key = root.at("templates").item(path);
        match (&template.content, &template.source) {
            (Some(_), None) => {}
            (None, Some(_)) => key.refuse(
                "source",
                "only the command line reads files; send the text as `content`",
            ),
            _ => key.refuse("", "set either `content` or `source`"),
        }
    }
    let is_idle = extension.pre_stop.is_none() && extension.pre_stop_timeout_ms.is_some();
    root.refuse_if(
        is_idle,
        "pre_stop_timeout",
        "has no effect without `pre_stop`",
    );
}

/// Adds an extension to a job.
///
/// # Errors
/// The keys that are invalid.
pub fn add_to_job(
    extension: &Extension,
    spec: &mut JobSpec,
    demands: &mut Vec<Demand>,
) -> Result<(), Vec<Invalid>> {
    let subject = Subject {
        ports: None,
        environment: &spec.task.environment,
        secrets: &spec.secrets,
    };
    let additions = shared::additions(extension, subject)?;
    let is_manual = matches!(&spec.trigger, Trigger::Schedule(own) if own.times == Some(0));
    if let Some(name) = parameters::required(extension).find(|_| !is_manual) {
        let why = "a job with `schedule` or `depends_on` needs a default for every parameter";
        return Err(vec![Invalid::new(format!("parameters/{name}"), why)]);
    }
    for (name, default) in &extension.parameters {
        let variable = Arc::from(parameters::variable(name));
        let default = default.as_deref().map(Arc::from);
        (spec.task.context).extend(default.map(|value| (variable, value)));
    }
    spec.secrets.extend(additions.secrets);
    demands.extend(additions.demand);
    add_job_site(extension, spec, demands).map_err(|problem| vec![problem])
}

/// Makes a job with a site a local job of that site's agents.
fn add_job_site(
    extension: &Extension,
    spec: &mut JobSpec,
    demands: &mut Vec<Demand>,
) -> Result<(), Invalid> {
    let Some(policy) = site::policy(extension)? else {
        return Ok(());
    };
    let obstacles = [
        (
            !matches!(&spec.trigger, Trigger::Schedule(own) if own.times != Some(0)),
            "a site job needs a `schedule`; to run another job in the site, use the constraint `site == NAME`",
        ),
        (
            spec.overlap == Overlap::Allow,
            "a site job has resources for one run on each agent; set `overlap` to skip, queue or replace",
        ),
        (
            spec.completion == Completion::Call,
            "a site job cannot complete asynchronously, because the call might not reach its site",
        ),
        (
            matches!(spec.delivery, Delivery::AtMostOnce | Delivery::AtLeastOnce),
            "the site's agents decide where the job runs; remove `delivery`",
        ),
    ];
    if let Some((_, why)) = obstacles.iter().find(|(applies, _)| *applies) {
        return Err(Invalid::new("site", *why));
    }
    spec.delivery = Delivery::Local;
    spec.task.constraints.push(site::constraint(&policy.site));
    demands.push(Demand::Site(Arc::new(policy)));
    Ok(())
}

/// Adds an extension to a service. `sets_offline` is whether its definition has an offline policy.
///
/// # Errors
/// The keys that are invalid.
pub fn add_to_service(
    extension: &Extension,
    spec: &mut ServiceSpec,
    sets_offline: bool,
) -> Result<(), Vec<Invalid>> {
    add_site(extension, spec, sets_offline).map_err(|problem| vec![problem])?;
    let Some(pod) = &mut spec.pod else {
        return add(extension, &spec.ports, &spec.task, &mut spec.demands);
    };
    let is_main = |container: &Container| *container.name == *Extension::MAIN;
    if !pod.containers.iter().any(is_main) {
        if shared::has_steps(extension) {
            let message = "templates and hooks need a container named `main`".to_owned();
            let key = String::new();
            return Err(vec![Invalid { key, message }]);
        }
        // The remaining fields still need validation.
        add(extension, &spec.ports, &spec.task, &mut Vec::new())?;
    }
    for one in &mut pod.containers {
        match is_main(one) {
            true => add(extension, &spec.ports, &one.task, &mut one.demands)?,
            false => delay_sidecar(extension, &mut one.demands),
        }
    }
    Ok(())
}

/// Adds the templates, their secrets and the hooks to the demands of a task.
fn add(
    extension: &Extension,
    ports: &[ServicePort],
    task: &TaskTemplate,
    demands: &mut Vec<Demand>,
) -> Result<(), Vec<Invalid>> {
    let secrets = secrets_of(demands);
    let subject = Subject {
        ports: Some(ports),
        environment: &task.environment,
        secrets: secrets.map_or(&[][..], |secrets| secrets.as_slice()),
    };
    let additions = shared::additions(extension, subject)?;
    match secrets_of(demands) {
        Some(secrets) => secrets.extend(additions.secrets),
        None if additions.secrets.is_empty() => {}
        None => demands.push(Demand::Secrets(additions.secrets)),
    }
    demands.extend(additions.demand);
    Ok(())
}

fn secrets_of(demands: &mut [Demand]) -> Option<&mut Vec<Secret>> {
    demands.iter_mut().find_map(|demand| {
        let Demand::Secrets(secrets) = demand else {
            return None;
        };
        Some(secrets)
    })
}

fn add_site(
    extension: &Extension,
    spec: &mut ServiceSpec,
    sets_offline: bool,
) -> Result<(), Invalid> {
    let Some(policy) = site::policy(extension)? else {
        return Ok(());
    };
    if sets_offline && spec.restarts.offline != Offline::Restart {
        let why = "a site service always restarts while offline; remove `restart.offline`";
        return Err(Invalid::new("site", why));
    }
    if let Some(why) = standby_obstacle(spec).filter(|_| policy.standby > 0) {
        return Err(Invalid::new("standby", why));
    }
    spec.restarts.offline = Offline::Restart;
    if let Unreachable::Replace { inactive, expunge } = &mut spec.unreachable {
        *inactive = SITE_REPLACE_AFTER.max(*inactive);
        *expunge = SITE_GIVE_UP_AFTER.max(*expunge);
    }
    spec.task.constraints.push(site::constraint(&policy.site));
    spec.demands.push(Demand::Site(Arc::new(policy)));
    Ok(())
}

fn standby_obstacle(spec: &ServiceSpec) -> Option<&'static str> {
    if spec.has_volumes() && spec.is_exclusive() {
        // `exclusive::check` requires `snapshots.failover`.
        None
    } else if spec.has_volumes() {
        Some("cannot be combined with a persistent volume, because a standby would lack its data")
    } else if spec.kind == ServiceKind::Everywhere {
        Some(
            "cannot be combined with `instances = \"all\"`, because every agent already has an instance",
        )
    } else if spec.unreachable == Unreachable::Wait {
        Some(
            "cannot be combined with `unreachable.replace = false`, because a standby replaces unreachable instances",
        )
    } else {
        None
    }
}
