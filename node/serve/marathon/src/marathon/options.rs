//! Query parameters that Shoal adds to the routes that change services. `shoal apply` uses them.

use http::{HeaderValue, StatusCode};
use shoal_api::service::Deployed;
use shoal_api::{Feature, FormatLevel};
use shoal_builtin::Services;
use shoal_builtin::services::{GroupChange, GroupWanted, Others, ServiceChange, Wanted};
use shoal_http::query::query;
use shoal_http::reply::Reply;
use shoal_marathon::{Subscription, default_to_auto_rollback, parse_indexes};
use shoal_master::{Refused, View};
use shoal_serve_core::changes;

use super::change::Change;
use super::{Call, Flag, told};

/// Turns on `update.autoRollback` where a definition has no policy of its own.
pub(super) const AUTO_ROLLBACK: &str = "autoRollback";
/// Creates no version and no deployment if nothing changes.
pub(super) const SKIP_UNCHANGED: &str = "skipUnchanged";
/// Acts as `force` if only failing deployments lock the services.
const REPLACE_FAILING: &str = "replaceFailing";
/// Acts as `force` if the deployments that lock the services have no work left for other services.
pub(super) const SUPERSEDE: &str = "supersede";
/// Limits the update of one service to these instance indexes.
const INDEXES: &str = "indexes";

impl Call<'_> {
    fn has(&self, option: &str) -> bool {
        self.flag(option, Flag::No) == Flag::Yes
    }

    /// Whether the request has an option that must be evaluated on the current ledger, not on a stale copy.
    pub(super) fn needs_current_view(&self) -> bool {
        let options = [AUTO_ROLLBACK, SKIP_UNCHANGED, REPLACE_FAILING, SUPERSEDE];
        options.iter().any(|option| self.has(option)) || query(self.query, INDEXES).is_some()
    }

    /// Adds the default update policy. Format level 1 cannot store it.
    pub(super) fn add_defaults(&self, view: &View, change: &mut Change) {
        if !self.has(AUTO_ROLLBACK) || view.state.level() == FormatLevel::FIRST {
            return;
        }
        for one in &mut change.services {
            match &mut one.wanted {
                Wanted::Spec(spec) | Wanted::Kept(spec) => default_to_auto_rollback(spec),
                Wanted::Restart | Wanted::Nothing | Wanted::Stopped => {}
            }
        }
    }

    /// Refuses notification settings at format level 1, where a master of release 0.1 could not read them.
    pub(super) async fn may_notify(&self, changes: &[ServiceChange]) -> Result<(), Box<Reply>> {
        let mut specs = changes.iter().filter_map(|change| change.wanted.spec());
        let has_settings = specs.any(|spec| Subscription::of(spec).is_some());
        if has_settings
            && !self
                .view()
                .await?
                .state
                .level()
                .supports(Feature::Notifications)
        {
            let why = Refused::NeedsLevel(Feature::Notifications.level()).to_string();
            return Err(Box::new(told(StatusCode::CONFLICT, &why)));
        }
        Ok(())
    }

    /// The ranges to which the request limits a change, if it does.
    pub(super) fn indexes(
        &self,
        view: &View,
        change: &Change,
    ) -> Result<Option<Vec<(u32, u32)>>, Box<Reply>> {
        let Some(text) = query(self.query, INDEXES) else {
            return Ok(None);
        };
        let invalid = |why: &str| {
            Box::new(told(
                StatusCode::BAD_REQUEST,
                &format!("invalid indexes: {why}"),
            ))
        };
        let ranges = parse_indexes(&text).map_err(|why| invalid(&why))?;
        let limited = match change.groups.is_empty() {
            true => &change.services[..],
            false => &[],
        };
        changes::check_indexes(&view.state.services, limited, &ranges).map_err(invalid)?;
        Ok(Some(ranges))
    }

    /// What to do about the deployments that lock the services of a change.
    pub(super) fn others_for(&self, view: &View, change: &Change, others: Others) -> Others {
        let services = &view.state.services;
        let is_failing = || services.only_failing_deployments_lock(&change.services);
        match (self.has(REPLACE_FAILING) && is_failing())
            || (self.has(SUPERSEDE) && changes::can_supersede(services, &change.services))
        {
            true => Others::Cancel,
            false => others,
        }
    }

    /// If the change can be skipped, the version and the deployment that already made it. The deployment id is
    /// zero if that deployment has been pruned. A deployment in progress counts, unless the request cancels it.
    pub(super) fn already_made(
        &self,
        view: &View,
        change: &Change,
        indexes: Option<&[(u32, u32)]>,
    ) -> Option<Deployed> {
        let services = &view.state.services;
        let cancels = || self.others_for(view, change, self.others(Flag::No)) == Others::Cancel;
        let is_made = |one: &ServiceChange| {
            services.are_current(std::slice::from_ref(one))
                || changes::is_in_progress(services, one, indexes)
        };
        let is_unchanged = self.has(SKIP_UNCHANGED)
            && change.groups.iter().all(|one| is_current(services, one))
            && (services.are_current(&change.services)
                || change.services.iter().all(is_made) && !cancels());
        let ids = change.services.iter().map(|one| &one.service);
        is_unchanged.then(|| changes::last_deployed(services, ids))?
    }
}

fn is_current(services: &Services, change: &GroupChange) -> bool {
    let row = services.definitions.group(&change.group);
    match &change.wanted {
        GroupWanted::There(needs) => row.is_some_and(|row| row.dependencies == *needs),
        GroupWanted::Nothing => row.is_none(),
    }
}

/// Whether the version of a change already existed before the request.
pub(super) fn is_earlier(made: Deployed, before: &View) -> bool {
    Some(made.version) <= before.state.services.definitions.root_version()
}

/// Adds `Shoal-Unchanged: true` if the version of the reply already existed before the request.
pub(super) fn noting_unchanged(mut reply: Reply, made: Deployed, before: &View) -> Reply {
    if is_earlier(made, before) {
        let value = HeaderValue::from_static("true");
        reply.headers_mut().insert("shoal-unchanged", value);
    }
    reply
}
