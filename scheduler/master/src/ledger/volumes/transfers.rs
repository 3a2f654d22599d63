//! Joins the transfers of volumes with agents and tasks: reserves the target, waits for the tasks that use the source, and
//! sends superseded copies to the trash.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_api::operation::Change;
use shoal_api::service::ServiceKind;
use shoal_api::trash::OwnedVolume;
use shoal_api::{
    AgentId, AgentInfo, Feature, InstanceId, Resource, ServiceRefusal, TaskKey, Terms,
};
use shoal_builtin::limits::{SUPERSEDED_COPIES, TRANSFERS};
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Needs};
use shoal_builtin::services::kept;
use shoal_builtin::services::transfers::{
    Phase, Start, Subject, Transfer, TransferCommand, VolumeCopy,
};
use shoal_builtin::{Fleet, ServicesCommand};
use shoal_ledger::Proto;
use shoal_ledger::records::{Record, Records, Transaction};
use shoal_offers::{Effect, OffersCommand};

use crate::ledger::apply::Applier;
use crate::ledger::built_in::services_framework;
use crate::ledger::state::{Outcome, State};

/// The attempts of the active transfers. Apply keeps this record current, because controllers wake when records change.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Attempts {
    #[prost(btree_map = "uint64, uint64", tag = "1")]
    by_transfer: BTreeMap<u64, u64>,
}

impl Record for Attempts {
    const KIND: u32 = 16;
}

/// Whether a transfer is active.
pub fn any_active(records: &Records) -> bool {
    records.get::<Attempts>("").is_some()
}

/// Changes whenever a transfer begins, ends or enters a phase.
pub(crate) fn progress(records: &Records) -> (usize, u64) {
    records.version::<Attempts>()
}

impl State {
    /// A subject, and all that must be on the same agent because they share a user.
    pub fn moves_with(&self, subject: &Subject) -> BTreeSet<Subject> {
        let services = &self.services;
        let name = match subject {
            Subject::Named(name) => Some(name.clone()),
            Subject::Home(home) => services.numbered(home.service).and_then(|row| {
                let mut mounts = row
                    .spec
                    .named_volumes()
                    .chain(row.goal.spec.named_volumes());
                mounts.next().map(|it| it.name.to_string())
            }),
        };
        let names = name.iter().flat_map(|name| self.volume_group(name));
        let mut all: BTreeSet<Subject> = names.map(Subject::Named).collect();
        for service in services.services_using(all.clone()) {
            all.extend(services.homes_of(service).map(|(it, _)| Subject::Home(it)));
        }
        all.retain(|it| services.volumes.agent_of(it) == services.volumes.agent_of(subject));
        all.insert(subject.clone());
        all
    }

    /// The agent that can take a subject: one with the companions of its services, or else the one with the fewest homes
    /// of its service, and then the most free disk space.
    ///
    /// # Errors
    /// Why the first of the other agents cannot.
    pub fn choose_target(&self, subject: &Subject) -> Result<AgentId, String> {
        let (fleet, subjects) = (self.fleet(), self.moves_with(subject));
        let homes = subject
            .home()
            .into_iter()
            .flat_map(|it| self.services.volumes.destinations(it.service));
        let taken: Vec<AgentId> = homes.map(|(_, agent)| agent).collect();
        let (mut agents, source) = (fleet.agents(), self.services.volumes.agent_of(subject));
        agents.retain(|it| fleet.is_schedulable(*it) && Some(*it) != source);
        let users = self.services.services_using(subjects.iter().cloned());
        let companions =
            (users.into_iter()).flat_map(|it| self.services.agents_of_companions(it, &fleet));
        let companions = Vec::from_iter(companions);
        agents.sort_by_cached_key(|agent| {
            let rank = companions.iter().position(|it| it == agent);
            let load = taken.iter().filter(|it| *it == agent).count();
            (
                rank.unwrap_or(usize::MAX),
                load,
                -fleet.available(*agent, None).scalar("disk").0,
            )
        });
        let mut first = None;
        for to in agents {
            match self.check_target(&Start::of_move(subject.clone(), to), &subjects) {
                Ok(_) => return Ok(to),
                Err(why) => first = first.or(Some(why)),
            }
        }
        Err(first.unwrap_or_else(|| "no other agent is schedulable".to_owned()))
    }

    /// The name of an agent, or its id if it is not registered.
    pub fn agent_label(&self, agent: AgentId) -> String {
        self.offers
            .agent(agent)
            .map_or_else(|| agent.to_string(), |row| row.info.name.to_string())
    }

    /// Whether an agent has a session.
    pub fn has_session(&self, agent: AgentId) -> bool {
        self.offers.agent(agent).is_some_and(|it| it.is_connected())
    }

    fn is_removed(&self, agent: AgentId) -> bool {
        self.offers.agent(agent).is_none() && !self.offers.is_down(agent)
    }

    fn check_target(
        &self,
        start: &Start,
        subjects: &BTreeSet<Subject>,
    ) -> Result<Vec<Change>, String> {
        if start.is_in_place() {
            return Ok(Vec::new());
        }
        let (fleet, target) = (self.fleet(), self.agent_label(start.to));
        let refuse = |why| format!("agent {target} cannot take the volumes: {why}");
        let changes = self
            .services
            .prepare_target(
                start,
                subjects,
                &self.standby_room(start.to, subjects),
                &fleet,
            )
            .map_err(refuse)?;
        let named = subjects
            .iter()
            .filter(|it| it.home().is_none() && !start.ignore_constraints);
        for name in named.flat_map(|it| self.volume_users(&it.key()).jobs) {
            let Some((job, info)) = self.jobs.job(&name).zip(fleet.agent(start.to)) else {
                continue;
            };
            let needs = Needs::new(&job.spec.task.resources, &job.spec.task.constraints);
            if !Filter::new(needs, &fleet, []).allows(ANY_INSTANCE, start.to, info) {
                return Err(refuse(format!("the constraints of job {name} exclude it")));
            }
        }
        Ok(changes)
    }

    /// The agent that the volumes leave, or why they cannot.
    pub(crate) fn check_source(
        &self,
        start: &Start,
        subjects: &BTreeSet<Subject>,
    ) -> Result<AgentId, String> {
        let (services, transfers) = (&self.services, &self.services.volumes.transfers);
        let (name, _) = services.name_of(&start.subject);
        let from = services
            .volumes
            .agent_of(&start.subject)
            .ok_or_else(|| format!("{name} has no volumes"))?;
        let sender = start.restore.as_ref().map_or(from, |it| it.holder);
        let (source, holder) = (self.agent_label(from), self.agent_label(sender));
        let is_old = |it: &AgentInfo| !it.supports(Feature::VolumeCopies);
        let is_unconfirmed = start.restore.as_ref().is_some_and(|it| !it.is_machine_off);
        let why = if let Some(other) = subjects.iter().find_map(|it| transfers.running(it)) {
            let to = self.agent_label(other.to());
            format!(
                "{name} is already moving to agent {to}; wait, or run `shoal volumes move --cancel`"
            )
        } else if self.is_of_system_service(&start.subject) {
            format!("{name} is a system service, whose volumes belong to their agents")
        } else if services.hold().is_some() {
            "the cluster was restored and is waiting for its agents; try again".to_owned()
        } else if transfers.active().count() >= TRANSFERS {
            format!("{TRANSFERS} moves and restores are running, which is the limit; try again")
        } else if transfers
            .superseded()
            .filter(|it| !self.is_removed(it.0))
            .count()
            >= SUPERSEDED_COPIES
        {
            "too many old copies are on disconnected agents; see `shoal agents`".to_owned()
        } else if start.is_in_place() {
            return self.check_in_place(start, from, sender).map(|()| from);
        } else if start.restore.is_some() && self.has_session(from) {
            format!(
                "agent {source} is connected and has the current data of {name}; use `shoal volumes move`"
            )
        } else if from == start.to {
            format!("the volumes of {name} are already on agent {source}")
        } else if is_unconfirmed && !self.is_removed(from) {
            format!(
                "agent {source} may still run {name}; run `shoal gone {source}`, or pass --machine-is-off"
            )
        } else if !self.has_session(sender) {
            format!("agent {holder} has the data of {name}, and is not connected")
        } else if self.fleet().agent(sender).is_some_and(is_old) {
            format!("agent {holder} is too old to send volumes; upgrade it first")
        } else {
            return Ok(from);
        };
        Err(why)
    }

    fn check_in_place(&self, start: &Start, from: AgentId, holder: AgentId) -> Result<(), String> {
        let source = self.agent_label(from);
        if let Some(away) = [from, holder].into_iter().find(|it| !self.has_session(*it)) {
            Err(format!("agent {} is not connected", self.agent_label(away)))
        } else if from != start.to {
            Err(format!(
                "the volumes have moved to agent {source}; try again"
            ))
        } else if (self.fleet().agent(from)).is_some_and(|it| !it.supports(Feature::RestorePoints))
        {
            Err(format!(
                "agent {source} is too old to restore volumes in place; upgrade it first"
            ))
        } else {
            Ok(())
        }
    }

    pub(crate) fn is_of_system_service(&self, subject: &Subject) -> bool {
        let row = subject
            .home()
            .and_then(|home| self.services.volume_owner(home.service));
        row.is_some_and(|(_, row)| row.spec.kind == ServiceKind::Everywhere)
    }

    /// The tasks and executors on an agent that hold any of these volumes.
    pub(super) fn holders(&self, agent: AgentId, volumes: &[OwnedVolume]) -> Vec<TaskKey> {
        let tasks = self.offers.held_on(agent).filter(|task| {
            let mut used = task.row.assignment.spec.volume_terms();
            task.row.holds() && used.any(|terms| volumes.iter().any(|it| it.terms == terms))
        });
        tasks.map(|task| task.key.clone()).collect()
    }

    fn source_holders(&self, transfer: &Transfer) -> Vec<TaskKey> {
        let volumes = transfer
            .subjects()
            .flat_map(|it| self.services.volumes_of(&it, &self.fleet()));
        self.holders(transfer.from(), &volumes.collect::<Vec<_>>())
    }

    /// The tasks and executors that must end before a transfer can begin its final pass.
    pub(crate) fn transfer_blockers(&self) -> Vec<TaskKey> {
        let active = self.services.volumes.transfers.active();
        let stopping = active.filter(|it| it.phase() == Phase::Stopping && !it.is_in_doubt);
        stopping.flat_map(|it| self.source_holders(it)).collect()
    }

    fn is_target_used(&self, transfer: &Transfer) -> bool {
        let volumes: Vec<_> = transfer
            .subjects()
            .flat_map(|it| self.services.target_volumes(transfer, &it, &self.fleet()))
            .collect();
        !self.holders(transfer.to(), &volumes).is_empty()
    }

    /// Why a transfer cannot succeed any more.
    fn transfer_obstacle(&self, transfer: &Transfer) -> Option<&'static str> {
        let (from, to) = (transfer.from(), transfer.to());
        let mut agents = transfer
            .subjects()
            .map(|it| self.services.volumes.agent_of(&it));
        if self.is_removed(to) {
            Some("the target agent is gone")
        } else if self.is_removed(transfer.sender()) && !transfer.is_in_doubt {
            Some("the agent with the data is gone")
        } else if agents.any(|it| it != Some(from)) {
            Some("the volumes were removed")
        } else if transfer.is_in_place() {
            transfer
                .is_in_doubt
                .then_some("the cluster was restored from a backup")
        } else if transfer.is_in_doubt {
            let is_decided = self.has_session(from)
                && self.has_session(to)
                && !self.source_holders(transfer).is_empty();
            is_decided.then_some("the cluster was restored from a backup")
        } else if transfer.snapshot.is_some() && self.has_session(from) {
            Some("the agent returned, and its data is newer than the snapshot")
        } else {
            self.offers
                .orders(to)
                .map(|_| "the target agent was cordoned")
        }
    }

    /// Whether a transfer still includes every volume of its users.
    fn is_complete(&self, transfer: &Transfer) -> bool {
        let own: BTreeSet<Subject> = transfer.subjects().collect();
        let pairs = self.services.volume_pairs(transfer, &self.fleet());
        pairs.is_some() && own.iter().all(|it| self.moves_with(it).is_subset(&own))
    }
}

impl Applier<'_> {
    pub(crate) fn apply_transfer(&mut self, command: TransferCommand) -> Outcome {
        if let Some(start) = command.as_start() {
            let started = self.start_transfer(start).map(|()| None);
            return Outcome::Deployed(started.map_err(|why| ServiceRefusal::Volume(why.into())));
        }
        let transfers = &self.state.services.volumes.transfers;
        let advancing = transfers
            .active()
            .find(|it| Some(it.id) == command.as_success());
        if let Some(transfer) = advancing.filter(|it| !self.state.is_complete(it)).cloned() {
            self.fail_transfer(transfer, "the volumes changed during the copy; start again");
        }
        let command = ServicesCommand::Transfer(Proto(command));
        Outcome::Deployed(self.change_services(|it, now, out| it.apply(now, command, out)))
    }

    fn start_transfer(&mut self, start: Start) -> Result<(), String> {
        let snapshot = start.restore.as_ref().map(|it| &it.snapshot);
        let running = self
            .state
            .services
            .volumes
            .transfers
            .running(&start.subject);
        if running.is_some_and(|it| it.to() == start.to && it.snapshot.as_ref() == snapshot) {
            return Ok(());
        }
        let (subjects, agent) = (self.state.moves_with(&start.subject), start.to);
        let from = self.state.check_source(&start, &subjects)?;
        let changes = self.state.check_target(&start, &subjects)?;
        let id = self.change_services(|it, now, _| it.open_transfer(start, (from, &subjects), now));
        for change in changes {
            let command = OffersCommand::AgentOperated {
                agent,
                change,
                principal: None,
            };
            // The check counts the resources of stopping tasks, which cannot be reserved yet.
            if self.offers(command).is_err() {
                let name = self.state.agent_label(agent);
                let why = format!("agent {name} has no room for the volumes yet; try again");
                let transfer = self.state.services.volumes.transfers.get(id).cloned();
                self.fail_transfer(transfer.expect("it was opened"), &why);
                return Err(why);
            }
        }
        Ok(())
    }

    fn fail_transfer(&mut self, transfer: Transfer, why: &str) {
        self.change_services(|it, now, out| it.fail_transfer(transfer, why, now, out));
    }

    /// Advances the transfers as far as the tasks and agents allow. Repeating it changes nothing.
    pub(crate) fn follow_transfers(&mut self) {
        if self.state.services.volumes.transfers.is_idle() && !any_active(&self.state.records) {
            return;
        }
        for transfer in self
            .state
            .services
            .volumes
            .transfers
            .clone()
            .active()
            .cloned()
        {
            if transfer.is_in_doubt
                && !transfer.is_in_place()
                && self.state.is_target_used(&transfer)
            {
                self.change_services(|it, now, out| it.complete_transfer(transfer, now, out));
            } else if let Some(why) = self.state.transfer_obstacle(&transfer) {
                self.fail_transfer(transfer, why);
            } else if transfer.phase() == Phase::Stopping && !transfer.is_in_doubt {
                self.stop_users(transfer);
            }
        }
        for (agent, key, copy) in self.state.services.volumes.transfers.clone().superseded() {
            let is_needed = || {
                self.state
                    .unconfirmed_move(&Subject::parse(key))
                    .is_some_and(|it| it.from() == agent)
            };
            if self.state.has_session(agent) && self.state.services.hold().is_none() && !is_needed()
            {
                self.release_copy(agent, key, copy);
            }
        }
        self.publish_attempts();
    }

    /// Runs of jobs finish first, and the services keep running meanwhile.
    fn stop_users(&mut self, transfer: Transfer) {
        let instances = self.state.source_holders(&transfer).into_iter().map(|key| {
            let id = key.task.executor();
            let instance =
                InstanceId::parse(id.as_str()).or_else(|| InstanceId::of_executor(id.as_str()));
            instance.filter(|_| key.framework == services_framework())
        });
        if let Some(users) = instances.collect::<Option<Vec<_>>>() {
            self.change_services(|it, _, out| it.stop_users(transfer, &users, out));
        }
    }

    /// Sends a superseded copy to the trash and frees its reservation, unless a task still holds it.
    fn release_copy(&mut self, agent: AgentId, key: &str, copy: &VolumeCopy) {
        let mut volumes = copy.volumes();
        let (services, home) = (&self.state.services, Subject::parse(key).home());
        // After a restore of the ledger, the agent can have a newer copy in the same reservation.
        let departed = home.filter(|it| {
            services
                .volumes
                .home(*it)
                .is_none_or(|row| row.agent != agent)
        });
        if let Some(home) = departed {
            // The list is incomplete if it was made while the machine was down.
            let mut present = services.home_volumes(home, agent, &self.state.fleet());
            present.retain(|it| volumes.iter().all(|own| own.terms != it.terms));
            volumes.extend(present);
        }
        let reserved = |state: &State| {
            let found = state.offers.agent(agent).zip(home);
            found
                .map(|(row, home)| kept(&row.info.resources, home))
                .unwrap_or_default()
        };
        let is_listed = |terms: &Arc<Terms>| volumes.iter().any(|it| it.terms == *terms);
        let sized = reserved(self.state).filter(|it| it.terms.as_ref().is_some_and(is_listed));
        if !self.state.holders(agent, &volumes).is_empty()
            || !self.change_agent(agent, sized.clone(), Change::Destroy)
        {
            return;
        }
        for volume in volumes {
            self.keep_if_diverged(agent, copy, &volume);
            match home {
                Some(_) => self.state.services.volumes.trash.discard(agent, volume),
                None => self.send_to_trash(agent, volume),
            }
        }
        let bare = |it: &Resource| {
            it.terms
                .as_deref()
                .map(Terms::without_volume)
                .unwrap_or_default()
        };
        let freed = match departed {
            Some(_) => reserved(self.state),
            None => sized.on_terms(bare).unwrap_or_default(),
        };
        self.change_agent(agent, freed, Change::Unreserve);
        self.state.services.volumes.release_copy(agent, key);
    }

    fn keep_if_diverged(&mut self, agent: AgentId, copy: &VolumeCopy, volume: &OwnedVolume) {
        if copy.has_diverged {
            self.state
                .services
                .volumes
                .trash
                .discard_diverged(agent, volume.clone());
        }
    }

    fn send_to_trash(&mut self, agent: AgentId, volume: OwnedVolume) {
        let terms = Arc::clone(&volume.terms);
        self.state.services.volumes.trash.discard(agent, volume);
        self.applied
            .effects
            .push(Effect::VolumeDestroyed { agent, terms });
    }

    /// Marks the volumes of an agent as lost, if it has been removed.
    pub(crate) fn follow_lost_machine(&mut self, agent: AgentId) {
        if self.state.is_removed(agent) {
            self.state.services.volumes.mark_lost(agent);
            if self.state.services.volumes.directories.forget_agent(agent) {
                self.revive_volume_users();
            }
        }
    }

    /// Sends the superseded copies of a machine that was marked gone to the trash, once it returns as a new agent.
    pub(crate) fn follow_returned_machine(&mut self, agent: AgentId) {
        if self.state.services.volumes.transfers.is_idle() || !self.state.has_session(agent) {
            return;
        }
        let name = self.state.agent_label(agent);
        for (former, key, copy) in self.state.services.volumes.transfers.clone().superseded() {
            if copy.agent_name == name && self.state.is_removed(former) {
                for volume in copy.volumes() {
                    self.keep_if_diverged(agent, copy, &volume);
                    self.send_to_trash(agent, volume);
                }
                self.state.services.volumes.release_copy(former, key);
            }
        }
    }

    fn publish_attempts(&mut self) {
        let active = self.state.services.volumes.transfers.active();
        let attempts = Attempts {
            by_transfer: active.map(|it| (it.id, it.attempt)).collect(),
        };
        let records = &mut self.state.records;
        if records.get::<Attempts>("").unwrap_or_default() == attempts {
            return;
        }
        let mut writes = Transaction::new(records);
        match attempts.by_transfer.is_empty() {
            true => writes.delete::<Attempts>(""),
            false => writes.put("", &attempts),
        }
        assert!(records.apply(writes), "the transaction is current");
        self.revive_volume_users();
    }
}
