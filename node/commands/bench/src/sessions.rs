//! Kills the leader of many agents on real sockets, and measures the time until the next task is
//! placed and until all agents have reconnected.

use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::time::{Duration, Instant};

use rustix::process::{Pid, Signal, kill_process};
use shoal_api::{AgentId, HostPort};
use shoal_host::failure::Failure;
use shoal_master::Outcome;
use tokio::sync::mpsc;

use crate::Measured;
use crate::cluster::{Cluster, Plan};
use crate::conditions::milliseconds;
use crate::failover::anybody;
use crate::figure::{Figure, median, part};
use crate::flags::SessionsFlags;
use crate::guest::{self, Guest, Played, failed};
use crate::ledger::Player;

/// How soon an agent that found no master dials the next. Source: what agents do after the first round.
const AGAIN: Duration = Duration::from_millis(100);
/// How often the number of sessions is polled.
const LOOK: Duration = Duration::from_millis(5);
/// How long a round may take.
const PATIENCE: Duration = Duration::from_secs(120);
/// Agents that open their first session at one time.
const OPENING: usize = 64;

/// How many agents have a session with each master, in their order.
type Seats = Arc<Vec<AtomicUsize>>;

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a step of the benchmark fails.
pub(super) async fn run(flags: &SessionsFlags) -> Result<Measured, Failure> {
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    let times = Plan::masters(3).run(&flags.cluster, measure).await?;
    let (placed, whole): (Vec<f64>, Vec<f64>) = times.into_iter().unzip();
    Ok(Measured {
        figures: vec![
            Figure::new("sessions.placed_median", median(&placed), "ms"),
            Figure::new("sessions.placed_worst", part(&placed, 100), "ms"),
            Figure::new("sessions.open_median", median(&whole), "ms"),
            Figure::new("sessions.open_worst", part(&whole, 100), "ms"),
        ],
        setup: vec![format!(
            "3 master processes on loopback, fsync on; {} simulated agents, each with its own connection; time from \
             the leader's SIGKILL until a task is launched, and until every agent has reconnected; {} rounds",
            flags.agents, flags.rounds
        )],
    })
}

async fn measure(flags: &SessionsFlags, cluster: &Cluster) -> Result<Vec<(f64, f64)>, Failure> {
    let leader = cluster.leader().await?;
    cluster.whole().await?;
    let masters: Arc<[HostPort]> = Arc::from(cluster.peers());
    let seats: Seats = Arc::new(masters.iter().map(|_| AtomicUsize::new(0)).collect());
    let agents = play(flags.agents, &masters, &seats).await?;
    let guest = Guest::new()?;
    let mut connection = guest.dial(&leader.peer).await?;
    let agents = (0..).zip(agents).collect();
    let mut player = Player::subscribe(guest, &mut connection, agents).await?;
    let mut rounds = Vec::new();
    for _ in 0..flags.rounds {
        rounds.push(
            round(
                cluster,
                &mut player,
                &masters,
                &seats,
                flags.agents as usize,
            )
            .await?,
        );
    }
    Ok(rounds)
}

/// Milliseconds from the leader's death until a task is launched, and until all agents are back.
async fn round(
    cluster: &Cluster,
    player: &mut Player,
    masters: &[HostPort],
    seats: &Seats,
    agents: usize,
) -> Result<(f64, f64), Failure> {
    cluster.whole().await?;
    let leader = cluster.leader().await?;
    let mut connection = player.guest.dial(&leader.peer).await?;
    let making = player.make();
    let made = guest::one(&mut connection, making).await?;
    player.made(&made)?;
    let of_dead = masters.iter().position(|peer| *peer == leader.peer);
    let of_dead =
        of_dead.ok_or_else(|| failed("the leader is not one of the cluster's masters"))?;
    let pid = Pid::from_raw(leader.pid).ok_or_else(|| failed("the leader's pid is invalid"))?;
    let left: Vec<HostPort> = masters
        .iter()
        .filter(|peer| **peer != leader.peer)
        .cloned()
        .collect();
    let struck = Instant::now();
    kill_process(pid, Signal::KILL).map_err(failed)?;
    let back = async {
        // The agents of the dead master must first detect its failure.
        while seats[of_dead].load(Ordering::Relaxed) > 0 {
            tokio::time::sleep(LOOK).await;
        }
        loop {
            let there: usize = seats.iter().map(|seat| seat.load(Ordering::Relaxed)).sum();
            if there == agents {
                return struck.elapsed();
            }
            tokio::time::sleep(LOOK).await;
        }
    };
    let placed = async {
        loop {
            let accept = player.accept();
            let accept =
                accept.ok_or_else(|| failed("no offer is left after the leader's failure"))?;
            if let Outcome::Offers(Ok(shoal_offers::Outcome::Accepted { launched, .. })) =
                anybody(&player.guest, &left, accept).await?
                && !launched.is_empty()
            {
                return Ok::<_, Failure>(struck.elapsed());
            }
        }
    };
    let both = async { tokio::join!(placed, back) };
    let (placed, back) = tokio::time::timeout(PATIENCE, both)
        .await
        .map_err(|_| failed("not all agents reconnected in time"))?;
    Ok((milliseconds(placed?), milliseconds(back)))
}

/// Simulates agents that dial another master when theirs dies.
async fn play(
    count: u32,
    masters: &Arc<[HostPort]>,
    seats: &Seats,
) -> Result<Vec<AgentId>, Failure> {
    let (tell, mut told) = mpsc::channel(OPENING);
    let mut agents = Vec::new();
    for number in 0..count {
        if number as usize >= OPENING {
            agents.extend(told.recv().await);
        }
        let agent = Played::new(number)?;
        let (masters, seats) = (Arc::clone(masters), Arc::clone(seats));
        tokio::spawn(live(agent, number as usize, masters, seats, tell.clone()));
    }
    while agents.len() < count as usize {
        let opened = tokio::time::timeout(PATIENCE, told.recv()).await;
        agents.extend(
            opened.map_err(|_| failed("a simulated agent could not connect to any master"))?,
        );
    }
    Ok(agents)
}

/// Keeps a session with one master after another, until this process exits.
async fn live(
    mut agent: Played,
    first: usize,
    masters: Arc<[HostPort]>,
    seats: Seats,
    tell: mpsc::Sender<AgentId>,
) {
    let mut tell = Some(tell);
    for turn in first..=usize::MAX {
        let at = turn % masters.len();
        let Ok((connection, id)) = agent.open(&masters[at]).await else {
            tokio::time::sleep(AGAIN).await;
            continue;
        };
        seats[at].fetch_add(1, Ordering::Relaxed);
        if let Some(tell) = tell.take() {
            // The receiver may have been dropped.
            let _gone = tell.send(id).await;
        }
        let _ended = guest::answer_pings(connection).await;
        seats[at].fetch_sub(1, Ordering::Relaxed);
    }
}
