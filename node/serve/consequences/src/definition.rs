//! A service or a job, in the form that all models read.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use serde_json::Value;
use shoal_api::job::{JobName, JobSpec};
use shoal_api::named::{self, NamedMount};
use shoal_api::private_network::{Membership, PrivateNetworks};
use shoal_api::task::Demand;
use shoal_api::{ServiceId, ServiceSpec};
use shoal_client::secrets::SecretName;
use shoal_secrets::references::{password_files, tls_secrets};
use shoal_v1::warning::{Kind, Warning};
use shoal_workload::Decoded;
use shoal_workload::model::Service;

/// The keys of a stored definition under which a workload can name the services that it connects to.
const CONFIGURATION: [&str; 9] = [
    "args",
    "cmd",
    "command",
    "entrypoint",
    "env",
    "file",
    "files",
    "init",
    "templates",
];

/// The name of a workload.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Id {
    Service(ServiceId),
    Job(JobName),
}

impl Id {
    /// Its name as the object of a finding.
    pub fn name(&self) -> &str {
        match self {
            Id::Service(id) => id.as_str(),
            Id::Job(name) => name.as_str(),
        }
    }

    /// Adds the workload to the objects of a finding.
    pub fn tag(&self, finding: Warning) -> Warning {
        match self {
            Id::Service(id) => finding.about_service(id),
            Id::Job(name) => finding.about(Kind::Job, name),
        }
    }
}

impl fmt::Display for Id {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Id::Service(id) => id.fmt(f),
            Id::Job(name) => write!(f, "job {name}"),
        }
    }
}

/// One version of a workload.
#[derive(Clone, Debug)]
pub(crate) enum Definition<'a> {
    Service(ServiceId, &'a ServiceSpec),
    Job(JobName, &'a JobSpec, &'a [Demand]),
}

impl<'a> Definition<'a> {
    pub fn id(&self) -> Id {
        match self {
            Definition::Service(id, _) => Id::Service(id.clone()),
            Definition::Job(name, ..) => Id::Job(name.clone()),
        }
    }

    pub fn service(&self) -> Option<(&ServiceId, &'a ServiceSpec)> {
        match self {
            Definition::Service(id, spec) => Some((id, spec)),
            Definition::Job(..) => None,
        }
    }

    pub fn spec(&self) -> Option<&'a ServiceSpec> {
        self.service().map(|it| it.1)
    }

    /// The parsed definition, if this is a service in the native format.
    pub fn native(&self) -> Option<Service> {
        Service::stored(&self.spec()?.definition)
    }

    /// The Compose project that it comes from.
    pub fn project(&self) -> Option<String> {
        self.native()?.project
    }

    pub fn stored(&self) -> &'a [u8] {
        match self {
            Definition::Service(_, spec) => &spec.definition,
            Definition::Job(_, spec, _) => &spec.definition,
        }
    }

    /// The demands of each container.
    pub fn demands(&self) -> Vec<&'a [Demand]> {
        match self {
            Definition::Service(_, spec) => {
                let sidecars = spec.containers().iter().map(|it| &it.demands[..]);
                sidecars.chain([&spec.demands[..]]).collect()
            }
            Definition::Job(_, _, demands) => vec![demands],
        }
    }

    pub fn named_volumes(&self) -> impl Iterator<Item = &'a NamedMount> + use<'a> {
        self.demands().into_iter().flat_map(named::mounts)
    }

    pub fn networks(&self) -> &'a [Membership] {
        let own = match self {
            Definition::Service(_, spec) => spec.private_networks(),
            Definition::Job(_, _, demands) => PrivateNetworks::among(demands),
        };
        own.map_or(&[], |it| &it.networks)
    }

    pub fn site(&self) -> Option<&'a Arc<str>> {
        let policy = match self {
            Definition::Service(_, spec) => spec.site(),
            Definition::Job(_, _, demands) => shoal_api::site::policy_in(demands),
        };
        policy.map(|it| &it.site)
    }

    /// Whether it is the service that a definition with `sites` has for one site.
    pub fn is_member(&self) -> bool {
        let both = self.service().zip(self.site());
        both.is_some_and(|((id, _), site)| id.as_str().ends_with(&member_suffix(site)))
    }

    /// The services that it depends on, and those that approve its requests or define its middlewares.
    pub fn dependencies(&self) -> Vec<ServiceId> {
        let Some(spec) = self.spec() else {
            return Vec::new();
        };
        let decoded = Decoded::of(spec);
        let approving = decoded
            .all_http()
            .filter_map(|it| it.forward_auth.as_ref()?.0.id());
        let approving = approving.chain(decoded.all_http().flat_map(|it| it.middleware_services()));
        let named = spec
            .dependencies
            .iter()
            .filter_map(|it| ServiceId::new(it).ok());
        let mut all = Vec::from_iter(named.chain(approving));
        // In a site, the name of a definition with `sites` stands for that site's service.
        let members = self.site().into_iter().flat_map(|site| {
            let ids = all.iter().map(|id| format!("{id}{}", member_suffix(site)));
            Vec::from_iter(ids.filter_map(|it| ServiceId::new(&it).ok()))
        });
        all.extend(Vec::from_iter(members));
        all
    }

    /// The full names of the secrets that its tasks need.
    pub fn task_secrets(&self) -> BTreeSet<String> {
        let mut all = Vec::new();
        if let Definition::Job(_, spec, _) = self {
            all.extend(spec.secrets.iter());
        }
        for demand in self.demands().into_iter().flatten() {
            if let Demand::Secrets(own) = demand {
                all.extend(own.iter());
            }
        }
        let stored = all.into_iter().filter(|it| it.kv_path().is_none());
        stored.filter_map(|it| full_name(&it.name)).collect()
    }

    /// The full names of the secrets that its routes need.
    pub fn route_secrets(&self) -> BTreeSet<String> {
        let all = self.spec().into_iter();
        let all = all.flat_map(|it| tls_secrets(it).into_values().chain(password_files(it)));
        all.filter_map(|it| full_name(&it)).collect()
    }

    /// The possible host names in its command, environment and inline files. They are evidence that it uses a neighbour.
    pub fn words(&self) -> BTreeSet<String> {
        let mut all = BTreeSet::new();
        let stored = serde_json::from_slice(self.stored()).unwrap_or_default();
        collect_words(&stored, false, &mut all);
        all
    }
}

/// The name of a secret with its leading slash.
pub(crate) fn full_name(name: &str) -> Option<String> {
    Some(name.parse::<SecretName>().ok()?.to_string())
}

pub(crate) fn member_suffix(site: &str) -> String {
    format!("/{}", site.to_ascii_lowercase().replace('_', "-"))
}

fn collect_words(value: &Value, is_configuration: bool, all: &mut BTreeSet<String>) {
    match value {
        Value::String(text) if is_configuration => {
            let words = text.split(|c: char| !c.is_ascii_alphanumeric() && !"._-".contains(c));
            all.extend(words.map(str::to_ascii_lowercase));
        }
        Value::Array(items) => items
            .iter()
            .for_each(|it| collect_words(it, is_configuration, all)),
        Value::Object(keys) => {
            for (key, value) in keys.iter().filter(|it| it.0 != "secret") {
                let is_inside = is_configuration || CONFIGURATION.contains(&key.as_str());
                collect_words(value, is_inside, all);
            }
        }
        Value::String(_) | Value::Null | Value::Bool(_) | Value::Number(_) => {}
    }
}
