//! The smallest agent, framework and task, and the commands of their road: what measurements are made
//! with, here, in `shoal-master`'s example and in `shoal bench`.
//!
//! What deliberately does not live here: ids of requests, and any way into a ledger.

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
use crate::command::OffersCommand;

/// What one task uses: a kind of resource of which the allocator offers nothing by itself, so that all
/// offers are the measurement's own.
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

/// The session of an agent that has what an ordinary machine has; its node and its name are made of the number.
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

/// The subscription of a framework without capabilities, in the role of everybody.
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

/// So many equal offers, spread over the agents in turn. On a fresh ledger their numbers ascend.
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
