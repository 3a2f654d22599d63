//! Derives the plan of each site from the ledger, and sends it to the members whose sessions this master holds.

use std::cell::LazyCell;
use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use prost::Message;
use shoal_api::ring::Ring;
use shoal_api::session::MasterMessage;
use shoal_api::{Fence, FormatLevel, Index, Instant, ServiceId};
use shoal_builtin::services::ServiceRow;
use shoal_feed::{Publisher, Table, Version};
use shoal_ledger::StateHash;
use shoal_offers::AgentRow;
use shoal_site::plan::{FEED_LEVEL, Job, Listener, Member, Plan, Published, Selector, Service};

use super::Site;
use crate::input::Conn;
use crate::limits::{SITE_MEMBERS, SITE_PLAN_DEFERRAL, SITE_PLAN_INTERVAL};
use crate::master::Master;
use crate::routes::protected_hosts;
use crate::state::State;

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
    /// The [`crate::transfers::progress`] at that index.
    transfers: (usize, u64),
    next: Instant,
    /// When deferred plans are published.
    flush_at: Option<Instant>,
}

#[derive(Debug, Default)]
struct SiteFeed {
    /// The [`State::scheduling_hash`] from which the plan was derived.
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

    /// The whole plan for an agent below [`FEED_LEVEL`], if it has changed.
    fn whole(&mut self, site: &str, conn: Conn, fence: Fence) -> Option<MasterMessage> {
        let table = self.sites[site].publisher.table();
        self.asked.remove(&conn);
        (self.sent.insert(conn, table.version()) != Some(table.version())).then(|| {
            let plan = Plan::with_index(table.bytes(), fence.index);
            MasterMessage::SitePlan { fence, plan }
        })
    }
}

impl State {
    /// The plan of a site, with an index of 0.
    pub fn site_plan(&self, name: &str, site: &Site<'_>) -> Plan {
        let services = site.services.iter();
        let protected = BTreeSet::from_iter(
            services
                .clone()
                .flat_map(|(_, row)| protected_hosts(&row.spec)),
        );
        Plan {
            site: name.to_owned(),
            incarnation: self.incarnation().0,
            index: 0,
            members: self.plan_members(site),
            services: services
                .map(|(id, row)| service(site, self, id, row, &protected))
                .collect(),
            jobs: self.plan_jobs(site),
            drained: self.drained_nodes(site.members.iter().copied()),
            images: self.plan_images(site),
            volumes: self.plan_volumes(site),
            network: self.plan_network(name, site),
            settings: crate::site_settings::stored(&self.records, name),
            masters: self
                .charter
                .masters()
                .map(|it| it.peer.to_string())
                .collect(),
        }
    }

    /// Omits the addresses and the readiness of the services' tasks, which members take from their notes.
    fn plan_network(&self, name: &str, site: &Site<'_>) -> Option<shoal_site::network::Table> {
        let mut table = self.site_network(name, site)?;
        let services = BTreeSet::from_iter(site.services.iter().map(|(id, _)| id.as_str()));
        for task in &mut table.tasks {
            if services.contains(task.service.as_str()) {
                (task.address, task.is_ready, task.is_stopping) = (0, false, false);
            }
        }
        Some(table)
    }

    /// Of a site that is too large, the agents that have its work come first.
    fn plan_members(&self, site: &Site<'_>) -> Vec<Member> {
        let mut members = site.members.clone();
        members.retain(|(_, row)| supports_sites(row));
        if members.len() > SITE_MEMBERS {
            members.sort_by_cached_key(|(agent, _)| {
                let mut tasks = self.offers.tasks_of_agent(*agent);
                tasks.all(|task| task.row.assignment.spec.site().is_none())
            });
            members.truncate(SITE_MEMBERS);
        }
        members.sort_by_key(|(_, row)| row.info.node);
        members.dedup_by_key(|(_, row)| row.info.node);
        let members = members.iter().map(|(_, row)| Member {
            node: row.info.node.into(),
            name: row.info.name.to_string(),
            host: row.info.http.host.to_string(),
            http_port: row.info.http.port.into(),
            gossip: row.info.site_gossip().unwrap_or_default().to_owned(),
        });
        members.collect()
    }

    fn plan_jobs(&self, site: &Site<'_>) -> Vec<Job> {
        let jobs = site.jobs.iter().map(|(name, row)| {
            // A holder keeps its rank while its pin is being replaced.
            let pins = self.jobs.pins_of(row.number);
            let members =
                pins.filter_map(|(agent, _)| site.members.iter().find(|(id, _)| *id == agent));
            let nodes = members.map(|(_, member)| member.info.node);
            let name = name.to_string();
            let holders = Ring::new(nodes).order(&name).map(Into::into).collect();
            Job { name, holders }
        });
        jobs.collect()
    }

    fn plan_images(&self, site: &Site<'_>) -> Vec<String> {
        let mut tasks: Vec<_> = site.jobs.iter().map(|(_, row)| &row.spec.task).collect();
        let mut names = BTreeSet::new();
        for (id, row) in &site.services {
            let versions = self.services.versions(id).map(|(_, one)| &one.spec);
            let previous = versions.filter(|spec| spec.config != row.spec.config);
            let former = row.goal.former.iter().map(|former| &former.spec);
            let specs = former.chain(previous.last()).chain([&row.spec]);
            for spec in specs {
                tasks.push(&spec.task);
                tasks.extend(spec.containers().iter().map(|one| &one.task));
                let demands = spec
                    .containers()
                    .iter()
                    .map(|one| &one.demands)
                    .chain([&spec.demands]);
                let bundles = demands.flat_map(|it| shoal_api::image::bundles(it));
                names.extend(bundles.map(|it| it.name.to_string()));
            }
        }
        let images = tasks.iter().filter_map(|task| task.image.as_ref());
        names.extend(images.map(|image| image.name.to_string()));
        names.into_iter().collect()
    }
}

fn supports_sites(agent: &AgentRow) -> bool {
    FormatLevel::of_agent(&agent.info.version) > FormatLevel::FIRST
}

fn service(
    site: &Site<'_>,
    state: &State,
    id: &ServiceId,
    row: &ServiceRow,
    protected: &BTreeSet<String>,
) -> Service {
    let goal = &row.goal;
    let policy = goal.spec.site();
    let definitions = || goal.former.iter().map(|it| &it.spec).chain([&goal.spec]);
    let ports = shoal_workload::Decoded::of(&row.spec).exposures().to_vec();
    let mut listeners = crate::listeners::of(&row.spec);
    let published = ports.into_iter().filter_map(|(name, port)| {
        let selectors = port.publish_on.into_iter();
        let listener = listeners.remove(&name);
        Some(Published {
            name,
            port: Listener::encode_port(port.publish?, listener.as_ref()),
            listener,
            publish_on: selectors.map(|words| Selector { words }).collect(),
        })
    });
    Service {
        id: id.to_string(),
        instances: goal.instances,
        standby: policy.map_or(0, |policy| policy.standby),
        configured: goal.configured.as_nanos(),
        release: match shoal_builtin::services::level2::lacks_overrides(state.level()) {
            true => 0,
            false => state.services.release_of(id, goal.configured),
        },
        overridden: state.services.known_override(row.number).cloned(),
        takeover_after_ms: policy.map_or(0, |policy| policy.takeover_after.as_millis() as u64),
        published: published.collect(),
        minority_may_start: site.is_dark() && definitions().all(|it| it.may_start_on_minority()),
        is_movable: definitions().all(|it| it.is_movable()),
        is_exclusive: goal.spec.is_exclusive(),
        http: state.plan_http(&row.spec, protected),
    }
}

impl Master {
    /// Sends each connected member of a site what it lacks of its plan.
    pub(crate) fn send_site_plans(&mut self) {
        let transfers = crate::transfers::progress(&self.state.records);
        let (index, plans) = (self.quorum.applied(), &mut self.plans);
        // The source of a move must know of it before the final pass, and the target of its end before the launch.
        let is_urgent = std::mem::replace(&mut plans.transfers, transfers) != transfers;
        let is_due = (is_urgent || plans.next <= self.now)
            && (plans.index != index || !plans.asked.is_empty());
        let flushes = plans.flush_at.take_if(|at| *at <= self.now).is_some();
        if flushes {
            plans.sites.values_mut().for_each(SiteFeed::flush);
        }
        if !(is_due || flushes) || self.state.level() == FormatLevel::FIRST {
            return;
        }
        (plans.next, plans.index) = (self.now + SITE_PLAN_INTERVAL, index);
        for versions in [&mut plans.sent, &mut plans.asked] {
            versions.retain(|conn, _| self.sessions.get(*conn).is_some());
        }
        let members = Vec::from_iter(self.sessions.open().filter_map(|(agent, conn)| {
            let row = self.state.offers.agent(agent)?;
            let site = row.info.site().filter(|_| supports_sites(row))?;
            let subscribes = FormatLevel::of_agent(&row.info.version) >= FEED_LEVEL
                && self.protocols.allows(conn, FEED_LEVEL.protocol());
            Some((site, conn, self.fence(self.commanded(agent)?), subscribes))
        }));
        self.derive_site_plans(members.iter().map(|(site, ..)| site));
        for (site, conn, fence, subscribes) in members {
            let message = match subscribes {
                true => self.plans.difference(&site, conn, fence),
                false => self.plans.whole(&site, conn, fence),
            };
            if let Some(message) = message {
                self.tell_agent(conn, message);
            }
        }
    }

    /// Derives those of these plans whose inputs have changed, and then drops the plans of removed sites.
    fn derive_site_plans<'a>(&mut self, names: impl Iterator<Item = &'a Arc<str>>) {
        let (state, before) = (&self.state, self.stats.scans);
        let (inputs, sites) = (state.scheduling_hash(), LazyCell::new(|| state.sites()));
        for name in names {
            let feed = self.plans.sites.entry(Arc::clone(name)).or_default();
            if feed.inputs.replace(inputs) != Some(inputs) {
                self.stats.scans += 1;
                feed.publish(&state.site_plan(name, &sites[name]));
                if feed.deferred.is_some() {
                    self.plans
                        .flush_at
                        .get_or_insert(self.now + SITE_PLAN_DEFERRAL);
                }
            }
        }
        if self.stats.scans != before {
            self.plans.sites.retain(|name, _| sites.contains_key(name));
        }
    }
}
