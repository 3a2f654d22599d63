//! Derives the plan of each site from the ledger.

use std::collections::BTreeSet;

use shoal_api::ring::Ring;
use shoal_api::{Feature, ServiceId};
use shoal_builtin::services::ServiceRow;
use shoal_offers::AgentRow;
use shoal_site::plan::{Job, Listener, Member, Plan, Published, Selector, Service};

use super::{Site, site_settings};
use crate::ledger::networking::listeners;
use crate::ledger::networking::routes::HiddenHosts;
use crate::ledger::state::State;
use crate::limits::SITE_MEMBERS;

impl State {
    /// The plan of a site, with an index of 0.
    pub fn site_plan(&self, name: &str, site: &Site<'_>) -> Plan {
        let services = site.services.iter();
        let hidden = HiddenHosts::of(services.clone().map(|(_, row)| &*row.spec));
        Plan {
            site: name.to_owned(),
            incarnation: self.incarnation().0,
            index: 0,
            members: self.plan_members(site),
            services: services
                .map(|(id, row)| service(site, self, id, row, &hidden))
                .collect(),
            jobs: self.plan_jobs(site),
            drained: self.drained_nodes(site.members.iter().copied()),
            images: self.plan_images(site),
            volumes: self.plan_volumes(site),
            network: self.plan_network(name, site),
            settings: site_settings::stored(&self.records, name),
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
            // An agent keeps its position in the job's `holders` while its pin is being replaced.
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

pub(crate) fn supports_sites(agent: &AgentRow) -> bool {
    agent.info.supports(Feature::Sites)
}

fn service(
    site: &Site<'_>,
    state: &State,
    id: &ServiceId,
    row: &ServiceRow,
    hidden: &HiddenHosts,
) -> Service {
    let goal = &row.goal;
    let policy = goal.spec.site();
    let definitions = || goal.former.iter().map(|it| &it.spec).chain([&goal.spec]);
    let ports = shoal_workload::Decoded::of(&row.spec).exposures().to_vec();
    let mut listeners = listeners::of(&row.spec);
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
            false => state.services.definitions.release_of(id, goal.configured),
        },
        overridden: state.services.sites.known_override(row.number).cloned(),
        takeover_after_ms: policy.map_or(0, |policy| policy.takeover_after.as_millis() as u64),
        published: published.collect(),
        minority_may_start: site.is_dark() && definitions().all(|it| it.may_start_on_minority()),
        is_movable: definitions().all(|it| it.is_movable()),
        is_exclusive: goal.spec.is_exclusive(),
        http: state.plan_http(&row.spec, hidden),
    }
}
