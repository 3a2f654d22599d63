//! The problems of volumes: stalled moves, failing snapshots, and lost volumes that wait for a restore.

use shoal_builtin::services::transfers::{Subject, Transfer};
use shoal_controllers::snapshots::schedule::{self, Schedule};
use shoal_host::telemetry::metrics::catalogue::conditions;
use shoal_v1::status::{Problem, Severity};

use super::super::volume_data::records::{FailureRecord, now};
use super::super::volume_data::select;
use super::{Inspector, problem};

impl Inspector<'_> {
    /// The problems of the volumes of one service, or of all visible volumes.
    pub(super) fn volume_problems(&self, service: Option<&str>) -> Vec<Problem> {
        let state = &self.view.state;
        let (transfers, own) = (
            &state.services.volumes.transfers,
            service.map(|it| select::subjects(state, it)),
        );
        if own.as_ref().is_some_and(Vec::is_empty) {
            return Vec::new();
        }
        let is_wanted = |it: &Subject| own.as_ref().is_none_or(|own| own.contains(it));
        let active = transfers
            .active()
            .filter(|it| it.subjects().any(|it| is_wanted(&it)));
        let mut all = Vec::from_iter(active.filter_map(|it| self.stalled_move(it)));
        let lost = Vec::from_iter(transfers.lost().filter(is_wanted));
        all.extend(lost.iter().filter_map(|it| self.lost_volume(it)));
        for (subject, schedule) in schedule::all(state) {
            if is_wanted(&subject) && !lost.contains(&subject) {
                all.extend(self.failing_snapshots(&subject, &schedule));
            }
        }
        all.retain(|it| {
            it.object
                .as_ref()
                .is_some_and(|name| select::is_visible(state, self.sight, name))
        });
        all
    }

    fn stalled_move(&self, transfer: &Transfer) -> Option<Problem> {
        let (state, name) = (&self.view.state, &transfer.name);
        let kind = transfer.snapshot.as_ref().map_or("move", |_| "restore");
        let away = [transfer.sender(), transfer.to()]
            .into_iter()
            .find(|it| !state.has_session(*it));
        let away =
            away.map(|it| format!("agent {} is not connected", select::agent_name(state, it)));
        let why = transfer.error.clone().or(away)?;
        let message = format!("the {kind} of the volumes of {name} is stalled: {why}");
        let next = format!("shoal volumes moves {name}");
        Some(
            problem(
                Severity::Warning,
                conditions::VOLUME_MOVE_STALLED,
                message,
                next,
            )
            .about(name),
        )
    }

    fn lost_volume(&self, subject: &Subject) -> Option<Problem> {
        let state = &self.view.state;
        let (name, index) =
            select::name_of(state, subject).filter(|_| !select::is_moving(state, subject))?;
        let message =
            format!("the volumes of {name} were on an agent that is gone, and wait for a restore");
        let index = index.map(|it| format!(" --index {it}")).unwrap_or_default();
        let next = format!("shoal volumes restore {name}{index}");
        Some(problem(Severity::Error, conditions::VOLUME_LOST, message, next).about(name))
    }

    fn failing_snapshots(&self, subject: &Subject, schedule: &Schedule) -> Option<Problem> {
        let name = &schedule.service;
        let message = match self.view.state.records.get(&subject.key()) {
            Some(FailureRecord { error }) => {
                format!("the latest snapshot of {name} failed: {error}")
            }
            None if schedule.is_overdue(now()) => {
                format!("the newest snapshot of {name} is older than twice its `snapshots.every`")
            }
            None => return None,
        };
        let next = format!("shoal volumes snapshots {name}");
        Some(
            problem(
                Severity::Warning,
                conditions::SNAPSHOT_FAILING,
                message,
                next,
            )
            .about(name),
        )
    }
}
