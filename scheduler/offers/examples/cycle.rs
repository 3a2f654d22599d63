//! Measures the allocator: a full pass, a pass after one event, and memory per agent and task.
//!
//! Run `cargo run --release -p shoal-offers --example cycle`. It uses 1,000, 10,000 and 50,000 agents, and 1,000
//! frameworks in 200 weighted, partly nested roles. A second run gives every fifth top-level role a quota. Times are
//! thread CPU time. Memory is the growth in RSS, for the ledger and the allocator together.

#![expect(clippy::print_stdout, reason = "a measurement prints")]

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use shoal_api::call::{AgentName, Filters, Launch, Subscribe};
use shoal_api::task::Command as Program;
use shoal_api::{
    Amount, Bugs, Capability, FrameworkInfo, Incarnation, Index, Instant, NodeId, Origin, Prng,
    Quota, RequestId, Resources, Role, StreamId, TaskId, TaskSpec, Timestamp, Weight,
};
use shoal_ledger::Header;
use shoal_offers::allocator::Allocator;
use shoal_offers::{Context, Effect, Offers, OffersCommand, QuotaChange, sample};

const FRAMEWORKS: u64 = 1_000;
const ROLES: u64 = 200;
const ROUNDS: u32 = 9;
/// Tasks per agent in the memory measurement.
const TASKS: usize = 10;

/// This thread's CPU time, which other load on the machine does not affect.
fn cpu_time() -> Duration {
    let text = std::fs::read_to_string("/proc/thread-self/schedstat").expect("Linux");
    let nanos = text.split_whitespace().next().expect("a first field");
    Duration::from_nanos(nanos.parse().expect("nanoseconds"))
}

/// The process's RSS in bytes.
fn memory() -> u64 {
    let text = std::fs::read_to_string("/proc/self/status").expect("Linux");
    let line = text.lines().find(|line| line.starts_with("VmRSS:"));
    let kilobytes = line.and_then(|line| line.split_whitespace().nth(1)?.parse::<u64>().ok());
    kilobytes.expect("a number of kB") * 1024
}

struct World {
    offers: Offers,
    position: u32,
}

impl World {
    fn apply(&mut self, command: OffersCommand) -> Vec<Effect> {
        let header = Header {
            version: shoal_ledger::entry::HEADER_VERSION,
            time: Instant::from_nanos(1),
            wall: Timestamp::from_nanos(1),
            principal: None,
            request: RequestId::default(),
            lowest: 0,
        };
        self.position += 1;
        let context = Context {
            index: Index(1),
            position: self.position,
            header: &header,
            incarnation: Incarnation(1),
            origin: Origin(7),
            bugs: Bugs::NONE,
        };
        let mut effects = Vec::new();
        let applied = self.offers.apply(&context, command, &mut effects);
        applied.expect("the command is valid");
        effects
    }

    fn new(agents: u64) -> World {
        let mut world = World {
            offers: Offers::new(),
            position: 0,
        };
        for number in 0..agents {
            world.apply(sample::agent(number as u32));
        }
        world
    }

    fn subscribe(&mut self) {
        for number in 0..FRAMEWORKS {
            self.apply(framework(number));
        }
        let weights = (0..ROLES).step_by(7).map(|number| {
            let weight = Weight::from_f64(1.0 + (number % 3) as f64);
            (role(number), weight.expect("a weight"))
        });
        let weights = weights.collect();
        self.apply(OffersCommand::WeightsUpdated { weights });
    }

    /// Gives every fifth top-level role a quota.
    fn limit(&mut self, agents: u64) {
        let cpus: Arc<str> = Arc::from("cpus");
        let quotas = (0..ROLES).step_by(10).map(|number| {
            let mut quota = Quota::default();
            let fair = agents as i64 * 16_000 / ROLES as i64;
            quota.guarantees.set(&cpus, Amount(fair / 2));
            quota.limits.set(&cpus, Amount(fair * 2));
            (role(number).top(), quota)
        });
        let command = OffersCommand::QuotasChanged(QuotaChange::Update {
            quotas: quotas.collect(),
            force: false,
        });
        self.apply(command);
    }
}

/// Every second role is a child of the previous one.
fn role(number: u64) -> Role {
    let name = match number % 2 {
        0 => format!("role-{number:03}"),
        _ => format!("role-{:03}/below", number - 1),
    };
    Role::new(&name).expect("a role")
}

fn framework(number: u64) -> OffersCommand {
    let info = FrameworkInfo {
        id: None,
        name: Arc::from("bench"),
        user: Arc::from("nobody"),
        principal: None,
        roles: BTreeSet::from([role(number % ROLES)]),
        suppressed: BTreeSet::new(),
        capabilities: BTreeSet::from([Capability::MultiRole]),
        failover_timeout: Duration::from_secs(60),
        raw: Bytes::new(),
    };
    OffersCommand::Subscribed {
        subscribe: Box::new(Subscribe {
            info,
            stream: StreamId(u128::from(number) + 1),
        }),
        holder: NodeId(1),
    }
}

/// The median times of a full pass and of a pass after one agent becomes free, and the number of offers.
fn passes(world: &World) -> (Duration, Duration, usize) {
    let fresh = Allocator::new(Prng::new(1), &world.offers);
    let (mut cycles, mut events) = (Vec::new(), Vec::new());
    let mut made = 0;
    for _ in 0..ROUNDS {
        let mut allocator = fresh.clone();
        let started = cpu_time();
        let plan = allocator.allocate(Instant::ZERO, &world.offers);
        cycles.push(cpu_time() - started);
        made = plan.offers.len();
        let one = plan.offers[made / 2].agent;
        let started = cpu_time();
        for _ in 0..100 {
            allocator.settled([one]);
            let again = allocator.allocate(Instant::ZERO, &world.offers);
            assert_eq!(again.offers.len(), 1, "what is free again is offered again");
        }
        events.push((cpu_time() - started) / 100);
    }
    cycles.sort_unstable();
    events.sort_unstable();
    let middle = ROUNDS as usize / 2;
    (cycles[middle], events[middle], made)
}

/// The ledger's memory per task.
fn task_bytes(world: &mut World, agents: u64) -> u64 {
    let mut allocator = Allocator::new(Prng::new(1), &world.offers);
    let offers = allocator.allocate(Instant::ZERO, &world.offers).offers;
    world.apply(OffersCommand::OffersMade { offers });
    let offers: Vec<_> = world.offers.offers().map(|row| row.offer.clone()).collect();
    let before = memory();
    for offer in &offers {
        let launches = (0..TASKS).map(|number| Launch::Task {
            agent: AgentName::Id(offer.agent),
            spec: Arc::new(spec(&format!("{}-{number}", offer.id.number))),
        });
        let launches = launches.collect();
        let row = world
            .offers
            .framework(&offer.framework)
            .expect("it is known");
        let (stream, _) = row.stream().expect("it has a stream");
        world.apply(OffersCommand::Accepted {
            framework: offer.framework.clone(),
            stream,
            offers: vec![Ok(offer.id)],
            launches,
            filters: Filters::default(),
            claim: None,
        });
    }
    let tasks = world.offers.tasks().count() as u64;
    assert!(tasks > agents, "tasks are launched");
    memory().saturating_sub(before) / tasks
}

fn spec(id: &str) -> TaskSpec {
    TaskSpec {
        id: TaskId::new(id).expect("an id"),
        name: Arc::from("task"),
        resources: Resources::parse("cpus:1;mem:512").expect("the text is well formed"),
        command: Some(Program::Shell(Arc::from("./serve --port 8080"))),
        environment: shoal_api::Environment::default(),
        user: None,
        kill_grace: None,
        demands: shoal_api::Demands::default(),
        raw: Bytes::new(),
        unsupported: None,
    }
}

fn main() {
    println!("{FRAMEWORKS} frameworks in {ROLES} roles; ms for a cycle, µs after one event");
    println!(
        "agents   cycle  event  | with quotas: cycle  event  offers | bytes per agent, per task"
    );
    for agents in [1_000, 10_000, 50_000] {
        let before = memory();
        let mut world = World::new(agents);
        let idle = Allocator::new(Prng::new(1), &world.offers);
        let bytes = memory().saturating_sub(before) / agents;
        drop(idle);
        world.subscribe();
        let (cycle, event, made) = passes(&world);
        assert!(
            made as u64 == agents.min(16_384),
            "{made} offers of {agents} agents"
        );
        let mut limited = World {
            offers: world.offers.clone(),
            position: 0,
        };
        limited.limit(agents);
        let (limited_cycle, limited_event, limited_made) = passes(&limited);
        drop(limited);
        let task = task_bytes(&mut world, agents);
        let ms = |time: Duration| time.as_secs_f64() * 1e3;
        let us = |time: Duration| time.as_secs_f64() * 1e6;
        println!(
            "{agents:>6} {:>7.2} {:>6.1}  | {:>18.2} {:>6.1} {limited_made:>7} | {bytes:>15} {task:>9}",
            ms(cycle),
            us(event),
            ms(limited_cycle),
            us(limited_event),
        );
    }
}
