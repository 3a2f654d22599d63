//! Delivers the queued notifications about jobs and services to the channels, at least once.
//!
//! Deliveries are recorded in the ledger, so the next leader repeats only those that were in progress. All timers use
//! the monotonic clock and start again with each leader, so a wrong clock expires no notification.

mod channel;
mod queue;
mod record;

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use shoal_api::{Instant, Timestamp};
use shoal_master::{Answer, View};

use crate::limits::{NOTIFY_AT_ONCE, NOTIFY_KEEP, NOTIFY_OUTPUT, NOTIFY_PAUSE};
use crate::{Controller, Inputs, Round};
pub use channel::Channel;
pub use queue::{Content, Key, Notification, Queued, queued};
pub use record::{ServiceNotification, enqueue};

/// What the shell does.
#[derive(Debug)]
pub enum Effect {
    /// Send these in order to the channel at this position, and report [`Sent`]. Stop at a failure, or earlier.
    Send(usize, Vec<Notification>),
    /// Log that a notification is dropped although the named channel has not received it.
    Expired(Queued, String),
}

/// The result of [`Effect::Send`].
#[derive(Debug, Default)]
pub struct Sent {
    /// The position of the channel.
    pub channel: usize,
    /// What it has received.
    pub delivered: Vec<Key>,
    /// The notification that it failed to receive.
    pub failed: Option<Key>,
}

/// The controller. No channel waits for another.
#[derive(Debug)]
pub struct Notifications {
    channels: Vec<Channel>,
    /// When this leader first saw each queued notification, and the channels to which it has delivered it.
    known: BTreeMap<Key, (Instant, BTreeSet<String>)>,
}

impl Notifications {
    /// A controller for the channels of this master.
    pub fn new(channels: Vec<Channel>) -> Notifications {
        Notifications {
            channels,
            known: BTreeMap::new(),
        }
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
            let open = self.channels.iter().find(|it| it.awaits(&row));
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
        round
            .requests
            .extend(queue::store(&round.view.state, changed).map(|it| (it, ())));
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
        let inputs = Inputs::default().records::<ServiceNotification>(&view.state.records);
        let jobs = &view.state.jobs;
        Some(
            jobs.letters()
                .next()
                .map_or(inputs, |_| inputs.module(jobs)),
        )
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let ready = self.update_queue(round);
        for (position, channel) in self.channels.iter_mut().enumerate() {
            if let Some(keys) = channel.next_batch(&ready, round.now, &mut round.wake) {
                let batch = keys
                    .into_iter()
                    .filter_map(|key| queue::read(&round.view.state, key));
                round.effects.push(Effect::Send(position, batch.collect()));
            }
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, sent: Sent) {
        let channel = &mut self.channels[sent.channel];
        channel.finish(sent.delivered.len(), sent.failed);
        for key in sent.delivered {
            if let Some((_, delivered)) = self.known.get_mut(&key) {
                delivered.insert(channel.name.clone());
            }
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        self.known.clear();
        for channel in &mut self.channels {
            channel.pace = channel::Pace::default();
        }
        Vec::new()
    }
}

#[cfg(test)]
mod tests;
