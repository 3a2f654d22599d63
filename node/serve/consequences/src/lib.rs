//! Predicts what a change does, without making it.
//!
//! [`analyze`] looks at the ledger twice, as it is and as the [`Change`] would leave it. Four models compare the two views,
//! and each difference is a consequence. A condition that the change does not alter is not reported.
//!
//! | Model | It knows |
//! | --- | --- |
//! | `data` | Where a workload keeps data, its writers, its agents and its copies |
//! | `connections` | Which services and clients reach a service |
//! | `exposure` | Every way into a port, and the protection on each |
//! | `needs` | What a workload needs to start, and what becomes of it without an agent |
//!
//! A consequence that loses data or removes a protection is a refusal, unless the change has a [consent](Consents) to it.
//!
//! Nothing here reads a clock or does IO. The models find the neighbours of a workload through the [`Index`], and never
//! visit the others. Checks of a file alone belong to its translator.
//!
//! # Other modules
//!
//! - `change`, `world`, `definition`, `index`: the inputs of the models.
//! - `loss`, `outlook`: `shoal plan --lose`.
//! - `placement`: explains and predicts placement.
//! - `releases`: the target of a rollback.
//! - `consents`, `refusals`: the harms that a caller accepts.
//! - `report`, `visibility`: order findings; decide what a caller may see.

mod change;
mod connections;
mod consents;
mod data;
mod definition;
mod exposure;
mod index;
pub mod limits;
mod loss;
mod needs;
mod outlook;
pub mod placement;
mod refusals;
pub mod releases;
mod report;
#[cfg(test)]
mod tests;
pub mod visibility;
mod world;

use std::collections::BTreeSet;

use shoal_api::{AgentId, ServiceId};
use shoal_v1::warning::{Severity, Warning};

pub use change::{Change, Departure, Exit};
pub use consents::Consents;
pub use data::policies::external;
pub use data::stale::stale_copy;
pub use exposure::ingress::pending_refusals;
pub use index::Index;
pub use loss::{loss, stopped_services};
pub use needs::hosts::Question;
pub use needs::ingress::{IngressAgents, unmeasured};
pub use world::{Context, Reports};

use definition::Id;
use needs::fates::predict;
use world::{Comparison, World};

/// The consequences of a change that the caller may know, the worst first.
pub fn analyze(context: &Context<'_>, change: &Change) -> Vec<Warning> {
    let change = &change.as_applied(&context.view.state);
    compare(&Comparison::new(context, change, predict))
}

/// What to ask agents before [`analyze`], for [`Change::refusals`].
pub fn questions(context: &Context<'_>, change: &Change) -> Vec<Question> {
    let change = &change.as_applied(&context.view.state);
    needs::hosts::questions(&Comparison::new(context, change, |_| Default::default()))
}

fn compare(both: &Comparison<'_>) -> Vec<Warning> {
    let mut all = Vec::new();
    data::compare(both, &mut all);
    connections::compare(both, &mut all);
    exposure::compare(both, &mut all);
    needs::compare(both, &mut all);
    refusals::weigh(both, &mut all);
    report::calm(all, both.after.change.is_for_sites)
}

/// The part of [`analyze`] for an API whose responses have no place for a warning: a second writer that is refused, and a
/// protected path that falls to another service.
pub fn objections(context: &Context<'_>, change: &Change) -> Vec<Warning> {
    let change = &change.as_applied(&context.view.state);
    let (both, mut all) = (Comparison::new(context, change, predict), Vec::new());
    data::writers::compare(&both, &mut all);
    // That API has no `accept`.
    all.retain(|it| it.severity == Severity::Refusal && it.consent.is_empty());
    all.extend(exposure::protected_routes::uncovered(&both));
    all
}

/// The conditions of a service that a change once reported and that still hold, for `shoal status`.
pub fn standing(context: &Context<'_>, id: &ServiceId) -> Vec<Warning> {
    let (world, mut all) = (World::current(context), Vec::new());
    if let Some(own) = world
        .get(&Id::Service(id.clone()))
        .filter(|it| world.runs(it))
    {
        connections::standing(&world, &own, &mut all);
        exposure::standing(&own, &mut all);
    }
    all
}

/// The service whose restart mends a standing `loopback_split` of this service, if a restart is enough.
pub fn stray_companion(context: &Context<'_>, id: &ServiceId) -> Option<ServiceId> {
    connections::loopback::stray(&World::current(context), id)
}

/// The consequence of moving the volumes of the services with these numbers to an agent.
pub fn of_move(context: &Context<'_>, services: &BTreeSet<u64>, to: AgentId) -> Option<Warning> {
    connections::loopback::of_move(&World::current(context), services, to)
}
