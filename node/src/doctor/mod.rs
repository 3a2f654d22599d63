//! Checks everything that a node needs, and suggests a remedy for each problem.
//!
//! The checks are read-only and repair nothing. They take no lock and write no named file. They
//! bind only free ports, and release them at once.

mod certificate;
mod cgroups;
mod cluster;
mod data;
mod disk;
mod enrollment;
mod kernel;
mod keys;
mod networks;
mod ports;
mod process;
mod tunnels;
mod upgrade;
mod uplink;

use std::path::{Path, PathBuf};

use shoal_client::target::Target;
use shoal_config::node::NodeConfig;
use shoal_config::problem::Problems;
use shoal_config::settings::flags::NodeFlags;
use shoal_config::settings::layers;
use shoal_config::{check, warnings};
use shoal_host::failure::Failure;

/// The result of a check.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Status {
    /// The check passed.
    Ok,
    /// Informational: no action is needed.
    Note,
    /// The operator must act.
    Wrong,
}

impl Status {
    /// The name of the status in the output.
    pub fn as_str(self) -> &'static str {
        match self {
            Status::Ok => "ok",
            Status::Note => "note",
            Status::Wrong => "wrong",
        }
    }
}

/// The outcome of one check.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Finding {
    /// The name of the check. A second word distinguishes checks of the same kind.
    pub check: String,
    /// Whether the check passed.
    pub status: Status,
    /// What the check found.
    pub found: String,
    /// The suggested fix. It is empty if no action is needed.
    pub remedy: String,
}

fn ok(check: impl Into<String>, found: impl Into<String>) -> Finding {
    Finding {
        check: check.into(),
        status: Status::Ok,
        found: found.into(),
        remedy: String::new(),
    }
}

fn note(check: impl Into<String>, found: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding {
        check: check.into(),
        status: Status::Note,
        found: found.into(),
        remedy: remedy.into(),
    }
}

fn wrong(check: impl Into<String>, found: impl Into<String>, remedy: impl Into<String>) -> Finding {
    Finding {
        check: check.into(),
        status: Status::Wrong,
        found: found.into(),
        remedy: remedy.into(),
    }
}

/// Runs all checks. `target` selects the masters to query if the node is not running.
///
/// # Errors
/// An address, the context or the token is invalid.
pub fn examine(flags: &NodeFlags, target: &Target) -> Result<Vec<Finding>, Failure> {
    let mut findings = Vec::new();
    let node = configuration(flags, &mut findings);
    findings.extend(enrollment::look(node.as_ref().map(|it| &it.1)));
    let running = match &node {
        Some((_, config, _)) => data::look(&config.data, &mut findings),
        None => None,
    };
    if let Some((listeners, config, file)) = &node {
        if config.roles.agent {
            findings.extend(data::sandbox_access(&config.data));
            findings.extend(running.and_then(cgroups::scope));
        }
        disk::look(&config.data, &mut findings);
        ports::look(config, listeners, running, &mut findings);
        findings.extend(certificate::look(config));
        keys::look(config, &mut findings);
        networks::look(config, &mut findings);
        tunnels::look(config, &mut findings);
        findings.extend(config.site.is_some().then(|| uplink::look(config)));
        let target = own_cluster(target, config, file.as_deref());
        cluster::look(config, running, &target, &mut findings)?;
    }
    process::look(running, &mut findings);
    cgroups::look(running, &mut findings);
    kernel::look(&mut findings);
    Ok(findings)
}

/// For a TLS node, completes the global flags with its own context and CA.
fn own_cluster(target: &Target, config: &NodeConfig, file: Option<&Path>) -> Target {
    if !config.tls {
        return target.clone();
    }
    let mut target = file.map_or_else(|| target.clone(), |file| target.beside(file));
    let ca = config.data.join(shoal_pki::store::DIRECTORY).join("ca.crt");
    target.ca_file = target.ca_file.or(ca.exists().then_some(ca));
    target
}

/// A configuration key and its listen address.
type Listener = (&'static str, std::net::SocketAddr);

fn configuration(
    flags: &NodeFlags,
    findings: &mut Vec<Finding>,
) -> Option<(Vec<Listener>, NodeConfig, Option<PathBuf>)> {
    let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
    for (name, near) in layers::misspelt(variables) {
        findings.push(wrong(
            "configuration",
            format!("unknown environment variable {name}"),
            format!("did you mean {near}?"),
        ));
    }
    match shoal_config::load(flags) {
        Ok(loaded) => {
            let listeners = check::listeners(&loaded.settings);
            let loopback = warnings::advertised_loopback(&loaded).into_iter();
            for warning in loopback.chain(warnings::join_file(&loaded)) {
                findings.push(note("addresses", warning.error, warning.hint));
            }
            let root = warnings::root_by_default(&loaded, rustix::process::getuid().is_root());
            findings.extend(root.map(|it| note("task user", it.error, it.hint)));
            let file = match &loaded.layers.file {
                Some(file) => file.display().to_string(),
                None => "no file".to_owned(),
            };
            match NodeConfig::of(loaded.settings) {
                Ok(config) => {
                    let what = format!("valid ({file}): {}, {}", config.name, config.roles);
                    findings.push(ok("configuration", what));
                    Some((listeners, config, loaded.layers.file))
                }
                Err(failure) => {
                    findings.push(wrong("configuration", failure.error, failure.hint));
                    None
                }
            }
        }
        Err(Problems(problems)) => {
            for problem in problems {
                let place = format!("{}: {}", problem.origin, problem.error);
                findings.push(wrong("configuration", place, problem.hint));
            }
            findings.push(note(
                "configuration",
                "data, disk, ports and cluster were not checked",
                "fix the configuration first",
            ));
            None
        }
    }
}

/// Joins the first few items of a list, and appends the number of omitted ones.
fn some<T: AsRef<str>>(list: &[T]) -> String {
    const SHOWN: usize = 8;
    let shown: Vec<&str> = list.iter().take(SHOWN).map(AsRef::as_ref).collect();
    match list.len().checked_sub(SHOWN) {
        Some(more) if more > 0 => format!("{} and {more} more", shown.join(", ")),
        Some(_) | None => shown.join(", "),
    }
}
