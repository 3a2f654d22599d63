//! Selects the targets of a fault, and the other side of a network fault. The same seed gives the same result.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::Prng;
use shoal_chaos::TaskName;
use shoal_v1::chaos::{FaultAction, FaultSpec, FaultTarget};

use crate::fleet::{Fleet, Instance, Node, NodeKey, Service, service_id};
use crate::limits;

/// Why a fault is not injected. Nothing has changed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    /// It names something that does not exist.
    Unknown(String),
    /// Too few targets match.
    NoTarget(String),
    /// It exceeds the blast-radius limit.
    BlastRadius(String),
    /// Too few targets are up and free of other faults.
    TooFew(String),
}

/// What faults hit.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub(crate) struct Hits {
    /// Whole nodes.
    pub nodes: BTreeSet<NodeKey>,
    /// Tasks, with their nodes.
    pub tasks: BTreeMap<TaskName, NodeKey>,
}

impl Hits {
    pub fn has(&self, instance: &Instance) -> bool {
        self.nodes.contains(&instance.node)
            || instance
                .tasks
                .iter()
                .any(|task| self.tasks.contains_key(task))
    }

    pub fn extend(&mut self, other: Hits) {
        self.nodes.extend(other.nodes);
        self.tasks.extend(other.tasks);
    }
}

/// Selects among the matching targets that are up and under no other fault. If `admit` refuses a selection, the next
/// ones in the seeded order are tried, so that a fault does not fail by chance.
pub(crate) fn targets(
    fleet: &Fleet,
    spec: &FaultSpec,
    active: &Hits,
    admit: impl Fn(&Hits) -> Result<(), Refusal>,
) -> Result<Hits, Refusal> {
    let (candidates, wanted) = candidates(fleet, spec, active)?;
    let attempt = |first: usize| {
        let hits = merged(
            fleet,
            spec,
            candidates.iter().cycle().skip(first).take(wanted),
        );
        admit(&hits).map(|()| hits)
    };
    let attempts = if wanted < candidates.len() {
        candidates.len().min(limits::SELECTIONS)
    } else {
        1
    };
    attempt(0).or_else(|refusal| {
        (1..attempts)
            .find_map(|first| attempt(first).ok())
            .ok_or(refusal)
    })
}

/// The candidates in the seeded order, and how many of them the fault hits.
fn candidates(
    fleet: &Fleet,
    spec: &FaultSpec,
    active: &Hits,
) -> Result<(Vec<Hits>, usize), Refusal> {
    let services = named(fleet, spec)?;
    let mut candidates = match spec.target {
        FaultTarget::Tasks => instances(fleet, spec, &services, active),
        FaultTarget::Agents
        | FaultTarget::Sites
        | FaultTarget::Masters
        | FaultTarget::Leader
        | FaultTarget::Followers => groups(fleet, spec, &services, active),
    };
    let available = candidates.len();
    let wanted = match (spec.count, spec.percent) {
        (Some(count), _) => count as usize,
        (None, Some(percent)) => (available * percent as usize).div_ceil(100),
        (None, None) if spec.nodes.is_empty() => 1,
        (None, None)
            if spec.target == FaultTarget::Tasks
                || spec.target == FaultTarget::Sites
                || spec.group_by.is_some() =>
        {
            available
        }
        (None, None) => BTreeSet::from_iter(&spec.nodes).len(),
    };
    if available < wanted.max(1) {
        // Experiments before release 0.5 match the end of this sentence.
        return Err(Refusal::TooFew(format!(
            "the fault needs {} of the matching {}, and {available} are up and under no other fault",
            wanted.max(1),
            spec.target,
        )));
    }
    Prng::new(spec.seed.unwrap_or_default().into()).shuffle(&mut candidates);
    Ok((candidates, wanted))
}

fn merged<'a>(fleet: &Fleet, spec: &FaultSpec, selected: impl Iterator<Item = &'a Hits>) -> Hits {
    let mut hits = Hits::default();
    selected.for_each(|one| hits.extend(one.clone()));
    if spec.action == FaultAction::Outage {
        for (key, agent) in hits
            .nodes
            .iter()
            .filter_map(|key| Some((key, fleet.nodes[key].agent.as_ref()?)))
        {
            hits.tasks
                .extend(agent.tasks.iter().map(|task| (task.clone(), key.clone())));
        }
    }
    hits
}

/// Checks the names in a definition, and returns the services that it may hit.
fn named<'a>(fleet: &'a Fleet, spec: &FaultSpec) -> Result<Vec<&'a Service>, Refusal> {
    let unknown = |kind: &str, name: &str| {
        Err(Refusal::Unknown(format!(
            "no {kind} is named '{name:.200}'"
        )))
    };
    let nodes = || fleet.nodes.values();
    if let Some(name) = spec
        .nodes
        .iter()
        .find(|name| nodes().all(|node| node.name != **name))
    {
        return unknown("master or agent", name);
    }
    if let Some(site) = spec
        .site
        .as_deref()
        .filter(|site| nodes().all(|node| node.site() != Some(site)))
    {
        return unknown("site", site);
    }
    let attribute = spec
        .attribute
        .as_deref()
        .and_then(|it| Some(it.split_once(':')?.0));
    let mut names = attribute.into_iter().chain(spec.group_by.as_deref());
    if let Some(name) = names.find(|name| nodes().all(|node| values(node, name).next().is_none())) {
        return Err(Refusal::Unknown(format!(
            "no agent has the attribute '{name:.200}'"
        )));
    }
    let Some(name) = &spec.service else {
        return Ok(fleet.services.iter().collect());
    };
    let id = service_id(name);
    match fleet.services.iter().find(|service| service.id == id) {
        Some(service) => Ok(vec![service]),
        None => unknown("service", name),
    }
}

fn matches(spec: &FaultSpec, node: &Node) -> bool {
    let attribute = spec.attribute.as_deref().and_then(|it| it.split_once(':'));
    (spec.nodes.is_empty() || spec.nodes.contains(&node.name))
        && spec
            .site
            .as_deref()
            .is_none_or(|site| node.site() == Some(site))
        && attribute.is_none_or(|(name, value)| values(node, name).any(|own| own == value))
}

fn values<'a>(node: &'a Node, name: &'a str) -> impl Iterator<Item = &'a str> {
    let attributes = node.agent.iter().flat_map(|agent| &agent.attributes);
    attributes
        .filter(move |(own, _)| own == name)
        .map(|(_, value)| value.as_str())
}

fn instances(fleet: &Fleet, spec: &FaultSpec, services: &[&Service], active: &Hits) -> Vec<Hits> {
    let all = services.iter().flat_map(|service| &service.instances);
    let usable = all.filter(|instance| {
        let node = &fleet.nodes[&instance.node];
        instance.is_healthy && node.is_up() && matches(spec, node) && !active.has(instance)
    });
    let hits = usable.map(|instance| Hits {
        nodes: BTreeSet::new(),
        tasks: instance
            .tasks
            .iter()
            .map(|task| (task.clone(), instance.node.clone()))
            .collect(),
    });
    hits.collect()
}

/// Nodes, each alone or with its site or group. One member that runs the service makes its whole group a candidate.
fn groups(fleet: &Fleet, spec: &FaultSpec, services: &[&Service], active: &Hits) -> Vec<Hits> {
    let instances = services.iter().flat_map(|service| &service.instances);
    let hosts: BTreeSet<&NodeKey> = instances
        .filter(|it| it.is_healthy)
        .map(|it| &it.node)
        .collect();
    let mut groups = BTreeMap::<(&str, &str), Hits>::new();
    for (key, node) in &fleet.nodes {
        let leads = node.master.as_ref().is_some_and(|it| it.is_leader);
        let alone = Some((node.name.as_str(), key.as_str()));
        let group = match (spec.target, &spec.group_by) {
            (FaultTarget::Sites, _) => node.site().map(|site| (site, "")),
            (FaultTarget::Agents | FaultTarget::Tasks, Some(name)) => {
                values(node, name).next().map(|it| (it, ""))
            }
            (FaultTarget::Agents | FaultTarget::Tasks, None) => {
                alone.filter(|_| node.agent.is_some())
            }
            (FaultTarget::Masters, _) => alone.filter(|_| node.is_voter()),
            (FaultTarget::Leader, _) => alone.filter(|_| leads),
            (FaultTarget::Followers, _) => alone.filter(|_| node.is_voter() && !leads),
        };
        if let Some(group) =
            group.filter(|_| node.is_up() && matches(spec, node) && !active.nodes.contains(key))
        {
            groups.entry(group).or_default().nodes.insert(key.clone());
        }
    }
    let runs_service =
        |group: &Hits| spec.service.is_none() || group.nodes.iter().any(|key| hosts.contains(key));
    groups.into_values().filter(runs_service).collect()
}

/// The other side of a network fault on these nodes.
pub(crate) fn peers<'a>(
    fleet: &'a Fleet,
    spec: &FaultSpec,
    hits: &Hits,
) -> Result<Vec<&'a Node>, Refusal> {
    let is_meant = |word: &str, node: &Node| match word {
        "masters" => node.master.is_some(),
        "agents" => node.agent.is_some(),
        _ => word
            .strip_prefix("site:")
            .map_or(word == node.name, |site| node.site() == Some(site)),
    };
    if let Some(word) = spec
        .peers
        .iter()
        .find(|word| !fleet.nodes.values().any(|node| is_meant(word, node)))
    {
        return Err(Refusal::Unknown(format!(
            "no node matches the peer '{word:.200}'"
        )));
    }
    let others = fleet
        .nodes
        .iter()
        .filter(|(key, _)| !hits.nodes.contains(*key));
    let is_peer =
        |node: &&Node| spec.peers.is_empty() || spec.peers.iter().any(|word| is_meant(word, node));
    let peers: Vec<&Node> = others.map(|(_, node)| node).filter(is_peer).collect();
    match peers.is_empty() {
        true => Err(Refusal::NoTarget(
            "the fault has no node on its other side".to_owned(),
        )),
        false => Ok(peers),
    }
}
