//! Makes the ledger follow what a site has decided about its volumes, or what restored masters have forgotten.

use shoal_api::site_volumes::{GenerationReport, VolumeGeneration};
use shoal_api::trash::VolumeKey;
use shoal_api::{AgentId, Feature, NodeId, named};

use super::Subject;
use crate::Fleet;
use crate::services::{Consequence, Context, Services};

const OVERRULED: &str = "the site started the service by itself meanwhile; start again";

impl Services {
    /// The owner's agent, if the ledger lacks this generation and can adopt it.
    pub fn adopter(&self, new: &VolumeGeneration, fleet: &dyn Fleet) -> Option<AgentId> {
        let known = self
            .volumes
            .generation_of(&Subject::parse(&new.subject), fleet)?;
        let is_owner = |agent: &AgentId| {
            fleet
                .agent(*agent)
                .is_some_and(|it| it.node == NodeId::from(new.owner))
        };
        // During the hold, the tasks that agents report still change the bindings.
        (new.corrects(&known) && self.hold().is_none())
            .then(|| fleet.agents().into_iter().rfind(is_owner))?
    }

    pub(crate) fn adopt_generations(
        &mut self,
        report: GenerationReport,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let mut adopted = Vec::new();
        for new in report.generations {
            let subject = Subject::parse(&new.subject);
            let Some(agents) = self
                .volumes
                .agent_of(&subject)
                .zip(self.adopter(&new, now.fleet))
            else {
                continue;
            };
            if let Some(transfer) = self.volumes.transfers.running(&subject).cloned() {
                self.fail_transfer(transfer, OVERRULED, now, out);
            }
            self.adopt_generation(&subject, new, agents, now, out);
            adopted.push(subject);
        }
        self.replace_pending(self.services_using(adopted), now, out);
    }

    fn adopt_generation(
        &mut self,
        subject: &Subject,
        mut new: VolumeGeneration,
        (from, to): (AgentId, AgentId),
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let volumes = match subject {
            Subject::Home(home) => Vec::from_iter(
                self.home_volumes(*home, to, now.fleet)
                    .into_iter()
                    .map(|it| it.terms),
            ),
            Subject::Named(name) => vec![named::terms(name, new.copy).into()],
        };
        let binding = self.volumes.named.get(&new.subject);
        let known = binding.map_or(0, |it| it.created);
        if volumes.is_empty() {
            // No instance can be placed on volumes without a reservation, so the ledger's copy must outrank the site's.
            new.epoch = new.epoch.saturating_add(1);
        } else if (from, known) != (to, new.copy) {
            let last_move = self.volumes.transfers.reversible_move(subject);
            let source = last_move.map(|(it, _)| it.from());
            for terms in &volumes {
                self.volumes.reinstate_copy(subject, to, terms);
                if let Some(volume) = terms.volume() {
                    self.volumes.trash.confirm(to, VolumeKey::of(volume));
                }
            }
            self.switch_copy(subject, (from, to), new.copy, now, out);
            // The target of an undone move was never written.
            if source != Some(to) || new.loss.is_some() {
                for agent in source.into_iter().chain([from]) {
                    self.volumes.transfers.mark_diverged(agent, subject);
                }
            }
        }
        if now.level.supports(Feature::LostWrites) {
            let known = self.volumes.generation_of(subject, now.fleet);
            new.keep_losses(&known.unwrap_or_default().unacknowledged);
        }
        self.volumes.store_generation(new);
    }
}
