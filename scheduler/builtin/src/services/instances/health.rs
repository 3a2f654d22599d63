//! Records the history of health checks, and recognizes the tasks that they killed.
//!
//! The current health of an instance is in its own row, which `status` maintains.

use std::sync::Arc;

use shoal_api::service::ServiceProbe;
use shoal_api::task::Command;
use shoal_api::{InstanceId, TaskState};

use crate::services::{Consequence, Fate, InstanceEventKind, Moment, Seen, Services};

impl Services {
    /// Records a health check result. Agents report every failure, but only the first success in a row.
    pub fn record_health(
        &mut self,
        id: InstanceId,
        seen: &Seen<'_>,
        now: Moment,
        out: &mut Vec<Consequence>,
    ) {
        let placed = self.instances.placed(id);
        let (Some(placed), Some(is_good)) = (placed, seen.findings.healthy) else {
            return;
        };
        let container = placed.container_of(seen.task);
        let known = match container {
            Some(at) => placed.containers[at].health.as_ref(),
            None => self.instances.health(id),
        };
        let mut row = known.cloned().unwrap_or_default();
        if is_good {
            row.first_good = row.first_good.or(Some(now.wall));
            row.last_good = Some(now.wall);
            row.failures = 0;
        } else {
            row.last_bad = Some(now.wall);
            row.cause = Arc::clone(seen.message);
            row.failures = row.failures.saturating_add(1);
            let what = (InstanceEventKind::CheckFailed, seen.message);
            self.emit_for_task((id, placed.part(container)), placed, what, None, out);
        }
        let Some(at) = container else {
            self.instances.set_health(id, row);
            return;
        };
        self.instances
            .update_placed(id, |placed| placed.containers[at].health = Some(row));
    }

    /// The reason for a kill, if failed health checks caused it. The agent reports only how the process exited.
    pub fn health_kill_reason(
        &self,
        id: InstanceId,
        seen: &Seen<'_>,
        out: &mut Vec<Consequence>,
    ) -> Option<Arc<str>> {
        if seen.state != TaskState::Killed || seen.findings.healthy != Some(false) {
            return None;
        }
        let placed = self.instances.get(&id)?.placed()?;
        let (container, spec) = (placed.container_of(seen.task), self.definition_of(id)?);
        let row = match container {
            Some(at) => placed.containers[at].health.as_ref()?,
            None => self.instances.health(id)?,
        };
        // An unhealthy task may have been killed for another reason.
        let checks = spec.health_of(container).iter();
        let mut limits = checks.map(|check| {
            // Only the agent knows the limit of an image's check.
            let is_of_image = matches!(check.probe, ServiceProbe::Command(Command::Image { .. }));
            if is_of_image {
                check.failures.min(1)
            } else {
                check.failures
            }
        });
        let is_over = limits.any(|most| most > 0 && row.failures >= most);
        if placed.fate == Fate::Ends || !is_over {
            return None;
        }
        let what = (InstanceEventKind::Condemned, &row.cause);
        self.emit_for_task((id, placed.part(container)), placed, what, None, out);
        // Source: Marathon.
        let why = "Task was killed since health check failed. Reason: ";
        Some(Arc::from(format!("{why}{}", row.cause)))
    }
}
