//! Notification channels that fail during the faults: two in the masters' files, and stored ones that come and go.

use std::time::Duration;

use shoal_api::{Feature, Timestamp};
use shoal_auth::authorize::Sight;
use shoal_controllers::notifications::{
    ChannelRecord, Content, Effect, Notifications, Sent, queued,
};
use shoal_controllers::problems::{Incident, Problem, Problems, Source};
use shoal_ledger::records::Transaction;
use shoal_master::{Request, View};
use shoal_status::{Inspector, Observed};

use super::Phase;
use crate::bug::Bug;
use crate::cluster::Cluster;
use crate::cluster::builtin::any;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::invariants::Fact;

/// Both receive every event, and in the whole system every problem.
pub(crate) const CHANNELS: [&str; 2] = ["chat", "mail"];

fn of_file(world: &Cluster) -> Vec<ChannelRecord> {
    let channel = |name: &str| ChannelRecord {
        name: name.to_owned(),
        all_events: true,
        errors: world.whole.is_some(),
        warnings: world.whole.is_some(),
        per_minute: 600,
        ..ChannelRecord::default()
    };
    CHANNELS.map(channel).into()
}

pub(in crate::cluster) fn controller(world: &Cluster) -> Notifications {
    Notifications::new(of_file(world))
}

pub(in crate::cluster) fn problems(world: &Cluster) -> Problems<Status> {
    Problems::new(Status, of_file(world))
}

/// The problems that the ledger alone shows.
#[derive(Debug)]
pub(in crate::cluster) struct Status;

impl Source for Status {
    fn problems(&self, view: &View, calendar: Timestamp) -> Vec<Problem> {
        Inspector::new(view, &Sight::default(), Observed::at(calendar)).incidents()
    }
}

impl Simulated for Problems<Status> {
    fn perform(_: &mut Cluster, effect: Self::Effect, _: &mut Tasks<()>) {
        match effect {}
    }
}

impl Simulated for Notifications {
    fn perform(world: &mut Cluster, effect: Effect, tasks: &mut Tasks<Sent>) {
        let mut sent = Sent::default();
        match effect {
            Effect::Expired(..) => return,
            Effect::Beat(channel) => {
                world.count_effect("heartbeats");
                sent.channel = channel;
                sent.error = world.injects(800).then(|| "refused".to_owned());
            }
            Effect::Send(channel, batch) => {
                for it in batch {
                    if !world.injects(300) {
                        world.count_effect(match it.content {
                            Content::Service(record) if record.problem.is_some() => {
                                "problem notifications"
                            }
                            Content::Service(_) | Content::Job(..) => "notifications",
                        });
                        world.tell(&Fact::Notified(it.key, &channel.name));
                    } else if world.bug != Some(Bug::FailedSendCountsAsDelivered) {
                        (sent.failed, sent.error) = (Some(it.key), Some("refused".to_owned()));
                        break;
                    }
                    sent.delivered.push(it.key);
                }
                sent.channel = channel;
            }
        }
        tasks.spawn(world, Duration::from_secs(1), |_| sent);
    }
}

impl Cluster {
    /// Stores, replaces or removes a channel for errors, a heartbeat, or a channel that the files shadow.
    pub(super) fn operate_channels(&mut self) -> Option<Request> {
        let (whole, state) = (self.whole.as_mut()?, &self.newest.1);
        let is_active =
            whole.phase == Phase::Operating && state.level().supports(Feature::StoredChannels);
        if !is_active || !whole.rng.chance(100) {
            return None;
        }
        let name = any(&mut whole.rng, ["pager", "pulse", CHANNELS[0]]);
        let channel = ChannelRecord {
            name: name.to_owned(),
            revision: state.records.revision() + 1,
            errors: name == "pager",
            per_minute: 600,
            every_seconds: (name == "pulse").then_some(3),
            ..ChannelRecord::default()
        };
        let mut writes = Transaction::new(&state.records);
        match whole.rng.chance(700) {
            true => writes.put(name, &channel),
            false => writes.delete::<ChannelRecord>(name),
        }
        Some(Request::ChangeRecords(writes))
    }

    /// A notification that is still queued.
    pub(super) fn undelivered_notification(&self) -> Option<String> {
        queued(&self.newest.1)
            .first()
            .map(|it| format!("{it:?} is not delivered"))
    }

    /// A reported problem that is over, and whose end has not been reported.
    pub(super) fn unresolved_incident(&self) -> Option<String> {
        let (view, now) = self.dated_view()?;
        let problems = Status.problems(&view, now);
        let mut incidents = view.state.records.list::<Incident>();
        let (name, _) =
            incidents.find(|(_, it)| problems.iter().all(|own| own.id != it.problem))?;
        Some(format!("the end of {name} is not reported"))
    }
}
