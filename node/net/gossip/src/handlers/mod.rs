//! Event handlers: scripts that run on member events, user events and queries, as in Serf.
//!
//! This module decides which script runs when, with which environment and input, and within which
//! limits. A script's output is used only as the answer to a query.
//!
//! Source: Serf's documentation of event handlers; its scripts run unchanged.

pub mod coalesce;
mod job;
mod run;
pub mod spec;

use std::net::SocketAddr;
use std::sync::Arc;

use shoal_api::member::Member;
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::sync::broadcast::Receiver;
use tokio::sync::broadcast::error::RecvError;
use tokio::sync::{mpsc, watch};
use tokio::time::{Instant, sleep_until};

use crate::gossip::{Gossip, Notification};
use crate::limits;
use coalesce::Coalescer;
use job::Job;

pub use job::Trigger;
pub use spec::HandlerSpec;

/// Each outcome is exported as zero at startup, so that its first occurrence shows as an increase.
const OUTCOMES: [&str; 5] = ["succeeded", "failed", "slow", "dropped", "missed"];

/// The rules by which handlers run.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Dialect {
    /// Each handler has its own queue, and sees the built-in tags.
    Native,
    /// Handlers share one queue, see no built-in tags, and respond with both output streams. Holds the node's RPC address.
    Serf(Option<SocketAddr>),
}

/// Scripts with their jobs, which run in order.
type Queue = mpsc::Sender<(Arc<str>, Job)>;

/// A handle that reconfigures the running handlers.
#[derive(Clone, Debug)]
pub struct Handlers {
    specs: watch::Sender<Arc<[HandlerSpec]>>,
    dialect: Dialect,
}

impl Handlers {
    /// Replaces the handlers. Running and queued invocations still finish.
    pub fn set(&self, specs: Vec<HandlerSpec>) {
        self.specs.send_replace(specs.into());
    }

    /// Leaves the gossip. In Serf's dialect, it then runs the `member-leave` handlers for this node itself.
    pub async fn leave(&self, gossip: &Gossip) {
        let local_status = gossip.local_status().await;
        gossip.leave().await;
        let (Ok(local_status), Dialect::Serf(_)) = (local_status, self.dialect) else {
            return;
        };
        let trigger = Trigger::Members("member-leave", vec![local_status.me.clone()]);
        let job = Job::of(&local_status.me, &trigger, self.dialect);
        let specs = Arc::clone(&self.specs.borrow());
        for spec in specs.iter() {
            for _ in 0..spec.runs(&trigger, self.dialect) {
                run::run(&spec.script, &job).await;
            }
        }
    }
}

/// Starts a node's handlers. They stop when gossip stops.
pub fn start(gossip: Gossip, specs: Vec<HandlerSpec>, dialect: Dialect) -> Handlers {
    for outcome in OUTCOMES {
        counter(&catalogue::HANDLER_RUNS, &[outcome]).increment(0);
    }
    let (sender, watched) = watch::channel(Arc::from(specs));
    // Subscribe before returning, because the node may join immediately.
    let known = (gossip.notifications(), Coalescer::new(&gossip.members()));
    tokio::spawn(serve(gossip, known, watched, dialect));
    Handlers {
        specs: sender,
        dialect,
    }
}

/// A handler and its FIFO queue of invocations.
struct Worker {
    spec: HandlerSpec,
    jobs: Queue,
}

async fn serve(
    gossip: Gossip,
    (mut notifications, mut coalescer): (Receiver<Notification>, Coalescer),
    mut watched: watch::Receiver<Arc<[HandlerSpec]>>,
    dialect: Dialect,
) {
    if let Ok(local_status) = gossip.local_status().await {
        coalescer.starts(local_status.me, Instant::now());
    }
    let shared = (dialect != Dialect::Native)
        .then(|| start_queue(&gossip, limits::HANDLER_JOBS * limits::HANDLERS));
    let mut workers = assign_workers(
        &gossip,
        shared.as_ref(),
        &watched.borrow_and_update(),
        Vec::new(),
    );
    // Whether the specifications can still change.
    let mut told = true;
    loop {
        let due = coalescer.due();
        let wake = due.unwrap_or_else(|| Instant::now() + limits::HANDLER_COALESCE_MOST);
        tokio::select! {
            notification = notifications.recv() => match notification {
                Ok(notification) => {
                    if let Some(trigger) = coalescer.take(notification, Instant::now()) {
                        dispatch(&gossip, dialect, &workers, vec![trigger]).await;
                    }
                }
                Err(RecvError::Lagged(missed)) => {
                    tracing::warn!(missed, "event handlers are too slow; events were dropped");
                    counter(&catalogue::HANDLER_RUNS, &["missed"]).increment(missed);
                }
                Err(RecvError::Closed) => return,
            },
            changed = watched.changed(), if told => match changed {
                Ok(()) => workers = assign_workers(&gossip, shared.as_ref(), &watched.borrow_and_update(), workers),
                Err(_) => told = false,
            },
            () = sleep_until(wake) => {
                let triggers = coalescer.flush(Instant::now());
                dispatch(&gossip, dialect, &workers, triggers).await;
            }
        }
    }
}

/// Returns one worker per specification. An unchanged handler keeps its worker and queue.
fn assign_workers(
    gossip: &Gossip,
    shared: Option<&Queue>,
    specs: &[HandlerSpec],
    mut old: Vec<Worker>,
) -> Vec<Worker> {
    let assign_workers = |spec: &HandlerSpec| {
        if let Some(same) = old.iter().position(|worker| worker.spec == *spec) {
            return old.swap_remove(same);
        }
        let jobs = shared
            .cloned()
            .unwrap_or_else(|| start_queue(gossip, limits::HANDLER_JOBS));
        Worker {
            spec: spec.clone(),
            jobs,
        }
    };
    specs.iter().map(assign_workers).collect()
}

fn start_queue(gossip: &Gossip, capacity: usize) -> Queue {
    let (jobs, waiting) = mpsc::channel(capacity);
    tokio::spawn(work(gossip.clone(), waiting));
    jobs
}

async fn work(gossip: Gossip, mut jobs: mpsc::Receiver<(Arc<str>, Job)>) {
    while let Some((script, job)) = jobs.recv().await {
        let answered = run::run(&script, &job).await;
        if let (Some(key), Some(body)) = (job.answers, answered) {
            // This fails only if gossip has stopped, which the node detects elsewhere.
            let _ended = gossip.answer(key, body).await;
        }
    }
}

async fn dispatch(gossip: &Gossip, dialect: Dialect, workers: &[Worker], triggers: Vec<Trigger>) {
    if triggers.is_empty() || workers.is_empty() {
        return;
    }
    let Ok(local_status) = gossip.local_status().await else {
        return;
    };
    for trigger in triggers {
        let runs = workers
            .iter()
            .flat_map(|it| std::iter::repeat_n(it, it.spec.runs(&trigger, dialect)));
        for worker in runs {
            let job = Job::of(&local_status.me, &trigger, dialect);
            if worker
                .jobs
                .try_send((Arc::clone(&worker.spec.script), job))
                .is_err()
            {
                tracing::warn!(
                    script = &*worker.spec.script,
                    "an event handler's queue is full"
                );
                counter(&catalogue::HANDLER_RUNS, &["dropped"]).increment(1);
            }
        }
    }
}

/// The role that scripts see: the tag `role`, or else the built-in tag `roles`.
fn role(member: &Member) -> &str {
    let tag = member.tags.get("role").or_else(|| member.tags.get("roles"));
    tag.map_or("", |role| role)
}

/// Whether an event or query is internal, and so hidden from handlers.
fn is_internal(notification: &Notification) -> bool {
    match notification {
        Notification::Event(event) => event.name.is_internal(),
        Notification::Query(query) => query.name.is_internal(),
        Notification::Member(_) => false,
    }
}
