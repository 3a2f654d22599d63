//! Minimal agents, frameworks, tasks and commands for benchmarks, here, in `shoal-master` and in `shoal bench`.
//!
//! The caller assigns request ids and submits the commands.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::{AgentName, Filters, Launch, Subscribe};
use shoal_api::session::Hello;
use shoal_api::{
    AgentId, AgentInfo, Command, Fence, FrameworkId, FrameworkInfo, Generation, HostPort, Name,
    NodeId, OfferId, Resources, Role, StreamId, TaskId, TaskSpec,
};

use crate::allocator::NewOffer;
use crate::model::OffersCommand;

/// The resources of one task. The allocator never offers this kind alone, so a benchmark controls all offers.
pub fn share() -> Resources {
    Resources::parse("slots:1").expect("the text is well formed")
}

/// The first hello of an agent without tasks; it has room for a million [`share`]s.
pub fn hello(node: NodeId, name: &Name) -> Hello {
    Hello {
        info: AgentInfo {
            node,
            name: name.clone(),
            http: HostPort::new("127.0.0.1", 1),
            resources: Resources::parse("slots:1000000").expect("the text is well formed"),
            attributes: Vec::new(),
            version: Arc::from(env!("CARGO_PKG_VERSION")),
        },
        generation: Generation(1),
        number: 1,
        cluster: None,
        agent: None,
        fence: Fence::default(),
        tasks: Vec::new(),
    }
}

/// Registers an agent with typical resources. Its node id and name derive from `number`.
pub fn agent(number: u32) -> OffersCommand {
    let name = Name::new(&format!("node-{number}")).expect("the name is well formed");
    let mut hello = hello(NodeId(u128::from(number) + 1), &name);
    let resources = "cpus:16;mem:65536;disk:500000;ports:[31000-32000]";
    hello.info.resources = Resources::parse(resources).expect("the text is well formed");
    OffersCommand::SessionOpened {
        hello: Box::new(hello),
        master: NodeId(1),
    }
}

/// Subscribes a framework without capabilities in the default role.
pub fn subscribe(holder: NodeId, stream: StreamId) -> OffersCommand {
    let info = FrameworkInfo {
        id: None,
        name: Arc::from("bench"),
        user: Arc::from("nobody"),
        principal: None,
        roles: BTreeSet::from([Role::any()]),
        suppressed: BTreeSet::new(),
        capabilities: BTreeSet::new(),
        failover_timeout: Duration::from_secs(3_600),
        raw: Bytes::new(),
    };
    OffersCommand::Subscribed {
        subscribe: Box::new(Subscribe { info, stream }),
        holder,
    }
}

/// Makes `count` equal offers, round-robin over the agents. On a fresh ledger their numbers ascend.
pub fn offers(
    framework: &FrameworkId,
    agents: &[AgentId],
    count: usize,
    each: &Resources,
) -> OffersCommand {
    let offer = |at: usize| NewOffer {
        framework: framework.clone(),
        role: Role::any(),
        agent: agents[at % agents.len()],
        resources: each.clone(),
    };
    OffersCommand::OffersMade {
        offers: (0..count).map(offer).collect(),
    }
}

/// A task that does nothing.
pub fn task(id: &str, resources: Resources) -> TaskSpec {
    TaskSpec {
        id: TaskId::new(id).expect("the id is well formed"),
        name: Arc::from(id),
        resources,
        command: Some(Command::Shell(Arc::from("true"))),
        environment: shoal_api::Environment::default(),
        user: None,
        kill_grace: None,
        unsupported: None,
        raw: Bytes::new(),
        demands: shoal_api::Demands::default(),
    }
}

/// An accept of one offer with one task.
pub fn accept(
    framework: &FrameworkId,
    stream: StreamId,
    offer: OfferId,
    agent: AgentId,
    task: TaskSpec,
) -> OffersCommand {
    OffersCommand::Accepted {
        framework: framework.clone(),
        stream,
        offers: vec![Ok(offer)],
        launches: vec![Launch::Task {
            agent: AgentName::Id(agent),
            spec: Arc::new(task),
        }],
        filters: Filters::default(),
        claim: None,
    }
}
