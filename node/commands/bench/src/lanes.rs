//! The latency and throughput of a lane, with masters and after all of them are killed.

use std::io::{self, Read as _, Write as _};
use std::net::{TcpListener, TcpStream};
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::{BodyExt as _, Full};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::json;
use shoal_api::HostPort;
use shoal_client::client::Client;
use shoal_client::lanes::{Fate, Line, Run, run_path};
use shoal_host::failure::Failure;

use crate::cluster::{Cluster, Plan};
use crate::conditions::milliseconds;
use crate::figure::{Figure, median, part};
use crate::flags::LanesFlags;
use crate::framework::{self, Sender};
use crate::guest::failed;
use crate::{Measured, floor, tasks};

const LANE: &str = "bench";
/// The concurrent tasks of the lane, and of the array.
const SLOTS: u32 = 256;
/// The bytes of the agent's record of a launch, and of a message on loopback.
const RECORD_BYTES: usize = 512;
/// The pause between two single tasks, in which the agent finishes its work on the first.
const PAUSE: Duration = Duration::from_millis(5);
/// How long the nodes get to finish earlier work before a measurement.
const SETTLE: Duration = Duration::from_secs(1);
const FLOOR: &str = "a bare spawn, one durable write and two loopback round trips";
const ARRAY: &str = "tasks.array in the same run";

/// Runs the measurement.
///
/// # Errors
/// The cluster does not start, or a task fails.
pub(super) async fn run(flags: &LanesFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: 3,
        agents: 1,
        resources: Some("cpus:64;mem:65536"),
    };
    let measure = async |cluster: &Cluster| measure(flags, cluster).await;
    plan.run(&flags.cluster, measure).await
}

async fn measure(flags: &LanesFlags, cluster: &Cluster) -> Result<Measured, Failure> {
    let masters = || cluster.nodes().iter().filter(|node| node.master);
    let master = masters().next().expect("the plan has masters");
    let lane = json!({ "slots": SLOTS, "cpus": 0.01, "memory": "8MiB" });
    let client = Client::new(&master.http.to_string())?;
    client.post("/shoal/v1/apply", &json!({ "lane": { LANE: lane } }))?;
    let agent = cluster.nodes().iter().find(|node| node.agent);
    let agent = &agent.expect("the plan has an agent").http;
    batch(&mut framework::connect(agent).await?, 1).await?;
    let spawn = floor::spawn()?;
    let write = floor::durable_write(cluster.folder(), RECORD_BYTES)?;
    let trip = round_trip().map_err(failed)?;
    let bare = spawn + write + 2.0 * trip;
    let starts = latencies(flags, cluster, agent).await?;
    let (mut arrays, mut rates, mut alone) = (Vec::new(), Vec::new(), Vec::new());
    for round in 0..flags.rounds {
        settle(cluster).await?;
        arrays.push(tasks::array((flags.tasks, SLOTS), cluster, round)?);
        rates.push(rate(flags, cluster, agent).await?);
    }
    cluster.hold()?;
    for master in masters() {
        let pid =
            Pid::from_raw(cluster.pid(master)).ok_or_else(|| failed("a master has no pid"))?;
        kill_process(pid, Signal::KILL).map_err(failed)?;
    }
    let starts_alone = latencies(flags, cluster, agent).await?;
    for _ in 0..flags.rounds {
        alone.push(rate(flags, cluster, agent).await?);
    }
    let time = |name, times: &[f64]| Figure::new(name, median(times), "ms").beside(FLOOR, bare);
    let speed = |name, rates: &[f64]| {
        Figure::new(name, median(rates), "tasks/s").beside(ARRAY, median(&arrays))
    };
    Ok(Measured {
        figures: vec![
            time("lanes.start_median", &starts),
            Figure::new("lanes.start_p99", part(&starts, 99), "ms"),
            speed("lanes.rate", &rates),
            time("lanes.no_masters_start_median", &starts_alone),
            speed("lanes.no_masters_rate", &alone),
        ],
        setup: vec![
            format!(
                "3 masters and 1 agent on loopback, fsync on; a lane of {SLOTS} slots runs /bin/true; start: from the \
                 HTTP request to the agent's node until the response reports the process, {} tasks one at a time",
                flags.starts
            ),
            format!(
                "rate: one batch of {} tasks, median of {} rounds; bare spawn {spawn:.3} ms, durable write \
                 {write:.3} ms, round trip {trip:.3} ms",
                flags.tasks, flags.rounds
            ),
        ],
    })
}

async fn latencies(
    flags: &LanesFlags,
    cluster: &Cluster,
    node: &HostPort,
) -> Result<Vec<f64>, Failure> {
    settle(cluster).await?;
    let (mut connection, mut times) = (framework::connect(node).await?, Vec::new());
    for _ in 0..flags.starts {
        times.push(milliseconds(batch(&mut connection, 1).await?));
        tokio::time::sleep(PAUSE).await;
    }
    Ok(times)
}

async fn settle(cluster: &Cluster) -> Result<(), Failure> {
    tokio::time::sleep(SETTLE).await;
    let directory = std::fs::File::open(cluster.folder()).map_err(failed)?;
    rustix::fs::syncfs(directory).map_err(failed)
}

async fn rate(flags: &LanesFlags, cluster: &Cluster, node: &HostPort) -> Result<f64, Failure> {
    settle(cluster).await?;
    let mut connection = framework::connect(node).await?;
    let started = Instant::now();
    batch(&mut connection, flags.tasks).await?;
    Ok(f64::from(flags.tasks) / started.elapsed().as_secs_f64())
}

/// Runs a batch to its end. Returns the time until the first line that shows a process.
async fn batch(connection: &mut Sender, count: u32) -> Result<Duration, Failure> {
    let run = Run {
        command: vec!["/bin/true".to_owned()],
        count: Some(count),
        ..Run::default()
    };
    let request = http::Request::post(run_path(LANE)).header("content-type", "application/json");
    let request = request.body(Full::new(Bytes::from(json!(run).to_string())));
    connection.ready().await.map_err(failed)?;
    let (started, mut first, mut text) = (Instant::now(), None, Vec::new());
    let response = connection.send_request(request.map_err(failed)?).await;
    let mut body = response.map_err(failed)?.into_body();
    while let Some(frame) = body.frame().await {
        first.get_or_insert_with(|| started.elapsed());
        text.extend(frame.map_err(failed)?.into_data().unwrap_or_default());
    }
    let text = String::from_utf8_lossy(&text);
    let mut succeeded = 0;
    for line in text.lines() {
        match serde_json::from_str(line) {
            Ok(Line::Task(task)) if task.result == Fate::Ended && task.exit_code == Some(0) => {
                succeeded += 1;
            }
            Ok(Line::Started { .. } | Line::Heartbeat | Line::Done(_)) => {}
            Ok(Line::Task(_)) | Err(_) => return Err(failed(format!("a task failed: {line}"))),
        }
    }
    let first = first.filter(|_| succeeded == count);
    first.ok_or_else(|| failed("the response ended early"))
}

/// The median time, in milliseconds, of one message and its echo between two threads on loopback.
fn round_trip() -> io::Result<f64> {
    let listener = TcpListener::bind("127.0.0.1:0")?;
    let mut near = TcpStream::connect(listener.local_addr()?)?;
    let (far, _) = listener.accept()?;
    near.set_nodelay(true)?;
    far.set_nodelay(true)?;
    std::thread::spawn(move || io::copy(&mut &far, &mut &far));
    let (mut message, mut times) = ([0; RECORD_BYTES], Vec::new());
    for _ in 0..200 {
        let started = Instant::now();
        near.write_all(&message)?;
        near.read_exact(&mut message)?;
        times.push(milliseconds(started.elapsed()));
    }
    Ok(median(&times))
}
