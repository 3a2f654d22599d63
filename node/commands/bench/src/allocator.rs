//! Measures the allocator on an in-memory ledger: full cycles, which offer all resources of every
//! agent, and the cost of one change.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::{Duration, Instant as Clock};

use bytes::Bytes;
use shoal_api::call::Subscribe;
use shoal_api::{
    AgentId, Bugs, FrameworkInfo, Incarnation, Index, Instant, NodeId, Prng, RequestId, Role,
    StreamId, Timestamp,
};
use shoal_host::failure::Failure;
use shoal_ledger::Header;
use shoal_offers::allocator::{Allocator, Plan};
use shoal_offers::sample::agent;
use shoal_offers::{Context, Effect, Offers, OffersCommand, Outcome, RescindCause};

use crate::Measured;
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::AllocatorFlags;
use crate::guest::failed;
use crate::wire::ORIGIN;

/// The three cluster sizes, as fractions of the requested number of agents.
const SPREAD: [(u32, u32); 3] = [(1, 10), (1, 1), (5, 1)];

/// Runs the measurement.
///
/// # Errors
/// The ledger refuses an agent or a framework.
pub(super) fn run(flags: &AllocatorFlags) -> Result<Measured, Failure> {
    let most = u32::try_from(shoal_offers::limits::AGENTS).unwrap_or(u32::MAX);
    let sizes = SPREAD.map(|(times, part)| (flags.agents * times / part).clamp(1, most));
    let mut cycles = Vec::new();
    for agents in sizes {
        cycles.push(whole_cycles(flags, agents)?);
    }
    let [few, asked, many] = &cycles[..] else {
        unreachable!("there are three sizes");
    };
    let per_agent = |times: u32, of: u32| median(&asked.cycles) / f64::from(of) * f64::from(times);
    let changes = changes(flags)?;
    Ok(Measured {
        figures: vec![
            Figure::new("allocator.cycle", median(&asked.cycles), "ms")
                .beside("reading every agent's free resources", median(&asked.looks)),
            Figure::new("allocator.cycle_worst", part(&asked.cycles, 100), "ms"),
            Figure::new("allocator.cycle_tenth", median(&few.cycles), "ms").beside(
                "allocator.cycle scaled linearly",
                per_agent(sizes[0], sizes[1]),
            ),
            Figure::new("allocator.cycle_fivefold", median(&many.cycles), "ms").beside(
                "allocator.cycle scaled linearly",
                per_agent(sizes[2], sizes[1]),
            ),
            Figure::new("allocator.change_median", median(&changes), "us"),
            Figure::new("allocator.change_p99", part(&changes, 99), "us"),
        ],
        setup: vec![
            format!(
                "{} agents, then {} and {}; {} frameworks in {} roles; {} full cycles per size on one thread; each \
                 cycle offers every agent",
                sizes[1], sizes[0], sizes[2], flags.frameworks, flags.roles, flags.rounds
            ),
            format!(
                "change: one of {} agents has free resources again while all others are offered; {} samples",
                sizes[1],
                changes.len()
            ),
        ],
    })
}

/// Times in milliseconds.
struct Cycles {
    cycles: Vec<f64>,
    looks: Vec<f64>,
}

fn whole_cycles(flags: &AllocatorFlags, agents: u32) -> Result<Cycles, Failure> {
    let offers = ledger(flags, agents)?;
    let fresh = Allocator::new(Prng::new(1), &offers);
    let (mut cycles, mut looks) = (Vec::new(), Vec::new());
    for round in 0..flags.rounds {
        let started = Clock::now();
        let free: i64 = offers
            .agents()
            .map(|(_, row)| row.free.scalar("cpus").0)
            .sum();
        looks.push(milliseconds(started.elapsed()));
        let mut allocator = fresh.clone();
        let (mut made, mut postponed) = (0, 1);
        let started = Clock::now();
        while postponed > 0 {
            let plan = allocator.allocate(Instant::ZERO, &offers);
            made += plan.offers.len();
            postponed = plan.report.postponed;
        }
        cycles.push(milliseconds(started.elapsed()));
        if made != agents as usize || free == 0 {
            return Err(failed(format!(
                "cycle {round} made {made} offers; expected one per agent"
            )));
        }
    }
    Ok(Cycles { cycles, looks })
}

/// The time in microseconds to offer one declined agent again, while all others are offered.
fn changes(flags: &AllocatorFlags) -> Result<Vec<f64>, Failure> {
    let mut offers = ledger(flags, flags.agents)?;
    let mut allocator = Allocator::new(Prng::new(1), &offers);
    let mut times = Vec::new();
    offer_all(&mut offers, &mut allocator)?;
    for _ in 0..flags.rounds * 50 {
        let given = offers.offers().next().expect("all are offered").offer.id;
        let back = OffersCommand::Rescinded {
            offers: vec![given],
            cause: RescindCause::Wanted,
        };
        let (_, effects) = apply(&mut offers, 0, back)?;
        let started = Clock::now();
        tell(&mut allocator, &effects);
        let plan = allocator.allocate(Instant::ZERO, &offers);
        times.push(started.elapsed().as_secs_f64() * 1e6);
        if plan.offers.len() != 1 {
            return Err(failed("one agent is free, and not offered"));
        }
        make(&mut offers, &mut allocator, plan)?;
        offer_all(&mut offers, &mut allocator)?;
    }
    Ok(times)
}

/// Makes offers until there is nothing left to plan.
fn offer_all(offers: &mut Offers, allocator: &mut Allocator) -> Result<(), Failure> {
    loop {
        let plan = allocator.allocate(Instant::ZERO, offers);
        if plan.offers.is_empty() {
            return Ok(());
        }
        make(offers, allocator, plan)?;
    }
}

/// Applies the offers of a plan, and notifies the allocator.
fn make(offers: &mut Offers, allocator: &mut Allocator, plan: Plan) -> Result<(), Failure> {
    let planned: Vec<AgentId> = plan.offers.iter().map(|offer| offer.agent).collect();
    let made = OffersCommand::OffersMade {
        offers: plan.offers,
    };
    let (_, effects) = apply(offers, 0, made)?;
    allocator.settled(planned);
    tell(allocator, &effects);
    Ok(())
}

/// Notifies the allocator of a command's effects, as a leader does.
fn tell(allocator: &mut Allocator, effects: &[Effect]) {
    for effect in effects {
        if let Effect::AgentChanged { agent } = effect {
            allocator.touch(*agent);
        }
        if let Effect::FrameworkChanged { framework } = effect {
            allocator.framework_changed(framework);
        }
    }
}

/// A ledger with connected agents and subscribed frameworks.
fn ledger(flags: &AllocatorFlags, agents: u32) -> Result<Offers, Failure> {
    let mut offers = Offers::new();
    let agents = (0..agents).map(agent);
    let role = |number: u32| Role::new(&format!("role-{}", number % flags.roles));
    let frameworks = (0..flags.frameworks)
        .map(|number| framework(number, role(number).expect("the role is well formed")));
    for (position, command) in (0..).zip(agents.chain(frameworks)) {
        apply(&mut offers, position, command)?;
    }
    Ok(offers)
}

/// Applies a command to an in-memory ledger. As on a master, the ledger holds data that was decoded
/// from the encoded command.
///
/// # Errors
/// The ledger rejects the command.
pub(super) fn apply(
    offers: &mut Offers,
    position: u32,
    command: OffersCommand,
) -> Result<(Outcome, Vec<Effect>), Failure> {
    let header = Header {
        version: shoal_ledger::entry::HEADER_VERSION,
        time: Instant::from_nanos(1),
        wall: Timestamp::from_nanos(1),
        principal: None,
        request: RequestId::default(),
        lowest: 0,
    };
    let context = Context {
        index: Index(1),
        position,
        header: &header,
        incarnation: Incarnation(1),
        origin: ORIGIN,
        bugs: Bugs::NONE,
    };
    let command = OffersCommand::decode(&command.encode()).map_err(failed)?;
    let mut effects = Vec::new();
    let outcome = offers
        .apply(&context, command, &mut effects)
        .map_err(failed)?;
    Ok((outcome, effects))
}

/// The subscription of a framework.
pub(super) fn framework(number: u32, role: Role) -> OffersCommand {
    let info = FrameworkInfo {
        id: None,
        name: Arc::from("bench"),
        user: Arc::from("nobody"),
        principal: None,
        roles: BTreeSet::from([role]),
        suppressed: BTreeSet::new(),
        capabilities: BTreeSet::new(),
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
