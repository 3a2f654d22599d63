//! Delivers the queued notifications to the channels, at least once, and calls the heartbeats.
//!
//! Deliveries are recorded in the ledger, so the next leader repeats only those that were in progress. All timers use
//! the monotonic clock and start again with each leader, so a wrong clock expires no notification.

mod channel;
mod queue;
mod record;
mod stored;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Feature, Instant, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, View};

use crate::limits::{NOTIFY_AT_ONCE, NOTIFY_KEEP, NOTIFY_OUTPUT, NOTIFY_PAUSE};
use crate::{Controller, Inputs, Round};
use channel::Channel;
pub use queue::{Content, Key, Notification, Queued, queued};
pub use record::{Audience, Consequence, Object, ProblemNotice, ServiceNotification, enqueue};
pub use stored::{ChannelRecord, FailureRecord};

/// What the shell does.
#[derive(Debug)]
pub enum Effect {
    /// Send these in order to the channel, and report [`Sent`]. Stop at a failure, or earlier.
    Send(ChannelRecord, Vec<Notification>),
    /// Call the URL of this heartbeat, and report [`Sent`]. The quorum has just confirmed the leader.
    Beat(ChannelRecord),
    /// Log that a notification is dropped although the named channel has not received it.
    Expired(Queued, String),
}

/// The result of [`Effect::Send`] or [`Effect::Beat`].
#[derive(Debug, Default)]
pub struct Sent {
    /// The channel of the effect.
    pub channel: ChannelRecord,
    /// What it has received.
    pub delivered: Vec<Key>,
    /// The notification that it failed to receive.
    pub failed: Option<Key>,
    /// Why that notification or the heartbeat failed.
    pub error: Option<String>,
}

/// The controller. No channel waits for another.
#[derive(Debug)]
pub struct Notifications {
    of_file: Vec<ChannelRecord>,
    /// The channels in use at the latest round.
    channels: Vec<Channel>,
    /// When this leader first saw each queued notification, and the channels to which it has delivered it.
    known: BTreeMap<Key, (Instant, BTreeSet<String>)>,
}

impl Notifications {
    /// A controller for the channels in this master's file, and the stored ones.
    pub fn new(of_file: Vec<ChannelRecord>) -> Notifications {
        Notifications {
            of_file,
            channels: Vec::new(),
            known: BTreeMap::new(),
        }
    }

    /// An unchanged channel keeps its rate limit and its backoff.
    fn update_channels(&mut self, records: &Records) {
        let mut earlier = std::mem::take(&mut self.channels);
        for record in ChannelRecord::in_use(&self.of_file, records) {
            let same = earlier.extract_if(.., |it| it.record == record).next();
            self.channels
                .push(same.unwrap_or_else(|| Channel::new(record)));
        }
    }

    /// The writes that keep the records of failing channels true.
    fn update_failures(&mut self, view: &View, calendar: Timestamp) -> Transaction {
        let records = &view.state.records;
        let mut writes = Transaction::new(records);
        if !view.state.level().supports(Feature::StoredChannels) {
            return writes;
        }
        for channel in &mut self.channels {
            channel.record_failure(records, calendar, &mut writes);
        }
        for (name, _) in records.list::<FailureRecord>() {
            if self.channels.iter().all(|it| it.record.name != name) {
                writes.delete::<FailureRecord>(name);
            }
        }
        writes
    }

    /// Stores deliveries and removes what is finished. Returns the notifications that are ready to be sent.
    fn update_queue(&mut self, round: &mut Round<Self>) -> Vec<Queued> {
        let mut known = std::mem::take(&mut self.known);
        let (mut changed, mut ready, mut waiting) = (Vec::new(), Vec::new(), BTreeSet::new());
        for mut row in queued(&round.view.state) {
            let (since, delivered) = known
                .remove(&row.key)
                .unwrap_or((round.now, BTreeSet::new()));
            let is_stored = delivered.is_subset(&row.delivered);
            row.delivered.extend(delivered.iter().cloned());
            self.known.insert(row.key, (since, delivered));
            let open = self
                .channels
                .iter()
                .map(|it| &it.record)
                .find(|it| it.awaits(&row));
            let is_over = open.is_none() || since + NOTIFY_KEEP <= round.now;
            if (is_over || !is_stored)
                && changed.len() < NOTIFY_AT_ONCE * self.channels.len().max(1)
            {
                changed.push((row.clone(), is_over));
                let missed = open.filter(|_| is_over);
                round
                    .effects
                    .extend(missed.map(|it| Effect::Expired(row.clone(), it.name.clone())));
            }
            round.wake.at(since + NOTIFY_KEEP);
            if row.lacks_output && round.now < since + NOTIFY_OUTPUT {
                round.wake.at(since + NOTIFY_OUTPUT);
                waiting.insert(row.object);
            } else if !is_over && !waiting.contains(&row.object) {
                ready.push(row);
            }
        }
        let writes = self.update_failures(&round.view, round.calendar);
        let requests = queue::store(&round.view.state, writes, changed);
        round.requests.extend(requests.map(|it| (it, ())));
        ready
    }
}

impl Controller for Notifications {
    const INTERVAL: Duration = NOTIFY_PAUSE;
    type Purpose = ();
    type Effect = Effect;
    type Report = Sent;

    /// An empty queue causes no reset, which would refill the rate limits.
    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let inputs = Inputs::default()
            .records::<ServiceNotification>(&view.state.records)
            .records::<ChannelRecord>(&view.state.records);
        let jobs = &view.state.jobs;
        Some(
            jobs.letters()
                .next()
                .map_or(inputs, |_| inputs.module(jobs)),
        )
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        self.update_channels(&round.view.state.records);
        let ready = self.update_queue(round);
        for channel in &mut self.channels {
            if channel.begins_heartbeat(round.now, &mut round.wake) {
                round.effects.push(Effect::Beat(channel.record.clone()));
            }
            if let Some(keys) = channel.next_batch(&ready, round.now, &mut round.wake) {
                let batch = keys
                    .into_iter()
                    .filter_map(|key| queue::read(&round.view.state, key));
                round
                    .effects
                    .push(Effect::Send(channel.record.clone(), batch.collect()));
            }
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, sent: Sent) {
        // The channel may have been removed or replaced meanwhile.
        if let Some(channel) = self
            .channels
            .iter_mut()
            .find(|it| it.record == sent.channel)
        {
            channel.finish(&sent);
        }
        for key in sent.delivered {
            if let Some((_, delivered)) = self.known.get_mut(&key) {
                delivered.insert(sent.channel.name.clone());
            }
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        self.known.clear();
        self.channels.clear();
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
