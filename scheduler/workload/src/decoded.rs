//! What the masters read from every stored definition, decoded once for each version.
//!
//! The whole [`Workload`] is not cached, because it is many times larger than its JSON.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Deserialize;
use serde_json::Value;
use shoal_api::ServiceSpec;
use shoal_api::extension::{Exposure, Extension};
use shoal_api::job::JobSpec;

use crate::Workload;
use crate::model::{
    HttpOptions, MIDDLEWARE_LABEL, Percent, Port, Service, ServiceEvent, Snapshots,
    has_path_pattern, is_default,
};

/// A stored definition.
#[derive(Debug, PartialEq)]
#[expect(clippy::large_enum_variant, reason = "it is shared through an `Arc`")]
pub enum Decoded {
    /// A [`Workload`]. The summary of a job is empty.
    Native(Summary),
    /// Marathon's or Chronos' JSON.
    Foreign {
        /// How its ports are exposed, by name.
        exposures: Vec<(String, Exposure)>,
        /// Its labels that start with `SHOAL_`.
        labels: BTreeMap<String, String>,
    },
    /// This build cannot decode it, for the given reason.
    Unreadable(String),
}

/// The keys of a service that its [`ServiceSpec`] lacks, and that the masters read repeatedly.
#[derive(Debug, Default, PartialEq)]
pub struct Summary {
    /// How its ports are exposed, by name.
    pub exposures: Vec<(String, Exposure)>,
    /// See [`Service::ports_with_publish_options`].
    pub ports_with_publish_options: Vec<(String, Port)>,
    /// See [`Service::tls_secrets`].
    pub tls_secrets: BTreeMap<String, String>,
    /// The `http` table of each port that has one, by the name of the port.
    pub http: BTreeMap<String, HttpOptions>,
    /// The labels that start with [`MIDDLEWARE_LABEL`], by the rest of their names.
    pub middlewares: BTreeMap<String, String>,
    /// The `issuer` of each port that has one, by the name of the port.
    pub issuers: BTreeMap<String, String>,
    /// The key `update.max_error_rate`.
    pub max_error_rate: Option<Percent>,
    /// The key `notify`.
    pub notify: Vec<ServiceEvent>,
    /// Whether the key `project` is set.
    pub is_in_project: bool,
    /// Whether `unreachable.replace_after` or `unreachable.give_up_after` is set.
    pub sets_unreachable_timers: bool,
    /// See [`Service::architectures`].
    pub architectures: Vec<Vec<String>>,
    /// The key `owner`.
    pub owner: Option<String>,
    /// The key `snapshots`.
    pub snapshots: Option<Snapshots>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Foreign {
    shoal: Option<Extension>,
    labels: Value,
}

impl Decoded {
    /// The definition of a service.
    pub fn of(spec: &ServiceSpec) -> Arc<Decoded> {
        spec.decoded.get(&spec.definition, Decoded::read)
    }

    /// The definition of a job.
    pub fn of_job(spec: &JobSpec) -> Arc<Decoded> {
        spec.decoded.get(&spec.definition, Decoded::read)
    }

    /// The summary of a native definition.
    pub fn native(&self) -> Option<&Summary> {
        match self {
            Decoded::Native(summary) => Some(summary),
            Decoded::Foreign { .. } | Decoded::Unreadable(_) => None,
        }
    }

    /// How the ports are exposed, by name.
    pub fn exposures(&self) -> &[(String, Exposure)] {
        match self {
            Decoded::Native(Summary { exposures, .. }) | Decoded::Foreign { exposures, .. } => {
                exposures
            }
            Decoded::Unreadable(_) => &[],
        }
    }

    /// The `http` table of a port, unless it is empty.
    pub fn http(&self, port: &str) -> Option<&HttpOptions> {
        self.native()?.http.get(port)
    }

    /// The `http` tables of all ports that have one.
    pub fn all_http(&self) -> impl Iterator<Item = &HttpOptions> {
        self.native().into_iter().flat_map(|it| it.http.values())
    }

    /// The entries of `hostnames` of the ports that agents of release 0.4 would route differently.
    pub fn entries_with_rules(&self) -> impl Iterator<Item = &String> {
        self.exposures().iter().flat_map(|(name, port)| {
            let has_rules = self.http(name).is_some_and(HttpOptions::has_rules);
            (port.hostnames.iter()).filter(move |it| has_rules || has_path_pattern(it))
        })
    }

    /// The `issuer` of a port.
    pub fn issuer(&self, port: &str) -> Option<&str> {
        self.native()?.issuers.get(port).map(String::as_str)
    }

    /// The key `update.max_error_rate`.
    pub fn max_error_rate(&self) -> Option<Percent> {
        self.native()?.max_error_rate
    }

    /// The reason why the definition is unreadable, if it is.
    pub fn error(&self) -> Option<&str> {
        match self {
            Decoded::Unreadable(why) => Some(why),
            Decoded::Native(_) | Decoded::Foreign { .. } => None,
        }
    }

    fn read(definition: &[u8]) -> Decoded {
        let decoded = match Workload::decode(definition) {
            Some(Ok(Workload::Service(service))) => Ok(Decoded::Native(Summary::of(&service))),
            Some(Ok(Workload::Job(_) | Workload::Lane(_))) => {
                Ok(Decoded::Native(Summary::default()))
            }
            Some(Err(error)) => Err(error),
            None if definition.is_empty() => Ok(Foreign::default().decoded()),
            None => serde_json::from_slice::<Foreign>(definition).map(Foreign::decoded),
        };
        decoded.unwrap_or_else(|error| {
            // The error ends with a list of all known keys.
            let text = error.to_string();
            let cause = text.split(", expected").next().unwrap_or_default();
            Decoded::Unreadable(format!("{cause:.200}"))
        })
    }
}

impl Summary {
    fn of(service: &Service) -> Summary {
        let (ports, secrets) = (service.ports_with_publish_options(), service.tls_secrets());
        Summary {
            exposures: Vec::from_iter(service.extension().ports),
            ports_with_publish_options: ports
                .map(|(name, port)| (name.clone(), port.clone()))
                .collect(),
            tls_secrets: secrets
                .map(|(port, name)| (port.to_owned(), name.to_owned()))
                .collect(),
            http: (service.all_ports())
                .filter(|(_, port)| !is_default(&port.http))
                .map(|(name, port)| (name.clone(), port.http.clone()))
                .collect(),
            middlewares: (service.labels.iter())
                .filter_map(|(name, it)| {
                    Some((name.strip_prefix(MIDDLEWARE_LABEL)?.to_owned(), it.clone()))
                })
                .collect(),
            issuers: (service.all_ports())
                .filter_map(|(name, port)| Some((name.clone(), port.issuer.clone()?)))
                .collect(),
            max_error_rate: service.update.max_error_rate,
            notify: service.notify.clone(),
            is_in_project: service.project.is_some(),
            architectures: service.architectures(),
            sets_unreachable_timers: service.unreachable.replace_after.is_some()
                || service.unreachable.give_up_after.is_some(),
            owner: service.owner.clone(),
            snapshots: service.snapshots.clone(),
        }
    }
}

impl Foreign {
    fn decoded(self) -> Decoded {
        let labels = (self.labels.as_object().into_iter().flatten())
            .filter(|(name, _)| name.starts_with("SHOAL_"))
            .filter_map(|(name, value)| Some((name.clone(), value.as_str()?.to_owned())));
        Decoded::Foreign {
            labels: labels.collect(),
            exposures: Vec::from_iter(self.shoal.unwrap_or_default().ports),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_definition_with_an_unknown_key_is_unreadable_and_not_foreign() {
        let native = Decoded::read(br#"{"workload":{"service":{"ports":{"a":{"publish":80}}}}}"#);
        let foreign = Decoded::read(br#"{"cmd":"a","shoal":{"ports":{"a":{"publish":80}}}}"#);
        assert!(native.native().is_some() && foreign.native().is_none());
        assert_eq!(native.exposures()[0].1.publish, Some(80));
        assert_eq!(native.exposures(), foreign.exposures());
        let newer = Decoded::read(br#"{"workload":{"service":{"future":1}}}"#);
        assert_eq!(newer.error(), Some("unknown field `future`"));
        assert!(Decoded::read(b"{").error().is_some());
    }

    #[test]
    fn the_cache_changes_no_stored_byte() {
        let service = toml::from_str("command = 'a'").unwrap();
        let (_, spec) = crate::compile::service("a", &service).unwrap();
        let before = postcard::to_vec(&spec).unwrap();
        assert!(Arc::ptr_eq(&Decoded::of(&spec), &Decoded::of(&spec)));
        assert_eq!(postcard::to_vec(&spec).unwrap(), before);
    }
}
