//! Deploys the services of `POST /shoal/v1/apply` through the commit path of Marathon's routes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use shoal_auth::authorize::Caller;
use shoal_builtin::services::{Others, ServiceChange, Wanted};
use shoal_http::query::encode;
use shoal_http::reply::{self, Reply};
use shoal_marathon::{App, parse_indexes};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::audit;
use shoal_serve_core::state::Api;
use shoal_spec::apply::{Applied, Apply, Outcome};
use shoal_spec::export;
use shoal_spec::translate::Translated;

use super::change::Change;
use super::options::{INDEXES, SKIP_UNCHANGED};
use super::{Call, locks, refused};

pub(crate) const LOCKED_HINT: &str =
    "wait until it ends, or cancel it with --force (`\"force\": true` in the request)";

/// Deploys the services that differ from their stored definitions, in one deployment. It supersedes the deployments
/// in progress for them.
pub(crate) async fn apply(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: &Apply,
    services: &[Translated],
) -> Result<Applied, Box<Reply>> {
    let force = request.force;
    let mut query = format!("{SKIP_UNCHANGED}=true&force={force}");
    if let Some(indexes) = &request.indexes {
        query += &format!("&{INDEXES}={}", encode(indexes));
    }
    let call = Call {
        api,
        caller,
        master,
        query: Some(&query),
        headers: &HeaderMap::new(),
        accepts_events: false,
        accepts_text: false,
        body: &[],
    };
    let mut apps = BTreeMap::new();
    for translated in services {
        let app = match translated.is_pod {
            true => App::read_named_pod(&translated.definition),
            false => App::read_named(&translated.definition),
        };
        let app = app.map_err(|problem| refused(&problem))?;
        audit::name_object(app.id.as_str());
        call.check_scope(app.id.as_str())?;
        if let Some(twin) = apps.insert(app.id.clone(), app) {
            let error = format!("service {} is defined twice", twin.id);
            let refusal = reply::problem(StatusCode::BAD_REQUEST, error, "", "");
            return Err(Box::new(refusal));
        }
    }
    let all = |view: &View| {
        let services = apps.values().map(|app| change_of(view, app));
        let (services, groups) = (services.collect(), Vec::new());
        Change { services, groups }.keeping_equivalent(view)
    };
    let plan = |view: &View| {
        let mut change = all(view);
        call.may_change(view, &change)?;
        (change.services.iter()).try_for_each(|one| check_sidecars(view, one))?;
        narrow(view, request, &mut change)?;
        Ok(change)
    };
    let (made, before) = call.change(Others::Cancel, plan).await?;
    let outcomes = all(&before).services.into_iter();
    let outcomes = outcomes.map(|one| (one.service.to_string(), outcome(&before, request, &one)));
    Ok(Applied {
        services: outcomes.collect(),
        jobs: BTreeMap::new(),
        lanes: BTreeMap::new(),
        deployment: Some(made.deployment.to_string()),
        version: Some(made.version.to_string()),
    })
}

/// The change that applying one service would make, and its outcome.
pub fn preview(view: &View, app: &App) -> (ServiceChange, Outcome) {
    let (services, groups) = (vec![change_of(view, app)], Vec::new());
    let mut all = Change { services, groups }.keeping_equivalent(view);
    let change = all.services.remove(0);
    let outcome = outcome(view, &Apply::default(), &change);
    (change, outcome)
}

/// The change to one service. It keeps a stored definition that is equivalent, so that no instance restarts.
fn change_of(view: &View, app: &App) -> ServiceChange {
    let row = view.state.services.service(&app.id);
    let mut spec = app.spec.clone();
    if let Some(row) = row {
        export::keep_equivalent(&app.id, &row.spec, &mut spec);
    }
    ServiceChange {
        service: app.id.clone(),
        known: row.map(|row| row.version),
        wanted: Wanted::Kept(Box::new(spec)),
    }
}

fn outcome(view: &View, request: &Apply, change: &ServiceChange) -> Outcome {
    let services = &view.state.services;
    let indexes = (request.indexes.as_deref()).and_then(|text| parse_indexes(text).ok());
    let is_unchanged = services.are_current(std::slice::from_ref(change))
        || !request.force && locks::is_in_progress(services, change, indexes.as_deref());
    match change.known {
        None => Outcome::Created,
        Some(_) if is_unchanged => Outcome::Unchanged,
        Some(_) => Outcome::Updated,
    }
}

/// Keeps the services that change, and those whose deployment is superseded with theirs. If none changes, it keeps
/// all, and the commit path skips them.
///
/// The ledger refuses the change if a deployment begins after `view`, because that gives the service a new version.
fn narrow(view: &View, request: &Apply, change: &mut Change) -> Result<(), Box<Reply>> {
    let services = &view.state.services;
    let is_changed = |one: &ServiceChange| outcome(view, request, one) != Outcome::Unchanged;
    if !change.services.iter().any(is_changed) {
        return Ok(());
    }
    let given: BTreeSet<_> = change.services.iter().map(|one| &one.service).collect();
    let mut superseded = Vec::new();
    for one in change.services.iter().filter(|one| is_changed(one)) {
        for (id, row) in locks::locking(services, &one.service) {
            if superseded.contains(&id) {
                continue;
            }
            if let Some(why) = locks::objection(row, &given).filter(|_| !request.force) {
                let error = format!("{} is locked by deployment {id}, which {why}", one.service);
                let refusal = reply::problem(StatusCode::CONFLICT, error, "", LOCKED_HINT);
                return Err(Box::new(refusal));
            }
            superseded.push(id);
        }
    }
    change.services.retain(|one| {
        let mut locks = locks::locking(services, &one.service);
        is_changed(one) || locks.any(|(id, _)| superseded.contains(&id))
    });
    Ok(())
}

/// Refuses to turn an app into a pod or the reverse, which the ledger would refuse in Marathon's terms.
fn check_sidecars(view: &View, change: &ServiceChange) -> Result<(), Box<Reply>> {
    let row = view.state.services.service(&change.service);
    let Some((old, new)) = row.zip(change.wanted.spec()) else {
        return Ok(());
    };
    shoal_spec::apply::check_sidecars(change.service.as_str(), old.spec.is_pod(), new.is_pod())
        .map_err(|(error, hint)| Box::new(reply::problem(StatusCode::CONFLICT, error, "", hint)))
}
