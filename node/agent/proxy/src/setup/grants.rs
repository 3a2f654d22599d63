//! Named issuers and wildcards, and the services to which an administrator has granted them.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::{ServiceId, ServiceSpec};
use shoal_auth::prefix::Prefix;

use super::{Acme, Settings};
use crate::exposure::{Location, exposures};

/// The issuer name of the private CA. It needs no grant.
pub const PRIVATE: &str = "private";

/// An ACME server with a way to answer its challenges.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NamedIssuer {
    /// The server.
    #[prost(message, required, tag = "1")]
    pub acme: Acme,
    /// Absent for the HTTP-01 challenge.
    #[prost(message, optional, tag = "2")]
    pub dns: Option<Dns01>,
    /// The services that may select it. `/` covers all.
    #[prost(string, repeated, tag = "3")]
    pub prefixes: Vec<String>,
}

/// How the TXT records of DNS-01 challenges are published.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Dns01 {
    /// The zone of all host names, in lower case and without a final dot.
    #[prost(string, tag = "1")]
    pub zone: String,
    /// The `HOST:PORT` that accepts dynamic updates. Absent for the leader's `dns_hook`.
    #[prost(string, optional, tag = "2")]
    pub server: Option<String>,
    /// The server's TSIG key, encrypted with the cluster key.
    #[prost(bytes = "vec", tag = "3")]
    pub tsig_key: Vec<u8>,
    /// How long a record takes to reach all name servers of the zone.
    #[prost(uint64, tag = "4")]
    pub wait_ms: u64,
    /// Whether a CNAME at `_acme-challenge` is followed. Then only its target must be in the zone.
    #[prost(bool, tag = "150")]
    pub follows_cname: bool,
    /// The `HOST:PORT` that is asked for it. Absent for the leader's resolver.
    #[prost(string, optional, tag = "151")]
    pub resolver: Option<String>,
}

impl Dns01 {
    /// Whether a name in lower case and without a final dot is in the zone.
    pub fn has(&self, name: &str) -> bool {
        let rest = name.strip_suffix(&self.zone);
        rest.is_some_and(|it| it.is_empty() || it.ends_with('.'))
    }
}

/// The right to a name such as `*.example.org`.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct WildcardGrant {
    /// The issuer of a certificate that the names under it share. Absent for no such certificate.
    #[prost(string, optional, tag = "1")]
    pub issuer: Option<String>,
    /// The services that may use it. `/` covers all.
    #[prost(string, repeated, tag = "2")]
    pub prefixes: Vec<String>,
    /// The site whose agents hold its key. Absent for the agents that are not confined to a site.
    #[prost(string, optional, tag = "3")]
    pub site: Option<String>,
    /// Whether no other service has a name that it matches. Under a grant from before 0.6.0, other services may keep
    /// the names that they have.
    #[prost(bool, tag = "150")]
    pub is_reserved: bool,
}

/// The certificate for one host name of a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Choice {
    /// The name in the certificate: the host name, or the wildcard above it.
    pub subject: String,
    /// Absent for the cluster's default.
    pub issuer: Option<String>,
}

/// The wildcard that matches a host name. That of a wildcard is the wildcard itself.
pub fn wildcard_of(host: &str) -> Option<String> {
    host.split_once('.').map(|(_, rest)| format!("*.{rest}"))
}

/// The `issuer` of each port that has one.
pub fn issuers(spec: &ServiceSpec) -> BTreeMap<String, String> {
    let decoded = shoal_workload::Decoded::of(spec);
    let issuers = decoded.native().map(|it| it.issuers.clone());
    issuers.unwrap_or_default()
}

fn covers(prefixes: &[String], service: &ServiceId) -> bool {
    prefixes
        .iter()
        .any(|it| it == "/" || Prefix::parse(it).is_ok_and(|it| it.covers(service.as_str())))
}

fn hosts(spec: &ServiceSpec) -> BTreeSet<String> {
    let entries = exposures(spec).into_iter().flat_map(|it| it.1.hostnames);
    let locations = entries.filter_map(|it| Location::parse(&it));
    locations.map(|it| it.host).collect()
}

impl Settings {
    /// An issuer by name. The empty name is the server of `shoal ingress enable --acme`.
    pub fn issuer(&self, name: &str) -> Option<NamedIssuer> {
        match name {
            "" => self.acme.clone().map(|acme| NamedIssuer {
                acme,
                ..NamedIssuer::default()
            }),
            _ => self.issuers.get(name).cloned(),
        }
    }

    /// Checks that an issuer exists and can validate a host name.
    ///
    /// # Errors
    /// Why it cannot.
    pub fn check_issuer(&self, name: &str, host: &str) -> Result<(), String> {
        match self.issuers.get(name).map(|it| &it.dns) {
            None if name != PRIVATE => Err(format!("issuer '{name:.63}' does not exist")),
            Some(None) if host.starts_with("*.") => Err(format!(
                "{host} needs DNS-01, but issuer '{name}' uses HTTP-01"
            )),
            Some(Some(dns)) if !dns.follows_cname && !dns.has(host) => Err(format!(
                "{host} is outside the zone {} of issuer '{name}'",
                dns.zone
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Chooses the certificate of a host name whose port selects `issuer`.
    ///
    /// # Errors
    /// The service may not use the wildcard or the issuer.
    pub fn choose(
        &self,
        service: &ServiceId,
        spec: &ServiceSpec,
        host: &str,
        issuer: Option<&str>,
    ) -> Result<Choice, String> {
        let wildcard = wildcard_of(host).unwrap_or_default();
        let any = self.wildcards.get(&wildcard);
        let grant = any.filter(|it| covers(&it.prefixes, service));
        if any.is_some_and(|it| it.is_reserved) {
            self.check_reservation(service, host)?;
        }
        let site = spec.site().map(|policy| &*policy.site);
        let holds_key = grant.is_some_and(|it| it.site.as_deref() == site);
        if host == wildcard && !holds_key {
            let place = site.map(|it| format!(" in site {it}")).unwrap_or_default();
            return Err(format!(
                "the wildcard {host} is not granted to {service}{place}"
            ));
        }
        let mut subject = host.to_owned();
        if let Some(shared) = grant.and_then(|it| it.issuer.as_deref()) {
            if issuer.is_none_or(|it| it == shared) {
                if holds_key {
                    subject = wildcard;
                }
                return Ok(Choice {
                    subject,
                    issuer: Some(shared.to_owned()),
                });
            } else if host == wildcard {
                return Err(format!(
                    "{service} cannot select an issuer for {host}, which has the issuer '{shared}'"
                ));
            }
        }
        if let Some(name) = issuer {
            if self
                .issuers
                .get(name)
                .is_some_and(|it| !covers(&it.prefixes, service))
            {
                return Err(format!("issuer '{name}' is not granted to {service}"));
            }
            self.check_issuer(name, host)?;
        }
        Ok(Choice {
            subject,
            issuer: issuer.map(str::to_owned),
        })
    }

    fn check_reservation(&self, service: &ServiceId, host: &str) -> Result<(), String> {
        let wildcard = wildcard_of(host).unwrap_or_default();
        match self.wildcards.get(&wildcard) {
            Some(grant) if host != wildcard && !covers(&grant.prefixes, service) => Err(format!(
                "{service} cannot use {host}: the names under {wildcard} are reserved for another team"
            )),
            Some(_) | None => Ok(()),
        }
    }

    /// Why a service may not change from `old` to `new`.
    pub fn change_refusal(
        &self,
        service: &ServiceId,
        old: Option<&ServiceSpec>,
        new: &ServiceSpec,
    ) -> Option<String> {
        self.refusal(service, new).or_else(|| {
            let added = &hosts(new) - &old.map(hosts).unwrap_or_default();
            added
                .iter()
                .find_map(|it| self.check_reservation(service, it).err())
        })
    }

    /// Why a service may not use one of its wildcards or issuers.
    pub fn refusal(&self, service: &ServiceId, spec: &ServiceSpec) -> Option<String> {
        let issuers = issuers(spec);
        exposures(spec).into_iter().find_map(|(port, exposure)| {
            let issuer = issuers.get(&port).map(String::as_str);
            let mut locations = exposure
                .hostnames
                .iter()
                .filter_map(|it| Location::parse(it));
            locations.find_map(|it| self.choose(service, spec, &it.host, issuer).err())
        })
    }
}
