//! Changes apps and groups: plans a change on the current ledger, authorizes it and commits it.
//! After a conflict with a concurrent change, it plans again.

use shoal_api::service::Deployed;
use shoal_api::{ServiceId, ServiceRefusal, ServiceSpec};
use shoal_builtin::ServicesCommand;
use shoal_builtin::extension::protection;
use shoal_builtin::services::{GroupChange, GroupWanted, Moment, Others, ServiceChange};
use shoal_consequences::objections;
use shoal_http::reply::Reply;
use shoal_marathon::{Problem, keep_equivalent};
use shoal_master::batch::Step;
use shoal_master::{Answer, Refused, Request, View, listeners};
use shoal_serve_core::review::with_context;
use shoal_serve_core::{audit, authorization, changes, publishing};
use shoal_spec::model::Service;
use shoal_v1::warning::Warning;
use shoal_workload::Decoded;

use super::{Call, Flag, Unchanged, allowed, refused};

/// How often a change is planned before a conflict with concurrent changes is reported. Ours.
const ATTEMPTS: usize = 5;

/// The changes of one request, which form one deployment.
#[derive(Debug, Default)]
pub(super) struct Change {
    pub(super) services: Vec<ServiceChange>,
    pub(super) groups: Vec<GroupChange>,
}

impl Change {
    /// Keeps the instances of each service whose new definition only spells out what the current one means.
    pub(super) fn keeping_equivalent(mut self, view: &View) -> Change {
        for change in &mut self.services {
            let row = view.state.services.service(&change.service);
            if let (Some(row), Some(spec)) = (row, change.wanted.spec_mut()) {
                keep_equivalent(&row.spec, spec);
            }
        }
        self
    }
}

impl Call<'_> {
    /// Like `change`, for a plan that reads only the services that it changes. It first plans on
    /// the local state without a quorum read. That state is usually current, and otherwise the
    /// ledger rejects the change.
    pub(super) async fn change_these(
        &self,
        others: Others,
        plan: impl Fn(&View) -> Result<Change, Box<Reply>>,
    ) -> Result<(Deployed, View), Box<Reply>> {
        if !self.needs_current_view()
            && let Answer::State(view) = self.master.ask(Request::ReadStale).await
            && let Ok(change) = plan(&view).map(|change| change.keeping_equivalent(&view))
            && self.may_change(&view, &change).is_ok()
        {
            match self.make(&view, change, others, None).await {
                Ok(made) => return Ok((made, view)),
                // The outcome may differ on a current view.
                Err(Unchanged::Ledger(_)) => {}
                Err(refusal) => return Err(refusal.into()),
            }
        }
        self.change(others, plan).await
    }

    async fn make(
        &self,
        view: &View,
        mut change: Change,
        others: Others,
        indexes: Option<Vec<(u32, u32)>>,
    ) -> Result<Deployed, Unchanged> {
        (change.services.iter()).for_each(|one| audit::name_object(one.service.as_str()));
        let foreign = change.services.iter().filter(|_| !self.is_native);
        let hidden = Vec::from_iter(foreign.filter_map(|one| {
            let old = &view.state.services.service(&one.service)?.spec;
            Some((
                one.service.clone(),
                hidden_changes(old, one.wanted.spec()?)?,
            ))
        }));
        let command = match indexes {
            Some(indexes) => ServicesCommand::ChangeIndexes {
                change: change.services.pop().expect("indexes are for one service"),
                others,
                indexes,
            },
            None => ServicesCommand::Change {
                changes: change.services,
                groups: change.groups,
                others,
            },
        };
        let made = self.order(command).await?;
        for (service, keys) in hidden {
            tracing::warn!(%service, keys, "a Marathon client changed keys that its API does not show");
        }
        Ok(made.expect("a change has a deployment"))
    }

    /// Plans a change on the current ledger and commits it. Also returns the view that it was
    /// planned on.
    pub(super) async fn change(
        &self,
        others: Others,
        plan: impl Fn(&View) -> Result<Change, Box<Reply>>,
    ) -> Result<(Deployed, View), Box<Reply>> {
        let (made, view, _) = self.change_reviewed(others, plan).await?;
        Ok((made, view))
    }

    /// As [`Call::change`]. For a native route it also returns the consequences, and a dry run ends here.
    pub(super) async fn change_reviewed(
        &self,
        others: Others,
        plan: impl Fn(&View) -> Result<Change, Box<Reply>>,
    ) -> Result<(Deployed, View, Vec<Warning>), Box<Reply>> {
        let mut last = None;
        for _ in 0..ATTEMPTS {
            let view = self.view().await?;
            let mut change = plan(&view)?.keeping_equivalent(&view);
            self.may_change(&view, &change)?;
            let indexes = self.indexes(&view, &change)?;
            self.add_defaults(&view, &mut change);
            if let Some(made) = self.already_made(&view, &change, indexes.as_deref()) {
                return Ok((made, view, self.review.conclude(Vec::new())?));
            }
            let others = self.others_for(&view, &change, others);
            let findings = self.consequences(&view, &change, others).await?;
            match self.make(&view, change, others, indexes).await {
                Ok(made) => return Ok((made, view, findings)),
                Err(Unchanged::Ledger(refusal)) if refusal.is_race() => {
                    last = Some(Unchanged::Ledger(refusal));
                }
                Err(refusal) => return Err(refusal.into()),
            }
        }
        Err(last.expect("there was an attempt").into())
    }

    /// Refuses to create a service whose id belongs to one of the other kind.
    pub(super) async fn check_kind(
        &self,
        id: &ServiceId,
        is_same_kind: fn(&ServiceSpec) -> bool,
    ) -> Result<(), Box<Reply>> {
        match self.view().await?.state.services.service(id) {
            Some(row) if !is_same_kind(&row.spec) => {
                Err(Unchanged::Ledger(ServiceRefusal::OtherKind(id.clone())).into())
            }
            Some(_) | None => Ok(()),
        }
    }

    /// Checks that the caller may run the old and the new definition of everything that a change
    /// affects.
    pub(super) fn may_change(&self, view: &View, change: &Change) -> Result<(), Box<Reply>> {
        let services = &view.state.services;
        for one in &change.services {
            allowed(changes::may_change_service(
                &self.api.policy,
                self.caller,
                &view.state,
                one,
            ))?;
        }
        for GroupChange { group, wanted } in &change.groups {
            self.check_scope(group.as_str())?;
            // A group is removed only once it is empty, so its removal needs no check of its own.
            let GroupWanted::There(needs) = wanted else {
                continue;
            };
            let known = services.definitions.group(group);
            let known = known.map_or(&[][..], |row| &row.dependencies[..]);
            if known != needs.as_slice() {
                allowed(authorization::depend(self.caller, needs, known))?;
                // Every service in a group inherits the group's dependencies.
                let mut below = services.definitions.services_below(group.as_str());
                below.try_for_each(|(id, row)| self.may(id, &row.spec))?;
            }
        }
        let mut all = change.services.iter();
        if let Some(one) = all.find(|one| !self.is_native && changes::changes_kind(services, one)) {
            return Err(Unchanged::Ledger(ServiceRefusal::OtherKind(one.service.clone())).into());
        }
        // Marathon's clients send `force` routinely, and cannot see the protection.
        if let Some(lost) = lost_protection(view, change)
            && !(self.is_native && self.flag("force", Flag::No) == Flag::Yes)
        {
            let why = format!(
                "this change {lost}; use `shoal apply`, or confirm a rollback with `shoal rollback --force`"
            );
            return Err(refused(&Problem::Text(why)));
        }
        let checked = publishing::check(self.api, self.caller, &view.state, &change.services);
        checked.map_err(|it| refused(&Problem::Text(format!("{}; {}", it.error, it.hint))))?;
        self.check_objections(view, change)
    }

    /// The consequences of a native call that the ledger would accept.
    async fn consequences(
        &self,
        view: &View,
        change: &Change,
        others: Others,
    ) -> Result<Vec<Warning>, Box<Reply>> {
        if !self.is_native {
            return Ok(Vec::new());
        }
        let step = Step::Services(ServicesCommand::Change {
            changes: change.services.clone(),
            groups: change.groups.clone(),
            others,
        });
        let mut now = Moment::new(view.time, shoal_host::clock::calendar());
        now.level = view.state.level();
        if let Err((_, Refused::Service(refusal))) = view.state.stage(vec![step], now) {
            return Err(Unchanged::Ledger(refusal).into());
        }
        // `may_change` lets only a forced rollback weaken a protection.
        let is_forced = lost_protection(view, change).is_some();
        let mut change = shoal_consequences::Change::of_services(&change.services);
        change
            .consents
            .add_codes(is_forced.then_some(shoal_v1::warning::Code::RouteUnprotected));
        self.review.check(self.api, self.caller, view, change).await
    }

    /// Refuses a second writer of a database, and a protected path that falls to another service. Marathon's responses have no
    /// place for a warning.
    fn check_objections(&self, view: &View, change: &Change) -> Result<(), Box<Reply>> {
        // Only a native definition has named volumes or protected routes.
        let is_native = |one: &ServiceChange| {
            view.state
                .services
                .service(&one.service)
                .is_some_and(|it| Decoded::of(&it.spec).native().is_some())
        };
        if self.is_native || !change.services.iter().any(is_native) {
            return Ok(());
        }
        let mut change = shoal_consequences::Change::of_services(&change.services);
        change.allows_second_writer = self.review.allows_second_writer;
        let found = with_context(self.api, view, &self.sight(), |it| objections(it, &change));
        let why = found.first().map(|it| match it.remedy.is_empty() {
            true => format!(
                "after this change, {}; use `shoal apply` or `shoal stop`",
                it.message
            ),
            false => it.line(),
        });
        why.map_or(Ok(()), |it| Err(refused(&Problem::Text(it))))
    }
}

/// The changed native keys that guard data or access. A rollback restores them, although its client cannot see them.
fn hidden_changes(old: &ServiceSpec, new: &ServiceSpec) -> Option<String> {
    if old.definition == new.definition {
        return None;
    }
    let [before, after] = [old, new].map(|it| Service::stored(&it.definition).unwrap_or_default());
    let confines = |own: &Service| own.images().any(|it| it.docker_rules || it.confined);
    let [old_site, new_site] = [old, new].map(|spec| spec.site().map(|it| &it.site));
    let headers = |spec| {
        let all = listeners::of(spec);
        Vec::from_iter(
            all.values()
                .map(|it| it.proxy_protocol)
                .filter(|it| *it != 0),
        )
    };
    let all = [
        ("image.confined", confines(&before) != confines(&after)),
        (
            "private_network",
            before.private_network != after.private_network,
        ),
        ("proxy_protocol", headers(old) != headers(new)),
        ("site", old_site != new_site),
        ("snapshots", before.snapshots != after.snapshots),
        (
            "volumes.source",
            old.named_volumes().any(|it| !new.may_mount(&it.name)),
        ),
    ];
    let changed = Vec::from_iter(all.iter().filter(|it| it.1).map(|it| it.0));
    (!changed.is_empty()).then(|| changed.join(", "))
}

/// Describes the first protection of a route that a change removes or alters.
fn lost_protection(view: &View, change: &Change) -> Option<String> {
    change.services.iter().find_map(|one| {
        let old = view.state.services.service(&one.service)?;
        protection::lost(&one.service, &old.spec, one.wanted.spec()?)
    })
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn only_native_keys_are_hidden_changes() {
        let volumes = json!([{ "path": "data", "source": "db" }]);
        let [plain, other, kept] = [
            json!({ "command": "a" }),
            json!({ "command": "b" }),
            json!({ "command": "a", "volumes": volumes, "snapshots": { "every": "1h" } }),
        ]
        .map(|keys| {
            let service = serde_json::from_value(keys).unwrap();
            shoal_spec::store::service("db", &service, shoal_api::FormatLevel::NEWEST)
                .unwrap()
                .spec
        });
        assert_eq!(hidden_changes(&plain, &other), None);
        assert_eq!(
            hidden_changes(&kept, &plain).unwrap(),
            "snapshots, volumes.source"
        );
    }
}
