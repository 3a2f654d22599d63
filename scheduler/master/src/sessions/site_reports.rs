//! Commits the local overrides and the volume generations that the agents of sites report.

use bytes::Bytes;
use prost::Message as _;
use shoal_api::overrides::Override;
use shoal_api::site_volumes::GenerationReport;
use shoal_api::{AgentId, Feature, ServiceId};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::transfers::Subject;
use shoal_ledger::Proto;

use crate::ledger::state::LedgerCommand;
use crate::replication::Replica;

/// Proposes an override that the ledger lacks. An agent may report only the services of its own site.
pub(crate) fn override_reported(replica: &mut Replica, agent: AgentId, bytes: &[u8]) {
    let news = Override::parse(bytes).and_then(|heard| {
        let services = &replica.state.services;
        let row = services.service(&ServiceId::new(&heard.service).ok()?)?;
        let is_own = replica.state.offers.agent(agent)?.info.site()? == row.goal.spec.site()?.site;
        services
            .recorded_override(&heard, replica.state.level())
            .filter(|_| is_own)
    });
    let command = news.map(|it| LedgerCommand::Services(ServicesCommand::Override(Proto(it))));
    if let Some(command) = command.filter(|it| it.required_level() <= replica.state.level()) {
        replica.submit_repeated(command);
    }
}

/// Proposes the generations that the ledger lacks. An agent may only move its own site's volumes within that site.
pub(crate) fn generations_reported(replica: &mut Replica, agent: AgentId, bytes: Bytes) {
    let state = &replica.state;
    let site_of = |agent| state.offers.agent(agent)?.info.site();
    let Some(site) = site_of(agent).filter(|_| state.level().supports(Feature::VolumeGenerations))
    else {
        return;
    };
    let mut report = GenerationReport::decode(bytes).unwrap_or_default();
    report
        .generations
        .truncate(shoal_builtin::limits::NAMED_VOLUMES);
    report.generations.retain(|new| {
        let owner = state.services.adopter(new, &state.fleet());
        // Restored masters learn the sized volumes of an agent when it connects.
        let owner = owner.filter(|it| new.is_named() || state.has_session(*it));
        owner.and_then(site_of).as_ref() == Some(&site)
            && new.encoded_len() <= shoal_site::limits::PART_BYTES
            && state.is_of_site(&Subject::parse(&new.subject), &site)
    });
    if !state.level().supports(Feature::LostWrites) {
        (report.generations.iter_mut()).for_each(|it| it.unacknowledged.clear());
    }
    if !report.generations.is_empty() {
        replica.submit_repeated(LedgerCommand::Services(ServicesCommand::AdoptGenerations(
            Proto(report),
        )));
    }
}
