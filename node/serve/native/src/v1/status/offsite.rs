//! The problems of off-site backups.

use shoal_host::telemetry::metrics::catalogue::conditions::{
    OFFSITE_DAMAGED, OFFSITE_PAUSED, OFFSITE_STALE,
};
use shoal_master::State;
use shoal_v1::status::{Problem, Severity};

use super::super::offsite::describe;
use super::problem;

pub(super) fn problems(state: &State) -> Vec<Problem> {
    let (status, mut all) = (describe(state), Vec::new());
    let warning = |condition, message: String, verb: &str| {
        problem(
            Severity::Warning,
            condition,
            message,
            format!("shoal backup {verb}"),
        )
    };
    if let Some(first) = status.damage.first() {
        all.push(warning(
            OFFSITE_DAMAGED,
            format!("the off-site backups failed their verification: {first}"),
            "verify --repair",
        ));
    } else if let Some(error) = &status.prune_error {
        all.push(warning(
            OFFSITE_DAMAGED,
            format!("cannot prune the off-site backups: {error}"),
            "verify",
        ));
    }
    if status.paused {
        let has_lost_volumes = state.services.volumes.transfers.lost().next().is_some();
        let verb = if has_lost_volumes {
            "restore"
        } else {
            "resume"
        };
        all.push(warning(
            OFFSITE_PAUSED,
            "off-site backups are paused".to_owned(),
            verb,
        ));
        return all;
    }
    for item in &status.items {
        let name = &item.name;
        let message = match &item.error {
            Some(error) => format!("the latest off-site backup of {name} failed: {error}"),
            None if item.stale => {
                format!("{name} has no off-site backup from the last two intervals")
            }
            None => continue,
        };
        all.push(warning(OFFSITE_STALE, message, "status").about(name));
    }
    all
}
