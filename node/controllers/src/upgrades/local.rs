//! A node's durable state, and its decisions about orders, trials and the package's binary.

use shoal_api::FormatLevel;

use super::record::{Binary, Order, Release, Report, Turn, compare_versions};
use crate::limits::UPGRADE_ATTEMPTS;

/// An unconfirmed binary.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Trial {
    /// The binary.
    #[prost(message, required, tag = "1")]
    pub binary: Binary,
    /// The turn that permits it.
    #[prost(message, required, tag = "2")]
    pub turn: Turn,
    /// Its release.
    #[prost(message, required, tag = "3")]
    pub release: Release,
}

/// How a trial ended.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Verdict {
    /// The binary stayed healthy.
    Confirmed,
    /// The binary is at fault.
    Broken(String),
    /// The power, the uplink or the operator may be at fault.
    Interrupted(String),
}

/// What a node stores before it acts or reports. Packages of all earlier releases read it, so fields keep their meaning.
#[derive(Clone, PartialEq, Eq, prost::Message)]
pub struct Local {
    /// What masters learn.
    #[prost(message, required, tag = "1")]
    pub report: Report,
    /// The binary that runs in place of the package's.
    #[prost(message, optional, tag = "2")]
    pub confirmed: Option<Binary>,
    /// The digest of the package's binary when that last ran as the node.
    #[prost(string, tag = "3")]
    pub package: String,
    /// Set from before the restart until the verdict.
    #[prost(message, optional, tag = "4")]
    pub trial: Option<Trial>,
    /// The trials of the reported release.
    #[prost(uint32, tag = "5")]
    pub attempts: u32,
    /// The binary that `confirmed` replaced, unless that was the package's.
    #[prost(message, optional, tag = "100")]
    pub previous: Option<Binary>,
    /// Whether the agent's files may have the formats of the confirmed binary.
    #[prost(bool, tag = "101")]
    pub has_run_agent: bool,
    /// Whether the reported release consists of other binaries than the running one.
    #[prost(bool, tag = "102")]
    pub is_superseded: bool,
}

impl Local {
    /// Follows an order. Afterwards, `trial` is set if the node must restart.
    pub fn obey(&mut self, order: &Order) {
        assert!(self.trial.is_none(), "a node takes no order during a trial");
        let report = &mut self.report;
        if report.release != order.release.id {
            *report = Report {
                running: report.running.clone(),
                release: order.release.id,
                answered: report.answered,
                package_version: report.package_version.clone(),
                link: report.link.clone(),
                ..Report::default()
            };
            self.attempts = 0;
            let mut binaries = order.release.binaries.iter();
            self.is_superseded = binaries.all(|it| it.digest != report.running.digest);
        }
        let Some(turn) = order.turn.filter(|it| Some(*it) != report.answered) else {
            return;
        };
        let may_start = order.may_restart && report.is_ready && report.failure.is_none();
        match order.release.binary_for(&report.running) {
            Ok(binary) if may_start && binary.digest != report.running.digest => {
                self.attempts += 1;
                self.trial = Some(Trial {
                    binary: binary.clone(),
                    turn,
                    release: order.release.clone(),
                });
            }
            Ok(_) | Err(_) => report.answered = Some(turn),
        }
    }

    /// Ends the trial, if there is one.
    pub fn conclude(&mut self, verdict: Verdict) {
        let Some(Trial {
            mut binary, turn, ..
        }) = self.trial.take()
        else {
            return;
        };
        (self.report.answered, self.report.note) = (Some(turn), None);
        match verdict {
            Verdict::Confirmed => {
                binary.signature.clear();
                self.report.running = binary.clone();
                self.previous = self.confirmed.replace(binary);
                (self.has_run_agent, self.is_superseded) = (false, false);
            }
            Verdict::Broken(why) => self.report.failure = Some(why),
            Verdict::Interrupted(why) => {
                let why = Some(format!(
                    "attempt {} of {UPGRADE_ATTEMPTS}: {why}",
                    self.attempts
                ));
                match self.attempts < UPGRADE_ATTEMPTS {
                    true => self.report.note = why,
                    false => self.report.failure = why,
                }
            }
        }
    }

    /// Ends a trial that was found when the node started.
    pub fn recover(&mut self) {
        self.conclude(Verdict::Interrupted(
            "the node stopped during the trial".to_owned(),
        ));
    }

    /// Whether the previous binary can read the node's data. `directory` is the level of the data directory, if known.
    pub fn may_revert(&self, directory: Option<FormatLevel>) -> bool {
        let previous = match (&self.previous, self.report.package_version.as_str()) {
            (Some(binary), _) => binary.version.as_str(),
            (None, "") => "0.3.0",
            (None, version) => version,
        };
        // A launcher does not know the levels of later releases, but a patch release never adds one.
        let series = self.report.running.version.split('.').take(2);
        series.eq(previous.split('.').take(2))
            || (!self.has_run_agent
                && directory.is_some_and(|it| it <= FormatLevel::of_version(previous)))
    }

    /// Reports that the confirmed binary is broken. That halts its own rollout, but not that of its replacement.
    pub fn blame_confirmed(&mut self, why: String) {
        if !self.is_superseded {
            self.report.failure = Some(why);
        }
    }

    /// Returns to the previous binary. A package reports itself when it starts.
    pub fn revert(&mut self) {
        self.confirmed = self.previous.take();
        if let Some(binary) = &self.confirmed {
            self.report.running = binary.clone();
        }
        (self.has_run_agent, self.is_superseded) = (true, true);
    }

    /// The binary that a package must execute. A package that was installed later and is not older runs itself.
    pub fn successor_of(&self, package: &Binary) -> Option<&Binary> {
        self.confirmed.as_ref().filter(|it| {
            package.digest == self.package
                || compare_versions(&package.version, &it.version).is_lt()
        })
    }
}
