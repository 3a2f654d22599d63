//! Creates a cluster on another machine, and stores its admin context and its recovery key here.

use std::path::{Path, PathBuf};

use serde::Serialize;
use shoal_api::HostPort;
use shoal_client::context::{Context, invalid};
use shoal_client::contexts::{Contexts, Located};
use shoal_client::target::master_client;
use shoal_host::address::parse_host_port;
use shoal_host::failure::{Exit, Failure};
use shoal_pki::token::{hex, sha256};

use super::flags::{NodeSettings, SshFlags};
use super::host::{Host, SetUpNode};
use super::release::Release;
use crate::limits::SSH_API;
use crate::list::confirm;
use crate::output::{OutputForm, escaped};
use crate::response::to_json;

/// What `-o json` prints.
#[derive(Serialize)]
struct Initialized<'a> {
    #[serde(flatten)]
    node: &'a SetUpNode,
    context: &'a str,
    recovery_key: Option<&'a Path>,
}

/// `shoal cluster init --ssh`. The new context becomes the default. Its name is `label`, or else the node's name.
///
/// # Errors
/// A step failed, and the same command continues there.
pub fn init(
    form: OutputForm,
    flags: &SshFlags,
    settings: &NodeSettings,
    label: Option<&str>,
) -> Result<(), Failure> {
    let [destination] = &flags.ssh[..] else {
        let hint = "add the other machines with `shoal cluster join --ssh`";
        return Err(Failure::new(
            Exit::Usage,
            "a cluster starts on one machine",
            hint,
        ));
    };
    let contexts = Contexts::of_user();
    contexts.prepare(label.unwrap_or("default"))?;
    let release = flags.release.as_deref().map(Release::open).transpose()?;
    let host = Host::connect(destination)?;
    release.map(|it| it.install(&host)).transpose()?;
    let node = host.set_up("init", settings, None)?;
    let located = contexts.prepare(label.unwrap_or(&node.name))?;
    let key = node
        .recovery_key
        .as_deref()
        .map(|it| store_key(&host.read(it)?, &located));
    let key = key.transpose()?;
    let context = Context::parse(&host.read(&node.context)?);
    let mut context = context.map_err(|why| invalid(&node.context, &why))?;
    if located.path.exists() && Context::load(&located.path)?.ca != context.ca {
        let why = format!(
            "the cluster runs, but the context {} belongs to another one",
            located.label
        );
        return Err(host.failure(&why, "run the command again with --context NAME"));
    }
    let reachable = reach(&host, &mut context);
    context.save(&located.path)?;
    contexts.choose(Some(&located))?;
    let report = Initialized {
        node: &node,
        context: &located.label,
        recovery_key: key.as_deref(),
    };
    confirm(form, &to_json(&report), &escaped(&report.text()))?;
    reachable
}

/// The name depends on the key, so that it never replaces the key of another cluster.
fn store_key(key: &str, context: &Located) -> Result<PathBuf, Failure> {
    let name = format!(
        "{}-{}.recovery.key",
        context.label,
        hex(&sha256(key.as_bytes())[..4])
    );
    let path = context.path.with_file_name(name);
    shoal_durable::atomic_write_private(&path, key.as_bytes()).map_err(|error| {
        Failure::new(
            Exit::Failed,
            format!("cannot write {}: {error}", path.display()),
            "",
        )
    })?;
    Ok(path)
}

/// Checks that the master answers. Behind NAT, as in most clouds, it adds the address that `ssh` uses.
fn reach(host: &Host, context: &mut Context) -> Result<(), Failure> {
    let (ca, token) = (
        context.ca.clone().unwrap_or_default(),
        context.token.clone().unwrap_or_default(),
    );
    let ask = |address: &str| {
        let client = master_client(address, &ca, &token, "the admin context")?;
        client.each(SSH_API)[0].get_raw("/health").map(drop)
    };
    let own = context.addresses[0]
        .trim_start_matches("https://")
        .to_owned();
    let Err(failure) = ask(&own) else {
        return Ok(());
    };
    let both = host.address().zip(parse_host_port(&own).ok());
    let outer = both.map(|(name, own)| HostPort::new(&name, own.port).to_string());
    if let Some(outer) = outer.filter(|it| *it != own && ask(it).is_ok()) {
        context.addresses.insert(0, format!("https://{outer}"));
        return Ok(());
    }
    let why = format!(
        "the cluster runs, but this machine cannot reach its API: {}",
        failure.error
    );
    let hint = format!("allow connections to {own} in the firewall, and run the command again");
    Err(Failure::new(Exit::NoMaster, why, hint))
}

impl Initialized<'_> {
    fn text(&self) -> String {
        let node = format!("{} ({})", self.node.name, self.node.roles.join(","));
        let mut text = match self.node.changed {
            true => format!("Initialized the cluster on node {node}.\n"),
            false => format!("Node {node} is already set up.\n"),
        };
        text += &format!("  context        {}, now the default\n", self.context);
        if let Some((here, there)) = self.recovery_key.zip(self.node.recovery_key.as_ref()) {
            text += &format!(
                "  recovery key   {}\n\nKeep the recovery key safe, for example in a password manager. A backup cannot be \
                 restored without it.\nThen delete {there} on {}.\n",
                here.display(),
                self.node.name
            );
        }
        text + "\nTo add machines, run:\n  shoal cluster join --ssh HOST,HOST --release DIR\n"
    }
}
