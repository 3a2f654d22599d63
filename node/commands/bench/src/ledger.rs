//! Committed accepts per second: one accept of one task each, through the peer port of the leader.

use std::collections::{BTreeMap, VecDeque};
use std::time::{Duration, Instant};

use bytes::Bytes;
use shoal_api::{AgentId, FrameworkId, OfferId, Origin, Resources, StreamId};
use shoal_host::failure::Failure;
use shoal_ledger::ModuleNumber;
use shoal_master::{Forwarded, LedgerCommand, Outcome};
use shoal_offers::sample;
use shoal_peer::Connection;
use tokio::runtime::Runtime;

use crate::cluster::{Cluster, Plan, Security};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::LedgerFlags;
use crate::guest::{self, Guest, failed};
use crate::{Measured, floor, tls};

/// The size of the smallest accept.
const RECORD_BYTES: usize = 128;
/// The warm-up time.
const WARM_UP: Duration = Duration::from_secs(2);
/// The minimum number of offers in stock.
const OFFERS: usize = 4_096;
/// The number of offers in one command. An allocator normally makes them in small groups, which do
/// not delay other commands.
const GROUP: usize = 512;

/// A framework with a stock of offers.
#[derive(Debug)]
pub(super) struct Player {
    pub(super) guest: Guest,
    pub(super) framework: FrameworkId,
    pub(super) stream: StreamId,
    origin: Origin,
    agents: Vec<AgentId>,
    made: u64,
    /// The resources of each offer and each task.
    share: Resources,
    store: VecDeque<(OfferId, AgentId)>,
}

impl Player {
    /// Subscribes at a fresh cluster's leader, over a connection that the guest opened.
    ///
    /// # Errors
    /// The leader refuses, or the connection breaks.
    pub(super) async fn subscribe(
        mut guest: Guest,
        connection: &mut Connection,
        agents: BTreeMap<u32, AgentId>,
    ) -> Result<Player, Failure> {
        let stream = StreamId(7);
        let command = guest.command(sample::subscribe(guest.node(), stream));
        let framework = match guest::one(connection, command).await? {
            Outcome::Offers(Ok(shoal_offers::Outcome::Subscribed { framework })) => framework,
            other => {
                return Err(failed(format!(
                    "the framework is not subscribed: {other:?}"
                )));
            }
        };
        let agents: Vec<AgentId> = agents.into_values().collect();
        let origin = agents
            .first()
            .ok_or_else(|| failed("there are no agents"))?
            .origin;
        Ok(Player {
            guest,
            framework,
            stream,
            origin,
            agents,
            made: 0,
            share: sample::share(),
            store: VecDeque::new(),
        })
    }

    /// Whether the stock of offers needs refilling.
    pub(super) fn is_short(&self) -> bool {
        self.store.len() < OFFERS
    }

    /// A command that makes more offers; they may be used once it is applied.
    pub(super) fn make(&mut self) -> Forwarded {
        let command = sample::offers(&self.framework, &self.agents, GROUP, &self.share);
        self.guest.command(command)
    }

    /// Records the offers of the last [`Player::make`]. On a fresh cluster their ids are ascending.
    pub(super) fn made(&mut self, outcome: &Outcome) -> Result<(), Failure> {
        let Outcome::Offers(Ok(shoal_offers::Outcome::OffersMade { made, skipped: 0 })) = outcome
        else {
            return Err(failed(format!("cannot create offers: {outcome:?}")));
        };
        for at in 0..u64::from(*made) {
            let id = OfferId {
                origin: self.origin,
                number: self.made + at,
            };
            self.store
                .push_back((id, self.agents[at as usize % self.agents.len()]));
        }
        self.made += u64::from(*made);
        Ok(())
    }

    /// The next accept, if there is an offer left.
    pub(super) fn accept(&mut self) -> Option<Forwarded> {
        let encoded = self.encode_accept()?;
        Some(self.guest.encoded(encoded))
    }

    /// The same without a request id.
    fn encode_accept(&mut self) -> Option<(ModuleNumber, Bytes)> {
        let (offer, agent) = self.store.pop_front()?;
        let task = sample::task(&format!("t{}", offer.number), self.share.clone());
        let command = sample::accept(&self.framework, self.stream, offer, agent, task);
        Some(LedgerCommand::Offers(command).encode())
    }
}

/// The benchmark's runtime. It has one thread, because it shares its CPUs with the masters.
///
/// # Errors
/// No file descriptor is free.
pub(super) fn runtime() -> Result<Runtime, Failure> {
    let mut builder = tokio::runtime::Builder::new_current_thread();
    builder.enable_all().build().map_err(failed)
}

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &LedgerFlags) -> Result<Measured, Failure> {
    let measure = async |cluster: &Cluster| {
        let single = floor::durable_write(cluster.folder(), 1)?;
        let group = flags.in_flight as usize * RECORD_BYTES;
        let group = floor::durable_write(cluster.folder(), group)?;
        let (many, one) = measure_both(flags, cluster).await?;
        Ok::<_, Failure>((single, group, many, one))
    };
    let plan = Plan::masters(flags.masters);
    let (single, group, many, one) = plan.run(&flags.cluster, measure).await?;
    let bound = f64::from(flags.in_flight) * 1e3 / group;
    let mut measured = Measured {
        figures: vec![
            Figure::new("ledger.throughput", many.rate, "accepts/s").beside(
                "sequential group commits of one small record per accept in flight",
                bound,
            ),
            Figure::new("ledger.latency_median", median(&many.latencies), "ms"),
            Figure::new("ledger.latency_p99", part(&many.latencies, 99), "ms"),
            Figure::new("ledger.one_median", median(&one.latencies), "ms")
                .beside("one durable write", single),
            Figure::new("ledger.one_p99", part(&one.latencies, 99), "ms"),
        ],
        setup: vec![format!(
            "{} master processes on loopback, fsync on; {} connected agents; one-task accepts through the leader's \
             peer port, {} in flight for {:.0} s, then one at a time",
            flags.masters,
            flags.agents,
            flags.in_flight,
            flags.duration.as_secs_f64()
        )],
    };
    if flags.tls {
        let measure = async |cluster: &Cluster| measure_both(flags, cluster).await;
        let secured = plan.run_with(Security::Tls, &flags.cluster, measure);
        let (many_tls, one_tls) = secured.await?;
        measured.figures.extend([
            Figure::new("ledger.tls_throughput", many_tls.rate, "accepts/s")
                .beside("without TLS", many.rate),
            Figure::new("ledger.tls_one_median", median(&one_tls.latencies), "ms")
                .beside("without TLS", median(&one.latencies)),
        ]);
        measured.setup.push(tls::SETUP.to_owned());
    }
    Ok(measured)
}

/// The accepts of one measurement period.
pub(super) struct Counted {
    /// Commits per second.
    pub(super) rate: f64,
    /// How long each took, in milliseconds.
    pub(super) latencies: Vec<f64>,
}

async fn measure_both(
    flags: &LedgerFlags,
    cluster: &Cluster,
) -> Result<(Counted, Counted), Failure> {
    let leader = cluster.leader().await?;
    let agents = guest::play_agents_with(cluster.tls(), flags.agents, &cluster.peers()).await?;
    let guest = Guest::new()?.certified(cluster.tls())?;
    let mut connection = guest.dial(&leader.peer).await?;
    let mut player = Player::subscribe(guest, &mut connection, agents).await?;
    let many = measure(
        &mut player,
        &mut connection,
        flags.in_flight,
        flags.duration,
    )
    .await?;
    let one = measure(&mut player, &mut connection, 1, flags.duration / 2).await?;
    Ok((many, one))
}

/// Sends accepts for a given time, with `in_flight` of them outstanding.
///
/// # Errors
/// One of them launches nothing, or the connection breaks.
pub(super) async fn measure(
    player: &mut Player,
    connection: &mut Connection,
    in_flight: u32,
    duration: Duration,
) -> Result<Counted, Failure> {
    let mut making: Option<u64> = None;
    let mut flying: BTreeMap<u64, Instant> = BTreeMap::new();
    let start = Instant::now();
    let counts_from = start + WARM_UP;
    let until = counts_from + duration;
    let mut latencies = Vec::new();
    let mut ready: VecDeque<(ModuleNumber, Bytes)> = VecDeque::new();
    loop {
        let now = Instant::now();
        // One slow sync can outlast a short measurement.
        let is_over = now >= until && !latencies.is_empty();
        if is_over && flying.is_empty() {
            break;
        }
        let mut commands = Vec::new();
        if player.is_short() && making.is_none() {
            let command = player.make();
            making = Some(command.request.counter);
            commands.push(command);
        }
        while !is_over && flying.len() < in_flight as usize {
            let Some(encoded) = ready.pop_front().or_else(|| player.encode_accept()) else {
                break;
            };
            let command = player.guest.encoded(encoded);
            flying.insert(command.request.counter, now);
            commands.push(command);
        }
        if !commands.is_empty() {
            let first = commands[0].request.counter;
            let oldest = flying.keys().next().copied().unwrap_or(first);
            let lowest = oldest.min(making.unwrap_or(oldest));
            connection
                .writer
                .write(&mut vec![guest::forward(lowest, commands)])
                .await
                .map_err(failed)?;
        }
        // Prepare the next accepts while the masters work, so that they never wait.
        let missing = in_flight as usize - ready.len();
        ready.extend(std::iter::from_fn(|| player.encode_accept()).take(missing));
        let payload = connection.reader.next().await.map_err(failed)?;
        let payload = payload.ok_or_else(|| failed("the leader closed the connection"))?;
        for (counter, outcome) in guest::outcomes(&payload) {
            if making == Some(counter) {
                making = None;
                player.made(&outcome)?;
            } else if let Some(sent) = flying.remove(&counter) {
                is_accepted(&outcome)?;
                if sent >= counts_from {
                    latencies.push(milliseconds(sent.elapsed()));
                }
            }
        }
    }
    Ok(Counted {
        rate: latencies.len() as f64 / counts_from.elapsed().as_secs_f64(),
        latencies,
    })
}

/// Checks that an accept launched its task.
fn is_accepted(outcome: &Outcome) -> Result<(), Failure> {
    match outcome {
        Outcome::Offers(Ok(shoal_offers::Outcome::Accepted {
            launched,
            refused: 0,
        })) if launched.len() == 1 => Ok(()),
        other => Err(failed(format!("an accept launched no task: {other:?}"))),
    }
}
