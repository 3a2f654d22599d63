//! Command handlers, grouped by subject. [`Offers::apply`] dispatches to them.

mod accept;
mod agents;
mod frameworks;
mod maintenance;
mod offers;
mod operations;
mod roles;
mod tasks;

use shoal_api::call::Launch;
use shoal_api::notice::Notice;
use shoal_api::operation::Step;

use crate::model::{Context, Effect, OffersCommand, Outcome, Refusal};
use crate::state::Offers;

impl Offers {
    /// Applies a command. Deterministic: the same state and command give the same state, outcome
    /// and effects on every replica.
    ///
    /// # Errors
    /// A [`Refusal`]: nothing changed and no effect was added.
    pub fn apply(
        &mut self,
        context: &Context<'_>,
        command: OffersCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match command {
            OffersCommand::SessionOpened { hello, master } => {
                self.open_session(context, *hello, master, effects)
            }
            OffersCommand::SessionClosed {
                agent,
                epoch,
                restarting,
            } => self.close_session(context, agent, epoch, restarting, effects),
            OffersCommand::LeaseEnded { agent, epoch } => {
                self.expire_lease(context, agent, epoch, effects)
            }
            OffersCommand::Room { agent, epoch, room } => self.room(agent, epoch, room, effects),
            OffersCommand::Lends(lent) => self.oversubscribe(&lent, effects),
            OffersCommand::Subscribed { subscribe, holder } => {
                self.subscribe(context, *subscribe, holder, Vec::new(), effects)
            }
            OffersCommand::SubscribedWith {
                subscribe,
                holder,
                constraints,
            } => self.subscribe(context, *subscribe, holder, constraints, effects),
            OffersCommand::Disconnected {
                framework,
                stream,
                cause,
            } => self.disconnect(context, &framework, stream, cause, effects),
            OffersCommand::FrameworkUpdated {
                framework,
                stream,
                update,
            } => self.update_framework(&framework, stream, *update, effects),
            OffersCommand::FrameworkRemoved { framework, cause } => {
                self.remove_framework(context, &framework, cause, effects)
            }
            OffersCommand::OffersMade { offers } => self.make_offers(context, offers, effects),
            OffersCommand::Rescinded { offers, cause } => self.rescind(&offers, cause, effects),
            OffersCommand::TaskStatus {
                agent,
                epoch,
                updates,
            } => self.report(context, agent, epoch, &updates, effects),
            OffersCommand::WeightsUpdated { weights } => self.update_weights(&weights, effects),
            OffersCommand::AgentOrdered(order) => self.order(context, order, effects),
            OffersCommand::QuotasChanged(change) => self.change_quotas(change, effects),
            OffersCommand::Maintenance(command) => self.maintain(context, command, effects),
            OffersCommand::Operated { .. }
            | OffersCommand::OperationAcknowledged { .. }
            | OffersCommand::OperationsReconciled { .. }
            | OffersCommand::AgentOperated { .. } => self.apply_offer_op(context, command, effects),
            OffersCommand::Declined {
                framework,
                stream,
                offers,
                filters,
            } => self.decline(context, &framework, stream, &offers, filters, effects),
            call @ (OffersCommand::Accepted { .. }
            | OffersCommand::Suppressed { .. }
            | OffersCommand::Revived { .. }
            | OffersCommand::Kill { .. }
            | OffersCommand::Dismissed(_)
            | OffersCommand::Acknowledged { .. }) => self.apply_call(context, call, effects),
        }
    }

    /// Dispatches the scheduler calls that concern tasks and suppression.
    fn apply_call(
        &mut self,
        context: &Context<'_>,
        call: OffersCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match call {
            OffersCommand::Accepted {
                framework,
                stream,
                offers,
                launches,
                filters,
                ..
            } => {
                let info = self.check_stream(&framework, stream)?.info.clone();
                let steps = launch_steps(launches);
                Ok(self.accept(context, &info, &offers, &steps, filters, effects))
            }
            OffersCommand::Suppressed {
                framework,
                stream,
                roles,
            } => self.suppress(&framework, stream, roles, effects),
            OffersCommand::Revived {
                framework,
                stream,
                roles,
            } => self.revive(&framework, stream, roles, effects),
            OffersCommand::Kill {
                framework,
                stream,
                task,
                agent,
                grace,
            } => self.kill(context, (&framework, stream), &task, agent, grace, effects),
            OffersCommand::Dismissed(dismissal) => self.dismiss(context, &dismissal, effects),
            OffersCommand::Acknowledged {
                framework,
                stream,
                agent,
                task,
                update: id,
            } => self.acknowledge(context, (&framework, stream), &agent, &task, id, effects),
            OffersCommand::SessionOpened { .. }
            | OffersCommand::SessionClosed { .. }
            | OffersCommand::LeaseEnded { .. }
            | OffersCommand::Room { .. }
            | OffersCommand::Lends(_)
            | OffersCommand::Subscribed { .. }
            | OffersCommand::SubscribedWith { .. }
            | OffersCommand::FrameworkUpdated { .. }
            | OffersCommand::Declined { .. }
            | OffersCommand::Disconnected { .. }
            | OffersCommand::FrameworkRemoved { .. }
            | OffersCommand::OffersMade { .. }
            | OffersCommand::Rescinded { .. }
            | OffersCommand::TaskStatus { .. }
            | OffersCommand::Operated { .. }
            | OffersCommand::OperationAcknowledged { .. }
            | OffersCommand::OperationsReconciled { .. }
            | OffersCommand::AgentOperated { .. }
            | OffersCommand::WeightsUpdated { .. }
            | OffersCommand::AgentOrdered(_)
            | OffersCommand::Maintenance(_)
            | OffersCommand::QuotasChanged(_) => unreachable!("not a call of a framework"),
        }
    }

    /// Dispatches the commands that concern offer operations.
    fn apply_offer_op(
        &mut self,
        context: &Context<'_>,
        call: OffersCommand,
        effects: &mut Vec<Effect>,
    ) -> Result<Outcome, Refusal> {
        match call {
            OffersCommand::Operated {
                framework,
                stream,
                offers,
                steps,
                filters,
                claim: _,
            } => {
                let info = self.check_stream(&framework, stream)?.info.clone();
                Ok(self.accept(context, &info, &offers, &steps, filters, effects))
            }
            OffersCommand::OperationAcknowledged {
                framework,
                stream,
                operation,
                update,
            } => {
                self.check_stream(&framework, stream)?;
                Ok(self.operations.acknowledge(&framework, &operation, update))
            }
            OffersCommand::OperationsReconciled {
                framework,
                stream,
                operations,
            } => {
                self.check_stream(&framework, stream)?;
                for status in self.reconcile_operations(&framework, &operations) {
                    let notice = Notice::Operation(status);
                    self.frameworks.notify(&framework, effects, |_| notice);
                }
                Ok(Outcome::Done)
            }
            OffersCommand::AgentOperated {
                agent,
                change,
                principal,
            } => self.operate_agent(context, agent, &change, principal.as_ref(), effects),
            OffersCommand::SessionOpened { .. }
            | OffersCommand::SessionClosed { .. }
            | OffersCommand::LeaseEnded { .. }
            | OffersCommand::Room { .. }
            | OffersCommand::Lends(_)
            | OffersCommand::Subscribed { .. }
            | OffersCommand::SubscribedWith { .. }
            | OffersCommand::FrameworkUpdated { .. }
            | OffersCommand::Disconnected { .. }
            | OffersCommand::FrameworkRemoved { .. }
            | OffersCommand::OffersMade { .. }
            | OffersCommand::Accepted { .. }
            | OffersCommand::Declined { .. }
            | OffersCommand::Rescinded { .. }
            | OffersCommand::Suppressed { .. }
            | OffersCommand::Revived { .. }
            | OffersCommand::Kill { .. }
            | OffersCommand::Dismissed(_)
            | OffersCommand::TaskStatus { .. }
            | OffersCommand::Maintenance(_)
            | OffersCommand::Acknowledged { .. }
            | OffersCommand::WeightsUpdated { .. }
            | OffersCommand::AgentOrdered(_)
            | OffersCommand::QuotasChanged(_) => unreachable!("no call about operations"),
        }
    }
}

fn launch_steps(launches: Vec<Launch>) -> Vec<Step> {
    let boxed = launches.into_iter().map(Box::new);
    boxed.map(Step::Launch).collect()
}
