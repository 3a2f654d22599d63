//! Plans the rollback of the services that a project's last release changed.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::slice;

use http::StatusCode;
use shoal_api::{ServiceId, Timestamp};
use shoal_builtin::ServicesCommand;
use shoal_builtin::extension::protection;
use shoal_builtin::services::{Cancel, Revision, ServiceChange, ServiceRow, Wanted};
use shoal_consequences::releases;
use shoal_controllers::projects::record::{Change, Stage};
use shoal_http::reply::Reply;
use shoal_marathon::{AUTO_ROLLBACK, default_to_auto_rollback, keep_equivalent, stored};
use shoal_master::batch::Step;
use shoal_serve_core::{authorization, changes};
use shoal_spec::limits::RELEASE_GAP;
use shoal_spec::operations::{Action, Kind};
use shoal_v1::warning::{Code, Warning};

use super::plan::{Draft, Project, allowed, others, problem};

pub(super) fn draft(project: &Project, force: bool) -> Result<Draft, Box<Reply>> {
    let (view, services) = (&project.view, project.ordinary_services()?);
    let newest = services.keys().filter_map(|id| {
        let history = view.state.services.history(id, view.time);
        let is_release = |at: &usize| {
            at.checked_sub(1)
                .is_none_or(|it| !releases::is_same_release(history[it].spec, history[*at].spec))
        };
        let is_automatic = |at: &usize| history[*at].is_rollback && history[*at].author.is_none();
        let at = (0..history.len()).rfind(|it| is_release(it) || is_automatic(it))?;
        Some((history[at].version, (*id, is_automatic(&at))))
    });
    let (mut draft, mut parts) = (Draft::default(), BTreeMap::new());
    let note = |id: &ServiceId, what: &str| {
        Warning::note(Code::Unchanged, format!("{id} {what}")).about_service(id)
    };
    let last = last_release(newest.collect());
    if let Some((id, _)) = last.iter().find(|it| it.1) {
        draft
            .findings
            .push(note(id, "was already rolled back automatically"));
        return Ok(draft);
    }
    // The release may still be in progress, in one deployment for several services.
    let cancels = force || !project.shares_deployment();
    for (id, _) in last {
        let (row, Some(past)) = (services[id], releases::rollback_target(view, id)) else {
            draft
                .findings
                .push(note(id, "has no earlier healthy release"));
            continue;
        };
        if let Some(lost) = protection::lost(id, &row.spec, past.spec).filter(|_| !force) {
            return Err(problem(
                StatusCode::CONFLICT,
                format!("a rollback {lost}"),
                "use `shoal apply`, or confirm with --force",
            ));
        }
        parts.insert(id.as_str(), restore(project, (id, row), &past, cancels)?);
    }
    if parts.is_empty() {
        return Err(project.lacks("release to roll back to", "history"));
    }
    draft.stages = project.in_order(parts);
    draft
        .consents
        .add_codes(force.then_some(Code::RouteUnprotected));
    Ok(draft)
}

fn restore(
    project: &Project,
    (id, row): (&ServiceId, &ServiceRow),
    past: &Revision<'_>,
    cancels: bool,
) -> Result<Stage, Box<Reply>> {
    let (view, services) = (&project.view, &project.view.state.services);
    let (mut change, mut stage) = (
        Change::new(Kind::Service, id, Action::Rollback),
        Stage::default(),
    );
    change.number = past.number;
    if let Some(deployment) = releases::undone_restart(view, (id, row), past.version) {
        allowed(authorization::deployment(
            &project.api.policy,
            &project.caller,
            services,
            deployment,
        ))?;
        stage.push(&Step::Services(ServicesCommand::Cancel {
            deployment,
            how: Cancel::Revert,
        }));
        stage.changes.push(change);
        return Ok(stage);
    }
    let mut spec = releases::at_current_scale(services, (id, row), past.spec);
    keep_equivalent(&row.spec, &mut spec);
    // Keep automatic rollback on, even if the restored version predates that setting.
    if stored(&row.spec)
        .get("labels")
        .is_some_and(|it| it[AUTO_ROLLBACK] == "true")
    {
        default_to_auto_rollback(&mut spec);
    }
    let wanted = ServiceChange {
        service: id.clone(),
        known: Some(row.version),
        wanted: Wanted::Kept(Box::new(spec)),
    };
    if services.are_current(slice::from_ref(&wanted)) {
        change.is_unchanged = true;
        change.set_earlier(changes::last_deployed(services, [id].into_iter()));
        stage.changes.push(change);
        return Ok(stage);
    }
    let cancels = cancels || changes::can_supersede(services, slice::from_ref(&wanted));
    project.deployment(change, (id, row), wanted.wanted, others(cancels))
}

/// The newest release, and those written with it. The deployments of one apply are milliseconds apart.
fn last_release<T: Copy>(mut newest: Vec<(Timestamp, T)>) -> Vec<T> {
    newest.sort_by_key(|it| Reverse(it.0));
    let mut releases = newest.chunk_by(|a, b| a.0 <= b.0 + RELEASE_GAP);
    releases
        .next()
        .unwrap_or_default()
        .iter()
        .map(|it| it.1)
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_release_spans_milliseconds() {
        let all = [(10_000, "a"), (20_000, "b"), (20_001, "c")]
            .map(|(ms, id)| (Timestamp::from_nanos(ms * 1_000_000), id));
        assert_eq!(last_release(all.to_vec()), ["c", "b"]);
    }
}
