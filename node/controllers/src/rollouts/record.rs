//! The ledger record of a definition for many sites, and the changes that an operator makes to it.

use std::collections::BTreeMap;

use prost::{Enumeration, Message};
use shoal_ledger::records::Record;
use shoal_spec::read::MultiSite;
use shoal_spec::site_rollouts::{RolloutState, SiteProgress, SiteRollout, SiteState};

/// A definition and its rollout. The record's name is the id of the service, or the name of the job.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Rollout {
    /// The newest version.
    #[prost(message, required, tag = "1")]
    pub target: Version,
    /// The version that a rollback restores.
    #[prost(message, optional, tag = "2")]
    pub earlier: Option<Version>,
    /// Whether the target has passed its canary sites.
    #[prost(bool, tag = "3")]
    pub is_promoted: bool,
    /// Whether the target has passed all sites that were connected.
    #[prost(bool, tag = "4")]
    pub is_complete: bool,
    /// Whether the definition is being removed from its sites.
    #[prost(bool, tag = "5")]
    pub is_removing: bool,
    /// A [`Pause`].
    #[prost(enumeration = "Pause", tag = "6")]
    pub pause: i32,
    /// By name.
    #[prost(btree_map = "string, message", tag = "7")]
    pub sites: BTreeMap<String, Site>,
    /// The set of `shoal apply --set`, from format level 5.
    #[prost(string, optional, tag = "160")]
    pub set: Option<String>,
}

impl Record for Rollout {
    const KIND: u32 = 11;
}

/// One version of the definition.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Version {
    /// From 1. A rollback gets a new number too.
    #[prost(uint64, tag = "1")]
    pub number: u64,
    /// A [`MultiSite`] as JSON.
    #[prost(string, tag = "2")]
    pub definition: String,
    /// If it is a rollback, the version that it copies.
    #[prost(uint64, optional, tag = "3")]
    pub restores: Option<u64>,
    /// The revision of its file, from format level 5.
    #[prost(string, optional, tag = "160")]
    pub revision: Option<String>,
}

impl Version {
    /// `None` if a later release wrote a definition that this one cannot read.
    pub fn read(&self) -> Option<MultiSite> {
        serde_json::from_str(&self.definition).ok()
    }
}

/// Why no further wave starts.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Pause {
    /// The rollout is not paused.
    None = 0,
    /// The canary sites are finished.
    Promotion = 1,
    /// An operator paused it.
    Operator = 2,
    /// Too many sites failed.
    Failures = 3,
}

/// One site's part in a rollout.
#[derive(Clone, PartialEq, Eq, Message)]
pub struct Site {
    /// The ledger's number of the service or the job that the rollout created. Numbers are never reused, so an
    /// object that an operator created under the same name is never changed or removed.
    #[prost(uint64, optional, tag = "1")]
    pub owned: Option<u64>,
    /// The last version that succeeded, or 0.
    #[prost(uint64, tag = "2")]
    pub version: u64,
    /// The digest of what it runs, if that is known.
    #[prost(uint64, optional, tag = "3")]
    pub digest: Option<u64>,
    /// The version that `phase` is about.
    #[prost(uint64, tag = "4")]
    pub attempt: u64,
    /// A [`Phase`].
    #[prost(enumeration = "Phase", tag = "5")]
    pub phase: i32,
    /// The version of the service that the attempt wrote, in nanoseconds.
    #[prost(int64, optional, tag = "6")]
    pub written: Option<i64>,
    /// Why the attempt failed.
    #[prost(string, tag = "7")]
    pub error: String,
    /// Whether an operator resumed after this attempt failed. It then no longer counts against the budget.
    #[prost(bool, tag = "8")]
    pub is_excused: bool,
    /// Whether most of its agents are disconnected.
    #[prost(bool, tag = "9")]
    pub is_dark: bool,
    /// Whether the target selects it.
    #[prost(bool, tag = "10")]
    pub is_selected: bool,
    /// The agents that made it match. They keep it selected while they are in maintenance.
    #[prost(string, repeated, tag = "11")]
    pub agents: Vec<String>,
    /// The id of a deployment that locks its service, and that the rollout cannot supersede.
    #[prost(string, optional, tag = "12")]
    pub locked_by: Option<String>,
    /// Whether its update must not start before its update window opens.
    #[prost(bool, tag = "16")]
    pub awaits_window: bool,
    /// The local override that is in force there. From format level 6.
    #[prost(message, optional, tag = "17")]
    pub hold: Option<Hold>,
}

/// A local override, which outlasts the versions that were applied before masters heard of it.
#[derive(Clone, Copy, PartialEq, Eq, Message)]
pub struct Hold {
    /// The revision of the override, or 0 if it is that of a dependency.
    #[prost(int64, tag = "1")]
    pub revision: i64,
    /// The newest of those versions.
    #[prost(uint64, tag = "2")]
    pub version: u64,
}

/// The progress of an attempt.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Enumeration)]
pub enum Phase {
    /// No attempt is in progress.
    Idle = 0,
    /// The agents pull the image.
    Pulling = 1,
    /// The leader writes the service or the job.
    Writing = 2,
    /// The leader waits until that is healthy.
    Watching = 3,
    /// The attempt failed.
    Failed = 4,
    /// The leader removes the service or the job.
    Removing = 5,
}

impl Site {
    /// Whether an attempt is in progress.
    pub fn is_busy(&self) -> bool {
        matches!(
            self.phase(),
            Phase::Pulling | Phase::Writing | Phase::Watching
        )
    }

    /// Whether the last attempt was for this version, and failed.
    pub fn has_failed(&self, version: u64) -> bool {
        self.phase() == Phase::Failed && self.attempt == version
    }

    /// Whether a local override keeps this version from the site.
    pub fn is_held(&self, version: u64) -> bool {
        self.hold.is_some_and(|it| version <= it.version)
    }

    pub(super) fn state(&self, target: u64) -> SiteState {
        match self.phase() {
            _ if !self.is_selected => SiteState::Removing,
            _ if self.version == target => SiteState::Updated,
            _ if self.has_failed(target) => SiteState::Failed,
            _ if self.is_dark || self.is_held(target) => SiteState::Pending,
            Phase::Pulling | Phase::Writing if self.locked_by.is_some() => SiteState::Waiting,
            Phase::Pulling => SiteState::Pulling,
            Phase::Writing | Phase::Watching => SiteState::Deploying,
            Phase::Idle | Phase::Failed | Phase::Removing => SiteState::Waiting,
        }
    }
}

impl Rollout {
    /// Starts the rollout of a new version. It supersedes the one in progress.
    pub fn define(&mut self, definition: String) {
        if self.is_complete || self.target.restores.is_some() {
            self.earlier = Some(self.target.clone());
        }
        self.begin(definition, None);
    }

    /// Starts the rollout of the earlier version, without canary sites and without a failure budget.
    pub fn roll_back(&mut self) -> Result<(), &'static str> {
        let why = match self.target.restores {
            Some(_) => "is already rolled back; to change it, apply a file",
            None => "has no earlier version that was rolled out completely; apply a corrected file",
        };
        let earlier = self.earlier.take().ok_or(why)?;
        self.begin(earlier.definition, Some(earlier.number));
        self.target.revision = earlier.revision;
        Ok(())
    }

    fn begin(&mut self, definition: String, restores: Option<u64>) {
        let number = self.target.number + 1;
        self.target = Version {
            number,
            definition,
            restores,
            revision: None,
        };
        self.set.take_if(|_| self.is_removing);
        self.is_promoted = restores.is_some();
        (self.is_complete, self.is_removing) = (false, false);
        self.set_pause(Pause::None);
    }

    /// The revision of the version that a site has.
    pub fn revision_of(&self, site: &str) -> Option<&str> {
        let number = self.sites.get(site)?.version;
        let mut versions = [&self.target].into_iter().chain(&self.earlier);
        versions.find(|it| it.number == number)?.revision.as_deref()
    }

    /// Lets the deployments in progress finish, and starts no other.
    pub fn suspend(&mut self) -> Result<(), &'static str> {
        let target = self.target.number;
        let is_due = |site: &Site| site.version != target && !site.has_failed(target);
        match self.pause() {
            Pause::Promotion | Pause::Operator | Pause::Failures => Err("is already paused"),
            Pause::None if self.is_complete && !self.sites.values().any(is_due) => {
                Err("has no rollout in progress")
            }
            Pause::None => {
                self.set_pause(Pause::Operator);
                Ok(())
            }
        }
    }

    /// Ends a pause, and retries the sites that failed.
    pub fn resume(&mut self) -> Result<(), &'static str> {
        let (target, mut retries) = (self.target.number, 0);
        for site in self.sites.values_mut().filter(|it| it.has_failed(target)) {
            site.set_phase(Phase::Idle);
            site.is_excused = true;
            retries += 1;
        }
        if self.pause() == Pause::None && retries == 0 {
            return Err("is not paused, and no site has failed");
        }
        self.is_promoted |= self.pause() == Pause::Promotion;
        self.set_pause(Pause::None);
        Ok(())
    }

    /// Whether the target has yet to succeed at a site. A new rollout has not selected its sites.
    pub(super) fn is_due_at(&self, site: &str) -> bool {
        let is_new = self.sites.is_empty() && !self.is_complete;
        !self.is_removing
            && self.sites.get(site).map_or(is_new, |it| {
                it.is_selected && it.version != self.target.number
            })
    }

    /// Its state in the API.
    pub fn state(&self) -> RolloutState {
        let is_active = |site: &Site| {
            let state = site.state(self.target.number);
            let has_ended = matches!(state, SiteState::Updated | SiteState::Failed);
            !site.is_dark && !has_ended && state != SiteState::Pending
        };
        match self.pause() {
            _ if self.is_removing => RolloutState::Removing,
            Pause::Promotion => RolloutState::AwaitingPromotion,
            Pause::Operator => RolloutState::Paused,
            Pause::Failures => RolloutState::Halted,
            Pause::None if !self.is_complete || self.sites.values().any(is_active) => {
                RolloutState::Running
            }
            Pause::None => RolloutState::Complete,
        }
    }

    /// Its document in the API. `wanted` is the target.
    pub fn describe(&self, wanted: MultiSite) -> SiteRollout {
        let sites = self.sites.iter().map(|(name, site)| {
            let state = match self.is_removing {
                true => SiteState::Removing,
                false => site.state(self.target.number),
            };
            SiteProgress {
                site: name.clone(),
                member: site.owned.map(|_| wanted.member(name)),
                version: (site.version > 0).then_some(site.version),
                state,
                error: (state == SiteState::Failed).then(|| site.error.clone()),
                awaits_window: site.awaits_window && state == SiteState::Waiting,
                locked_by: (site.locked_by.clone())
                    .filter(|_| matches!(state, SiteState::Waiting | SiteState::Removing)),
            }
        });
        SiteRollout {
            sites: sites.collect(),
            wanted,
            version: self.target.number,
            restores: self.target.restores,
            rollback_to: self.earlier.as_ref().map(|version| version.number),
            state: self.state(),
            rollback_warnings: Vec::new(),
            rollback_findings: Vec::new(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_dependency_is_due_until_its_target_has_succeeded_at_the_site() {
        let mut rollout = Rollout::default();
        rollout.define(String::new());
        assert!(rollout.is_due_at("a"));
        rollout.sites.insert(
            "a".to_owned(),
            Site {
                is_selected: true,
                version: 1,
                ..Site::default()
            },
        );
        assert!(!rollout.is_due_at("a"));
        rollout.define(String::new());
        assert!(rollout.is_due_at("a") && !rollout.is_due_at("b"));
    }
}
