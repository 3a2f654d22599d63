//! SUBSCRIBE, framework failover and disconnection. Source: Mesos.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::call::Subscribe;
use shoal_api::constraint::{OfferConstraints, RoleConstraints};
use shoal_api::notice::Notice;
use shoal_api::{Capability, FrameworkId, FrameworkInfo, NodeId, Role, StreamId};
use shoal_ledger::Sealed;

use crate::limits;
use crate::model::{
    Connection, Context, DisconnectCause, Effect, FrameworkRow, Outcome, Refusal, Standing,
};
use crate::state::Offers;

impl Offers {
    /// SUBSCRIBE. A new subscription always replaces the previous one.
    pub(crate) fn subscribe(
        &mut self,
        context: &Context<'_>,
        subscribe: Subscribe,
        holder: NodeId,
        constraints: OfferConstraints,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let Subscribe { mut info, stream } = subscribe;
        check_info(&info)?;
        check_constraints(&info.roles, &constraints)?;
        let before = match &info.id {
            Some(id) => self.find_subscriber(id, &info)?,
            None => None,
        };
        if before.is_none() && self.frameworks.len() >= limits::FRAMEWORKS {
            return Err(Refusal::too_many("frameworks", limits::FRAMEWORKS));
        }
        let framework = match &info.id {
            Some(id) => id.clone(),
            None => self.frameworks.assign_id(context, &mut self.counters),
        };
        info.id = Some(framework.clone());
        let mut registered = context.wall();
        if let Some(before) = before {
            registered = before.registered;
            info.user = Arc::clone(&before.info.user);
            self.replace_stream(&framework, &before, stream, effects);
        }
        let row = FrameworkRow {
            suppressed: info.suppressed.clone(),
            info: Sealed::new(Arc::new(info)),
            connection: Connection::Connected { stream, holder },
            registered,
            subscribed: context.wall(),
        };
        self.frameworks.insert(&framework, row);
        self.frameworks.set_constraints(&framework, constraints);
        self.frameworks
            .notify(&framework, effects, |_| Notice::Subscribed {
                framework: framework.clone(),
            });
        effects.push(Effect::framework_changed(&framework));
        Ok(Outcome::Subscribed { framework })
    }

    /// The row of a resubscribing framework. An unknown id is adopted, unless it belongs to a removed framework.
    fn find_subscriber(
        &self,
        id: &FrameworkId,
        info: &FrameworkInfo,
    ) -> Result<Option<FrameworkRow>, Refusal> {
        if let Some(before) = self.frameworks.get(id) {
            if before.info.principal != info.principal {
                return Err(Refusal::PrincipalChanged);
            }
            return Ok(Some(before.clone()));
        }
        let was_removed = self.frameworks.completed().contains(id)
            || self
                .held_by(id)
                .any(|task| task.row.standing == Standing::Abandoned);
        if was_removed {
            return Err(Refusal::FrameworkRemoved);
        }
        Ok(None)
    }

    /// Closes the previous subscription's stream, and removes its offers without RESCIND events.
    fn replace_stream(
        &mut self,
        framework: &FrameworkId,
        before: &FrameworkRow,
        stream: StreamId,
        effects: &mut Vec<Effect>,
    ) {
        if let Some((old, holder)) = before.stream()
            && old != stream
        {
            self.frameworks.notify(framework, effects, |_| {
                Notice::Error(Arc::from("Framework failed over"))
            });
            effects.push(Effect::StreamEnded {
                framework: framework.clone(),
                stream: old,
                holder,
            });
        }
        self.withdraw_offers_of(framework, effects);
        effects.push(Effect::Revived {
            framework: framework.clone(),
            roles: std::collections::BTreeSet::new(),
        });
    }

    /// Marks a framework as disconnected and starts its failover timeout.
    pub(crate) fn disconnect(
        &mut self,
        context: &Context<'_>,
        framework: &FrameworkId,
        stream: StreamId,
        cause: DisconnectCause,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        let mut row = self.check_stream(framework, stream)?.clone();
        let holder = row.stream().map(|(_, holder)| holder);
        let timeout = match cause {
            DisconnectCause::StreamClosed => row.info.failover_timeout,
            DisconnectCause::HolderDied => row.info.failover_timeout.max(limits::HOLDER_DIED_GRACE),
        };
        row.connection = Connection::Disconnected {
            since: context.wall(),
            deadline: context.now() + timeout,
            cause,
        };
        self.withdraw_offers_of(framework, effects);
        self.frameworks.insert(framework, row);
        // A holder that was wrongly presumed dead must close the stream too.
        effects.extend(holder.map(|holder| Effect::StreamEnded {
            framework: framework.clone(),
            stream,
            holder,
        }));
        effects.push(Effect::framework_changed(framework));
        Ok(Outcome::Done)
    }
}

/// Repeats the API layer's validation of roles.
pub(crate) fn check_info(info: &FrameworkInfo) -> Result<(), Refusal> {
    let invalid = |why: String| Err(Refusal::InvalidFramework(Arc::from(why)));
    if info.roles.is_empty() && !info.can(Capability::MultiRole) {
        return invalid("a framework without MULTI_ROLE has a role".to_owned());
    }
    if info.roles.len() > shoal_api::limits::ROLES_PER_FRAMEWORK {
        return invalid(format!("a framework has {} roles", info.roles.len()));
    }
    if info.roles.len() > 1 && !info.can(Capability::MultiRole) {
        return invalid("several roles need the capability MULTI_ROLE".to_owned());
    }
    if let Some(role) = info.suppressed.difference(&info.roles).next() {
        return invalid(format!("suppressed role {role} is not subscribed"));
    }
    Ok(())
}

/// Checks that the constraints name only the framework's roles, each at most once.
pub(crate) fn check_constraints(
    roles: &BTreeSet<Role>,
    constraints: &[RoleConstraints],
) -> Result<(), Refusal> {
    let mut seen = BTreeSet::new();
    for RoleConstraints { role, .. } in constraints {
        if !roles.contains(role) || !seen.insert(role) {
            let why = format!("offer constraints of role {role}, which the framework has not once");
            return Err(Refusal::InvalidFramework(Arc::from(why)));
        }
    }
    Ok(())
}
