//! The flags of a set-up over SSH, and those that it passes on.

use std::path::PathBuf;

use clap::parser::ValueSource;
use clap::{ArgMatches, Args};
use shoal_host::failure::{Exit, Failure};

/// The ids of the flags that the remote command receives.
const FORWARDED: &str =
    "bind name roles upgrade_key http_port agent_http_port gossip_port peer_port timeout masters";

/// The machines, and the files to install on them.
#[derive(Clone, Debug, Default, Args)]
#[expect(
    rustdoc::broken_intra_doc_links,
    reason = "the comments are help texts"
)]
pub struct SshFlags {
    /// Set up this machine instead, with your ssh and its sudo: [USER@]HOST or ssh://HOST:PORT. `join` takes several, separated by commas
    #[arg(long, value_name = "DESTINATION", value_delimiter = ',', value_parser = destination, conflicts_with_all = ["dir", "config", "foreground"])]
    pub ssh: Vec<String>,
    /// With --ssh, first install Shoal from this release directory, unless the machine is already a node
    #[arg(long, value_name = "DIR", requires = "ssh")]
    pub release: Option<PathBuf>,
}

/// The part of a join token that is not a flag of the node.
#[derive(Clone, Debug, Default, Args)]
pub struct SiteFlag {
    /// With --ssh, the remote site of the machines
    #[arg(long, requires = "ssh")]
    pub site: Option<String>,
}

fn destination(text: &str) -> Result<String, String> {
    let is_plain = |c: char| !c.is_whitespace() && !c.is_control();
    match !text.is_empty() && !text.starts_with('-') && text.chars().all(is_plain) {
        true => Ok(text.to_owned()),
        false => Err("expected [USER@]HOST or ssh://[USER@]HOST:PORT".to_owned()),
    }
}

/// The flags that describe the new nodes, as they were typed. The remote command validates them.
#[derive(Clone, Default)]
pub struct NodeSettings {
    values: Vec<(&'static str, String)>,
    /// Its URL can contain a password.
    pub(super) uplink_proxy: Option<String>,
}

impl std::fmt::Debug for NodeSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        self.values.fmt(f)
    }
}

impl NodeSettings {
    /// Those of the innermost subcommand.
    pub fn of(mut matches: &ArgMatches) -> NodeSettings {
        while let Some((_, inner)) = matches.subcommand() {
            matches = inner;
        }
        let given = |id: &'static str| {
            let values = matches.try_get_raw(id).ok().flatten();
            let values =
                values.filter(|_| matches.value_source(id) != Some(ValueSource::DefaultValue));
            (values.into_iter().flatten()).map(move |it| (id, it.to_string_lossy().into_owned()))
        };
        NodeSettings {
            values: FORWARDED.split(' ').flat_map(given).collect(),
            uplink_proxy: given("uplink_proxy").next().map(|it| it.1),
        }
    }

    pub(super) fn values(&self, wanted: &str) -> Vec<String> {
        let own = self.values.iter().filter(|(id, _)| *id == wanted);
        own.map(|(_, value)| value.clone()).collect()
    }

    pub(super) fn arguments(&self) -> impl Iterator<Item = String> {
        (self.values.iter()).map(|(id, value)| format!("--{}={value}", id.replace('_', "-")))
    }

    /// Refuses a name or an address, which only one machine can have.
    pub(super) fn check_shared(&self) -> Result<(), Failure> {
        let has_address =
            (self.values("bind").iter()).any(|it| it.parse::<std::net::IpAddr>().is_ok());
        if has_address || !self.values("name").is_empty() {
            let why = "several machines cannot share --name, or an address in --bind";
            let hint = "join each machine with a command of its own, or give --bind an interface";
            return Err(Failure::new(Exit::Usage, why, hint));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_destination_cannot_become_an_option_of_ssh() {
        for text in ["-oProxyCommand=id", "", "a b", "a\nb"] {
            assert!(destination(text).is_err(), "{text}");
        }
        assert!(destination("ssh://ann@[fd00::1]:2222").is_ok());
    }
}
