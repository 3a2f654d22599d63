//! A snapshot of the nodes and services that faults can hit.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::member::{Member, MemberStatus};
use shoal_api::{AgentId, AttributeValue, HostPort, ServiceId};
use shoal_chaos::TaskName;
use shoal_master::{MasterInfo, State, View, services_framework};

/// The key of a node: its id as text.
pub(crate) type NodeKey = String;

#[derive(Clone, Debug, Default)]
pub(crate) struct Fleet {
    pub nodes: BTreeMap<NodeKey, Node>,
    pub services: Vec<Service>,
    /// The gossip and peer ports in use.
    pub ports: BTreeSet<u16>,
}

#[derive(Clone, Debug, Default)]
pub(crate) struct Node {
    pub name: String,
    /// The hosts that it advertises.
    pub hosts: BTreeSet<String>,
    pub agent: Option<Agent>,
    pub master: Option<Master>,
}

#[derive(Clone, Debug)]
pub(crate) struct Agent {
    pub id: AgentId,
    pub site: Option<String>,
    pub attributes: Vec<(String, String)>,
    /// Whether it gossips only within its site, which may be behind NAT.
    pub is_remote: bool,
    pub is_connected: bool,
    pub is_draining: bool,
    /// Its running tasks.
    pub tasks: Vec<TaskName>,
}

#[derive(Clone, Debug)]
pub(crate) struct Master {
    pub http: HostPort,
    pub is_voter: bool,
    pub is_leader: bool,
    pub is_alive: bool,
}

#[derive(Clone, Debug)]
pub(crate) struct Service {
    pub id: String,
    pub wanted: u32,
    pub is_in_site: bool,
    /// Those that are placed.
    pub instances: Vec<Instance>,
}

#[derive(Clone, Debug)]
pub(crate) struct Instance {
    pub node: NodeKey,
    pub tasks: Vec<TaskName>,
    pub is_healthy: bool,
}

impl Node {
    pub fn is_up(&self) -> bool {
        self.agent.as_ref().is_none_or(|it| it.is_connected)
            && self.master.as_ref().is_none_or(|it| it.is_alive)
    }

    pub fn site(&self) -> Option<&str> {
        self.agent.as_ref()?.site.as_deref()
    }

    pub fn is_voter(&self) -> bool {
        self.master.as_ref().is_some_and(|it| it.is_voter)
    }
}

impl Fleet {
    /// Visits every task, so it may block.
    pub fn of(view: &View, masters: &[MasterInfo], members: &[Member]) -> Fleet {
        let state = &*view.state;
        let mut fleet = Fleet::of_nodes(view, masters, members);
        for agent in fleet
            .nodes
            .values_mut()
            .filter_map(|node| node.agent.as_mut())
        {
            let running = state.offers.tasks_of_agent(agent.id);
            let running = running.filter(|task| {
                task.is_task() && task.row.reported == shoal_api::TaskState::Running
            });
            let names = running.map(|task| TaskName {
                framework: task.key.framework.as_str().to_owned(),
                task: task.key.task.as_str().to_owned(),
            });
            agent.tasks = names.collect();
        }
        let ids = state.services.services().map(|(id, _)| id);
        fleet.services = ids.filter_map(|id| Service::of(state, id)).collect();
        fleet
    }

    /// Without tasks and services.
    pub fn of_nodes(view: &View, masters: &[MasterInfo], members: &[Member]) -> Fleet {
        let (state, mut fleet) = (&*view.state, Fleet::default());
        let gossip: BTreeMap<_, _> = members.iter().map(|member| (member.id, member)).collect();
        let is_suspect = |node| {
            gossip
                .get(&node)
                .is_some_and(|it| it.status != MemberStatus::Alive)
        };
        for (id, row) in state.offers.agents() {
            let attributes = row.info.attributes.iter().filter_map(|it| match &it.value {
                AttributeValue::Text(text) => Some((it.name.to_string(), text.to_string())),
                AttributeValue::Scalar(amount) => Some((it.name.to_string(), amount.to_string())),
                AttributeValue::Ranges(_) | AttributeValue::Domain(_) => None,
            });
            let node = fleet.nodes.entry(row.info.node.to_string()).or_default();
            node.name = row.info.name.to_string();
            node.hosts.insert(row.info.http.host.to_string());
            node.agent = Some(Agent {
                id,
                site: row.info.site().map(|site| site.to_string()),
                attributes: attributes.collect(),
                is_remote: row.info.is_confined(),
                is_connected: row.is_connected() && !is_suspect(row.info.node),
                is_draining: state.offers.drain_state(id).is_some()
                    || state.migrating_drain(id).is_some(),
                tasks: Vec::new(),
            });
        }
        let quorum = &view.membership;
        for info in masters
            .iter()
            .filter(|it| quorum.votes(it.raft) || quorum.learners.contains(&it.raft))
        {
            let node = fleet.nodes.entry(info.node.to_string()).or_default();
            node.name = info.name.to_string();
            node.hosts
                .extend([&info.http, &info.peer].map(|it| it.host.to_string()));
            node.master = Some(Master {
                http: info.http.clone(),
                is_voter: quorum.votes(info.raft),
                is_leader: view.leader == Some(info.raft),
                is_alive: gossip
                    .get(&info.node)
                    .is_some_and(|it| is_serving(info, it)),
            });
            fleet.ports.insert(info.peer.port);
        }
        fleet.add_unregistered_voters(view, masters);
        for member in members {
            if let Some(node) = fleet.nodes.get_mut(&member.id.to_string()) {
                node.hosts.insert(member.gossip.ip().to_string());
                fleet.ports.insert(member.gossip.port());
            }
        }
        fleet
    }

    /// A voter that has never registered still counts for the majority.
    fn add_unregistered_voters(&mut self, view: &View, masters: &[MasterInfo]) {
        for raft in view
            .membership
            .voters
            .iter()
            .filter(|raft| masters.iter().all(|it| it.raft != **raft))
        {
            let master = Master {
                http: HostPort::new("unknown.invalid", 1),
                is_voter: true,
                is_leader: false,
                is_alive: false,
            };
            let node = Node {
                name: raft.to_string(),
                master: Some(master),
                ..Node::default()
            };
            self.nodes.insert(raft.to_string(), node);
        }
    }
}

impl Service {
    pub fn of(state: &State, id: &ServiceId) -> Option<Service> {
        let (row, framework) = (state.services.service(id)?, services_framework());
        let instances = state
            .services
            .instances_of(row.number)
            .filter_map(|(instance, one)| {
                let placed = one.placed()?;
                let tasks = placed.tasks(instance, id).into_iter().map(|task| TaskName {
                    framework: framework.as_str().to_owned(),
                    task: task.to_string(),
                });
                Some(Instance {
                    node: state.offers.agent(placed.agent)?.info.node.to_string(),
                    tasks: tasks.collect(),
                    is_healthy: placed.serves() && placed.lost.is_none(),
                })
            });
        Some(Service {
            id: id.to_string(),
            wanted: row.goal.instances,
            is_in_site: row.goal.spec.site().is_some(),
            instances: instances.collect(),
        })
    }
}

/// Whether a master takes part in the quorum. After a restart it gossips while it replays its log, and only then
/// registers its new generation.
pub(crate) fn is_serving(master: &MasterInfo, member: &Member) -> bool {
    member.status == MemberStatus::Alive && member.generation <= master.generation
}

/// The id of the service with this name.
pub(crate) fn service_id(name: &str) -> String {
    format!("/{}", name.trim_matches('/'))
}
