//! Wires an agent's tasks and metrics to the forwarder, and the forwarder's problems to the masters.

use std::path::PathBuf;
use std::sync::Arc;

use shoal_agent_shell::runtime::{OutputObserver, RuntimeConfig};
use shoal_api::task::Assignment;
use shoal_auth::authorize::Sight;
use shoal_config::node::NodeConfig;
use shoal_host::failure::{Exit, Failure};
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::Form;
use shoal_proxy::access_files::Files;
use shoal_proxy::follow::Feed;
use shoal_proxy::protocol::Forwarding;
use shoal_serve_core::basics;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1;
use shoal_telemetry::limits::ACCESS_LOG_SCAN;
use shoal_telemetry::{Forwarder, Problems, TaskLogs, Tasks};
use tokio::sync::watch;

/// Starts to forward if the node has a destination, and makes the agent announce its tasks.
///
/// # Errors
/// A certificate file cannot be used.
pub fn start(
    config: &NodeConfig,
    agent: &mut RuntimeConfig,
    api: &Arc<Api>,
    feed: &Feed,
    stop: &Stop,
) -> Result<(), Failure> {
    let Some(mut settings) = config.forwarding.clone() else {
        return Ok(());
    };
    settings
        .labels
        .insert("node".to_owned(), config.name.to_string());
    settings.labels.extend(
        agent
            .info
            .site()
            .map(|site| ("site".to_owned(), site.to_string())),
    );
    let forwarder = Forwarder::new(settings, config.data.join("forwarding"));
    let forwarder =
        forwarder.map_err(|why| Failure::new(Exit::Usage, why, "run `shoal config check`"))?;
    if let Some(tasks) = forwarder.tasks() {
        let access_logs = watch_access_logs(Files::of(&agent.data));
        agent.output_observer = Some(Arc::new(Observer(tasks, access_logs)));
    }
    let (found, mut problems) = watch::channel(Problems::default());
    let feed = feed.clone();
    tokio::spawn(async move {
        while problems.changed().await.is_ok() {
            let Problems { failing, dropping } = problems.borrow_and_update().clone();
            let report = Forwarding { failing, dropping };
            feed.report(|it| it.forwarding = (report != Forwarding::default()).then_some(report));
        }
    });
    let (api, mut stop) = (Arc::clone(api), stop.clone());
    tokio::spawn(async move {
        tokio::select! {
            () = forwarder.run(move || scrape(Arc::clone(&api)), found) => {}
            () = stop.wanted() => {}
        }
    });
    Ok(())
}

async fn scrape(api: Arc<Api>) -> Option<String> {
    let own = Arc::clone(&api);
    basics::scrape(&api, Form::Text, move |view| {
        v1::metrics::samples(&own, view, &Sight::default())
    })
    .await
}

/// Lists the access logs of the ingress, which are forwarded like the logs of running tasks.
fn watch_access_logs(files: Files) -> watch::Receiver<Vec<TaskLogs>> {
    // List the logs before forwarding starts. A log that is missing from the initial list would
    // lose its saved position, and be forwarded again.
    let (found, logs) = watch::channel(access_logs(&files).unwrap_or_default());
    tokio::spawn(async move {
        while !found.is_closed() {
            tokio::time::sleep(ACCESS_LOG_SCAN).await;
            let files = files.clone();
            if let Ok(Some(all)) = tokio::task::spawn_blocking(move || access_logs(&files)).await {
                found.send_replace(all);
            }
        }
    });
    logs
}

fn access_logs(files: &Files) -> Option<Vec<TaskLogs>> {
    let all = files.services().ok()?.into_iter().map(|(id, sandbox)| {
        let labels = [
            ("service", id.trim_start_matches('/')),
            ("stream", "access"),
        ];
        let labels = labels
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into();
        TaskLogs { sandbox, labels }
    });
    Some(all.collect())
}

#[derive(Debug)]
struct Observer(Arc<Tasks>, watch::Receiver<Vec<TaskLogs>>);

impl OutputObserver for Observer {
    fn starting(&self, task: &Assignment, sandbox: PathBuf) {
        self.0.starting(logs(task, sandbox));
    }

    fn running(&self, all: &mut dyn Iterator<Item = (&Assignment, PathBuf)>) {
        let mut sources = self.1.borrow().clone();
        sources.extend(all.map(|(task, sandbox)| logs(task, sandbox)));
        self.0.running(sources);
    }
}

/// An assignment names its service, job or lane only in the variables that the built-in frameworks set.
fn logs(task: &Assignment, sandbox: PathBuf) -> TaskLogs {
    let label = |label, variable| {
        Some((
            label,
            task.spec.environment.get(variable)?.trim_start_matches('/'),
        ))
    };
    let workload = label("job", "CHRONOS_JOB_NAME")
        .or_else(|| label("lane", "SHOAL_LANE"))
        .or_else(|| label("service", "MARATHON_APP_ID"))
        .unwrap_or(("name", &*task.spec.name));
    let sidecar = label("sidecar", "MARATHON_CONTAINER_ID").filter(|_| task.is_sidecar());
    let id = task.key.task.executor().to_string();
    let labels = [workload, ("task", id.as_str())].into_iter().chain(sidecar);
    let labels = labels
        .map(|(name, value)| (name.to_owned(), value.to_owned()))
        .collect();
    TaskLogs { sandbox, labels }
}
