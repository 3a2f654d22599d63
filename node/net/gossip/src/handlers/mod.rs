//! Event handlers: scripts that run on what happens among the members, as Serf runs them.
//!
//! What lives here: which script runs when, with which environment and input, and the bounds on
//! all of it. What deliberately does not: the gossip, and anything that decides by a script but
//! the answer of a query.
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

/// Each is shown from the start, so that the first one is a change.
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

/// Gives running handlers other specifications.
#[derive(Clone, Debug)]
pub struct Handlers {
    specs: watch::Sender<Arc<[HandlerSpec]>>,
    dialect: Dialect,
}

impl Handlers {
    /// Other scripts from here on; what runs or waits is not cut off.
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

/// Starts the handlers of a node. They end with its gossip.
pub fn start(gossip: Gossip, specs: Vec<HandlerSpec>, dialect: Dialect) -> Handlers {
    for outcome in OUTCOMES {
        counter(&catalogue::HANDLER_RUNS, &[outcome]).increment(0);
    }
    let (sender, watched) = watch::channel(Arc::from(specs));
    // Before it returns: the node may join at once.
    let known = (gossip.notifications(), Coalescer::new(&gossip.members()));
    tokio::spawn(serve(gossip, known, watched, dialect));
    Handlers {
        specs: sender,
        dialect,
    }
}

/// One script with what waits for it: what happened first runs first.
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
    // Whether others may still come.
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

/// One for each specification; who has one already goes on, with all that waits.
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
            // The gossip's end is seen by who drives this.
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

/// The role that Serf's scripts are told: the tag `role`, or what the node is.
fn role(member: &Member) -> &str {
    let tag = member.tags.get("role").or_else(|| member.tags.get("roles"));
    tag.map_or("", |role| role)
}

/// Whether a happening may be of use to a handler.
fn is_internal(notification: &Notification) -> bool {
    match notification {
        Notification::Event(event) => event.name.is_internal(),
        Notification::Query(query) => query.name.is_internal(),
        Notification::Member(_) => false,
    }
}
