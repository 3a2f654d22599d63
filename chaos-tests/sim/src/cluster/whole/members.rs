//! The records of known members. At the end of a run, an agent dies, all masters restart, and the agent returns.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use shoal_api::NodeId;
use shoal_api::member::{Member, MemberStatus};
use shoal_controllers::Inputs;
use shoal_controllers::evictions::{NodeStore, Stage};
use shoal_controllers::limits::MEMBER_SETTLE;
use shoal_controllers::members::{Effect, KnownMember, Members, Source};
use shoal_ledger::records::Records;

use super::evictions::Nodes;
use crate::bug::Bug;
use crate::cluster::controllers::shell::{Simulated, Tasks};
use crate::cluster::{Cluster, Event, MASTERS};
use crate::disk::Loss;
use crate::network::{Death, Host};

const SECOND: Duration = Duration::from_secs(1);

/// The members that a master's gossip had at the latest tick in which it led.
#[derive(Clone, Debug, Default)]
pub(in crate::cluster) struct Published(Arc<Mutex<Arc<[Member]>>>);

impl Source for Published {
    fn members(&self) -> Arc<[Member]> {
        Arc::clone(&self.0.lock().expect("one thread uses it"))
    }

    fn describe(&self, member: &Member) -> Option<KnownMember> {
        Some(KnownMember {
            name: member.name.as_ref()?.to_string(),
            roles: member.tags.get("roles")?.to_string(),
            gossip: member.gossip.to_string(),
            generation: member.generation.0,
            ..KnownMember::default()
        })
    }

    fn evictions(&self, records: &Records) -> Inputs {
        Nodes.inputs(records)
    }

    fn is_evicted(&self, records: &Records, node: NodeId) -> bool {
        Nodes.evictions(records).contains(&(node, Stage::Revoked))
    }
}

pub(in crate::cluster) fn controller(world: &mut Cluster, host: Host) -> impl Simulated + use<> {
    Members::new(world.shells().members[host.0].clone())
}

impl Simulated for Members<Published> {
    fn perform(world: &mut Cluster, effect: Effect, _: &mut Tasks<Self::Report>) {
        assert_ne!(effect, Effect::Full);
        world.count_effect("recorded members");
    }

    fn reports(world: &mut Cluster, host: Host) -> Vec<Self::Report> {
        let master = world.masters[host.0].machine.as_ref();
        if master.is_some_and(|it| it.leadership().leading) {
            let mut members = Vec::from_iter(world.gossips[host.0].members().cloned());
            if world.bug == Some(Bug::FailedMembersCountAsLeft) {
                let failed = members.iter_mut();
                let failed = failed.filter(|it| it.status == MemberStatus::Failed);
                failed.for_each(|it| it.status = MemberStatus::Left);
            }
            let published = &world.shells().members[host.0].0;
            *published.lock().expect("one thread uses it") = members.into();
        }
        Vec::new()
    }
}

impl Cluster {
    /// Switches the first agent off, restarts all masters, and starts the agent again.
    pub(super) fn lose_member(&mut self) {
        let (agent, limit) = (Host(MASTERS), MEMBER_SETTLE + 60 * SECOND);
        if self.remote_site(agent).is_some() {
            return;
        }
        self.expect_within(limit, |world| world.first_agent_differs(Some(false)));
        self.crash(agent, Death::Machine, Loss::UnderWay);
        self.expect_within(limit, |world| world.first_agent_differs(Some(true)));
        for host in (0..MASTERS).map(Host) {
            self.crash(host, Death::Process, Loss::UnderWay);
            let start = Event::Start { host };
            self.queue.push(self.queue.now() + SECOND, start);
        }
        self.run_until(self.queue.now() + 10 * SECOND);
        self.expect_within(SECOND, |world| world.first_agent_differs(Some(true)));
        let start = Event::Start { host: agent };
        self.queue.push(self.queue.now() + SECOND, start);
        self.expect_within(limit, |world| world.first_agent_differs(Some(false)));
    }

    /// The record of the first agent, unless it has this value of `is_failed`. `None` stands for no record.
    pub(super) fn first_agent_differs(&self, is_failed: Option<bool>) -> Option<String> {
        let id = self.agents[0].node.to_string();
        let record = self.newest.1.records.get::<KnownMember>(&id);
        (record.as_ref().map(|it| it.is_failed) != is_failed)
            .then(|| format!("the first agent has {record:?}, not is_failed = {is_failed:?}"))
    }
}
