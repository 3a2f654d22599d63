//! How apps and groups are changed: planned on the ledger as it is, allowed, ordered, and planned anew where somebody
//! else was faster.

use shoal_api::service::Deployed;
use shoal_api::{ServiceId, ServiceRefusal, ServiceSpec};
use shoal_builtin::ServicesCommand;
use shoal_builtin::extension::protection;
use shoal_builtin::services::{GroupChange, GroupWanted, Others, ServiceChange};
use shoal_http::reply::Reply;
use shoal_marathon::{Problem, keep_equivalent};
use shoal_master::{Answer, Request, View};
use shoal_serve_core::{audit, authorization, changes, publishing};

use super::{Call, Flag, Unchanged, allowed, refused};

/// How often a change is planned because somebody else made one just then. Ours.
const ATTEMPTS: usize = 5;

/// What a request changes, by one deployment.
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
    /// The same as `change` of a plan that looks at nothing but the services that it changes. What this master knows of them
    /// is mostly so, and else the ledger refuses it: so no quorum is asked before.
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
            match self.make(change, others, None).await {
                Ok(made) => return Ok((made, view)),
                // It may be another one once it is asked for what is current.
                Err(Unchanged::Ledger(_)) => {}
                Err(refusal) => return Err(refusal.into()),
            }
        }
        self.change(others, plan).await
    }

    async fn make(
        &self,
        mut change: Change,
        others: Others,
        indexes: Option<Vec<(u32, u32)>>,
    ) -> Result<Deployed, Unchanged> {
        (change.services.iter()).for_each(|one| audit::name_object(one.service.as_str()));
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
        Ok(made.expect("a change has a deployment"))
    }

    /// Makes what a plan says of the ledger as it is; gives also the ledger that it was planned on.
    pub(super) async fn change(
        &self,
        others: Others,
        plan: impl Fn(&View) -> Result<Change, Box<Reply>>,
    ) -> Result<(Deployed, View), Box<Reply>> {
        let mut last = None;
        for _ in 0..ATTEMPTS {
            let view = self.view().await?;
            let mut change = plan(&view)?.keeping_equivalent(&view);
            self.may_change(&view, &change)?;
            let indexes = self.indexes(&view, &change)?;
            self.add_defaults(&view, &mut change);
            if let Some(made) = self.already_made(&view, &change, indexes.as_deref()) {
                return Ok((made, view));
            }
            let others = self.others_for(&view, &change, others);
            match self.make(change, others, indexes).await {
                Ok(made) => return Ok((made, view)),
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

    /// Whether the caller may run all that a change is about, as it is and as it is to be.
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
            // One that is to be gone is gone only if nothing is in it.
            let GroupWanted::There(needs) = wanted else {
                continue;
            };
            let known = services.definitions.group(group);
            let known = known.map_or(&[][..], |row| &row.dependencies[..]);
            if known != needs.as_slice() {
                allowed(authorization::depend(self.caller, needs, known))?;
                // All that is in a group waits for what the group needs.
                let mut below = services.definitions.services_below(group.as_str());
                below.try_for_each(|(id, row)| self.may(id, &row.spec))?;
            }
        }
        let mut all = change.services.iter();
        if let Some(one) = all.find(|one| !self.is_native && changes::changes_kind(services, one)) {
            return Err(Unchanged::Ledger(ServiceRefusal::OtherKind(one.service.clone())).into());
        }
        let lost = change.services.iter().find_map(|one| {
            protection::lost(
                &one.service,
                &services.service(&one.service)?.spec,
                one.wanted.spec()?,
            )
        });
        // Marathon's clients send `force` routinely, and cannot see the protection.
        if let Some(lost) = lost
            && !(self.is_native && self.flag("force", Flag::No) == Flag::Yes)
        {
            let why = format!(
                "this change {lost}; use `shoal apply`, or confirm a rollback with `shoal rollback --force`"
            );
            return Err(refused(&Problem::Text(why)));
        }
        let checked = publishing::check(self.api, self.caller, &view.state, &change.services);
        checked.map_err(|it| refused(&Problem::Text(format!("{}; {}", it.error, it.hint))))
    }
}
