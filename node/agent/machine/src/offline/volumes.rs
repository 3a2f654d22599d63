//! Identifies the copies of volumes that tasks mount, and tracks the writes and reports of the site's generations.

use std::collections::BTreeSet;

use prost::Message as _;
use shoal_api::session::AgentMessage;
use shoal_api::site_volumes::{GenerationReport, VolumeGeneration};
use shoal_api::task::Assignment;
use shoal_api::trash::Disposal;
use shoal_api::{Terms, named};
use shoal_site::Site;
use shoal_site::volumes::{self, Mount, MountState};

use crate::checkpoint::{Record, Ticket};
use crate::config::Config;
use crate::io::{ConnectionId, Io, Output};
use crate::store::Store;

/// What the agent tracks about generations. None of it is checkpointed.
#[derive(Debug, Default)]
pub(crate) struct VolumeGate {
    /// The record for which the site machine waits.
    write: Option<Ticket>,
    /// What the agent has sent since the last ping or plan.
    reported: Vec<VolumeGeneration>,
    /// The number of pins of jobs that may not use their volumes.
    blocked_jobs: usize,
}

impl VolumeGate {
    pub fn report_again(&mut self) {
        self.reported.clear();
    }

    pub fn execute(&mut self, store: &mut Store, io: &mut Io, output: volumes::Output) {
        match output {
            volumes::Output::Store(bytes) => {
                self.write = Some(store.record(io, Record::Generations(bytes)))
            }
            volumes::Output::Discard(volume) => {
                io.emit(Output::TrashVolume(Box::new(volume), Disposal::Removed))
            }
            volumes::Output::Diverged(volume) => {
                io.emit(Output::TrashVolume(Box::new(volume), Disposal::Diverged))
            }
        }
    }

    /// Returns `true` once when the record for which the site machine waits is on disk.
    pub fn take_written(&mut self, store: &Store) -> bool {
        self.write.take_if(|it| store.is_written(*it)).is_some()
    }

    /// Sets the number of blocked jobs, and returns whether it has fallen.
    pub fn set_blocked_jobs(&mut self, count: usize) -> bool {
        std::mem::replace(&mut self.blocked_jobs, count) > count
    }

    /// Sends the generations that the plan lacks, unless it has just sent the same.
    pub fn report(&mut self, io: &mut Io, to: ConnectionId, generations: Vec<VolumeGeneration>) {
        if !generations.is_empty() && generations != self.reported {
            self.reported.clone_from(&generations);
            let bytes = GenerationReport { generations }.encode_to_vec();
            io.send(to, AgentMessage::Generations(bytes.into()));
        }
    }
}

/// The subject and the copy of each volume of these tasks.
pub(crate) fn copies<'a>(
    tasks: impl IntoIterator<Item = &'a Assignment>,
) -> BTreeSet<(&'a str, u64)> {
    let all = tasks.into_iter().flat_map(|task| {
        let (resources, named) = (&task.spec.resources, task.spec.named_volumes());
        let terms = resources.iter().filter_map(|it| it.terms.as_deref());
        let homes = terms.filter_map(|it| Some((home_of(it)?, 0)));
        homes.chain(named.iter().map(|it| (&*it.name, it.created)))
    });
    all.collect()
}

/// The id of a sized volume is `HOME-POSITION`.
fn home_of(terms: &Terms) -> Option<&str> {
    Some(terms.volume()?.id.rsplit_once('-')?.0)
}

/// The mounts of one task or pod.
pub(crate) fn mounts(
    service: &str,
    copies: BTreeSet<(&str, u64)>,
    state: MountState,
) -> Vec<Mount> {
    let mount = |(subject, copy): (&str, u64)| Mount {
        service: service.to_owned(),
        subject: subject.to_owned(),
        copy,
        state,
    };
    copies.into_iter().map(mount).collect()
}

/// Whether the site has made this copy the current one, and masters do not know that yet.
pub(crate) fn is_claimed(config: &Config, site: &Site, terms: &Terms) -> bool {
    let unreported = site.plan().map(|it| site.volumes().unreported(it));
    let all = unreported.iter().flatten();
    let mut own = all.filter(|it| it.owner == config.info.node.into());
    own.any(|it| {
        home_of(terms) == Some(&it.subject) || named::terms(&it.subject, it.copy) == *terms
    })
}
