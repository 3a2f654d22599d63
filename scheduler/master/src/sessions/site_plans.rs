//! Sends the plan of each site to the members whose sessions this master holds.

use std::cell::LazyCell;
use std::collections::BTreeMap;
use std::sync::Arc;

use prost::Message;
use shoal_api::session::MasterMessage;
use shoal_api::{Feature, Fence, FormatLevel, Index, Instant};
use shoal_feed::{Publisher, Table, Version};
use shoal_ledger::StateHash;
use shoal_site::plan::Plan;

use super::{SessionManager, current_fence, session_epoch};
use crate::input::Conn;
use crate::ledger::sites::plan::supports_sites;
use crate::ledger::volumes::transfers;
use crate::limits::{SITE_PLAN_DEFERRAL, SITE_PLAN_INTERVAL};
use crate::replication::Replica;

/// The plans that this master has sent.
#[derive(Debug, Default)]
pub(crate) struct SentPlans {
    /// The last plan of each site, with an index of 0. It outlives the sessions, so a reconnection needs no full copy.
    sites: BTreeMap<Arc<str>, SiteFeed>,
    /// The version that each connection has been sent.
    sent: BTreeMap<Conn, Version>,
    /// The versions that agents have reported since.
    asked: BTreeMap<Conn, Version>,
    /// The ledger index that the plans are current for.
    index: Index,
    /// The [`crate::ledger::volumes::transfers::progress`] at that index.
    transfers: (usize, u64),
    next: Instant,
    /// When deferred plans are published.
    flush_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct SiteFeed {
    /// The [`crate::State::scheduling_hash`] from which the plan was derived.
    inputs: Option<StateHash>,
    publisher: Publisher,
    /// A newer plan that only lacks the rows of ended tasks.
    deferred: Option<Table>,
}

impl SiteFeed {
    /// The row of an ended task has no effect, so its removal can travel with the row of its successor.
    fn publish(&mut self, plan: &Plan) {
        let (new, old) = (Table::of(plan), self.publisher.table());
        let only_ends_tasks = new.bytes().len() < old.bytes().len()
            && Plan::parse(old.bytes()).is_some_and(|it| plan.only_moves_tasks_of(&it));
        self.deferred = Some(new);
        if !only_ends_tasks {
            self.flush();
        }
    }

    fn flush(&mut self) {
        if let Some(table) = self.deferred.take() {
            self.publisher.publish(table);
        }
    }
}

impl SentPlans {
    /// Notes the version that an agent holds. It gets an answer even if that is current, which gives it the index.
    pub(crate) fn subscribe(&mut self, conn: Conn, version: &[u8]) {
        self.asked
            .insert(conn, Version::decode(version).unwrap_or_default());
    }

    /// What a subscriber lacks of its site's plan.
    fn difference(&mut self, site: &str, conn: Conn, fence: Fence) -> Option<MasterMessage> {
        let publisher = &self.sites[site].publisher;
        let outdated = self
            .sent
            .get(&conn)
            .filter(|it| **it != publisher.table().version());
        let update = publisher.update(self.asked.remove(&conn).or(outdated.copied())?);
        self.sent.insert(conn, update.version);
        let update = update.encode_to_vec().into();
        Some(MasterMessage::SitePlanUpdate { fence, update })
    }

    /// The whole plan for an agent without [`Feature::Feed`], if it has changed.
    fn whole(&mut self, site: &str, conn: Conn, fence: Fence) -> Option<MasterMessage> {
        let table = self.sites[site].publisher.table();
        self.asked.remove(&conn);
        (self.sent.insert(conn, table.version()) != Some(table.version())).then(|| {
            let plan = Plan::with_index(table.bytes(), fence.index);
            MasterMessage::SitePlan { fence, plan }
        })
    }

    /// Sends each connected member of a site what it lacks of its plan.
    pub(crate) fn send(&mut self, replica: &mut Replica, sessions: &SessionManager) {
        let transfers = transfers::progress(&replica.state.records);
        let index = replica.quorum.applied();
        // The source of a move must know of it before the final pass, and the target of its end before the launch.
        let is_urgent = std::mem::replace(&mut self.transfers, transfers) != transfers;
        let is_due = (is_urgent || self.next <= replica.now)
            && (self.index != index || !self.asked.is_empty());
        let flushes = self.flush_at.take_if(|at| *at <= replica.now).is_some();
        if flushes {
            self.sites.values_mut().for_each(SiteFeed::flush);
        }
        if !(is_due || flushes) || replica.state.level() == FormatLevel::FIRST {
            return;
        }
        (self.next, self.index) = (replica.now + SITE_PLAN_INTERVAL, index);
        for versions in [&mut self.sent, &mut self.asked] {
            versions.retain(|conn, _| sessions.connections.get(*conn).is_some());
        }
        let members = Vec::from_iter(sessions.connections.open().filter_map(|(agent, conn)| {
            let row = replica.state.offers.agent(agent)?;
            let site = row.info.site().filter(|_| supports_sites(row))?;
            let subscribes = row.info.supports(Feature::Feed)
                && sessions.protocols.allows(conn, Feature::Feed.protocol());
            Some((
                site,
                conn,
                current_fence(replica, session_epoch(replica, agent)?),
                subscribes,
            ))
        }));
        self.derive(replica, members.iter().map(|(site, ..)| site));
        for (site, conn, fence, subscribes) in members {
            let message = match subscribes {
                true => self.difference(&site, conn, fence),
                false => self.whole(&site, conn, fence),
            };
            if let Some(message) = message {
                replica.send_agent(conn, message);
            }
        }
    }

    /// Derives those of these plans whose inputs have changed, and then drops the plans of removed sites.
    fn derive<'a>(&mut self, replica: &mut Replica, names: impl Iterator<Item = &'a Arc<str>>) {
        let (state, before) = (&replica.state, replica.stats.scans);
        let (inputs, sites) = (state.scheduling_hash(), LazyCell::new(|| state.sites()));
        for name in names {
            let feed = self.sites.entry(Arc::clone(name)).or_default();
            if feed.inputs.replace(inputs) != Some(inputs) {
                replica.stats.scans += 1;
                feed.publish(&state.site_plan(name, &sites[name]));
                if feed.deferred.is_some() {
                    self.flush_at
                        .get_or_insert(replica.now + SITE_PLAN_DEFERRAL);
                }
            }
        }
        if replica.stats.scans != before {
            self.sites.retain(|name, _| sites.contains_key(name));
        }
    }
}
