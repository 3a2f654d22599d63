//! `shoal apply`: batches of two services, a job and a record, some of which the ledger must refuse.

use std::time::Duration;

use shoal_api::job::JobName;
use shoal_api::{Amount, Resources, ServiceId};
use shoal_builtin::JobsCommand;
use shoal_builtin::jobs::{JobWrite, Past, WriteMode};
use shoal_builtin::services::Wanted;
use shoal_ledger::Proto;
use shoal_ledger::records::{Record, Transaction};
use shoal_master::batch::Step;
use shoal_master::{Answer, State};

use super::Phase;
use crate::cluster::builtin::steady_service;
use crate::cluster::operator::{DESK, Order};
use crate::cluster::services::change;
use crate::cluster::{Cluster, MASTERS, Packet, alone};
use crate::network::Host;

/// The chance per mille that a file is applied in one second.
const FILES: u16 = 40;

/// The last write of a file. Nothing removes it.
#[derive(Clone, PartialEq, prost::Message)]
struct Receipt {}

impl Record for Receipt {
    const KIND: u32 = 1_002;
}

fn names(file: &str) -> ([ServiceId; 2], JobName) {
    let id = |part| ServiceId::new(&format!("/{file}-{part}")).expect("it is a path");
    (
        ["a", "b"].map(id),
        JobName::new(file).expect("it is a name"),
    )
}

/// Whether a ledger lacks a file that its master acknowledged, or has a part of one that was not committed.
pub(in crate::cluster) fn is_torn(state: &State, file: &str, answer: &Answer) -> bool {
    let (services, job) = names(file);
    let has_part = services
        .iter()
        .any(|it| state.services.service(it).is_some())
        || state.jobs.job(&job).is_some();
    state.records.get::<Receipt>(file).is_none() && (has_part || matches!(answer, Answer::Batch(_)))
}

impl Cluster {
    /// Sometimes sends a file to any master.
    pub(super) fn apply_file(&mut self) {
        let Some(whole) = self
            .whole
            .as_mut()
            .filter(|it| it.phase == Phase::Operating)
        else {
            return;
        };
        let (rng, now) = (&mut whole.rng, self.hosts.calendar(DESK, self.queue.now()));
        if !rng.chance(FILES) {
            return;
        }
        let file = format!("file{}", rng.next_u64());
        let (services, job) = names(&file);
        let is_shared = whole.features.has(super::Feature::Volumes);
        let mut steps = Vec::from(services.map(|id| {
            let mut spec = steady_service(rng, 1);
            spec.task.resources = Resources::scalar_of("cpus", Amount(10));
            if is_shared {
                spec = super::with_named(spec, &format!("/{file}"));
            }
            Step::Services(change(&id, None, Wanted::Spec(Box::new(spec))))
        }));
        let spec = alone::spec(rng, alone::trigger(now, Duration::from_secs(30)));
        let write = JobWrite::new(job, spec, Past::default(), WriteMode::Apply, now);
        steps.push(Step::Jobs(JobsCommand::Write(Box::new(write))));
        if rng.chance(400) {
            // This makes the batch fail, because the ledger refuses to create a service twice.
            steps.push(steps[0].clone());
        }
        let mut records = Transaction::new(&self.newest.1.records);
        records.put(&file, &Receipt {});
        steps.push(Step::Records(Proto(records)));
        let (to, order) = (rng.below(MASTERS as u64), Order::File(file, steps));
        if self.permits(&order) {
            self.send_datagram(DESK, Host(to as usize), Packet::Order(order));
        }
    }
}
