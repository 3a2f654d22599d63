//! `shoal ingress`: enables the built-in HTTP router, and shows its certificates.

mod grants;

use clap::{Args, Subcommand};
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::ingress::{
    ExternalAccount, Ingress, IngressCertificate, IngressChange, IngressRenewal, PATH,
};
use shoal_v1::responses::Empty;
use shoal_workload::model::{Duration, Size};

use crate::list::confirm;
use crate::output::{ColumnOf, OutputForm, calendar, table};
use crate::response::{read, to_json};
use crate::review::ReviewFlags;
use crate::services::exposure::warn_of_agent_names;
use grants::Change;
pub use grants::{IssuerCommand, IssuerFlags, WildcardCommand};

/// `shoal ingress`.
#[derive(Clone, Debug, Subcommand)]
pub enum IngressCommand {
    /// Enable the ingress, or change the settings that you name.
    Enable(Box<EnableFlags>),
    /// Stop the ingress. Its settings and certificates stay.
    Disable(ReviewFlags),
    /// Show the settings, and the certificate of each host name.
    Status,
    /// Print the certificate of the private CA.
    Ca,
    /// Replace certificates now, with new keys.
    Renew {
        /// Their host names.
        #[arg(required_unless_present = "new_ca")]
        hostnames: Vec<String>,
        /// Replace the private CA. All clients must install the new one.
        #[arg(long)]
        new_ca: bool,
    },
    /// Manage the ACME servers that ports and wildcards can select.
    #[command(subcommand)]
    Issuer(IssuerCommand),
    /// Grant wildcard names, and obtain their certificates.
    #[command(subcommand)]
    Wildcard(WildcardCommand),
}

/// `shoal ingress enable`.
#[derive(Clone, Debug, Args)]
pub struct EnableFlags {
    /// What to do about its consequences.
    #[command(flatten)]
    review: ReviewFlags,
    /// The HTTP port, or 0 for none. At first 80.
    #[arg(long, value_name = "PORT")]
    http_port: Option<u16>,
    /// The HTTPS port, or 0 for none. At first 443.
    #[arg(long, value_name = "PORT")]
    https_port: Option<u16>,
    /// Select agents, as in 'edge == true'; '' for all.
    #[arg(long, value_name = "COMPARISON")]
    on: Option<Vec<String>>,
    /// `letsencrypt`, a directory's URL, or `off`. Accepts the CA's terms.
    #[arg(long, value_name = "SERVER")]
    acme: Option<String>,
    /// The contact of the ACME account.
    #[arg(long, value_name = "ADDRESS")]
    acme_email: Option<String>,
    /// The CA of a private ACME server.
    #[arg(long, value_name = "FILE", value_parser = content)]
    acme_ca: Option<String>,
    #[command(flatten)]
    binding: BindingFlags,
    /// The largest request body, or `unlimited`. As in nginx, 0 is unlimited.
    #[arg(long, value_name = "SIZE", value_parser = body_limit)]
    max_body: Option<u64>,
    /// How long an instance may take to respond.
    #[arg(long, value_name = "TIME", value_parser = milliseconds)]
    response_timeout: Option<u64>,
    /// Keep the forwarding headers of these clients.
    #[arg(long, value_name = "CIDR", value_delimiter = ',')]
    trusted_proxies: Option<Vec<String>>,
    /// Accept the PROXY protocol from the trusted proxies.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    proxy_protocol: Option<bool>,
    /// Let a trusted proxy that names no client pass allowlists by its own address.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    proxy_as_client: Option<bool>,
    /// Present this host's certificate to clients without SNI; '' for none.
    #[arg(long, value_name = "HOST")]
    default_certificate: Option<String>,
    /// Translate Traefik's labels when a Compose project is applied.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true, default_missing_value = "true")]
    traefik_labels: Option<bool>,
}

/// The flags for external account binding.
#[derive(Clone, Debug, Args)]
struct BindingFlags {
    /// The key id for external account binding; '' for none.
    #[arg(long, value_name = "ID")]
    acme_eab_id: Option<String>,
    /// A file with its HMAC key, in Base64.
    #[arg(long, value_name = "FILE", value_parser = content, requires = "acme_eab_id")]
    acme_eab_key: Option<String>,
}

impl BindingFlags {
    fn into_account(self) -> Option<ExternalAccount> {
        Some(ExternalAccount {
            id: self.acme_eab_id?,
            key: self.acme_eab_key.unwrap_or_default(),
        })
    }
}

fn content(path: &str) -> std::io::Result<String> {
    std::fs::read_to_string(path)
}

/// In bytes. The API takes 0 for no limit.
fn body_limit(text: &str) -> Result<u64, String> {
    match serde_json::from_value(text.into()) {
        Ok(Size(0.0)) => Ok(0),
        Ok(_) | Err(_) => crate::flags::quota(text),
    }
}

fn milliseconds(text: &str) -> Result<u64, serde_json::Error> {
    serde_json::from_value(text.into()).map(|Duration(milliseconds)| milliseconds)
}

impl From<EnableFlags> for IngressChange {
    fn from(flags: EnableFlags) -> IngressChange {
        let list = |all: Vec<String>| all.into_iter().filter(|it| !it.is_empty()).collect();
        IngressChange {
            http_port: flags.http_port,
            https_port: flags.https_port,
            on: flags.on.map(list),
            acme: flags.acme,
            acme_email: flags.acme_email,
            acme_ca: flags.acme_ca,
            max_body_bytes: flags.max_body,
            response_timeout_ms: flags.response_timeout,
            trusted_proxies: flags.trusted_proxies.map(list),
            proxy_protocol: flags.proxy_protocol,
            proxy_as_client: flags.proxy_as_client,
            default_certificate: flags.default_certificate,
            traefik_labels: flags.traefik_labels,
            acme_eab: flags.binding.into_account(),
        }
    }
}

const COLUMNS: [ColumnOf<IngressCertificate>; 5] = [
    ColumnOf::new("HOST", |row| row.hostname.clone()),
    ColumnOf::new("SERVICE", |row| row.service.clone()),
    ColumnOf::new("SOURCE", |row| {
        let selected = row.wildcard.as_ref().or(row.issuer.as_ref());
        selected.unwrap_or(&row.source).clone()
    }),
    ColumnOf::new("STATE", |row| row.state.clone()),
    ColumnOf::new("EXPIRES", |row| calendar(row.expires)),
];

/// Runs `shoal ingress`.
///
/// # Errors
/// The API refuses, or there is no CA to print.
pub fn run(client: &Client, form: OutputForm, command: &IngressCommand) -> Result<(), Failure> {
    let client = &if let IngressCommand::Enable(flags) = command {
        flags.review.accept.confirm(client)
    } else if let IngressCommand::Disable(review) = command {
        review.accept.confirm(client)
    } else {
        client.clone()
    };
    let post =
        |verb: &str, body: Option<_>| client.send("POST", &format!("{PATH}/{verb}"), body.as_ref());
    let grant = |change: Change| -> Result<(), Failure> {
        let document = client.send("POST", &change.path, change.body.as_ref())?;
        confirm(form, &document, &change.text)
    };
    let document = match command.clone() {
        IngressCommand::Issuer(command) => return grant(command.into_change()),
        IngressCommand::Wildcard(command) => return grant(command.into_change()),
        IngressCommand::Enable(flags) => {
            let (review, body) = (flags.review.clone(), to_json(&IngressChange::from(*flags)));
            if review.ends(client, form, &format!("{PATH}/enable"), &body)? {
                return Ok(());
            }
            post("enable", Some(body))?
        }
        IngressCommand::Disable(review) => {
            if review.ends(client, form, &format!("{PATH}/disable"), &Empty {})? {
                return Ok(());
            }
            post("disable", None)?
        }
        IngressCommand::Renew {
            hostnames,
            new_ca: ca,
        } => post("renew", Some(to_json(&IngressRenewal { hostnames, ca })))?,
        IngressCommand::Status | IngressCommand::Ca => client.get(PATH)?,
    };
    let ingress: Ingress = read(&document)?;
    let text = match command {
        IngressCommand::Enable(_)
        | IngressCommand::Disable(_)
        | IngressCommand::Issuer(_)
        | IngressCommand::Wildcard(_) => settings(&ingress),
        IngressCommand::Status => settings(&ingress) + &state(&ingress),
        IngressCommand::Renew { .. } => {
            "renewal requested; `shoal ingress status` shows the result\n".to_owned()
        }
        IngressCommand::Ca => ingress.ca.ok_or_else(|| {
            let hint = "`shoal ingress enable` creates it, in a cluster with TLS or in `shoal dev`";
            Failure::new(Exit::Failed, "the ingress has no private CA", hint)
        })?,
    };
    confirm(form, &document, &text)?;
    if matches!(command, IngressCommand::Enable(_)) && form == OutputForm::Table {
        warn_of_agent_names(client, &ingress.on);
    }
    Ok(())
}

fn settings(ingress: &Ingress) -> String {
    if !ingress.enabled {
        return "the ingress is disabled\n".to_owned();
    }
    let ports = [("HTTP", ingress.http_port), ("HTTPS", ingress.https_port)];
    let ports = ports.iter().filter(|(_, port)| *port != 0);
    let ports: Vec<_> = ports
        .map(|(name, port)| format!("{name} on port {port}"))
        .collect();
    let issuer = match (&ingress.acme, &ingress.ca) {
        (Some(directory), _) => directory,
        (None, Some(_)) => "the private CA; `shoal ingress ca` prints its certificate",
        (None, None) => "none; HTTPS needs a cluster with TLS",
    };
    let list = |all: &[String]| (!all.is_empty()).then(|| all.join(", "));
    let plain = |value: serde_json::Value| value.to_string().replace('"', "");
    let size = |bytes| match bytes {
        0 => "unlimited".to_owned(),
        _ => plain(to_json(&Size(bytes as f64 / f64::from(1 << 20)))),
    };
    let lines = [
        ("the ingress is enabled", list(&ports)),
        ("agents", Some(ingress.agents.to_string())),
        ("selected by", list(&ingress.on)),
        ("issuer", Some(issuer.to_owned())),
        ("largest body", ingress.max_body_bytes.map(size)),
        (
            "response timeout",
            ingress
                .response_timeout_ms
                .map(|it| plain(to_json(&Duration(it)))),
        ),
        ("trusted proxies", list(&ingress.trusted_proxies)),
        (
            "PROXY protocol",
            ingress.proxy_protocol.then(|| "accepted".to_owned()),
        ),
        (
            "a proxy that names no client",
            ingress
                .proxy_as_client
                .then(|| "counts as the client".to_owned()),
        ),
        ("default certificate", ingress.default_certificate.clone()),
        (
            "Traefik's labels",
            ingress.traefik_labels.then(|| "translated".to_owned()),
        ),
    ];
    let lines = lines
        .into_iter()
        .filter_map(|(name, value)| Some(format!("{name}: {}\n", value?)));
    lines.collect()
}

fn state(ingress: &Ingress) -> String {
    let of_agents = ingress
        .failures
        .iter()
        .map(|it| format!("{}: {}\n", it.agent, it.error));
    let of_hosts = ingress.certificates.iter().filter_map(|it| {
        let retry = it
            .retry
            .map(|_| format!("; next attempt at {}", calendar(it.retry)));
        Some(format!(
            "{}: {}{}\n",
            it.hostname,
            it.error.as_ref()?,
            retry.unwrap_or_default()
        ))
    });
    let rows = (!ingress.certificates.is_empty()).then(|| table(&ingress.certificates, &COLUMNS));
    let parts = [
        grants::tables(ingress),
        rows.unwrap_or_default(),
        of_agents.chain(of_hosts).collect(),
    ];
    let parts = parts.iter().filter(|part| !part.is_empty());
    parts.flat_map(|part| ["\n", part]).collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn zero_removes_the_body_limit_but_not_a_quota() {
        for text in ["0", "0MiB", "unlimited"] {
            assert_eq!(body_limit(text), Ok(0), "{text}");
        }
        assert_eq!(body_limit("2KiB"), Ok(2048));
        assert!(body_limit("-1").is_err() && body_limit("none").is_err());
        assert_eq!(crate::flags::quota("0"), Ok(1));
    }
}
