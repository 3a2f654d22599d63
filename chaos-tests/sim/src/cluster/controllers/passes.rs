//! Simulates the copying of volumes for moves and restores. A *pass* is one copy from the source to
//! the target. It outlives the leader that began it, and the target rejects outdated passes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::{AgentId, Instant, Terms};
use shoal_controllers::transfers::{Pass, Report};

use super::SECOND;
use crate::bug::Bug;
use crate::cluster::services::Phase;
use crate::cluster::transfers::DATABASES;
use crate::cluster::{Cluster, MASTERS};
use crate::invariants::{Access, Fact};
use crate::network::{Host, between};

/// The passes of all masters.
#[derive(Debug, Default)]
pub(super) struct Passes {
    running: Vec<Running>,
    /// The highest attempt of each transfer that has reached its target.
    fences: BTreeMap<u64, u64>,
    /// The ids of the volumes that the databases have used. Operators wipe those of other services.
    volumes: BTreeSet<Arc<str>>,
}

#[derive(Debug)]
struct Running {
    pass: Pass,
    master: Host,
    ends: Instant,
    /// The sender and the target, each with the generation of its process. `None` if one was down.
    agents: Option<[(Host, u64); 2]>,
}

impl Cluster {
    /// Reports an access to a volume of the databases, until they are removed.
    pub(in crate::cluster) fn access_volume(&mut self, host: Host, terms: &Terms, access: Access) {
        if let Some(own) = &self.controllers
            && own.operator.phase != Phase::Removing
            && let Some(volume) = terms.volume()
            && own.passes.volumes.contains(&volume.id)
        {
            if !matches!(access, Access::Write) {
                self.note(format_args!("{host:?}: {access:?} of {volume:?}"));
            }
            self.tell(&Fact::Volume(
                self.agents[host.0 - MASTERS].node,
                volume,
                access,
            ));
        }
    }

    /// Simulates a write of every running database to its volumes.
    pub(super) fn write_volumes(&mut self) {
        for at in 0..self.agents.len() {
            let running = self.agents[at].keeper.processes().filter(|it| it.runs());
            let running = running.filter(|it| {
                let task = it.assignment.key.task.as_str();
                DATABASES.iter().any(|path| task.starts_with(&path[1..]))
            });
            let volumes = running.flat_map(|it| it.assignment.spec.volume_terms());
            for terms in volumes.collect::<Vec<_>>() {
                let id = terms.volume().map(|it| it.id.clone());
                self.controllers().passes.volumes.extend(id);
                self.access_volume(Host(MASTERS + at), &terms, Access::Write);
            }
        }
    }

    fn agents_of(&self, pass: &Pass) -> Option<[(Host, u64); 2]> {
        let find = |agent: AgentId| {
            let node = self.newest.1.offers.agent(agent)?.info.node;
            let host = Host(MASTERS + self.agents.iter().position(|it| it.node == node)?);
            let state = self.hosts.get(host);
            state.up.then_some((host, state.life))
        };
        Some([find(pass.from)?, find(pass.to)?])
    }

    pub(super) fn begin_pass(&mut self, master: Host, pass: Pass) {
        let (now, agents) = (self.queue.now(), self.agents_of(&pass));
        let fence = self
            .controllers()
            .passes
            .fences
            .entry(pass.transfer)
            .or_default();
        if let Some([(sender, _), _]) = agents
            && *fence < pass.attempt
        {
            *fence = pass.attempt;
            let reads = !pass.is_final || self.bug != Some(Bug::FinalPassCopiesNothing);
            for source in pass
                .volumes
                .iter()
                .flat_map(|it| &it.source)
                .filter(|_| reads)
            {
                self.access_volume(sender, &source.terms, Access::Read(pass.transfer));
            }
        }
        let own = self.controllers();
        let ends = now + between(&mut own.rng, SECOND / 10, 2 * SECOND);
        own.passes.running.push(Running {
            pass,
            master,
            ends,
            agents,
        });
    }

    /// Ends the passes of a master that are due.
    pub(super) fn end_passes(&mut self, master: Host) -> Vec<Report> {
        let now = self.queue.now();
        let running = &mut self.controllers().passes.running;
        let due: Vec<_> = running
            .extract_if(.., |it| it.master == master && it.ends <= now)
            .collect();
        due.iter().map(|it| self.end_pass(it)).collect()
    }

    fn end_pass(&mut self, Running { pass, agents, .. }: &Running) -> Report {
        let (transfer, attempt) = (pass.transfer, pass.attempt);
        let is_newest = self.controllers().passes.fences[&transfer] == attempt;
        let agents = agents.filter(|_| is_newest && *agents == self.agents_of(pass));
        if let Some([_, (target, _)]) = agents
            && pass.is_final
        {
            for pair in &pass.volumes {
                let access = match pair.source {
                    Some(_) => Access::Install(transfer),
                    None => Access::Restore,
                };
                self.access_volume(target, &pair.target.terms, access);
            }
        }
        let mut result = Ok(());
        if agents.is_none() || self.injects(100) {
            self.count_effect("failed passes");
            result = Err("the stream broke".to_owned());
        }
        Report {
            transfer,
            attempt,
            result,
        }
    }

    /// A transfer that has not ended, an old copy that is not in the trash, or a database that does not run.
    pub(super) fn unfinished_transfer(&self) -> Option<String> {
        let (state, services) = (&self.newest.1, &self.newest.1.services);
        if let Some(transfer) = services.volumes.transfers.active().next() {
            return Some(format!("a transfer does not end: {transfer:?}"));
        }
        if let Some((agent, key, _)) = services
            .volumes
            .transfers
            .superseded()
            .find(|it| state.has_session(it.0))
        {
            return Some(format!("agent {agent} keeps an old copy of {key}"));
        }
        let mut databases = services
            .services()
            .filter(|(id, _)| DATABASES.contains(&id.as_str()));
        databases.find_map(|(id, row)| {
            let mut placed = services
                .instances_of(row.number)
                .filter_map(|(_, it)| it.placed());
            (!placed.any(|it| it.serves())).then(|| {
                let all = Vec::from_iter(services.instances_of(row.number));
                let homes = Vec::from_iter(services.homes_of(row.number));
                format!("{id} does not run: {all:?} {homes:?}")
            })
        })
    }
}
