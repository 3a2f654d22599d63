//! The problems of off-site backups.

use crate::conditions::{Condition, OFFSITE_DAMAGED, OFFSITE_FULL, OFFSITE_PAUSED, OFFSITE_STALE};
use shoal_controllers::offsite::TargetRecord;
use shoal_v1::status::{Problem, Severity};

use super::{Inspector, problem};
use crate::offsite::items;

fn warning(condition: Condition, message: String, verb: &str) -> Problem {
    problem(
        Severity::Warning,
        condition,
        message,
        format!("shoal backup {verb}"),
    )
}

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let (state, mut all) = (&inspector.view.state, Vec::new());
    let Some(target) = TargetRecord::of(&state.records) else {
        return all;
    };
    if let Some(first) = target.damage.first() {
        all.push(warning(
            OFFSITE_DAMAGED,
            format!("the off-site backups failed their verification: {first}"),
            "verify --repair",
        ));
    } else if let Some(error) = &target.prune_error
        && !target.is_paused(state.incarnation())
    {
        all.push(warning(
            OFFSITE_DAMAGED,
            format!("cannot prune the off-site backups: {error}"),
            "verify",
        ));
    }
    let items = items(state, &target, inspector.seconds());
    for (name, error) in items
        .iter()
        .filter_map(|it| Some((&it.1.name, it.1.rehearsal_error.as_ref()?)))
    {
        let message = format!("the last rehearsal of a restore of {name} failed: {error}");
        all.push(Problem {
            object: Some(name.clone()),
            ..warning(OFFSITE_DAMAGED, message, "restore --rehearse")
        });
    }
    if target.is_paused(state.incarnation()) {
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
    if target.is_full {
        let message = "the off-site target is full, and retention frees too little; add space, or keep fewer backups with `shoal backup set`";
        all.push(warning(OFFSITE_FULL, message.to_owned(), "status"));
    }
    for (subject, item) in items {
        let name = &item.name;
        let message = match &item.error {
            Some(error) => format!("the latest off-site backup of {name} failed: {error}"),
            None if item.stale => {
                format!("{name} has no off-site backup from the last two intervals")
            }
            None => continue,
        };
        let object = inspector.volume(&state.services.name_of(&subject).0);
        all.push(Problem {
            object: Some(item.name),
            ..warning(OFFSITE_STALE, message, "status").naming(object)
        });
    }
    all
}
