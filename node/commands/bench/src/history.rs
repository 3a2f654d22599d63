//! What finished tasks leave behind on a node that is both master and agent: memory, and work at the next start.

use std::time::Duration;

use http::Method;
use serde_json::{Value, json};
use shoal_host::failure::Failure;
use tokio::time::sleep;

use crate::api::Http;
use crate::cluster::{Cluster, Plan};
use crate::figure::Figure;
use crate::flags::HistoryFlags;
use crate::guest::failed;
use crate::{Measured, processes};

/// The tasks of one `shoal run`.
const RUN_TASKS: u32 = 1_000;
/// How long the node is idle before it is measured.
const REST: Duration = Duration::from_secs(5);
const POLL: Duration = Duration::from_millis(200);
const MIB: f64 = 1_048_576.0;

/// Runs the measurement.
pub(super) async fn run(flags: &HistoryFlags) -> Result<Measured, Failure> {
    let plan = Plan {
        masters: 1,
        agents: 1,
        resources: Some("cpus:2;mem:4096;disk:4096"),
    };
    let mut cluster = Cluster::start_plain(plan, &flags.cluster).await?;
    let figures = crate::cluster::unless_ended(measure(flags, &mut cluster)).await;
    cluster.end().await?;
    Ok(Measured {
        figures: figures?,
        setup: vec![format!(
            "one process with both roles; {} tasks of /bin/true in runs of {RUN_TASKS}; RSS after {} s of rest; the \
             CPU time from a restart until the node is ready, and in the rest after that",
            flags.runs * RUN_TASKS,
            REST.as_secs()
        )],
    })
}

async fn measure(flags: &HistoryFlags, cluster: &mut Cluster) -> Result<Vec<Figure>, Failure> {
    let usage = |cluster: &Cluster| processes::of(cluster.nodes()[0].pid).map_err(failed);
    let (fresh, api) = (usage(cluster)?, Http::of(cluster)?);
    let read = |body: &[u8]| serde_json::from_slice::<Value>(body).map_err(failed);
    let run = json!({ "name": "bench", "command": ["/bin/true"], "resources": "cpus:0.01;mem:8", "count": RUN_TASKS });
    for _ in 0..flags.runs {
        let created = read(&api.send(Method::POST, "/shoal/v1/runs", &run).await?)?;
        let path = format!("/shoal/v1/runs/{}", created["run"]);
        while read(&api.get(&path).await?)?["unfinished"] != 0 {
            sleep(POLL).await;
        }
    }
    sleep(REST).await;
    let used = usage(cluster)?;
    cluster.restart().await?;
    let ready = usage(cluster)?.cpu;
    sleep(REST).await;
    Ok(vec![
        Figure::new("history.memory", used.rss as f64 / MIB, "MiB")
            .beside("a new node", fresh.rss as f64 / MIB),
        Figure::new("history.restart_cpu", ready, "s"),
        Figure::new("history.cleanup_cpu", usage(cluster)?.cpu - ready, "s"),
    ])
}
