//! Runs the controller that remembers the members of the gossip, and removes a node from its records.

use std::convert::Infallible;
use std::sync::Arc;

use shoal_api::NodeId;
use shoal_api::member::Member;
use shoal_controllers::Inputs;
use shoal_controllers::limits::KNOWN_MEMBERS;
use shoal_controllers::members::{Effect, KnownMember, Members, Source};
use shoal_gossip_shell::tags;
use shoal_ledger::records::Records;
use shoal_master::Refused;
use shoal_pki::records::NodeRecord;

use crate::controllers::Driver;
use crate::drive::mailbox::Mailbox;
use crate::records;
use crate::status_cache::StatusCache;

/// Runs until it is dropped.
pub async fn run(driver: Driver) {
    let new = || Members::new(Gossip(Arc::clone(&driver.board)));
    let log = |effect, _: &mut _| match effect {
        Effect::Alive(name) => tracing::info!(name, "recorded a live member"),
        Effect::Failed(name) => tracing::info!(name, "recorded a failed member"),
        Effect::Full => tracing::warn!(
            limit = KNOWN_MEMBERS,
            "cannot record more members; remove failed ones with `shoal force-leave`"
        ),
    };
    driver
        .run_with(driver.board.watch_members(), new, log)
        .await;
}

/// The record of a live member. `None` until its name and tags have arrived.
pub fn describe(member: &Member) -> Option<KnownMember> {
    Some(KnownMember {
        name: member.name.as_ref()?.to_string(),
        roles: tags::roles(member).to_string(),
        http: tags::http(member).map_or_else(String::new, |it| it.to_string()),
        gossip: member.gossip.to_string(),
        generation: member.generation.0,
        is_failed: false,
    })
}

/// Deletes the record of a node, if it has one. The leader records a live node again.
///
/// # Errors
/// There is no quorum.
pub async fn forget(master: &Mailbox, node: NodeId) -> Result<(), Refused> {
    let id = node.to_string();
    let deleted = records::update(master, |records, writes| {
        if records.get::<KnownMember>(&id).is_some() {
            writes.delete::<KnownMember>(&id);
        }
        Ok::<_, Infallible>(())
    });
    deleted.await.map(drop)
}

#[derive(Debug)]
struct Gossip(Arc<StatusCache>);

impl Source for Gossip {
    fn members(&self) -> Arc<[Member]> {
        self.0.members()
    }

    fn describe(&self, member: &Member) -> Option<KnownMember> {
        describe(member)
    }

    fn evictions(&self, records: &Records) -> Inputs {
        Inputs::default().records::<NodeRecord>(records)
    }

    fn is_evicted(&self, records: &Records, node: NodeId) -> bool {
        let record = records.get::<NodeRecord>(&node.to_string());
        record.is_some_and(|it| it.evicted.is_some())
    }
}
