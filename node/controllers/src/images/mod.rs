//! Delivers loaded images to the agents that need them, replaces lost copies, and deletes what is unused.
//!
//! Deliveries are idempotent and their progress is on the agents, so a new leader repeats them.

mod collector;
pub mod record;
mod usage;

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::{AgentId, Feature, Instant, Timestamp};
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Request, State, View};

use self::collector::Collector;
use self::record::{ImageRecord, Need, id_in, ids_of};
pub use self::usage::{Users, candidates, users};
use crate::grace::Grace;
use crate::limits::{
    IMAGE_COPIES, IMAGE_DELIVERIES, IMAGE_HOLDER_GRACE, IMAGE_PRESUMED, IMAGE_RETRY, IMAGE_TICK,
};
use crate::{Controller, Inputs, Round};

/// The pulls that this master has requested before a task needs them.
pub trait Pulls: std::fmt::Debug {
    /// The agent and the image name of each.
    fn running(&self) -> Vec<(AgentId, String)>;
}

/// What [`Images`] asks of the shell.
#[derive(Debug)]
pub enum Effect {
    /// Copy the blobs that an agent lacks from any of these agents.
    Deliver(Need, Vec<AgentId>),
    /// Have an agent delete the blobs of all other images.
    Retain(AgentId, BTreeSet<String>),
}

/// The result of an [`Effect`].
#[derive(Debug)]
pub enum Report {
    /// The agent has the image.
    Delivered(Need),
    /// The delivery failed.
    Failed(Need),
    /// The number of blobs that the agent has left, if it answered.
    Swept(AgentId, Option<usize>),
}

/// The controller.
#[derive(Debug)]
pub struct Images<P> {
    pulls: P,
    /// The time between sweeps.
    period: Duration,
    deliveries: BTreeMap<Need, Delivery>,
    /// The images that have run lately, each with the time until which its delivery outlasts its tasks.
    presumed: BTreeMap<Need, Instant>,
    /// The holders without a session.
    absent: Grace<AgentId>,
    sweep: Sweep,
    /// When the next sweep is due. A new term keeps it, so that elections do not postpone sweeps.
    next_sweep: Option<Instant>,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Delivery {
    Running,
    Done,
    /// With the time of the next attempt, which the next round sets.
    Failed(Option<Instant>),
}

#[derive(Debug, Default)]
struct Sweep {
    collector: Collector,
    waiting: Vec<AgentId>,
    /// These agents get no delivery, which could find a blob just before it is deleted.
    running: BTreeSet<AgentId>,
    /// The agents that have reported no blobs since the last image was removed.
    empty: BTreeSet<AgentId>,
}

impl<P: Pulls> Controller for Images<P> {
    const INTERVAL: Duration = IMAGE_TICK;
    type Purpose = ();
    type Effect = Effect;
    type Report = Report;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let inputs = match view.state.records.version::<ImageRecord>() {
            (0, _) => Inputs::default(),
            images => Inputs::default()
                .value((images, self.pulls.running()))
                .module(&view.state.offers),
        };
        (view.state.level().supports(Feature::LoadedImages)).then_some(inputs)
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let state = Arc::clone(&round.view.state);
        let (images, mut writes) = (
            ImageRecord::all(&state.records),
            Transaction::new(&state.records),
        );
        let dead = self.dead_holders(round, &images);
        let (mut wanted, mut running) = (BTreeSet::new(), BTreeSet::new());
        if !images.is_empty() {
            let pulls = self.pulls.running().into_iter();
            wanted
                .extend(pulls.filter_map(|(agent, name)| Some((agent, id_in(&name)?.to_owned()))));
            for (need, runs) in usage::needs(&state) {
                running.extend(runs.then(|| need.clone()));
                wanted.insert(need);
            }
            wanted.extend(self.replicate(&state, &images, &dead, &mut writes));
            self.sweep.empty.clear();
        }
        if let Some(end) = self.presume(round.now, running, |it| state.has_session(it)) {
            round.wake.at(end);
        }
        self.forget_deliveries(&wanted);
        self.deliver(round, &images, &wanted);
        let is_due = self.next_sweep.take_if(|at| *at <= round.now).is_some();
        round
            .wake
            .at(*self.next_sweep.get_or_insert(round.now + self.period));
        // During the hold after a restore, the ledger lacks tasks that use images.
        if is_due && state.services.hold().is_none() {
            let calendar = round.calendar.as_seconds() as u64;
            writes.append(
                &self
                    .sweep
                    .collector
                    .collect(&state, round.now, calendar, self.period),
            );
            self.sweep.waiting = candidates(&state);
            self.sweep
                .empty
                .retain(|it| state.offers.agent(*it).is_some());
        }
        match writes.is_empty() {
            true => self.sweep_agents(round, &images, &wanted),
            false => round
                .requests
                .push_back((Request::ChangeRecords(writes), ())),
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, report: Report) {
        match report {
            Report::Delivered(need) => _ = self.deliveries.insert(need, Delivery::Done),
            Report::Failed(need) => _ = self.deliveries.insert(need, Delivery::Failed(None)),
            Report::Swept(agent, left) => {
                self.sweep.running.remove(&agent);
                self.sweep.empty.extend((left == Some(0)).then_some(agent));
                // A late request of an earlier leader may have deleted blobs, so each sweep verifies the deliveries.
                self.deliveries
                    .retain(|need, it| need.0 != agent || *it != Delivery::Done);
            }
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        (self.deliveries, self.presumed, self.absent, self.sweep) = Default::default();
        Vec::new()
    }
}

impl<P: Pulls> Images<P> {
    /// A controller that sweeps once in each `period`.
    pub fn new(pulls: P, period: Duration) -> Images<P> {
        Images {
            pulls,
            period,
            deliveries: BTreeMap::new(),
            presumed: BTreeMap::new(),
            absent: Grace::default(),
            sweep: Sweep::default(),
            next_sweep: None,
        }
    }

    /// Remembers a completed delivery across a task restart, because verifying it again takes two
    /// TLS handshakes. The delivery is forgotten if the image does not run again in time or its
    /// agent disconnects, even if a task waits for it. Returns the time of the next such expiry.
    fn presume(
        &mut self,
        now: Instant,
        running: BTreeSet<Need>,
        has_session: impl Fn(AgentId) -> bool,
    ) -> Option<Instant> {
        self.presumed.retain(|need, until| {
            if running.contains(need) {
                return false;
            }
            let holds = now < *until && has_session(need.0);
            if !holds && self.deliveries.get(need) == Some(&Delivery::Done) {
                self.deliveries.remove(need);
            }
            holds
        });
        let next = self.presumed.values().min().copied();
        self.presumed
            .extend(running.into_iter().map(|it| (it, now + IMAGE_PRESUMED)));
        next
    }

    fn forget_deliveries(&mut self, wanted: &BTreeSet<Need>) {
        self.deliveries.retain(|need, it| match it {
            Delivery::Running => true,
            Delivery::Done => wanted.contains(need) || self.presumed.contains_key(need),
            Delivery::Failed(_) => wanted.contains(need),
        });
    }

    /// The holders that have had no session for [`IMAGE_HOLDER_GRACE`].
    fn dead_holders(
        &mut self,
        round: &mut Round<Self>,
        images: &[(String, ImageRecord)],
    ) -> BTreeSet<AgentId> {
        let holders = images.iter().flat_map(|it| it.1.agents());
        let absent = holders.filter(|it| !round.view.state.has_session(*it));
        self.absent.observe(absent, round.now, IMAGE_HOLDER_GRACE);
        for (_, end) in self.absent.running(round.now) {
            round.wake.at(*end);
        }
        self.absent.expired(round.now).copied().collect()
    }

    /// Returns the copies that replace lost ones, and records those that are complete.
    fn replicate(
        &self,
        state: &State,
        images: &[(String, ImageRecord)],
        dead: &BTreeSet<AgentId>,
        writes: &mut Transaction,
    ) -> Vec<Need> {
        let (agents, mut needs) = (std::cell::LazyCell::new(|| candidates(state)), Vec::new());
        for (key, image) in images {
            let (lost, holders): (Vec<AgentId>, Vec<AgentId>) = image
                .agents()
                .filter(|it| state.offers.agent(*it).is_some())
                .partition(|it| dead.contains(it));
            if holders.len() < IMAGE_COPIES
                && let Some(next) = agents.iter().find(|it| !holders.contains(it))
            {
                let need = (*next, image.id.clone());
                if self.deliveries.get(&need) == Some(&Delivery::Done) {
                    // A dead holder may return, so it stays until a copy has taken its place.
                    let holders = holders
                        .iter()
                        .chain([next])
                        .chain(&lost)
                        .take(IMAGE_COPIES)
                        .map(ToString::to_string)
                        .collect();
                    writes.put(
                        key,
                        &ImageRecord {
                            holders,
                            ..image.clone()
                        },
                    );
                }
                needs.push(need);
            }
        }
        needs
    }

    fn deliver(
        &mut self,
        round: &mut Round<Self>,
        images: &[(String, ImageRecord)],
        wanted: &BTreeSet<Need>,
    ) {
        // First attempts sort before retries, so that a broken agent delays no other.
        let (state, mut due) = (&round.view.state, BTreeSet::new());
        for need in wanted
            .iter()
            .filter(|it| state.has_session(it.0) && !self.sweep.running.contains(&it.0))
        {
            let retry = match self.deliveries.get_mut(need) {
                None => None,
                Some(Delivery::Failed(at)) => Some(*at.get_or_insert(round.now + IMAGE_RETRY)),
                Some(Delivery::Running | Delivery::Done) => continue,
            };
            match retry.filter(|at| round.now < *at) {
                Some(at) => round.wake.at(at),
                None => _ = due.insert((retry, need)),
            }
        }
        let running = self
            .deliveries
            .values()
            .filter(|it| **it == Delivery::Running)
            .count();
        for (_, need) in due.into_iter().take(IMAGE_DELIVERIES - running) {
            let holders = images
                .iter()
                .filter(|it| it.1.id == need.1)
                .flat_map(|it| it.1.agents());
            let users = self
                .deliveries
                .iter()
                .filter(|(it, own)| it.1 == need.1 && **own == Delivery::Done);
            let sources = holders
                .chain(users.map(|(it, _)| it.0))
                .filter(|it| state.has_session(*it));
            round.effects.push(Effect::Deliver(
                need.clone(),
                sources.take(IMAGE_COPIES + 1).collect(),
            ));
            self.deliveries.insert(need.clone(), Delivery::Running);
        }
    }

    /// Sends the next agents the images to keep. Every agent keeps an image that has no connected holder.
    fn sweep_agents(
        &mut self,
        round: &mut Round<Self>,
        images: &[(String, ImageRecord)],
        wanted: &BTreeSet<Need>,
    ) {
        let (state, sweep) = (&round.view.state, &mut self.sweep);
        while sweep.running.len() < IMAGE_DELIVERIES
            && let Some(agent) = sweep.waiting.pop()
        {
            if sweep.empty.contains(&agent) || !sweep.running.insert(agent) {
                continue;
            }
            let held = images.iter().map(|it| &it.1).filter(|it| {
                it.agents().any(|it| it == agent) || !it.agents().any(|it| state.has_session(it))
            });
            let arriving = wanted
                .iter()
                .chain(self.deliveries.keys())
                .filter(|it| it.0 == agent);
            let used = state
                .offers
                .held_on(agent)
                .flat_map(|it| ids_of(&it.row.assignment.spec));
            let ids = held
                .map(|it| &it.id)
                .chain(arriving.map(|it| &it.1))
                .cloned()
                .chain(used);
            round.effects.push(Effect::Retain(agent, ids.collect()));
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[derive(Debug)]
    struct NoPulls;

    impl Pulls for NoPulls {
        fn running(&self) -> Vec<(AgentId, String)> {
            Vec::new()
        }
    }

    #[test]
    fn a_delivery_outlasts_only_a_prompt_restart_on_a_connected_agent() {
        let agent = "d57482ac-1e1d-44cb-912a-2e916fc1add9-S1".parse().unwrap();
        let need: Need = (agent, "image".to_owned());
        let set = |has: bool| BTreeSet::from_iter(has.then(|| need.clone()));
        let (start, end) = (Instant::ZERO, Instant::ZERO + IMAGE_PRESUMED);
        for (case, now, runs, has_session, is_kept) in [
            ("starts in time", start, false, true, true),
            ("runs again", end, true, true, true),
            ("still waits", end, false, true, false),
            ("disconnected", start, false, false, false),
        ] {
            let mut images = Images::new(NoPulls, crate::limits::IMAGE_SWEEP);
            images.reported(Report::Delivered(need.clone()));
            assert_eq!(images.presume(start, set(true), |_| true), None);
            assert_eq!(images.presume(start, set(false), |_| true), Some(end));
            images.forget_deliveries(&set(false));
            images.presume(now, set(runs), |_| has_session);
            images.forget_deliveries(&set(true));
            assert_eq!(images.deliveries.contains_key(&need), is_kept, "{case}");
        }
    }
}
