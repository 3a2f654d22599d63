//! Checks that gossip keys exist and are private.

use shoal_config::node::NodeConfig;
use shoal_gossip_shell::keyring::{FILE, file};
use shoal_membership::Policy;

use super::{Finding, note, ok, wrong};
use crate::security;

/// Checks the sources of the node's keys.
pub fn look(config: &NodeConfig, findings: &mut Vec<Finding>) {
    const CHECK: &str = "gossip key";
    let Ok(trust) = security::open(config) else {
        return;
    };
    let secrecy = match security::gossip_keys(config, trust.as_ref()) {
        Ok(found) => found.secrecy,
        Err(failure) => {
            findings.push(wrong(CHECK, failure.error, failure.hint));
            return;
        }
    };
    let mode = shoal_auth::key_text::policy(secrecy.policy());
    findings.push(match (secrecy.policy(), secrecy.keyring()) {
        (Policy::Required, Some(ring)) => {
            let count = ring.keys().len();
            let primary = ring.primary().id();
            ok(CHECK, format!("{count} keys, primary key {primary}"))
        }
        (Policy::Incoming | Policy::Outgoing, _) => note(
            CHECK,
            format!("gossip_encryption is {mode}: unencrypted gossip is still accepted"),
            "move to the next step when every node is on this one",
        ),
        (Policy::Off | Policy::Required, _) => note(
            CHECK,
            "gossip is not encrypted: any host that reaches its port can join",
            "give every node a key, then step gossip_encryption up to `required`",
        ),
    });
    let kept = config.data.join(FILE);
    for path in config.keys.file.iter().chain([&kept]) {
        if file::is_open(path) {
            findings.push(wrong(
                CHECK,
                format!("other users can read {}", path.display()),
                format!("chmod 600 {}", path.display()),
            ));
        }
    }
}
