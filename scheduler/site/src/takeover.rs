//! The takeover rule and the stand-down rule, for one service on one member.
//!
//! Every member applies the same rules to the same notes, and acts only on its own standbys.

use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::time::Duration;

use shoal_api::{Bug, Bugs, Instant, NodeId};

use crate::limits;
use crate::note::{Process, State};
use crate::view::MemberState;

/// What a member knows about one service at one moment.
#[derive(Debug)]
pub(crate) struct Census<'a> {
    /// The wanted number of instances.
    pub wanted: u32,
    /// The current definition.
    pub configured: i64,
    /// Its `takeover_after`.
    pub after: Duration,
    /// Its instances and standbys, including the last known ones of members that are down.
    pub entries: Vec<Entry<'a>>,
}

/// An instance or a standby, with its member.
#[derive(Clone, Copy, Debug)]
pub(crate) struct Entry<'a> {
    pub node: NodeId,
    pub member: MemberState,
    pub is_own: bool,
    pub process: &'a Process,
}

/// The timers of one service.
#[derive(Debug, Default)]
pub(crate) struct Takeover {
    /// The members in the order of the hash ring.
    pub ring: Vec<NodeId>,
    /// For each missing process, when it may be replaced. Earliest first.
    shortfall: VecDeque<Instant>,
    /// The same for the processes that are missing on the members that are up. A takeover needs both to be due.
    unheard: VecDeque<Instant>,
    /// The members with processes of the service that were down at the last census.
    down: BTreeSet<NodeId>,
    /// Since when this member has announced its idle standbys as ready.
    ready_since: Option<Instant>,
    /// Since when this member has left a due takeover to the standbys of other members.
    waiting_since: Option<Instant>,
    /// Since when each of this member's serving standbys has been surplus, by task id.
    surplus_since: BTreeMap<String, Instant>,
    flaps: Flaps,
}

/// Counts this member's takeovers for which no member was down. An instance that fails only after it has been healthy
/// for a while would otherwise start and stop a standby without end. Takeovers without a stand-down between them count
/// once: they cover one outage.
#[derive(Debug, Default)]
struct Flaps {
    configured: i64,
    count: u32,
    /// Whether a takeover was counted since the last stand-down.
    is_counted: bool,
    /// When the last of them began, or a standby of this member last served.
    served: Instant,
}

impl Flaps {
    fn observe(&mut self, now: Instant, census: &Census<'_>, takes_over: bool) {
        if self.configured != census.configured
            || self.served + limits::FLAP_HOLD < now
            || census.wanted == 0
        {
            (self.configured, self.count, self.is_counted) = (census.configured, 0, false);
        }
        let mut own = census
            .entries
            .iter()
            .filter(|it| it.is_own && it.process.is_standby);
        if takes_over || own.any(|it| it.process.state().is_active()) {
            self.served = now;
        }
        let is_for_member = census
            .entries
            .iter()
            .any(|it| it.member == MemberState::Down && it.counts());
        if takes_over && !is_for_member && !self.is_counted {
            (self.count, self.is_counted) = (self.count.saturating_add(1), true);
        }
    }

    /// How long a standby must be surplus before it stands down.
    fn hold(&self, after: Duration) -> Duration {
        match self.count >= limits::FLAP_TAKEOVERS {
            true => after.max(limits::FLAP_HOLD),
            false => after,
        }
    }
}

impl Entry<'_> {
    /// Whether it fills one of the wanted places. An instance does until it has stopped, so that an update that stops
    /// the old instance first starts no standby.
    fn counts(&self) -> bool {
        match self.process.state() {
            State::Starting | State::Unhealthy | State::Healthy => !self.process.is_failing,
            State::Stopping => !self.process.is_standby,
            State::Preparing | State::Idle | State::Restarting => false,
        }
    }

    fn is_healthy(&self) -> bool {
        self.member == MemberState::Up
            && self.process.state() == State::Healthy
            && !self.process.is_failing
    }
}

/// Sets the number of vacancies. New ones are due at `due`. A new process fills the one that has been vacant longest.
fn set_vacancies(vacancies: &mut VecDeque<Instant>, count: usize, due: Instant) {
    vacancies.drain(..vacancies.len().saturating_sub(count));
    vacancies.resize(count, due);
}

impl Takeover {
    /// Whether this member announces its idle standbys as ready.
    pub fn is_ready(&self) -> bool {
        self.ready_since.is_some()
    }

    /// Sets whether this member may take over. It does so only [`limits::SETTLE`] later.
    pub fn set_ready(&mut self, now: Instant, is_ready: bool) {
        self.ready_since = is_ready.then(|| self.ready_since.unwrap_or(now));
    }

    /// The injected bug: treats every wait as over.
    pub fn skip_waits(&mut self) {
        self.ready_since = self.ready_since.map(|_| Instant::ZERO);
        (self.shortfall.iter_mut().chain(&mut self.unheard)).for_each(|due| *due = Instant::ZERO);
    }

    /// Updates the missing processes. Those of a member that has just gone down are due at once, because the member
    /// has been silent for `after` already. Any other must stay missing for `after`.
    pub fn count(&mut self, now: Instant, census: &Census<'_>) {
        let counted = census.entries.iter().filter(|entry| entry.counts());
        let (lost, present): (Vec<&Entry<'_>>, Vec<&Entry<'_>>) =
            counted.partition(|entry| entry.member == MemberState::Down);
        let missing = (census.wanted as usize).saturating_sub(present.len());
        let missing = missing.min(limits::SHORTFALL);
        let just_lost = lost.iter().filter(|entry| !self.down.contains(&entry.node));
        let added = missing.saturating_sub(self.shortfall.len());
        for _ in 0..just_lost.count().min(added) {
            self.shortfall.push_front(Instant::ZERO);
        }
        self.down = lost.iter().map(|entry| entry.node).collect();
        set_vacancies(&mut self.shortfall, missing, now + census.after);
        // The last note of a silent member can hide a vacancy that is newer than its silence.
        let heard = present
            .iter()
            .filter(|entry| entry.member == MemberState::Up);
        let unheard = (census.wanted as usize).saturating_sub(heard.count());
        let due = now + census.after.saturating_sub(limits::SILENCE);
        set_vacancies(&mut self.unheard, unheard.min(limits::SHORTFALL), due);
    }

    /// The task ids of this member's standbys that start now.
    pub fn choose_starts(&mut self, now: Instant, census: &Census<'_>) -> Vec<String> {
        let starts = self.due_standbys(now, census);
        self.flaps.observe(now, census, !starts.is_empty());
        starts
    }

    fn due_standbys(&mut self, now: Instant, census: &Census<'_>) -> Vec<String> {
        // A failing process that is healthy now may have recovered. Its vacancy stays due for its next failure.
        let present = census.entries.iter().filter(|it| {
            it.member != MemberState::Down && (it.counts() || it.process.state() == State::Healthy)
        });
        let missing = (census.wanted as usize).saturating_sub(present.count());
        let count_due = |times: &VecDeque<Instant>| times.iter().filter(|due| **due <= now).count();
        let due = count_due(&self.shortfall)
            .min(count_due(&self.unheard))
            .min(missing);
        let is_settled = (self.ready_since).is_some_and(|since| since + limits::SETTLE <= now);
        let mut ready = census.entries.clone();
        ready.retain(|entry| {
            let is_announced = entry.member == MemberState::Up && entry.process.is_ready;
            entry.process.state() == State::Idle && (entry.is_own || is_announced)
        });
        let is_waiting = due > 0 && is_settled && ready.iter().any(|entry| entry.is_own);
        self.waiting_since = is_waiting.then(|| self.waiting_since.unwrap_or(now));
        let Some(since) = self.waiting_since else {
            return Vec::new();
        };
        // The members ahead may see another site than this one does, and never act.
        ready.retain(|entry| entry.is_own || now < since + census.after);
        self.sort(census, &mut ready);
        let chosen = ready.iter().take(due).filter(|entry| entry.is_own);
        chosen.map(|entry| entry.process.task.clone()).collect()
    }

    /// The task ids of this member's standbys that return to idle now. A standby is surplus while the healthy
    /// instances and the healthy standbys ahead of it fill all wanted places.
    pub fn choose_stops(&mut self, now: Instant, census: &Census<'_>, bugs: Bugs) -> Vec<String> {
        let entries = census.entries.iter().copied();
        let (mut serving, instances): (Vec<Entry<'_>>, Vec<Entry<'_>>) =
            entries.partition(|entry| entry.process.is_standby);
        serving.retain(|entry| entry.process.state().is_active());
        self.sort(census, &mut serving);
        serving.sort_by_key(|entry| !entry.is_healthy());
        let mut healthy = instances.iter().filter(|entry| entry.is_healthy()).count();
        let (earlier, mut stopping) = (std::mem::take(&mut self.surplus_since), Vec::new());
        for entry in serving {
            let gives_up = entry.process.is_failing && bugs.has(Bug::StopFailingStandbys);
            if entry.is_own && (healthy >= census.wanted as usize || gives_up) {
                let task = &entry.process.task;
                let since = earlier.get(task).copied().unwrap_or(now);
                self.surplus_since.insert(task.clone(), since);
                // A process that is being started cannot be signalled yet.
                if since + self.flaps.hold(census.after) <= now
                    && entry.process.state() != State::Starting
                {
                    stopping.push(task.clone());
                }
            }
            healthy += usize::from(entry.is_healthy());
        }
        self.flaps.is_counted &= stopping.is_empty();
        stopping
    }

    /// Orders standbys: members without a failing process first, then the current definition, then newer before older,
    /// then along the ring, then by task id.
    fn sort(&self, census: &Census<'_>, standbys: &mut [Entry<'_>]) {
        standbys.sort_by_key(|entry| {
            let process = entry.process;
            (
                census
                    .entries
                    .iter()
                    .any(|it| it.node == entry.node && it.process.is_failing),
                process.configured != census.configured,
                Reverse(process.configured),
                self.ring.iter().position(|node| *node == entry.node),
                &process.task,
            )
        });
    }
}
