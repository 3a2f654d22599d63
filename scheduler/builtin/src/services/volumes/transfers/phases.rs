//! Advances a transfer. A move copies while its instances run, stops them, and copies again. When that final pass
//! succeeds, the target becomes authoritative. The restore of lost volumes has only the final pass.

use std::collections::BTreeSet;

use shoal_api::{AgentId, InstanceId, ServiceRefusal};
use shoal_ledger::Proto;

use super::command::{Kind, NewVolume};
use super::{Phase, Start, Subject, Transfer, TransferCommand, VolumeCopy};
use crate::Fleet;
use crate::limits::{ENDED_TRANSFERS, TRANSFER_CUTOVERS, TRANSFER_FAILURES};
use crate::services::compat::level3;
use crate::services::counters::Counter;
use crate::services::{Consequence, Context, InstanceRow, Services, Volumes};

const IN_DOUBT: &str = "the cluster was restored during this transfer, and no task shows which copy is current; \
                        `shoal volumes move --cancel` uses the source, and puts the target in its trash";

impl Volumes {
    /// Stores a transfer in a phase, with a new attempt.
    fn enter_phase(&mut self, phase: Phase, mut transfer: Transfer) {
        transfer.set_phase(phase);
        transfer.attempt += 1;
        for subject in transfer.subjects() {
            if let Subject::Named(name) = subject {
                self.named.set_locked(&name, transfer.locks());
            }
        }
        let tables = &mut self.transfers;
        if phase.is_active() {
            tables.active.insert(transfer.id, Proto(transfer));
            return;
        }
        tables.active.remove(&transfer.id);
        if tables.ended.len() >= ENDED_TRANSFERS
            && let Some((&oldest, _)) = tables.ended.first()
        {
            tables.ended.remove(&oldest);
        }
        tables.ended.insert(transfer.id, Proto(transfer));
    }

    fn add_named(&mut self, new: &NewVolume, fleet: &dyn Fleet) -> Result<(), ServiceRefusal> {
        let users = Vec::from_iter(new.users.iter().map(String::as_str));
        let why = if self.named.is_full() {
            "would exceed the limit of named volumes"
        } else if fleet.agent(new.agent.into()).is_none() {
            "was on an agent that is gone"
        } else if !self
            .named
            .bind(&new.name, new.agent.into(), new.created, &users)
        {
            "already exists"
        } else {
            return Ok(());
        };
        Err(ServiceRefusal::Volume(
            format!("volume {} {why}", new.name).into(),
        ))
    }

    /// Suspends the transfers of a restored backup until running tasks show which copy is authoritative.
    pub(crate) fn doubt_transfers(&mut self) {
        for mut transfer in self.transfers.active().cloned().collect::<Vec<_>>() {
            (transfer.is_in_doubt, transfer.error) = (true, Some(IN_DOUBT.to_owned()));
            self.enter_phase(transfer.phase(), transfer);
        }
    }
}

impl Services {
    /// Records a transfer that has passed its checks, and returns its id.
    pub fn open_transfer(
        &mut self,
        start: Start,
        (from, subjects): (AgentId, &BTreeSet<Subject>),
        now: Context<'_>,
    ) -> u64 {
        let id = self.counters.next(Counter::LastInstance);
        let (name, index) = self.name_of(&start.subject);
        let volume = self
            .current_copy(&start.subject, from, now.fleet)
            .volumes()
            .pop();
        let mut phase = Phase::Copying;
        if start.restore.is_some() && !start.is_in_place() {
            phase = Phase::Finishing;
            for subject in subjects {
                self.note_snapshots(subject, now.fleet);
            }
        }
        let transfer = Transfer {
            id,
            name,
            index,
            subjects: subjects.iter().map(Subject::key).collect(),
            from: from.into(),
            to: start.to.into(),
            sender: start.restore.as_ref().map_or(from, |it| it.holder).into(),
            backup: start.restore.as_ref().and_then(|it| it.backup.clone()),
            loss: start.restore.as_ref().and_then(|it| it.loss.clone()),
            snapshot: start.restore.map(|it| it.snapshot),
            started_nanos: now.wall.as_nanos(),
            users: volume.map(|it| it.owner.users).unwrap_or_default(),
            ..Transfer::default()
        };
        self.volumes.enter_phase(phase, transfer);
        id
    }

    pub(crate) fn apply_transfer(
        &mut self,
        command: TransferCommand,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) -> Result<(), ServiceRefusal> {
        let TransferCommand { id, attempt, kind } = command;
        let refusal = |why: &str| ServiceRefusal::Volume(format!("transfer {id} {why}").into());
        let active = self.volumes.transfers.active.get(&id);
        let active = active.map(|row| row.0.clone());
        let current = active
            .clone()
            .filter(|it| it.attempt == attempt && !it.is_in_doubt);
        let current = current.ok_or_else(|| refusal("has ended or begun another attempt"));
        match kind {
            None | Some(Kind::Start(_)) => return Err(refusal("cannot start in a batch")),
            Some(Kind::HasSnapshots(key)) => self.note_snapshots(&Subject::parse(&key), now.fleet),
            Some(Kind::HasNoSnapshots(key)) => {
                self.volumes.forget_snapshots(&Subject::parse(&key), out)
            }
            Some(Kind::AddVolume(new)) => self.volumes.add_named(&new, now.fleet)?,
            Some(Kind::Acknowledge(it)) => {
                (it.subjects.iter()).for_each(|key| self.volumes.acknowledge_losses(key, it.until))
            }
            Some(Kind::Cancel(())) => {
                let mut transfer = active.ok_or_else(|| refusal("has already ended"))?;
                transfer.error = None;
                self.abandon(transfer, Phase::Cancelled, now, out);
            }
            Some(Kind::BeginPass(())) => {
                let transfer = current?;
                self.volumes.enter_phase(transfer.phase(), transfer);
            }
            Some(Kind::Progress(body)) => {
                let mut transfer = current?;
                transfer.copied_bytes = body.copied_bytes;
                transfer.total_bytes = body.total_bytes;
                self.volumes.transfers.active.insert(id, Proto(transfer));
            }
            Some(Kind::PassSucceeded(())) => self.pass_succeeded(current?, now, out),
            Some(Kind::PassFailed(error)) => self.pass_failed(current?, error, now, out),
        }
        Ok(())
    }

    fn pass_succeeded(
        &mut self,
        mut transfer: Transfer,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        match transfer.phase() {
            Phase::Copying => {
                transfer.cutovers += 1;
                transfer.stopped_nanos = Some(now.wall.as_nanos());
                self.volumes.enter_phase(Phase::Stopping, transfer);
            }
            Phase::Finishing => self.complete_transfer(transfer, now, out),
            Phase::Stopping | Phase::Done | Phase::Failed | Phase::Cancelled => {}
        }
    }

    fn pass_failed(
        &mut self,
        mut transfer: Transfer,
        error: String,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        transfer.failures += 1;
        transfer.error = Some(error);
        if transfer.failures >= TRANSFER_FAILURES || transfer.cutovers >= TRANSFER_CUTOVERS {
            self.abandon(transfer, Phase::Failed, now, out);
        } else if transfer.restores_lost() {
            self.volumes.enter_phase(Phase::Finishing, transfer);
        } else {
            self.volumes.enter_phase(Phase::Copying, transfer);
        }
    }

    /// Stops the instances that use the source. `users` is empty once no task does, and the final pass may begin.
    pub fn stop_users(
        &mut self,
        transfer: Transfer,
        users: &[InstanceId],
        out: &mut Vec<Consequence>,
    ) {
        for user in users {
            self.stop(*user, out);
        }
        if users.is_empty() {
            self.volumes.enter_phase(Phase::Finishing, transfer);
        }
    }

    /// Makes the target authoritative.
    pub fn complete_transfer(
        &mut self,
        mut transfer: Transfer,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let (from, to) = (transfer.from(), transfer.to());
        for subject in transfer.subjects() {
            if self.volumes.agent_of(&subject) != Some(from) {
                continue;
            }
            if !transfer.is_in_place() {
                self.switch_copy(&subject, (from, to), transfer.created(), now, out);
            }
            let generation = self.volumes.generation_of(&subject, now.fleet);
            if let Some(mut generation) =
                generation.filter(|_| !level3::lacks_generations(now.level))
            {
                (generation.transfer, generation.loss) = (transfer.id, transfer.loss.clone());
                generation.keep_losses(&[]);
                self.volumes.store_generation(generation);
                if transfer.restores_lost() {
                    self.volumes.transfers.mark_diverged(from, &subject);
                }
            }
        }
        (transfer.error, transfer.copied_bytes) = (None, transfer.total_bytes);
        self.close(transfer, Phase::Done, now, out);
    }

    /// Supersedes the copy on `from`. `created` names the new directory of a named volume.
    pub(super) fn switch_copy(
        &mut self,
        subject: &Subject,
        (from, to): (AgentId, AgentId),
        created: u64,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let copy = self.current_copy(subject, from, now.fleet);
        self.volumes.supersede(subject, from, copy, now.fleet);
        match subject {
            Subject::Home(home) => self.volumes.relocate(*home, to),
            Subject::Named(name) => self.volumes.named.rebind(name, to, created),
        }
        if self.volumes.transfers.has_snapshots(subject) {
            self.note_snapshots(subject, now.fleet);
        }
        // An unreachable instance is killed if its agent returns.
        for user in self.instances_using(subject) {
            let placed = self.instance(user).and_then(|it| it.placed());
            if placed.is_some_and(|it| it.agent == from) {
                self.expunge(user, out);
            }
        }
    }

    /// Ends a transfer that cannot succeed. The source stays authoritative.
    pub fn fail_transfer(
        &mut self,
        mut transfer: Transfer,
        error: &str,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        transfer.error = Some(error.to_owned());
        self.abandon(transfer, Phase::Failed, now, out);
    }

    fn abandon(
        &mut self,
        transfer: Transfer,
        phase: Phase,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let (to, fleet) = (transfer.to(), now.fleet);
        for subject in transfer.subjects() {
            // After a restore of the ledger, an orphan may have made the target authoritative.
            if self.volumes.agent_of(&subject) != Some(to) && !transfer.is_in_place() {
                let volumes = self.target_volumes(&transfer, &subject, fleet);
                self.volumes
                    .supersede(&subject, to, VolumeCopy::new(to, &volumes, fleet), fleet);
            }
        }
        self.close(transfer, phase, now, out);
    }

    fn close(
        &mut self,
        mut transfer: Transfer,
        phase: Phase,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        let services = self.services_using(transfer.subjects());
        (transfer.ended_nanos, transfer.is_in_doubt) = (Some(now.wall.as_nanos()), false);
        self.volumes.enter_phase(phase, transfer);
        self.replace_pending(services, now, out);
    }

    /// Voids the placements that the leader has made on an old copy, and reconciles the services.
    pub(super) fn replace_pending(
        &mut self,
        services: BTreeSet<u64>,
        now: Context<'_>,
        out: &mut Vec<Consequence>,
    ) {
        for service in services {
            for id in self.instances.select(service, InstanceRow::is_pending) {
                self.stop(id, out);
            }
            self.reconcile(service, now, out);
        }
    }

    /// The numbers of the services that use any of these subjects.
    pub fn services_using(&self, subjects: impl IntoIterator<Item = Subject>) -> BTreeSet<u64> {
        let mut numbers = BTreeSet::new();
        for subject in subjects {
            match subject {
                Subject::Home(home) => numbers.extend([home.service]),
                Subject::Named(name) => numbers.extend(self.services().filter_map(|(_, row)| {
                    let mut mounts = row
                        .spec
                        .named_volumes()
                        .chain(row.goal.spec.named_volumes());
                    mounts.any(|it| *it.name == *name).then_some(row.number)
                })),
            }
        }
        numbers
    }

    /// The instances that use a subject.
    pub fn instances_using(&self, subject: &Subject) -> Vec<InstanceId> {
        if let Some(home) = subject.home() {
            return Vec::from_iter(self.volumes.home(home).and_then(|row| row.tenant));
        }
        let services = self.services_using([subject.clone()]).into_iter();
        services
            .flat_map(|it| self.instances_of(it))
            .map(|(id, _)| id)
            .collect()
    }
}
