//! Reloads the configuration of a running node on SIGHUP.
//!
//! This module decides which keys may change, and logs the result. A reload is atomic: if any value
//! is invalid, the node keeps its current settings.

use std::sync::Arc;

use metrics::{Counter, Gauge};
use shoal_api::agent::HostPort;
use shoal_config::given_tags::GivenTags;
use shoal_config::key::Reload;
use shoal_config::problem::Problems;
use shoal_config::settings::flags::NodeFlags;
use shoal_config::settings::{KEYS, Settings};
use shoal_config::{https, load};
use shoal_gossip_shell::gossip::Gossip;
use shoal_gossip_shell::handlers::{HandlerSpec, Handlers};
use shoal_gossip_shell::keyring::{Given, Keys};
use shoal_host::failure::{Exit, Failure};
use shoal_host::telemetry::log::Log;
use shoal_host::telemetry::metrics::{catalogue, counter, gauge};
use shoal_http::server::CertificateCell;
use tokio::signal::unix::Signal;

/// The settings of a running node, and the flags from which they are reloaded.
#[derive(Debug)]
pub struct Reloader {
    flags: NodeFlags,
    /// The effective settings: those from startup, with the reloadable keys updated.
    current: Settings,
    log: Log,
    https: CertificateCell,
    applied: Counter,
    refused: Counter,
    waiting: Gauge,
}

/// The changes that a reload would make.
#[derive(Debug, Default, PartialEq, Eq)]
struct Change {
    /// The new seed addresses.
    join: Vec<HostPort>,
    /// The event handlers, if they changed.
    handlers: Option<Vec<HandlerSpec>>,
    /// The tags, if they changed.
    tags: Option<GivenTags>,
    /// Whether the log filter changed.
    log: bool,
    /// The changed keys that take effect only after a restart.
    waiting: Vec<&'static str>,
}

impl Reloader {
    /// Creates a reloader for a node that started with these flags and settings.
    pub fn new(flags: NodeFlags, current: Settings, log: Log, https: CertificateCell) -> Reloader {
        Reloader {
            flags,
            current,
            log,
            https,
            applied: counter(&catalogue::CONFIG_RELOADS, &["applied"]),
            refused: counter(&catalogue::CONFIG_RELOADS, &["refused"]),
            waiting: gauge(&catalogue::CONFIG_WAITING, &[]),
        }
    }

    /// Reloads on every signal, until the gossip stops.
    pub async fn serve(
        mut self,
        mut hang_up: Signal,
        gossip: Gossip,
        handlers: Handlers,
        keys: Arc<Keys>,
    ) {
        while hang_up.recv().await.is_some() {
            // The file may be on a slow disk or be a pipe, so reading it must not block other
            // tasks.
            let flags = self.flags.clone();
            let loading = tokio::task::spawn_blocking(move || load(&flags));
            match loading.await.expect("reading a file does not panic") {
                Ok(loaded) => {
                    if let Err(failure) = self.admit(&loaded.settings, &gossip, &keys).await {
                        self.refuse_one(&failure);
                        continue;
                    }
                    let change = self.take(loaded.settings);
                    let joined = change.join.len();
                    if joined > 0 && gossip.join(change.join).await.is_err() {
                        return;
                    }
                    if let Some(tags) = change.tags
                        && gossip.configure_tags(tags.get().clone()).await.is_err()
                    {
                        return;
                    }
                    if let Some(specs) = change.handlers {
                        handlers.set(specs);
                    }
                    self.applied.increment(1);
                    self.waiting.set(change.waiting.len() as f64);
                    tracing::info!(
                        joined,
                        log_level = %self.current.log_level,
                        "configuration reloaded"
                    );
                    if !change.waiting.is_empty() {
                        let keys = change.waiting.join(", ");
                        tracing::warn!(keys, "these keys keep their old values until a restart");
                    }
                }
                Err(problems) => self.refuse(&problems),
            }
        }
    }

    /// Performs the steps that can still fail. The tags must fit alongside the node's own. Keys and
    /// the certificate are read from files and applied at once. The files are read even if their
    /// paths are unchanged, because their contents may differ.
    async fn admit(
        &self,
        new: &Settings,
        gossip: &Gossip,
        keys: &Arc<Keys>,
    ) -> Result<(), Failure> {
        let change = difference(&self.current, new);
        if let Some(tags) = change.tags {
            let fit = gossip.check_tags(tags.get().clone());
            fit.map_err(|error| Failure::new(Exit::Usage, format!("invalid tags: {error}"), ""))?;
        }
        let settings = new.clone();
        let reading = tokio::task::spawn_blocking(move || https::read_certificate(&settings));
        let certificate = reading.await.expect("reading a file does not panic")?;
        reload_keys(keys, new.keys()).await?;
        self.https.set(certificate);
        Ok(())
    }

    fn refuse(&self, Problems(problems): &Problems) {
        self.refused.increment(1);
        for problem in problems {
            tracing::error!(
                place = %problem.origin,
                hint = problem.hint,
                "the configuration was not reloaded: {}",
                problem.error
            );
        }
    }

    fn refuse_one(&self, failure: &Failure) {
        self.refused.increment(1);
        tracing::error!(
            hint = failure.hint,
            "the configuration was not reloaded: {}",
            failure.error
        );
    }

    /// Applies the reloadable keys, and returns the changes.
    fn take(&mut self, new: Settings) -> Change {
        let change = difference(&self.current, &new);
        if change.log {
            self.log.set_filter(&new.log_level);
        }
        self.current.log_level = new.log_level;
        self.current.join = new.join;
        self.current.event_handlers = new.event_handlers;
        self.current.tags = new.tags;
        self.current.https_certificate = new.https_certificate;
        self.current.https_key = new.https_key;
        self.current.gossip_encryption = new.gossip_encryption;
        self.current.gossip_key = new.gossip_key;
        self.current.gossip_key_file = new.gossip_key_file;
        change
    }
}

async fn reload_keys(keys: &Arc<Keys>, given: Given) -> Result<(), Failure> {
    let keys = Arc::clone(keys);
    let reloading = tokio::task::spawn_blocking(move || keys.reload(&given));
    reloading.await.expect("reading a file does not panic")
}

fn difference(old: &Settings, new: &Settings) -> Change {
    let texts = old.texts().into_iter().zip(new.texts());
    let changed = KEYS.iter().zip(texts).filter(|(_, (old, new))| old != new);
    let waiting = changed.filter(|(key, _)| key.reload == Reload::Restart);
    let fresh = new.join.iter().filter(|seed| !old.join.contains(seed));
    Change {
        join: fresh.cloned().collect(),
        handlers: (old.event_handlers != new.event_handlers).then(|| new.event_handlers.clone()),
        tags: (old.tags != new.tags).then(|| new.tags.clone()),
        log: old.log_level != new.log_level,
        waiting: waiting.map(|(key, _)| key.name).collect(),
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use shoal_config::key::Setting;
    use shoal_host::telemetry::log::LogFilter;

    #[test]
    fn only_what_may_change_changes() {
        let old = Settings {
            join: vec![HostPort::new("a", 1), HostPort::new("b", 2)],
            ..Settings::default()
        };
        assert_eq!(difference(&old, &old.clone()), Change::default());
        let tags = GivenTags::read(&["a=b".to_owned()]).unwrap();
        let new = Settings {
            tags: tags.clone(),
            join: vec![HostPort::new("b", 2), HostPort::new("c", 3)],
            log_level: LogFilter::parse("debug").unwrap(),
            http: Setting::read(&["127.0.0.1:6050".to_owned()]).unwrap(),
            insecure: true,
            event_handlers: vec![HandlerSpec::parse("a.sh").unwrap()],
            ..Settings::default()
        };
        let expected = Change {
            join: vec![HostPort::new("c", 3)],
            handlers: Some(vec![HandlerSpec::parse("a.sh").unwrap()]),
            log: true,
            tags: Some(tags),
            waiting: vec!["http", "insecure"],
        };
        assert_eq!(difference(&old, &new), expected);
    }

    #[test]
    fn every_live_key_is_taken() {
        let live = KEYS.iter().filter(|key| key.reload == Reload::Live);
        let names: Vec<&str> = live.map(|key| key.name).collect();
        assert_eq!(
            names,
            [
                "join",
                "gossip_encryption",
                "gossip_key",
                "gossip_key_file",
                "https_certificate",
                "https_key",
                "tags",
                "event_handlers",
                "log_level"
            ],
            "`take` must know each of them"
        );
    }
}
