//! The time and size of the responses that the console's views load from a large cluster.

use std::process::Command;
use std::sync::atomic::{AtomicU32, Ordering};
use std::time::{Duration, Instant};

use serde_json::{Map, Value, json};
use shoal_api::HostPort;
use shoal_host::failure::Failure;
use shoal_http::client::{self, Client, Options, Proxies};

use crate::cluster::{Cluster, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median};
use crate::flags::ConsoleFlags;
use crate::guest::failed;
use crate::{Measured, runners};

/// The number of services or jobs in one request.
const BATCH: usize = 500;
/// The number of tasks in one run.
const RUN_TASKS: u32 = 10_000;
/// The benchmark fails if no task starts for this long.
const STALL: Duration = Duration::from_secs(60);
const POLL: Duration = Duration::from_millis(100);

/// The names of a request's two figures, and its route.
macro_rules! view {
    ($name:literal, $route:literal) => {
        (
            concat!("console.", $name),
            concat!("console.", $name, "_size"),
            $route,
        )
    };
}

const VIEWS: [(&str, &str, &str); 11] = [
    view!("overview", "overview"),
    view!("map", "agent-map"),
    view!("agents", "agents?limit=50"),
    view!("agents_q", "agents?limit=50&q=99"),
    view!("tasks", "tasks?limit=50"),
    view!("tasks_q", "tasks?limit=50&q=99"),
    view!("services", "services?limit=50"),
    view!("services_q", "services?limit=50&q=99"),
    view!("jobs", "jobs?limit=50"),
    view!("jobs_q", "jobs?limit=50&q=99"),
    view!("sites", "sites?limit=50"),
];

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start or does not run the tasks, or a request fails.
pub(super) async fn run(flags: &ConsoleFlags) -> Result<Measured, Failure> {
    shoal_host::descriptors::raise();
    let tenth = ConsoleFlags {
        agents: flags.agents.div_ceil(10),
        tasks: flags.tasks.div_ceil(10),
        services: flags.services.div_ceil(10),
        jobs: flags.jobs.div_ceil(10),
        ..flags.clone()
    };
    let small = async |cluster: &Cluster| glance(flags, populate(&tenth, cluster).await?).await;
    let small = Plan::masters(1).run(&flags.cluster, small).await?;
    let mut figures = None;
    let measure = async |cluster: &Cluster| {
        let master = populate(flags, cluster).await?;
        let mut all = measure(flags, master).await?;
        let large = glance(flags, master).await?;
        for (at, name) in ["console.status", "console.first_view"]
            .into_iter()
            .enumerate()
        {
            all.push(
                Figure::new(name, large[at], "ms").beside("a tenth of the cluster", small[at]),
            );
        }
        figures = Some(all);
        if flags.keep {
            let url = format!("http://{master}/");
            shoal_cli::say(format_args!(
                "the console is at {url}; press Ctrl-C to stop the cluster and print the figures"
            ));
            std::future::pending::<()>().await;
        }
        Ok(())
    };
    let ended = Plan::masters(1).run(&flags.cluster, measure).await;
    // With `--keep`, an interruption is the regular end.
    if !flags.keep || figures.is_none() {
        ended?;
    }
    Ok(Measured {
        figures: figures.unwrap_or_default(),
        setup: vec![format!(
            "1 master on loopback; {} simulated agents; {} running tasks, of which {} are instances of {} services; \
             {} jobs; the median of {} requests each, until the last byte; sizes are gzipped; `_q` is a search",
            flags.agents,
            flags.tasks,
            instances(flags) * flags.services,
            flags.services,
            flags.jobs,
            flags.rounds
        )],
    })
}

/// The instances of each service. All services together have a fifth of the tasks.
fn instances(flags: &ConsoleFlags) -> u32 {
    flags.tasks / 5 / flags.services
}

/// Starts the agents and the tasks, and returns the master's address.
async fn populate<'a>(flags: &ConsoleFlags, cluster: &'a Cluster) -> Result<&'a HostPort, Failure> {
    let node = cluster.nodes().first().expect("a cluster has a node");
    let running = runners::connect(flags.agents, &node.peer).await?;
    submit(flags, &node.http).await?;
    until_running(&running, flags.tasks).await?;
    Ok(&node.http)
}

async fn submit(flags: &ConsoleFlags, master: &HostPort) -> Result<(), Failure> {
    let each = instances(flags);
    let service = json!({ "command": "./serve", "instances": each, "cpus": 1, "memory": "2GiB" });
    let job = json!({ "command": "./report", "schedule": "0 3 1 1 *" });
    let mut requests: Vec<(&str, Value)> = Vec::new();
    for (kind, count, spec) in [
        ("service", flags.services, service),
        ("job", flags.jobs, job),
    ] {
        let names: Vec<String> = (0..count).map(|at| format!("{kind}-{at}")).collect();
        for batch in names.chunks(BATCH) {
            let specs = batch.iter().map(|name| (name.clone(), spec.clone()));
            let specs: Map<String, Value> = specs.collect();
            requests.push(("/shoal/v1/apply", json!({ kind: specs })));
        }
    }
    let rest = flags.tasks - each * flags.services;
    for first in (0..rest).step_by(RUN_TASKS as usize) {
        let run = json!({
            "name": "batch",
            "command": ["./work"],
            "resources": "cpus:0.5;mem:2048",
            "count": RUN_TASKS.min(rest - first),
        });
        requests.push(("/shoal/v1/runs", run));
    }
    let client = shoal_client::client::Client::new(&master.to_string())?;
    let send = move || {
        let mut requests = requests.iter();
        requests.try_for_each(|(path, body)| client.post(path, body).map(drop))
    };
    tokio::task::spawn_blocking(send).await.map_err(failed)?
}

async fn until_running(running: &AtomicU32, wanted: u32) -> Result<(), Failure> {
    let (mut seen, mut since) = (0, Instant::now());
    while seen < wanted {
        tokio::time::sleep(POLL).await;
        let now = running.load(Ordering::Relaxed);
        if now > seen {
            (seen, since) = (now, Instant::now());
        } else if since.elapsed() > STALL {
            return Err(failed(format!(
                "only {seen} of {wanted} tasks have started; raise --agents or lower --tasks"
            )));
        }
    }
    Ok(())
}

fn client() -> Result<Client, Failure> {
    let options = Options {
        proxies: Proxies::never(),
        ..Options::default()
    };
    Client::new(options).map_err(failed)
}

/// The median times of `shoal status` and of the request for the console's first view, in milliseconds.
async fn glance(flags: &ConsoleFlags, master: &HostPort) -> Result<[f64; 2], Failure> {
    let mut command = Command::new(std::env::current_exe().map_err(failed)?);
    command
        .args(["status", "--addr", &master.to_string()])
        .env_clear();
    let rounds = flags.rounds;
    let time_status = move || {
        let times = (0..rounds).map(|_| {
            let started = Instant::now();
            let output = command.output().map_err(failed)?;
            match output.stdout.is_empty() {
                true => Err(failed(String::from_utf8_lossy(&output.stderr))),
                false => Ok(milliseconds(started.elapsed())),
            }
        });
        times.collect::<Result<Vec<f64>, Failure>>()
    };
    let times = tokio::task::spawn_blocking(time_status)
        .await
        .map_err(failed)??;
    let (overview, _) = load(&client()?, master, "overview", rounds).await?;
    Ok([median(&times), overview])
}

async fn measure(flags: &ConsoleFlags, master: &HostPort) -> Result<Vec<Figure>, Failure> {
    let client = client()?;
    let reference = "the unpaged task list";
    let (all_time, all_size) = load(&client, master, "tasks", flags.rounds).await?;
    let mut figures = Vec::new();
    for (time_name, size_name, route) in VIEWS {
        let (time, size) = load(&client, master, route, flags.rounds).await?;
        figures.push(Figure::new(time_name, time, "ms").beside(reference, all_time));
        figures.push(Figure::new(size_name, size, "kB").beside(reference, all_size));
    }
    Ok(figures)
}

/// The median time of a request in milliseconds, and the size of its response in kB.
async fn load(
    client: &Client,
    master: &HostPort,
    route: &str,
    rounds: u32,
) -> Result<(f64, f64), Failure> {
    let url = client::url(&format!("http://{master}/shoal/v1/{route}")).map_err(failed)?;
    let (mut times, mut bytes) = (Vec::new(), 0);
    for _ in 0..rounds {
        let started = Instant::now();
        let request = client.request(http::Method::GET, url.clone());
        let request = request.header(http::header::ACCEPT_ENCODING, "gzip");
        let response = client.send(request).await.map_err(failed)?;
        let mut response = response.error_for_status().map_err(failed)?;
        bytes = 0;
        while let Some(chunk) = response.chunk().await.map_err(failed)? {
            bytes += chunk.len();
        }
        times.push(milliseconds(started.elapsed()));
    }
    Ok((median(&times), bytes as f64 / 1e3))
}
