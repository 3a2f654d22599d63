//! The rollouts across sites that wait for an operator.

use shoal_api::{FormatLevel, Timestamp};
use shoal_auth::authorize::Sight;
use shoal_controllers::rollouts::Member;
use shoal_controllers::rollouts::record::Rollout;
use shoal_spec::read::{Kind, MultiSite, Rendered};
use shoal_spec::site_rollouts::RolloutState;
use shoal_v1::status::{Object, ObjectKind, Problem, Severity};

use super::{Inspector, SITE_ROLLOUT_FAILED, SITE_ROLLOUT_PAUSED, problem};

pub(super) fn problems(inspector: &Inspector<'_>) -> Vec<Problem> {
    let all = inspector.view.state.records.list::<Rollout>();
    all.filter_map(|(name, it)| problem_of(inspector, name, &it))
        .collect()
}

fn problem_of(inspector: &Inspector<'_>, name: &str, rollout: &Rollout) -> Option<Problem> {
    let mut sites = rollout.sites.iter();
    let failed = sites.find(|(_, it)| it.is_selected && it.has_failed(rollout.target.number));
    let (condition, what, verb) = match rollout.state() {
        RolloutState::Halted => (SITE_ROLLOUT_PAUSED, "is paused by failures", "status"),
        RolloutState::Paused => (SITE_ROLLOUT_PAUSED, "is paused", "resume"),
        RolloutState::AwaitingPromotion => {
            (SITE_ROLLOUT_PAUSED, "is awaiting promotion", "promote")
        }
        RolloutState::Complete if failed.is_some() => {
            (SITE_ROLLOUT_FAILED, "has ended with failures", "status")
        }
        RolloutState::Running | RolloutState::Complete | RolloutState::Removing => return None,
    };
    let wanted = rollout.target.read();
    let wanted = wanted.filter(|it| sees_rollout(inspector.sight, it, inspector.observed.now))?;
    let example = failed.map(|(site, it)| format!("; site {site}: {}", it.error));
    let message = format!(
        "the rollout of {name} {what}: {}{}",
        rollout.describe(wanted),
        example.unwrap_or_default()
    );
    let found = problem(
        Severity::Warning,
        condition,
        message,
        format!("shoal {verb} {name}"),
    );
    Some(found.about(Object::new(ObjectKind::Rollout, name)))
}

/// Whether a caller sees a definition with `sites`. It must see whatever a site can get from it.
pub fn sees_rollout(sight: &Sight, wanted: &MultiSite, now: Timestamp) -> bool {
    let sees = |sample: &Rendered| match Member::read(sample, FormatLevel::NEWEST, now) {
        Ok(Member::Service(app)) => sight.service(&app.id, &app.spec),
        Ok(Member::Job(job)) => sight.built_in(job.spec.task.user.as_deref()),
        Err(_) => false,
    };
    let is_covered = match wanted.kind {
        Kind::Service => sight.covers(&wanted.name),
        Kind::Job => sight.covers_name(&wanted.name),
    };
    !sight.is_limited() || is_covered && wanted.samples().is_ok_and(|all| all.iter().all(sees))
}
