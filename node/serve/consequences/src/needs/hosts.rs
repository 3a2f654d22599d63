//! The host paths, devices and privileges that a service needs. Only an agent knows whether it has and allows them.

use shoal_api::{AgentId, Feature, ServiceId, ServiceSpec};
use shoal_builtin::placement::{ANY_INSTANCE, Target};
use shoal_builtin::services::Prerequisites;
use shoal_v1::warning::{Code, Warning};

use crate::limits::{QUESTIONED_AGENTS, QUESTIONS};
use crate::placement::unavailable;
use crate::world::{Comparison, World};

/// Asks whether an agent would start a service.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Question {
    /// The service, which the change creates or updates.
    pub service: ServiceId,
    /// An agent on which it may be placed.
    pub agent: AgentId,
    /// What it needs there.
    pub needed: Prerequisites,
}

pub(crate) fn questions(both: &Comparison<'_>) -> Vec<Question> {
    let world = &both.after;
    let starting = both.edits.iter().filter(|it| {
        let old = it.old.as_ref().and_then(|it| it.spec());
        it.replaces || old.is_none_or(|it| it.instances == 0)
    });
    let services = starting.filter_map(|it| it.new.as_ref()?.service());
    let all = services
        .filter(|it| it.1.instances > 0)
        .filter_map(|(id, spec)| {
            let needed = world.state.services.host_prerequisites(spec)?;
            Some(
                candidates(world, id, spec)
                    .into_iter()
                    .map(move |agent| Question {
                        service: id.clone(),
                        agent,
                        needed: needed.clone(),
                    }),
            )
        });
    all.flatten().take(QUESTIONS).collect()
}

fn candidates(world: &World<'_>, id: &ServiceId, spec: &ServiceSpec) -> Vec<AgentId> {
    let (filter, tied) = (world.filter(id, spec), world.tied_agent(id, spec));
    let mut homes = Vec::from_iter(tied);
    if spec.is_resident() {
        homes.extend(world.placed(id).map(|it| it.agent));
    }
    let all = world.agents().filter(|&(agent, info)| {
        let free = info.resources.clone();
        (homes.is_empty() || homes.contains(&agent))
            && info.supports(Feature::StartChecks)
            && unavailable(world.state, agent).is_none()
            && (!homes.is_empty()
                || filter
                    .fit(ANY_INSTANCE, &Target { agent, info, free })
                    .is_some())
    });
    all.map(|it| it.0).take(QUESTIONED_AGENTS).collect()
}

/// One warning for each service that an agent would refuse, with the reason of the first.
pub(super) fn compare(world: &World<'_>, out: &mut Vec<Warning>) {
    for (id, refusals) in &world.change.refusals {
        let Some((_, why)) = refusals.first() else {
            continue;
        };
        let agents = world.agent_names(refusals.iter().map(|it| it.0));
        let finding = Warning::new(
            Code::CannotStart,
            format!("{id} cannot start on {agents}: {why}"),
        );
        let remedy = "provide that on the agent, or select other agents with constraints";
        out.push(finding.about_service(id).with_remedy(remedy));
    }
}
