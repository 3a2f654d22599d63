//! `shoal ingress issuer` and `shoal ingress wildcard`.

use clap::{Args, Subcommand};
use serde_json::Value;
use shoal_v1::ingress::{Ingress, IngressIssuer, IngressWildcard, IssuerDefinition, grant_path};

use super::{BindingFlags, content, milliseconds};
use crate::output::{ColumnOf, table};
use crate::response::to_json;

/// `shoal ingress issuer`.
#[derive(Clone, Debug, Subcommand)]
pub enum IssuerCommand {
    /// Create an issuer, or replace all its settings.
    Set(Box<IssuerFlags>),
    /// Remove an issuer that no service or wildcard uses.
    Remove {
        /// Its name.
        name: String,
    },
}

/// `shoal ingress issuer set`.
#[derive(Clone, Debug, Args)]
pub struct IssuerFlags {
    /// The name for a port's `issuer`.
    name: String,
    /// `letsencrypt` or a directory's URL. Accepts the CA's terms.
    #[arg(long, value_name = "SERVER")]
    acme: String,
    /// The contact of the ACME account.
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// The CA of a private ACME server.
    #[arg(long, value_name = "FILE", value_parser = content)]
    acme_ca: Option<String>,
    #[command(flatten)]
    binding: BindingFlags,
    /// The services that may select it; / for all.
    #[arg(long, value_name = "PATH", value_delimiter = ',')]
    prefix: Vec<String>,
    /// Use DNS-01, for the names in this zone.
    #[arg(long, value_name = "ZONE")]
    dns_zone: Option<String>,
    /// Send RFC 2136 updates to this name server.
    #[arg(
        long,
        value_name = "ADDRESS",
        requires = "dns_zone",
        requires = "tsig_key"
    )]
    dns_server: Option<String>,
    /// A file with its key, as ALGORITHM:NAME:SECRET.
    #[arg(long, value_name = "FILE", value_parser = content, requires = "dns_server")]
    tsig_key: Option<String>,
    /// Change the zone with the masters' `dns_hook`.
    #[arg(long, requires = "dns_zone", conflicts_with = "dns_server")]
    dns_hook: bool,
    /// How long a record takes to propagate. Default: 30s.
    #[arg(long, value_name = "TIME", value_parser = milliseconds, requires = "dns_zone")]
    dns_wait: Option<u64>,
    /// Follow a CNAME at _acme-challenge into the zone, for names in any zone.
    #[arg(long, requires = "dns_zone")]
    dns_follow_cname: bool,
    /// Ask this name server for the CNAME. Default: the leader's resolver.
    #[arg(long, value_name = "ADDRESS", requires = "dns_follow_cname")]
    dns_resolver: Option<String>,
}

/// `shoal ingress wildcard`.
#[derive(Clone, Debug, Subcommand)]
pub enum WildcardCommand {
    /// Grant a wildcard and reserve its names, or replace its grant.
    Set {
        /// Such as '*.example.org'.
        name: String,
        /// The services that may use it; / for all.
        #[arg(long, value_name = "PATH", value_delimiter = ',', required = true)]
        prefix: Vec<String>,
        /// Obtain one certificate for their names under it.
        #[arg(long, value_name = "NAME")]
        issuer: Option<String>,
        /// Give its key only to the agents of this site.
        #[arg(long, value_name = "NAME")]
        site: Option<String>,
    },
    /// Remove a wildcard that no service has as a host name.
    Remove {
        /// Such as '*.example.org'.
        name: String,
    },
}

/// One `POST`, and its confirmation.
pub(super) struct Change {
    pub path: String,
    pub body: Option<Value>,
    pub text: String,
}

impl Change {
    fn new(kind: &str, name: &str, body: Option<Value>) -> Change {
        let (verb, result) = match body {
            Some(_) => ("set", "set; `shoal ingress status` shows the certificates"),
            None => ("remove", "removed"),
        };
        Change {
            path: grant_path(kind, name, verb),
            body,
            text: format!("{kind} {name} is {result}\n"),
        }
    }
}

impl IssuerCommand {
    pub(super) fn into_change(self) -> Change {
        match self {
            IssuerCommand::Set(flags) => {
                let definition = IssuerDefinition {
                    acme: flags.acme,
                    acme_email: flags.acme_email,
                    acme_ca: flags.acme_ca,
                    prefixes: flags.prefix,
                    dns_zone: flags.dns_zone,
                    dns_server: flags.dns_server,
                    tsig_key: flags.tsig_key,
                    dns_hook: flags.dns_hook,
                    dns_wait_ms: flags.dns_wait,
                    dns_follow_cname: flags.dns_follow_cname,
                    dns_resolver: flags.dns_resolver,
                    acme_eab: flags.binding.into_account(),
                };
                Change::new("issuer", &flags.name, Some(to_json(&definition)))
            }
            IssuerCommand::Remove { name } => Change::new("issuer", &name, None),
        }
    }
}

impl WildcardCommand {
    pub(super) fn into_change(self) -> Change {
        match self {
            WildcardCommand::Set {
                name,
                prefix: prefixes,
                issuer,
                site,
            } => {
                let grant = IngressWildcard {
                    prefixes,
                    issuer,
                    site,
                    reserved: true,
                };
                Change::new("wildcard", &name, Some(to_json(&grant)))
            }
            WildcardCommand::Remove { name } => Change::new("wildcard", &name, None),
        }
    }
}

const ISSUERS: [ColumnOf<(String, IngressIssuer)>; 5] = [
    ColumnOf::new("ISSUER", |row| row.0.clone()),
    ColumnOf::new("CHALLENGE", |row| row.1.challenge.clone()),
    ColumnOf::new("ZONE", |row| row.1.dns_zone.clone().unwrap_or_default()),
    ColumnOf::new("GRANTED TO", |row| row.1.prefixes.join(",")),
    ColumnOf::new("SERVER", |row| row.1.acme.clone()),
];

const WILDCARDS: [ColumnOf<(String, IngressWildcard)>; 4] = [
    ColumnOf::new("WILDCARD", |row| row.0.clone()),
    ColumnOf::new("ISSUER", |row| row.1.issuer.clone().unwrap_or_default()),
    ColumnOf::new("GRANTED TO", |row| row.1.prefixes.join(",")),
    ColumnOf::new("SITE", |row| row.1.site.clone().unwrap_or_default()),
];

/// The tables of issuers and wildcards that have rows.
pub(super) fn tables(ingress: &Ingress) -> String {
    let issuers = Vec::from_iter(ingress.issuers.clone());
    let wildcards = Vec::from_iter(ingress.wildcards.clone());
    let all = [
        (!issuers.is_empty()).then(|| table(&issuers, &ISSUERS)),
        (!wildcards.is_empty()).then(|| table(&wildcards, &WILDCARDS)),
    ];
    Vec::from_iter(all.into_iter().flatten()).join("\n")
}
