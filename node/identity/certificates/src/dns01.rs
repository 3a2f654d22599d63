//! Publishes the TXT record of a DNS-01 challenge (RFC 8555, section 8.4), through a name server or the node's hook.

use std::path::PathBuf;
use std::process::Stdio;
use std::time::Duration;

use shoal_pki::ClusterKey;
use shoal_proxy::exposure::is_hostname;
use shoal_proxy::setup::grants::Dns01;
use tokio::process::Command;
use tokio::time::timeout;

use crate::cname;
use crate::limits::DNS_UPDATE;
use crate::rfc2136::{Action, TsigKey, Update};

/// Changes the zone of one issuer.
#[derive(Debug)]
pub(crate) struct Solver {
    pub dns: Dns01,
    pub key: ClusterKey,
    /// The `dns_hook` of this node.
    pub hook: Option<PathBuf>,
}

impl Solver {
    pub fn propagation(&self) -> Duration {
        Duration::from_millis(self.dns.wait_ms)
    }

    pub async fn change(&self, action: Action, host: &str, value: &str) -> Result<(), String> {
        let name = format!("_acme-challenge.{}.", host.trim_start_matches("*."));
        let change = async {
            let (zone, name) = (&self.dns.zone, &self.record_name(&name).await?);
            self.apply(&Update {
                action,
                zone,
                name,
                value,
            })
            .await
        };
        let result = timeout(DNS_UPDATE, change).await;
        result
            .unwrap_or_else(|_| Err(format!("timed out after {} s", DNS_UPDATE.as_secs())))
            .map_err(|why| format!("cannot update the TXT record {name}: {why}"))
    }

    async fn record_name(&self, name: &str) -> Result<String, String> {
        if !self.dns.follows_cname {
            return Ok(name.to_owned());
        }
        let target = cname::target(name, self.dns.resolver.as_deref()).await?;
        // The target becomes an argument of the `dns_hook`, so it must be a plain DNS name.
        let is_plain = is_hostname(&target.trim_end_matches('.').replace('_', "a"));
        match is_plain && self.dns.has(target.trim_end_matches('.')) {
            true => Ok(target),
            false => Err(format!(
                "it needs a CNAME to a name in the zone {}",
                self.dns.zone
            )),
        }
    }

    async fn apply(&self, update: &Update<'_>) -> Result<(), String> {
        if let Some(server) = &self.dns.server {
            let key = TsigKey::decrypt(&self.dns.tsig_key, &self.key);
            let key = key.ok_or("this master's cluster key does not decrypt the TSIG key")?;
            return update.send(server, &key).await;
        }
        let hook = self
            .hook
            .as_ref()
            .ok_or("`dns_hook` is not set on the leader; set it on every master")?;
        let verb = match update.action {
            Action::Add => "present",
            Action::Delete => "cleanup",
        };
        // The hook's output may quote a provider's credentials, so the error omits it: errors are
        // stored in the ledger.
        let mut command = Command::new(hook);
        command
            .args([verb, update.name, update.value])
            .env("ACME_ZONE", update.zone);
        command
            .stdin(Stdio::null())
            .stdout(Stdio::null())
            .kill_on_drop(true);
        match command.status().await {
            Ok(status) if status.success() => Ok(()),
            Ok(status) => Err(format!(
                "`dns_hook` failed ({status}); see the log of the leader"
            )),
            Err(error) => Err(format!("cannot run `dns_hook`: {error}")),
        }
    }
}
