//! The problems of `shoal upgrade apply`.

use shoal_controllers::upgrades::fleet::{Node, Phase, phases};
use shoal_controllers::upgrades::record::Upgrade;
use shoal_v1::status::{Object, ObjectKind, Problem, Severity};

use super::{Inspector, UPGRADE_HALTED, UPGRADE_STALLED, problem};

/// A halted upgrade, or the first node that holds up a running one.
pub(super) fn stopped(inspector: &Inspector<'_>) -> Option<Problem> {
    let upgrade = Upgrade::of(&inspector.view.state).filter(|it| it.cancelled.is_none())?;
    let version = &upgrade.release.binaries.first()?.version;
    let (condition, message) = match &upgrade.halted {
        Some(reason) => (UPGRADE_HALTED, format!("has halted: {reason}")),
        None => {
            let nodes = Node::all(inspector.view, inspector.observed.now);
            let stall = phases(&upgrade, &nodes)
                .into_iter()
                .find_map(|(node, phase)| {
                    let why = match phase {
                        Phase::Refused(why) => why,
                        Phase::Overdue => {
                            "it has not reported since it was told to restart".to_owned()
                        }
                        Phase::Skipped(_)
                        | Phase::Failed(_)
                        | Phase::Deferred(_)
                        | Phase::Downloading
                        | Phase::Ready
                        | Phase::Upgrading
                        | Phase::Upgraded => return None,
                    };
                    Some(format!("is stalled on {}: {why}", node.name))
                });
            (UPGRADE_STALLED, stall?)
        }
    };
    let (message, next) = (
        format!("the upgrade to {version} {message}"),
        "shoal upgrade status".to_owned(),
    );
    Some(
        problem(Severity::Warning, condition, message, next)
            .about(Object::new(ObjectKind::Upgrade, version)),
    )
}
