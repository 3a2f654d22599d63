//! Feeds the usage history of this node's agent, and reads it for requests. The history itself is `shoal_usage`.

use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use http::StatusCode;
use shoal_agent_shell::runtime::{self, AgentHandle, AgentSnapshot};
use shoal_api::ServiceId;
use shoal_api::framework::SERVICES_FRAMEWORK;
use shoal_api::task::Assignment;
use shoal_host::telemetry::metrics::{Samples, catalogue};
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_usage::{Clock, History, Host, Process, Reading};
use shoal_v1::usage_history::{AgentHistory, ServiceHistory};
use tokio::sync::Mutex;
use tokio::time::timeout;

pub use shoal_usage::{Window, add_agent};

use crate::limits;

/// The path at which an agent serves its history to masters.
pub const TUNNEL_PATH: &str = "/usage-history";

/// Puts a recorder into `slot`, which takes a sample every minute until the agent stops.
pub fn start(slot: &OnceLock<Recorder>, agent: &AgentHandle) {
    let directory = agent.files.root().join("usage");
    let recorder = slot.get_or_init(|| Recorder {
        agent: agent.clone(),
        history: Arc::new(Mutex::new(History::new(directory.clone()))),
        directory,
    });
    let (recorder, mut status) = (recorder.clone(), agent.status.clone());
    tokio::spawn(async move {
        // The first reading is the baseline of the tasks that have outlived a restart.
        drop(timeout(limits::USAGE_WAIT, status.wait_for(|it| it.keeper)).await);
        while status.has_changed().is_ok() {
            drop(recorder.with_current(|_| ()).await);
            tokio::time::sleep(Clock::now().until_next_sample()).await;
        }
    });
}

/// Writes the samples that are only in memory, before the node stops.
pub async fn close(slot: &OnceLock<Recorder>) {
    if let Some(recorder) = slot.get() {
        drop(timeout(limits::USAGE_CLOSE, recorder.with_current(History::flush)).await);
    }
}

/// The history of one agent. One blocking thread at a time uses it, however slow the disk is.
#[derive(Clone, Debug)]
pub struct Recorder {
    agent: AgentHandle,
    directory: PathBuf,
    history: Arc<Mutex<History>>,
}

impl Recorder {
    /// Answers a master, which has authorized its caller. Without the parameter `service`, it describes the host.
    ///
    /// # Errors
    /// As [`window`] and [`Recorder::of_agent`].
    pub async fn serve_tunnel(&self, parameters: Option<&str>) -> Result<Reply, Box<Reply>> {
        let window = window(parameters)?;
        Ok(match query(parameters, "service") {
            Some(id) => reply::json(StatusCode::OK, &self.of_service(id, window).await?),
            None => reply::json(StatusCode::OK, &self.of_agent(window).await?),
        })
    }

    /// Adds the metrics of the host and of the history to a scrape. It blocks.
    pub fn export(&self, samples: &mut Samples) {
        Host::read().export(samples);
        let bytes = History::bytes_in(&self.directory);
        samples.add(&catalogue::HISTORY_BYTES, &[], bytes as f64);
    }

    /// The history of the host, with all of its services.
    ///
    /// # Errors
    /// 503 if the history is busy for too long.
    pub async fn of_agent(&self, window: Window) -> Result<AgentHistory, Box<Reply>> {
        let name = self.agent.info.name.to_string();
        self.with_current(move |it| it.of_agent(&name, window))
            .await
    }

    /// This agent's part of the history of a service.
    ///
    /// # Errors
    /// As [`Recorder::of_agent`].
    pub async fn of_service(
        &self,
        service: String,
        window: Window,
    ) -> Result<ServiceHistory, Box<Reply>> {
        let name = self.agent.info.name.to_string();
        self.with_current(move |it| it.of_service(&name, &service, window))
            .await
    }

    /// Records a reading, so that the history ends with the present, and then runs `work`.
    async fn with_current<T: Send + 'static>(
        &self,
        work: impl FnOnce(&mut History) -> T + Send + 'static,
    ) -> Result<T, Box<Reply>> {
        let working = async {
            let mut history = Arc::clone(&self.history).lock_owned().await;
            let knows_tasks = self.agent.status.borrow().keeper;
            let seen = self.agent.snapshot().await.filter(|_| knows_tasks);
            let done = tokio::task::spawn_blocking(move || {
                history.record(Reading {
                    clock: Clock::now(),
                    host: Host::read(),
                    processes: seen.as_ref().map(processes),
                });
                work(&mut history)
            });
            done.await.ok()
        };
        let done = timeout(limits::USAGE_WAIT, working).await;
        done.ok().flatten().ok_or_else(|| {
            let error = format!(
                "agent {} cannot read its history in time",
                self.agent.info.name
            );
            let hint = "try again; if it persists, check the agent's disk";
            Box::new(reply::problem(
                StatusCode::SERVICE_UNAVAILABLE,
                error,
                "",
                hint,
            ))
        })
    }
}

/// The window that a request's query selects.
///
/// # Errors
/// 400 for an invalid parameter.
pub fn window(parameters: Option<&str>) -> Result<Window, Box<Reply>> {
    Window::parse(parameters, Clock::now().time.max(0))
        .map_err(|error| Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", "")))
}

/// The service of an instance or of a standby.
pub fn service_of(task: &Assignment) -> Option<ServiceId> {
    match task.spec.site_task() {
        Some(own) => Some(own.service.clone()),
        None => (task.key.framework.as_str() == SERVICES_FRAMEWORK)
            .then(|| ServiceId::of_task(task.key.task.as_str()))?,
    }
}

fn processes(seen: &AgentSnapshot) -> BTreeMap<u32, Process> {
    let measured = runtime::measure(&seen.pids);
    let processes = seen.view.tasks.iter().filter_map(|task| {
        let usage = measured.get(&task.assignment.key)?;
        let process = Process {
            service: service_of(&task.assignment)?,
            cpu_seconds: usage.user_seconds + usage.system_seconds,
            memory_bytes: usage.resident_bytes,
        };
        Some((usage.pid, process))
    });
    processes.collect()
}
