//! Measures the cost of listing a ledger with many tasks: Mesos' `/state`, related endpoints and
//! the metrics.

use std::sync::Arc;
use std::time::{Duration, Instant as Clock};

use bytes::Bytes;
use shoal_api::call::{AgentName, Call};
use shoal_api::notice::Notice;
use shoal_api::{
    AgentId, Bugs, Epoch, FrameworkId, HostPort, RaftId, Role, Source, StatusUpdate, StreamId,
    TaskKey, TaskState, Term, Timestamp, UpdateId,
};
use shoal_auth::authorize::Sight;
use shoal_host::failure::Failure;
use shoal_master::{State, View};
use shoal_master_shell::metrics::Cluster;
use shoal_mesos::codec::Codec;
use shoal_mesos::listing::{self, Build, Identity, TaskQuery};
use shoal_mesos::master::Master;
use shoal_offers::allocator::NewOffer;
use shoal_offers::sample::agent;
use shoal_offers::{Effect, Offers, OffersCommand, Outcome};
use shoal_quorum::Membership;
use shoal_serve_core::moment::Moment;

use crate::allocator::{apply, framework};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median};
use crate::flags::ListingsFlags;
use crate::guest::failed;
use crate::{Measured, wire};

/// Runs the measurement.
///
/// # Errors
/// The ledger rejects the test data.
pub(super) fn run(flags: &ListingsFlags) -> Result<Measured, Failure> {
    let state = Arc::new(populated(flags)?);
    let id: Arc<str> = Arc::from(wire::ORIGIN.to_string());
    let master = Master {
        id,
        http: HostPort::new("127.0.0.1", 5050),
        domain: None,
    };
    let identity = Identity {
        master: master.clone(),
        leader: Some(master),
        cluster: "bench",
        started: Timestamp::default(),
        leader_started: None,
        elected: None,
        flags: &[],
        build: Build::default(),
    };
    let view = View {
        state: Arc::clone(&state),
        index: shoal_api::Index(1),
        time: state.charter.time(),
        age: Duration::ZERO,
        leader: Some(RaftId(1)),
        term: Term(1),
        membership: Membership::of(&[RaftId(1)]),
        progress: Vec::new(),
        missing: Vec::new(),
        replace_dead: Duration::ZERO,
    };
    let newest = TaskQuery {
        limit: Some(100),
        offset: 0,
        ascending: false,
        framework: None,
        task: None,
    };
    let sight = Sight::default();
    let cluster = Cluster::handles();
    let mut figures = Vec::new();
    figures.push(timed("listings.state", flags, |sink| {
        listing::state(&identity, &Moment::new(&state, &sight), sink);
    })?);
    figures.push(timed("listings.summary", flags, |sink| {
        listing::state_summary(&identity, &Moment::new(&state, &sight), sink);
    })?);
    figures.push(timed("listings.tasks_newest", flags, |sink| {
        listing::tasks(&newest, &Moment::new(&state, &sight), sink);
    })?);
    figures.push(timed("listings.metrics", flags, |sink| {
        cluster.show(&view, &[], &[]);
        let registry = shoal_host::telemetry::metrics::registry();
        let text = shoal_host::telemetry::metrics::render(
            registry,
            shoal_host::telemetry::metrics::Form::Text,
        );
        sink(Bytes::from(text));
    })?);
    Ok(Measured {
        figures,
        setup: vec![format!(
            "{} running tasks of one framework on {} agents, on one thread; {} rounds per listing",
            flags.tasks, flags.agents, flags.rounds
        )],
    })
}

/// Times one listing, with a plain copy of its bytes as the reference.
fn timed(
    name: &'static str,
    flags: &ListingsFlags,
    write: impl Fn(&mut dyn FnMut(Bytes)),
) -> Result<Figure, Failure> {
    let (mut wrote, mut copied) = (Vec::new(), Vec::new());
    for _ in 0..flags.rounds {
        let mut pieces = Vec::new();
        let started = Clock::now();
        write(&mut |piece: Bytes| pieces.push(piece));
        wrote.push(milliseconds(started.elapsed()));
        let started = Clock::now();
        let copy: Vec<Vec<u8>> = pieces.iter().map(|piece| piece.to_vec()).collect();
        copied.push(milliseconds(started.elapsed()));
        if copy.is_empty() {
            return Err(failed(format!("{name} produced no output")));
        }
    }
    Ok(Figure::new(name, median(&wrote), "ms").beside("copying its bytes", median(&copied)))
}

/// A ledger with agents and running tasks.
fn populated(flags: &ListingsFlags) -> Result<State, Failure> {
    let mut state = State::new(Bugs::NONE);
    let offers = &mut state.offers;
    let agents = connected(offers, flags.agents)?;
    fill(offers, &agents, flags.tasks)?;
    Ok(state)
}

/// Adds idle agents.
///
/// # Errors
/// The ledger refuses one.
pub(super) fn connected(
    offers: &mut Offers,
    agents: u32,
) -> Result<Vec<(AgentId, Epoch)>, Failure> {
    let open = |number| match apply(offers, 1, agent(number))?.0 {
        Outcome::Session { agent, epoch } => Ok((agent, epoch)),
        _ => Err(failed("cannot register a simulated agent")),
    };
    (0..agents).map(open).collect()
}

/// Runs tasks of one framework on them, spread evenly.
///
/// # Errors
/// They do not fit.
pub(super) fn fill(
    offers: &mut Offers,
    agents: &[(AgentId, Epoch)],
    tasks: u32,
) -> Result<(), Failure> {
    let role = Role::new(wire::ROLE).expect("the role is well formed");
    let (subscribed, _) = apply(offers, 0, framework(0, role))?;
    let Outcome::Subscribed { framework } = subscribed else {
        return Err(failed("cannot subscribe the simulated framework"));
    };
    let each = tasks.div_ceil(agents.len() as u32);
    for (number, agent) in (0..).zip(agents) {
        let own = (number * each).min(tasks)..((number + 1) * each).min(tasks);
        if !own.is_empty() {
            launch(offers, *agent, own, &framework)?;
        }
    }
    Ok(())
}

/// Launches running tasks on one agent.
fn launch(
    offers: &mut Offers,
    (agent, epoch): (AgentId, Epoch),
    tasks: std::ops::Range<u32>,
    framework: &FrameworkId,
) -> Result<(), Failure> {
    let row = offers.agent(agent).expect("it has a session");
    let new = NewOffer {
        framework: framework.clone(),
        role: Role::new(wire::ROLE).expect("the role is well formed"),
        agent,
        resources: row.free.clone(),
    };
    let (_, effects) = apply(offers, 2, OffersCommand::OffersMade { offers: vec![new] })?;
    let offer = effects.iter().find_map(|effect| {
        let Effect::Notice { notice, .. } = effect else {
            return None;
        };
        let Notice::Offers(made) = &**notice else {
            return None;
        };
        made.first().map(|made| made.offer.id)
    });
    let text = wire::accept_text(agent, tasks, offer);
    let Call::Accept {
        offers: used,
        launches,
        filters,
    } = wire::accept(Codec::Json, &text)?
    else {
        return Err(failed("the ACCEPT was decoded as a different call"));
    };
    let accepted = OffersCommand::Accepted {
        framework: framework.clone(),
        stream: StreamId(1),
        offers: used,
        launches,
        filters,
        claim: None,
    };
    let (accepted, _) = apply(offers, 3, accepted)?;
    let Outcome::Accepted { launched, refused } = accepted else {
        return Err(failed("the ledger dropped the ACCEPT"));
    };
    if refused > 0 {
        return Err(failed(format!(
            "{refused} tasks do not fit on an agent; raise --agents"
        )));
    }
    start(offers, (agent, epoch), &launched, framework)
}

/// Marks the tasks as running, and acknowledges their updates.
fn start(
    offers: &mut Offers,
    (agent, epoch): (AgentId, Epoch),
    launched: &[TaskKey],
    framework: &FrameworkId,
) -> Result<(), Failure> {
    let update = |task: &TaskKey| UpdateId(u128::from(task.launch.0));
    let running = |task: &TaskKey| StatusUpdate {
        id: update(task),
        task: task.clone(),
        sequence: 1,
        state: TaskState::Running,
        source: Source::Executor,
        reason: None,
        message: Arc::from(""),
        timestamp: Timestamp::from_nanos(1_700_000_000_123_456_789),
        exit: None,
    };
    let status = OffersCommand::TaskStatus {
        agent,
        epoch,
        updates: launched.iter().map(running).collect(),
    };
    apply(offers, 4, status)?;
    for task in launched {
        let acknowledged = OffersCommand::Acknowledged {
            framework: framework.clone(),
            stream: StreamId(1),
            agent: AgentName::Id(agent),
            task: Arc::from(task.task.as_str()),
            update: update(task),
        };
        let (Outcome::Done, _) = apply(offers, 5, acknowledged)? else {
            return Err(failed("cannot acknowledge a status update"));
        };
    }
    Ok(())
}
