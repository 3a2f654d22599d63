//! The scheduling plane at scale: services submitted over HTTPS, and placed on simulated agents. No process is started.

mod agents;
mod feed;
mod followers;

use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};
use shoal_host::failure::Failure;

use crate::api::Http;
use crate::cluster::{Cluster, Plan, Security};
use crate::figure::Figure;
use crate::flags::ScaleFlags;
use crate::guest::failed;
use crate::{Measured, processes};
use agents::{Fleet, Tally, ZONES};

/// The instances of each service, as in Nomad's C1M.
const INSTANCES: u32 = 1_000;
const TASKS_PER_AGENT: u32 = 200;
/// The services are divided among this many roles, with weights from 1 to this number.
const ROLES: u32 = 4;
/// The number of services in one request.
const BATCH: usize = 25;
/// The benchmark fails if it makes no progress for this long.
const STALL: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(10);

/// The results of one size.
struct Run {
    /// Seconds from the first request until the last launch has arrived.
    placed: f64,
    /// Seconds until the last TASK_RUNNING is committed.
    running: f64,
    /// The largest peak RSS of a master, in MiB.
    peak: f64,
    tasks_per_accept: f64,
    elections: u64,
    /// Requests that were answered with 503.
    unavailable: u32,
}

/// Runs the measurement.
pub(super) async fn run(flags: &ScaleFlags) -> Result<Measured, Failure> {
    shoal_host::descriptors::raise();
    if flags.feed {
        return Box::pin(feed::run(flags)).await;
    }
    let at = async |services| {
        let measure = async |cluster: &Cluster| measure(cluster, services).await;
        Plan::masters(3)
            .run_with(Security::Tls, &flags.cluster, measure)
            .await
    };
    let (tenth, full) = (at(flags.services / 10).await?, at(flags.services).await?);
    let tasks = flags.services * INSTANCES;
    let rate = |tasks: u32, seconds: f64| f64::from(tasks) / seconds;
    let figure = |name, unit, full, tenth| {
        Figure::new(name, full, unit).beside("a tenth of the size", tenth)
    };
    let few = flags.services / 10 * INSTANCES;
    let figures = vec![
        figure(
            "scale.placements",
            "placements/s",
            rate(tasks, full.placed),
            rate(few, tenth.placed),
        ),
        figure("scale.placed", "s", full.placed, tenth.placed),
        figure("scale.running", "s", full.running, tenth.running),
        figure(
            "scale.tasks_per_accept",
            "tasks",
            full.tasks_per_accept,
            tenth.tasks_per_accept,
        ),
        figure("scale.master_peak", "MiB", full.peak, tenth.peak),
        Figure::new(
            "scale.elections",
            (full.elections + tenth.elections) as f64,
            "elections",
        ),
        Figure::new(
            "scale.unavailable",
            f64::from(full.unavailable + tenth.unavailable),
            "responses",
        ),
    ];
    let setup = format!(
        "scheduling plane only; 3 masters on loopback, fsync and TLS on; {} simulated agents, each with its own \
         connection; {} services of {INSTANCES} instances in {ROLES} weighted roles, each constrained to one of \
         {ZONES} zones, submitted to /shoal/v1/apply; verified: {tasks} tasks, none duplicated, misplaced or \
         overcommitted",
        tasks / TASKS_PER_AGENT,
        flags.services
    );
    Ok(Measured {
        figures,
        setup: vec![setup],
    })
}

async fn measure(cluster: &Cluster, services: u32) -> Result<Run, Failure> {
    cluster.whole().await?;
    let tasks = services * INSTANCES;
    let fleet = Fleet::connect(tasks / TASKS_PER_AGENT, &cluster.peers(), cluster.tls()).await?;
    let (api, term) = (Http::of(cluster)?, cluster.leader().await?.term);
    let weights =
        (0..ROLES).map(|role| json!({ "role": format!("team{role}"), "weight": role + 1 }));
    api.send(http::Method::PUT, "/weights", &weights.collect())
        .await?;
    let began = Instant::now();
    for batch in Vec::from_iter(0..services).chunks(BATCH) {
        let batch: Map<String, Value> = batch.iter().copied().map(service).collect();
        api.send(
            http::Method::POST,
            "/shoal/v1/apply",
            &json!({ "service": batch }),
        )
        .await?;
    }
    until(&fleet, tasks, |tally| tally.placed).await?;
    let placed = began.elapsed().as_secs_f64();
    until(&fleet, tasks, |tally| tally.running).await?;
    let running = began.elapsed().as_secs_f64();
    let peaks = cluster
        .nodes()
        .iter()
        .map(|node| processes::peak(cluster.pid(node)));
    let peak = peaks
        .collect::<Result<Vec<u64>, Failure>>()?
        .into_iter()
        .max();
    verify(&api, &fleet, tasks).await?;
    let accepts = fleet.tally().accepts;
    Ok(Run {
        placed,
        running,
        peak: peak.unwrap_or_default() as f64 / f64::from(1 << 20),
        tasks_per_accept: f64::from(tasks) / accepts as f64,
        elections: cluster.leader().await?.term - term,
        unavailable: api.unavailable.get(),
    })
}

fn service(number: u32) -> (String, Value) {
    let zone = number % ZONES;
    let definition = json!({
        "command": "./serve",
        "instances": INSTANCES,
        "cpus": 0.25,
        "memory": "512MiB",
        "role": format!("team{}", number % ROLES),
        "constraints": [format!("zone == z{zone}")],
    });
    (format!("z{zone}-{number}"), definition)
}

async fn until(fleet: &Fleet, wanted: u32, count: fn(&Tally) -> u64) -> Result<(), Failure> {
    let (mut seen, mut since) = (0, Instant::now());
    while seen < u64::from(wanted) {
        tokio::time::sleep(POLL).await;
        let tally = fleet.tally();
        if count(&tally) > seen {
            (seen, since) = (count(&tally), Instant::now());
        } else if since.elapsed() > STALL || tally.disturbed > 0 {
            let Tally {
                placed,
                running,
                disturbed,
                ..
            } = *tally;
            return Err(failed(format!(
                "of {wanted} tasks, {placed} were placed and {running} are running; {disturbed} sessions or tasks ended"
            )));
        }
    }
    Ok(())
}

/// Compares what the agents received with what was submitted, and with the ledger.
async fn verify(api: &Http, fleet: &Fleet, tasks: u32) -> Result<(), Failure> {
    let listed: Value =
        serde_json::from_slice(&api.get("/shoal/v1/tasks?limit=1").await?).map_err(failed)?;
    let (tally, tasks) = (fleet.tally(), u64::from(tasks));
    for (what, found, expected) in [
        (
            "tasks in the ledger",
            listed["total"].as_u64().unwrap_or(0),
            tasks,
        ),
        ("launches", tally.placed, tasks),
        ("duplicates", tally.duplicates, 0),
        ("overcommitted launches", tally.overcommitted, 0),
        ("violated constraints", tally.misplaced, 0),
        ("ended sessions or tasks", tally.disturbed, 0),
    ] {
        if found != expected {
            return Err(failed(format!(
                "verification failed: {found} {what}, expected {expected}"
            )));
        }
    }
    Ok(())
}
