//! Source: docs/internals/overrides.md. A member that has had time to hear of an acknowledged local command never starts
//! a process against it, and stops those that run. Reboots, takeovers and the masters' replacements are no exception.

use std::time::Duration;

use shoal_api::overrides::Action;
use shoal_api::task::Assignment;
use shoal_api::{Instant, Timestamp};

use super::{Fact, Invariant};

/// The invariant's name in reports.
pub const NAME: &str = "a local override holds on every member that has heard of it";

/// A running process, on a member that has heard of the last command for its service.
#[derive(Clone, Copy, Debug)]
pub struct OverriddenProcess<'a> {
    /// The command.
    pub action: Action,
    /// The release that it was about.
    pub release: i64,
    /// The newest release that masters had when it was issued.
    pub queued: i64,
    /// When it was issued.
    pub issued: Instant,
    /// When the member had certainly heard of it.
    pub heard: Instant,
    /// How long the member's agent has run since then, without a break.
    pub has_known: Duration,
    /// The number of the service's processes in the site.
    pub processes: u32,
    /// What the process runs.
    pub task: &'a Assignment,
    /// When it started.
    pub started: Instant,
}

#[derive(Debug)]
pub(super) struct OverridesHold;

impl Invariant for OverridesHold {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Overridden(it) = fact else {
            return Ok(());
        };
        let release = it.task.spec.fallback().map(|own| own.release);
        let is_meant = release == Some(it.release);
        let was_queued = release.is_some_and(|own| (it.release..=it.queued).contains(&own));
        let version = it.task.spec.environment.first("MARATHON_APP_VERSION");
        let (defies, turns) = match it.action {
            Action::Suspend => (is_meant || was_queued, 1),
            Action::Rollback => (
                is_meant && version >= Some(&Timestamp::from_nanos(it.release).to_string()),
                it.processes,
            ),
            Action::Restart => (it.started < it.issued, it.processes),
            Action::Resume | Action::Clear => (false, 0),
        };
        match defies && (it.heard < it.started || it.has_known > shoal_site::limits::TURN * turns) {
            true => Err(format!(
                "{} has run since {}, against the {} of {}",
                it.task.key,
                it.started,
                it.action.as_str(),
                it.issued
            )),
            false => Ok(()),
        }
    }
}
