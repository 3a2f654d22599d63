//! Describes agents: the list, one agent, and the map of all.

use std::collections::{BTreeMap, HashMap};
use std::sync::Arc;

use http::StatusCode;
use shoal_api::member::{Member, MemberStatus};
use shoal_api::{AgentId, Amount, Attribute, AttributeValue, NodeId, Resources, TaskState, Value};
use shoal_auth::authorize::Sight;
use shoal_http::reply::{self, Reply};
use shoal_master::{Site, State};
use shoal_offers::{AgentRow, DrainState, Presence};
use shoal_serve_core::visibility::Seen;
use shoal_v1::agents::{
    AgentAttribute, AgentDetail, AgentDrain, AgentList, AgentMap, AgentSummary, GoneAgent,
    MapAgent, MapSite,
};
use shoal_v1::overview::Allocation;

use super::paging::Paging;
use super::{Call, Outcome, drains, names, volumes};
use shoal_consequences::placement::{Unavailable, unavailable};

/// The values of an agent's `status` and `state`.
const STATES: [&str; 9] = [
    "connected",
    "disconnected",
    "unreachable",
    "ready",
    "cordoned",
    "draining",
    "drained",
    "disk_full",
    "shutting_down",
];

pub(super) async fn agents(call: &Call<'_>) -> Outcome {
    let paging = Paging::of(call.query)?;
    let wanted = one_of("status", call.parameter("status"), &STATES)?;
    let sort = one_of("sort", call.parameter("sort"), &["id", "name"])?;
    let site = call.parameter("site");
    let wants = |name| call.parameter(name).is_some_and(|text| text != "false");
    let (with_gone, with_volumes) = (wants("gone"), wants("volumes"));
    let view = call.view().await?;
    let (sight, members) = (call.sight(), call.api.board.members());
    call.written(view, move |view| {
        let state = &*view.state;
        let matching = state.offers.agents().filter(|(id, row)| {
            let own = row.info.site();
            let has = |word| word == status(row) || word == readiness(state, *id, row);
            (site.is_none() || site.as_deref() == own.as_deref())
                && wanted.is_none_or(has)
                && paging.matches(&[row.info.name.as_str(), own.as_deref().unwrap_or("")])
        });
        let mut matching: Vec<_> = matching.collect();
        if sort == Some("name") {
            matching.sort_by_key(|(_, row)| row.info.name.as_str());
        }
        let (page, total) = paging.page(matching);
        let fleet = Fleet::new(state, &sight, &members);
        let agents = page.into_iter().map(|(id, row)| fleet.summary(id, row));
        AgentList {
            agents: agents.collect(),
            total,
            gone: with_gone.then(|| gone(state)),
            volumes: with_volumes.then(|| volumes::all(state, &sight)),
        }
    })
    .await
}

pub(super) async fn agent(call: &Call<'_>, name: &str) -> Outcome {
    let view = call.view().await?;
    let id = names::agent_named(&view.state, name)?;
    let board = &call.api.board;
    let (sight, members, masters) = (call.sight(), board.members(), board.masters());
    call.written(view, move |view| {
        let row = view.state.offers.agent(id).expect("it is in this view");
        let agent = Fleet::new(&view.state, &sight, &members).summary(id, row);
        let holder = row.presence.master();
        let master = masters.iter().find(|master| Some(master.node) == holder);
        let is_draining = agent.drain.is_some();
        AgentDetail {
            agent,
            registered: row.registered.as_seconds(),
            master_name: master.map(|master| master.name.to_string()),
            volumes: volumes::of_agent(&view.state, &sight, id, row),
            progress: is_draining.then(|| drains::status_of(view, &sight, id)),
        }
    })
    .await
}

pub(super) async fn agent_map(call: &Call<'_>) -> Outcome {
    let view = call.view().await?;
    let (sight, members) = (call.sight(), call.api.board.members());
    call.written(view, move |view| {
        Fleet::new(&view.state, &sight, &members).map()
    })
    .await
}

/// Checks that a parameter, if it is given, has one of these values.
fn one_of(
    name: &str,
    given: Option<String>,
    values: &[&'static str],
) -> Result<Option<&'static str>, Box<Reply>> {
    let find = |text: String| {
        let found = values.iter().copied().find(|value| *value == text);
        found.ok_or_else(|| {
            let error = format!("`{name}` cannot be '{text:.40}'");
            let hint = format!("use one of {}", values.join(", "));
            Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", hint))
        })
    };
    given.map(find).transpose()
}

/// The agents as one caller sees them.
struct Fleet<'a> {
    state: &'a State,
    sight: &'a Sight,
    gossip: HashMap<NodeId, MemberStatus>,
}

impl<'a> Fleet<'a> {
    fn new(state: &'a State, sight: &'a Sight, members: &[Member]) -> Fleet<'a> {
        let gossip = members.iter().map(|member| (member.id, member.status));
        Fleet {
            state,
            sight,
            gossip: gossip.collect(),
        }
    }

    fn summary(&self, id: AgentId, row: &AgentRow) -> AgentSummary {
        let (offers, info) = (&self.state.offers, &row.info);
        let [cpus, memory, disk] = self.allocations(id, row, ["cpus", "mem", "disk"]);
        AgentSummary {
            id: id.to_string(),
            name: info.name.to_string(),
            node: info.node.to_string(),
            http: info.http.to_string(),
            status: status(row).to_owned(),
            state: readiness(self.state, id, row).to_owned(),
            gossip: (self.gossip.get(&info.node)).map(|status| status.as_str().to_owned()),
            disk_full: matches!(row.presence, Presence::Full { .. }),
            disk_read_only: matches!(row.presence, Presence::ReadOnly { .. }),
            master: row.presence.master().map(|master| master.to_string()),
            epoch: row.epoch.0,
            version: info.version.to_string(),
            site: info.site().map(|site| site.to_string()),
            domain: info.domain().map(ToString::to_string),
            attributes: info.attributes.iter().filter_map(attribute).collect(),
            resources: self.sight.resources(&info.resources).to_string(),
            free: self.sight.resources(&row.free).to_string(),
            lends: offers.oversubscribed(id).map(ToString::to_string),
            cpus,
            memory,
            disk,
            tasks: offers.tasks_of_agent(id).count(),
            deactivated: offers.orders(id).is_some(),
            drain: drain(self.state, id),
        }
    }

    /// What is neither free nor offered is allocated, so this visits no task.
    fn allocations<const N: usize>(
        &self,
        id: AgentId,
        row: &AgentRow,
        names: [&str; N],
    ) -> [Allocation; N] {
        let total = self.sight.resources(&row.info.resources);
        let offered = self.state.offers.offers_on(id);
        let unused = offered.map(|row| &row.offer.resources).chain([&row.free]);
        let unused: Vec<_> = unused.map(|part| self.sight.resources(part)).collect();
        names.map(|name| allocation(name, &total, unused.iter().map(|part| &**part)))
    }

    fn map(&self) -> AgentMap {
        let mut groups = BTreeMap::<Option<Arc<str>>, Vec<_>>::new();
        let mut names = HashMap::<&str, usize>::new();
        for (id, row) in self.state.offers.agents() {
            groups.entry(row.info.site()).or_default().push((id, row));
            *names.entry(row.info.name.as_str()).or_default() += 1;
        }
        let sites = self.state.sites();
        let standbys = self.standbys(sites.values());
        let groups = groups.into_iter().map(|(name, mut agents)| {
            agents.sort_by_key(|(_, row)| row.info.name.as_str());
            let agents = agents.into_iter().map(|(id, row)| {
                let (idle, serving) = standbys.get(&id).copied().unwrap_or_default();
                MapAgent {
                    id: (names[row.info.name.as_str()] > 1).then(|| id.to_string()),
                    idle,
                    serving,
                    ..self.cell(id, row)
                }
            });
            let site = name.as_ref().and_then(|name| sites.get(name));
            MapSite {
                dark: site.is_some_and(Site::is_dark),
                name: name.map(|name| name.to_string()),
                agents: agents.collect(),
            }
        });
        AgentMap {
            sites: groups.collect(),
        }
    }

    fn cell(&self, id: AgentId, row: &AgentRow) -> MapAgent {
        let [cpus, memory] = self.allocations(id, row, ["cpus", "mem"]).map(percent);
        let state = readiness(self.state, id, row);
        let gossip = match self.gossip.get(&row.info.node) {
            Some(status) => status.as_str(),
            None if row.info.is_confined() => "remote",
            None => "unknown",
        };
        MapAgent {
            name: row.info.name.to_string(),
            state: (state != "ready").then(|| state.to_owned()),
            gossip: (gossip != "alive").then(|| gossip.to_owned()),
            cpus,
            memory,
            ..MapAgent::default()
        }
    }

    /// The numbers of idle and of serving standbys on each agent, by their last reports.
    fn standbys<'s>(
        &self,
        sites: impl Iterator<Item = &'s Site<'s>>,
    ) -> BTreeMap<AgentId, (u32, u32)> {
        let seen = Seen::new(self.state, self.sight);
        let mut counts = BTreeMap::<AgentId, (u32, u32)>::new();
        for task in sites.flat_map(|site| &site.standbys) {
            let row = task.row;
            if row.kill.is_none() && seen.assigned(&row.assignment) {
                let (idle, serving) = counts.entry(row.assignment.agent).or_default();
                *idle += u32::from(row.reported == TaskState::Starting);
                *serving += u32::from(row.reported == TaskState::Running);
            }
        }
        counts
    }
}

/// Whether an agent has a session.
pub(super) fn status(row: &AgentRow) -> &'static str {
    match row.presence {
        Presence::Connected { .. }
        | Presence::Full { .. }
        | Presence::ReadOnly { .. }
        | Presence::ShuttingDown { .. } => "connected",
        Presence::Disconnected { .. } => "disconnected",
        Presence::Unreachable { .. } => "unreachable",
    }
}

/// `ready`, or why an agent accepts no new task.
fn readiness(state: &State, id: AgentId, row: &AgentRow) -> &'static str {
    match unavailable(state, id) {
        None => "ready",
        Some(Unavailable::Disconnected) => status(row),
        Some(Unavailable::DiskFull) => "disk_full",
        Some(Unavailable::ShuttingDown) => "shutting_down",
        Some(Unavailable::Draining) => "draining",
        Some(Unavailable::Drained) => "drained",
        Some(Unavailable::Cordoned) => "cordoned",
    }
}

/// The share of a scalar that is not `unused`. Revocable resources are left out, because they are allocated already.
fn allocation<'a>(
    name: &str,
    total: &Resources,
    unused: impl Iterator<Item = &'a Resources>,
) -> Allocation {
    let amount = |resources: &Resources| {
        let named = resources.iter().filter(|one| &*one.name == name);
        let firm = named.filter(|one| one.terms.as_ref().is_none_or(|terms| !terms.revocable));
        let amounts = firm.map(|one| match one.value {
            Value::Scalar(amount) => amount.0,
            Value::Ranges(_) | Value::Set(_) => 0,
        });
        amounts.fold(0, i64::saturating_add)
    };
    let (total, unused) = (
        amount(total),
        unused.map(amount).fold(0, i64::saturating_add),
    );
    Allocation {
        allocated: Amount((total - unused).max(0)).as_f64(),
        total: Amount(total).as_f64(),
    }
}

/// Rounded up, so that only an idle agent has 0.
fn percent(Allocation { allocated, total }: Allocation) -> u8 {
    let thousandths = |value: f64| (value * 1000.0).round() as u128;
    (100 * thousandths(allocated)).div_ceil(thousandths(total).max(1)) as u8
}

fn attribute(attribute: &Attribute) -> Option<AgentAttribute> {
    let value = match &attribute.value {
        AttributeValue::Scalar(amount) => amount.to_string(),
        AttributeValue::Ranges(ranges) => Value::Ranges(ranges.clone()).to_string(),
        AttributeValue::Text(text) => text.to_string(),
        AttributeValue::Domain(_) => return None,
    };
    let name = attribute.name.to_string();
    Some(AgentAttribute { name, value })
}

fn drain(state: &State, agent: AgentId) -> Option<AgentDrain> {
    let Some(drain) = state.offers.orders(agent).and_then(|orders| orders.drain) else {
        return state.migrating_drain(agent).map(|row| AgentDrain {
            state: "draining".to_owned(),
            phase: Some(drains::phase(state, agent)),
            grace: None,
            mark_gone: row.mark_gone,
            since: row.since().as_seconds(),
        });
    };
    let word = match state.offers.drain_state(agent) {
        Some(DrainState::Drained) => "drained",
        Some(DrainState::Draining) | None => "draining",
    };
    Some(AgentDrain {
        state: word.to_owned(),
        phase: Some(drains::phase(state, agent)),
        grace: drain.grace.map(|grace| grace.as_secs_f64()),
        mark_gone: drain.mark_gone,
        since: drain.since.as_seconds(),
    })
}

fn gone(state: &State) -> Vec<GoneAgent> {
    let rows = state.offers.gone_agents().map(|(id, row)| GoneAgent {
        id: id.to_string(),
        name: row.name.to_string(),
        node: row.node.to_string(),
        http: row.http.to_string(),
        since: row.since.as_seconds(),
    });
    rows.collect()
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn resources_that_are_free_or_offered_are_not_allocated() {
        let parse = |text| Resources::parse(text).unwrap();
        let total = parse("cpus:3;cpus(db):1;mem:1000");
        let unused = [parse("cpus:2.7;mem:999"), parse("cpus(db):1")];
        let of = |name| allocation(name, &total, unused.iter());
        assert_eq!((of("cpus").allocated, of("cpus").total), (0.3, 4.0));
        assert_eq!(["cpus", "mem", "disk"].map(of).map(percent), [8, 1, 0]);
    }

    #[test]
    fn an_unknown_filter_value_is_refused() {
        let check = |text: Option<&str>| {
            one_of("status", text.map(str::to_owned), &STATES).map_err(|reply| reply.status())
        };
        assert_eq!(check(None), Ok(None));
        assert_eq!(check(Some("drained")), Ok(Some("drained")));
        assert_eq!(check(Some("asleep")), Err(StatusCode::BAD_REQUEST));
    }
}
