//! The configuration of a node: flags, environment variables and a file, validated and completed.
//!
//! [`settings`] is the table of all keys, and [`settings::layers`] merges the sources. [`check`]
//! rejects contradictory settings. `shoal_node::reload` repeats these steps while the node runs.
//!
//! # Modules
//!
//! - `settings`, `key`, `reference`: the table of keys; a key's definition; the generated reference
//!   page.
//! - `node`: the complete configuration, with detected defaults.
//! - `check`, `warnings`, `problem`: contradictions; likely mistakes; errors with their locations.
//!
//! Each other module parses one key or group of keys, such as `bind`, `resources` or `isolation`.

// `eprintln!` panics when standard error is closed.
#![warn(clippy::print_stderr)]

pub mod api_addresses;
pub mod attributes;
pub mod backup_count;
pub mod backups;
pub mod bind;
pub mod check;
pub mod dev_user;
pub mod docker;
pub mod event_handlers;
mod forwarding;
#[cfg(feature = "fuzzing")]
pub mod fuzzing;
pub mod given_tags;
pub mod gossip;
pub mod gpus;
pub mod host_control;
pub mod http_hosts;
pub mod https;
pub mod images;
pub mod isolation;
pub mod key;
pub mod kv;
mod kv_values;
pub mod limits;
pub mod network;
pub mod node;
pub mod problem;
pub mod proxy;
mod raft_profile;
pub mod reference;
pub mod resource_names;
pub mod resources;
pub mod serf;
pub mod settings;
pub mod shell_line;
mod site;
pub mod site_name;
pub mod storage;
pub mod upgrade_keys;
pub mod warnings;
pub mod zone;

use std::net::IpAddr;
use std::path::Path;

use shoal_gossip_shell::keyring;
use shoal_host::failure::Failure;

use crate::settings::flags::NodeFlags;
use crate::settings::layers::Layers;
use node::{read_acls, read_channels, read_credentials, read_limits};
use problem::{Problem, Problems};
use settings::Settings;

/// The settings, and the source of each.
#[derive(Clone, Debug)]
pub struct Loaded {
    /// The effective settings.
    pub settings: Settings,
    /// Their sources.
    pub layers: Layers,
    /// The address that `bind` resolves to, if a listener uses or advertises it.
    pub address: Option<IpAddr>,
}

impl Loaded {
    /// Why the node must wait for its address, if it must.
    pub fn absent_address(&self) -> Option<Problem> {
        let (bind, address) = self.settings.bind.as_ref().zip(self.address)?;
        let is_absent = address == bind::PLACEHOLDER
            || bind.matches().is_ok_and(|it| !it.all.contains(&address));
        is_absent.then(|| bind::problem(&self.layers, bind.absence()))
    }

    /// Replaces the placeholder of an absent address in a message with the value of `bind`.
    fn name_address(&self, message: &str) -> String {
        let bind = self.settings.bind.as_ref().map(ToString::to_string);
        message.replace(&bind::PLACEHOLDER.to_string(), &bind.unwrap_or_default())
    }
}

/// Loads the configuration from these flags, this process's environment and the configuration file.
///
/// # Errors
/// All problems in the configuration.
pub fn load(flags: &NodeFlags) -> Result<Loaded, Problems> {
    checked(Layers::gather(flags, |name| std::env::var_os(name)))
}

/// Loads a file alone, ignoring flags and the environment.
///
/// # Errors
/// All problems in the file.
pub fn load_file(file: &Path) -> Result<Loaded, Problems> {
    checked(Layers::of_file(file))
}

/// The problems in the files that the settings refer to. A node would reject them at startup.
pub fn files(loaded: &Loaded) -> Vec<Problem> {
    let settings = &loaded.settings;
    let limits = settings.rate_limits.clone().map(read_limits);
    let acls = settings.acls.as_ref().map(read_acls);
    let keys = settings.gossip_key_file.as_ref();
    let keys = keys.map(|file| keyring::file::read_given(&file.0));
    let read = [
        ("rate_limits", limits.transpose().map(drop)),
        ("credentials", read_credentials(settings).map(drop)),
        ("acls", acls.transpose().map(drop)),
        (
            forwarding::key(settings),
            forwarding::read(settings).map(drop),
        ),
        ("notify", read_channels(settings.notify.clone()).map(drop)),
        ("gossip_key_file", keys.transpose().map(drop)),
    ];
    let problem = |(key, read): (&'static str, Result<(), Failure>)| {
        let failure = read.err()?;
        Some(Problem {
            origin: loaded.layers.origin(key),
            key: Some(key),
            error: failure.error,
            hint: failure.hint,
        })
    };
    read.into_iter().filter_map(problem).collect()
}

/// Validates the layers, and resolves `bind`.
///
/// # Errors
/// All problems, including an interface without an address.
pub fn checked(layers: Layers) -> Result<Loaded, Problems> {
    let loaded = provisional(layers)?;
    if loaded.address == Some(bind::PLACEHOLDER) {
        return Err(Problems(Vec::from_iter(loaded.absent_address())));
    }
    Ok(loaded)
}

/// Like [`checked`], but accepts an interface without an address. The listeners are not usable if
/// [`Loaded::absent_address`] reports a problem.
///
/// # Errors
/// Everything that waiting cannot fix.
pub fn provisional(mut layers: Layers) -> Result<Loaded, Problems> {
    let given = Settings::of(&layers).map_err(Problems)?;
    let address = bind::apply(&given, &mut layers);
    let address = address.map_err(|failure| Problems(vec![bind::problem(&layers, failure)]))?;
    let settings = Settings::of(&layers).map_err(Problems)?;
    let mut found = check::contradictions(&settings, &layers);
    let loaded = Loaded {
        settings,
        layers,
        address,
    };
    for problem in &mut found {
        problem.error = loaded.name_address(&problem.error);
    }
    match found.is_empty() {
        true => Ok(loaded),
        false => Err(Problems(found)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use node::NodeConfig;
    use shoal_api::agent::HostPort;
    use shoal_host::failure::Exit;

    fn config(arguments: &[&str]) -> Result<NodeConfig, Failure> {
        let all = [&["--name", "n", "--config="][..], arguments].concat();
        NodeConfig::of(load(&NodeFlags::of(&all))?.settings)
    }

    #[test]
    fn an_open_listener_needs_a_word() {
        let failure = config(&["--peer", "0.0.0.0:7947"]).unwrap_err();
        assert_eq!(failure.exit, Exit::Usage);
        let text = failure.to_string();
        assert!(
            text.contains("--peer: ") && text.contains("add --insecure"),
            "{text}"
        );
        assert!(text.contains("advertise_peer"), "both are told: {text}");
        let failure = config(&["--peer", "0.0.0.0:7947", "--insecure"]).unwrap_err();
        assert!(failure.hint.contains("advertise_peer"), "{failure}");
        let open = [
            "--peer",
            "0.0.0.0:7947",
            "--insecure",
            "--advertise-peer",
            "a:7947",
        ];
        assert_eq!(
            config(&open).unwrap().peer.advertise,
            HostPort::new("a", 7947)
        );
        assert!(config(&["--peer", "[::1]:7947"]).is_ok());
        assert!(
            config(&["--agent-http", "0.0.0.0:5051"]).is_ok(),
            "no agent listens there"
        );
    }

    #[test]
    fn two_listeners_do_not_share_a_port() {
        let failure = config(&["--http", "127.0.0.1:7947"]).unwrap_err();
        assert!(failure.error.contains("so is peer"), "{failure}");
        assert!(config(&["--http", "127.0.0.2:7947"]).is_ok());
        assert!(config(&["--http", "127.0.0.1:0", "--peer", "127.0.0.1:0"]).is_ok());
    }

    #[test]
    fn an_agent_with_partial_resources_detects_the_rest_but_no_host_ports() {
        let agent = config(&["--roles=agent", "--resources=cpus:2;mem:64"]).unwrap();
        let names = Vec::from_iter(agent.resources.iter().map(|it| &*it.name));
        assert_eq!(names, ["cpus", "disk", "mem", "ports"]);
        assert_eq!(agent.resources.scalar("mem").to_string(), "64");
    }

    #[test]
    fn only_masters_bootstrap() {
        let failure = config(&["--bootstrap-expect", "3"]).unwrap_err();
        assert!(
            failure.error.starts_with("--bootstrap-expect: "),
            "{failure}"
        );
        assert!(config(&["--bootstrap-expect", "3", "--roles", "agent,master"]).is_ok());
    }
}
