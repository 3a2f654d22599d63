//! Two notification channels that fail during the faults.

use std::time::Duration;

use shoal_controllers::notifications::{Channel, Effect, Notifications, Sent, queued};

use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::invariants::Fact;

/// Both receive every event.
pub(crate) const CHANNELS: [&str; 2] = ["chat", "mail"];

pub(in crate::cluster) fn controller() -> Notifications {
    Notifications::new(
        CHANNELS
            .map(|name| Channel::new(name.to_owned(), None, 600))
            .into(),
    )
}

impl Simulated for Notifications {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Sent>) {
        let Effect::Send(channel, batch) = effect else {
            return;
        };
        let mut sent = Sent {
            channel,
            ..Sent::default()
        };
        for key in batch.into_iter().map(|it| it.key) {
            if !world.injects(300) {
                world.count_effect("notifications");
                world.tell(&Fact::Notified(key, CHANNELS[channel]));
            } else if world.bug != Some(Bug::FailedSendCountsAsDelivered) {
                sent.failed = Some(key);
                break;
            }
            sent.delivered.push(key);
        }
        tasks.spawn(world, Duration::from_secs(1), |_| sent);
    }
}

impl Cluster {
    /// A notification that is still queued.
    pub(super) fn undelivered_notification(&self) -> Option<String> {
        queued(&self.newest.1)
            .first()
            .map(|it| format!("{it:?} is not delivered"))
    }
}
