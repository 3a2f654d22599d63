//! The records of an upgrade, and the messages between a node and a master.

use std::cmp::Ordering;

use shoal_api::{NodeId, Timestamp};
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_master::{State, site_settings};

/// One build of Shoal.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Binary {
    /// Its SHA-256, in hexadecimal.
    #[prost(string, tag = "1")]
    pub digest: String,
    /// Its package version.
    #[prost(string, tag = "2")]
    pub version: String,
    /// Its CPU architecture, such as `x86_64`.
    #[prost(string, tag = "3")]
    pub architecture: String,
    /// The contents of its `.minisig` file. Empty in a report.
    #[prost(string, tag = "4")]
    pub signature: String,
}

/// The part of an upgrade that nodes receive.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Release {
    /// Random and not zero. Each `shoal upgrade apply` draws a new one.
    #[prost(uint64, tag = "1")]
    pub id: u64,
    /// One for each architecture, all of one version.
    #[prost(message, repeated, tag = "2")]
    pub binaries: Vec<Binary>,
    /// Whether it also replaces newer versions.
    #[prost(bool, tag = "3")]
    pub allows_downgrade: bool,
    /// How long a trial must stay healthy.
    #[prost(uint32, tag = "4")]
    pub healthy_for_seconds: u32,
    /// The longest duration of a trial.
    #[prost(uint32, tag = "5")]
    pub timeout_seconds: u32,
}

impl Release {
    /// The binary that replaces `running`.
    ///
    /// # Errors
    /// Why the release does not apply to that node.
    pub fn binary_for(&self, running: &Binary) -> Result<&Binary, String> {
        let found = self
            .binaries
            .iter()
            .find(|it| it.architecture == running.architecture);
        let binary = found
            .ok_or_else(|| format!("the upgrade has no binary for {}", running.architecture))?;
        if !self.allows_downgrade && compare_versions(&binary.version, &running.version).is_lt() {
            return Err(format!("it runs the newer version {}", running.version));
        }
        Ok(binary)
    }
}

/// The latest upgrade. It stays after it is complete, so that absent and new nodes catch up.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Upgrade {
    /// What to install.
    #[prost(message, required, tag = "1")]
    pub release: Release,
    /// The incarnation of the ledger in which it was requested.
    #[prost(uint64, tag = "2")]
    pub incarnation: u64,
    /// The groups that go first. If empty, any one group does.
    #[prost(string, repeated, tag = "3")]
    pub canaries: Vec<String>,
    /// The most groups in a wave.
    #[prost(uint32, tag = "4")]
    pub wave_size: u32,
    /// Whether nodes with a master are left out.
    #[prost(bool, tag = "5")]
    pub skips_masters: bool,
    /// Whether the masters are done, so that agents may download.
    #[prost(bool, tag = "6")]
    pub has_passed_masters: bool,
    /// The groups of the current wave.
    #[prost(string, repeated, tag = "7")]
    pub wave: Vec<String>,
    /// The failure that stopped it.
    #[prost(string, optional, tag = "8")]
    pub halted: Option<String>,
    /// Why it was cancelled.
    #[prost(string, optional, tag = "9")]
    pub cancelled: Option<String>,
}

impl Record for Upgrade {
    const KIND: u32 = 43;
}

impl Upgrade {
    /// The name of the only record.
    pub const NAME: &str = "";

    /// The latest upgrade. A restore cancels it, because nodes may have had later ones since the backup.
    pub fn of(state: &State) -> Option<Upgrade> {
        let mut upgrade: Upgrade = state.records.get(Upgrade::NAME)?;
        if upgrade.incarnation != state.incarnation().0 {
            upgrade
                .cancelled
                .get_or_insert_with(|| "the masters were restored".to_owned());
        }
        Some(upgrade)
    }

    /// Whether nodes may still be upgraded.
    pub fn is_active(&self) -> bool {
        self.halted.is_none() && self.cancelled.is_none()
    }
}

/// A node's permission to restart once.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Turn {
    /// The id of the release.
    #[prost(uint64, tag = "1")]
    pub release: u64,
    /// The revision of the records that granted it.
    #[prost(uint64, tag = "2")]
    pub revision: u64,
    /// The ledger time by which the node should have answered.
    #[prost(uint64, tag = "3")]
    pub due_nanos: u64,
}

/// What a node reports about itself.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Report {
    /// Its confirmed binary.
    #[prost(message, required, tag = "1")]
    pub running: Binary,
    /// The release that `is_ready`, `refusal`, `failure` and `note` refer to.
    #[prost(uint64, tag = "2")]
    pub release: u64,
    /// Whether it has stored and verified the binary.
    #[prost(bool, tag = "3")]
    pub is_ready: bool,
    /// Why it does not accept the binary.
    #[prost(string, optional, tag = "4")]
    pub refusal: Option<String>,
    /// Why the binary is broken.
    #[prost(string, optional, tag = "5")]
    pub failure: Option<String>,
    /// Why a download or a trial must be repeated.
    #[prost(string, optional, tag = "6")]
    pub note: Option<String>,
    /// The last turn that it has finished or declined.
    #[prost(message, optional, tag = "7")]
    pub answered: Option<Turn>,
    /// The version of its package. Empty for 0.3, which does not record it.
    #[prost(string, tag = "100")]
    pub package_version: String,
    /// The absolute path of the link to its binary. Empty while it runs 0.3.
    #[prost(string, tag = "101")]
    pub link: String,
}

/// A node with `upgrade_keys`. The record's name is the node's id.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct NodeRecord {
    /// Its latest report.
    #[prost(message, required, tag = "1")]
    pub report: Report,
    /// Its latest turn.
    #[prost(message, optional, tag = "2")]
    pub turn: Option<Turn>,
    /// The last release that it has run, unless that failed. A package that replaces that release is left alone.
    #[prost(uint64, tag = "3")]
    pub reached: u64,
}

impl Report {}

impl Record for NodeRecord {
    const KIND: u32 = 44;
}

impl NodeRecord {
    /// The turn during which the node may restart at any moment. Only its answer ends a turn, even after a cancellation.
    pub fn open_turn(&self) -> Option<Turn> {
        self.turn.filter(|it| Some(*it) != self.report.answered)
    }

    /// Stores a node's report, unless it changes nothing.
    pub fn store(records: &Records, writes: &mut Transaction, node: NodeId, report: &Report) {
        let name = node.to_string();
        let old: NodeRecord = records.get(&name).unwrap_or_default();
        let mut new = NodeRecord {
            report: report.clone(),
            ..old
        };
        if let Some(Upgrade { release, .. }) = records.get(Upgrade::NAME)
            && release
                .binaries
                .iter()
                .any(|it| it.digest == report.running.digest)
        {
            new.reached = release.id;
        }
        if report.failure.is_some() && report.release == new.reached {
            new.reached = 0;
        }
        if new != old {
            writes.put(&name, &new);
        }
    }
}

/// What a master asks of a node.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Order {
    /// The latest release. Empty if there is none.
    #[prost(message, required, tag = "1")]
    pub release: Release,
    /// Whether the node should fetch it.
    #[prost(bool, tag = "2")]
    pub may_download: bool,
    /// The node's open turn.
    #[prost(message, optional, tag = "3")]
    pub turn: Option<Turn>,
    /// Whether the turn is still wanted. Otherwise the node declines it.
    #[prost(bool, tag = "4")]
    pub may_restart: bool,
}

impl Order {
    /// The order for a node. Only one from a linearizable read may be sent.
    pub fn of(state: &State, node: NodeId, calendar: Timestamp) -> Order {
        let Some(upgrade) = Upgrade::of(state) else {
            return Order::default();
        };
        let record: NodeRecord = state.records.get(&node.to_string()).unwrap_or_default();
        let agent = state
            .offers
            .agent_of(node)
            .and_then(|it| state.offers.agent(it));
        let site = agent.and_then(|it| it.info.site());
        let is_due = upgrade.has_passed_masters && record.reached != upgrade.release.id;
        let turn = record.open_turn();
        Order {
            may_download: upgrade.is_active()
                && (is_due || state.charter.master_on(node).is_some()),
            may_restart: upgrade.is_active()
                && turn.is_some_and(|it| it.release == upgrade.release.id)
                && site.is_none_or(|it| site_settings::may_update(&state.records, &it, calendar)),
            turn,
            release: upgrade.release,
        }
    }
}

/// Orders two versions. Source: Semantic Versioning 2.0.0, section 11.
pub fn compare_versions(one: &str, other: &str) -> Ordering {
    fn parts(text: &str) -> Vec<Result<u64, &str>> {
        text.split('.')
            .map(|it| it.parse().map_err(|_| it))
            .collect()
    }
    fn key(version: &str) -> impl Ord {
        let version = version.split_once('+').map_or(version, |it| it.0);
        let (numbers, label) = version.split_once('-').unwrap_or((version, ""));
        (parts(numbers), label.is_empty(), parts(label))
    }
    key(one).cmp(&key(other))
}
