//! Drives the state machines of the leader's controllers.

use std::convert::Infallible;
use std::future::poll_fn;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::task::Poll;
use std::time::Duration;

use shoal_api::Term;
use shoal_controllers::{Controller, Input, Kind, Machine, Output};
use shoal_host::clock;
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_master::{Answer, Refused, Request};
use tokio::sync::watch;
use tokio::task::{AbortHandle, JoinError, JoinSet, spawn_blocking};
use tokio::time::{sleep, timeout};

use crate::drive::mailbox::Mailbox;
use crate::limits::{CONTROLLER_RECOVERY, CONTROLLER_RESTART};
use crate::status_cache::StatusCache;

/// Runs one entry of [`Kind::ALL`] on this master.
#[derive(Debug)]
pub struct Driver {
    kind: Kind,
    master: Mailbox,
    /// The status cache of this node.
    pub board: Arc<StatusCache>,
}

/// The effects of one term that take time. They are aborted when the term ends.
#[derive(Debug)]
pub struct Tasks<R> {
    /// Fenced with the term, so that the next leader applies no request of these tasks.
    pub master: Mailbox,
    running: JoinSet<R>,
}

impl<R: Send + 'static> Tasks<R> {
    /// Starts a task whose result is reported to the controller.
    pub fn spawn(&mut self, task: impl Future<Output = R> + Send + 'static) -> AbortHandle {
        self.running.spawn(task)
    }
}

/// A running controller.
struct Session<'a, C: Controller> {
    driver: &'a Driver,
    machine: Machine<C>,
    tasks: Tasks<C::Report>,
    /// The time that the latest round computed.
    busy: Duration,
    has_conflict: bool,
}

type Perform<'a, C> =
    dyn FnMut(<C as Controller>::Effect, &mut Tasks<<C as Controller>::Report>) + Send + 'a;

type Running<'a> = Pin<&'a mut (dyn Future<Output = Result<Infallible, JoinError>> + Send + 'a)>;

impl Driver {
    /// The driver for the controller `kind`.
    pub fn new(kind: Kind, master: Mailbox, board: Arc<StatusCache>) -> Driver {
        counter(&catalogue::CONTROLLER_ROUNDS, &[kind.name()]).increment(0);
        Driver {
            kind,
            master,
            board,
        }
    }

    /// Runs a controller until the future is dropped. After a panic it continues with a `new` one.
    ///
    /// `perform` executes an effect. For one that takes time, it spawns a task that returns the report.
    pub async fn run<C: Controller + Send + 'static>(
        &self,
        new: impl Fn() -> C,
        perform: impl FnMut(C::Effect, &mut Tasks<C::Report>) + Send,
    ) {
        self.run_with(watch::channel(()).1, new, perform).await;
    }

    /// Like [`Driver::run`], for a controller with inputs outside the ledger. `signal` changes when they do.
    pub async fn run_with<C: Controller + Send + 'static, T: Send + Sync>(
        &self,
        mut signal: watch::Receiver<T>,
        new: impl Fn() -> C,
        mut perform: impl FnMut(C::Effect, &mut Tasks<C::Report>) + Send,
    ) {
        loop {
            self.supervise(pin!(self.drive(new(), &mut signal, &mut perform)))
                .await;
            sleep(CONTROLLER_RESTART).await;
        }
    }

    /// Returns when the controller has panicked, on this task or another, or when the runtime stops.
    async fn supervise(&self, mut running: Running<'_>) {
        let name = self.kind.name();
        let mut ended = poll_fn(|context| {
            // The caller discards the controller, so its inconsistent state is never read.
            match catch_unwind(AssertUnwindSafe(|| running.as_mut().poll(context))) {
                Ok(poll) => poll.map(|Err(error)| error.is_panic()),
                Err(_logged_by_hook) => Poll::Ready(true),
            }
        });
        let has_panicked = match timeout(CONTROLLER_RECOVERY, &mut ended).await {
            Ok(has_panicked) => has_panicked,
            Err(_) => {
                self.board.controller_recovered(name);
                ended.await
            }
        };
        if has_panicked {
            tracing::error!(controller = name, "a controller crashed; restarting it");
            self.board.controller_crashed(name);
        }
    }

    async fn drive<C: Controller + Send + 'static, T>(
        &self,
        controller: C,
        signal: &mut watch::Receiver<T>,
        perform: &mut Perform<'_, C>,
    ) -> Result<Infallible, JoinError> {
        let mut session = Session {
            driver: self,
            machine: Machine::new(controller),
            tasks: self.tasks(None),
            busy: Duration::ZERO,
            has_conflict: false,
        };
        loop {
            // Subscribing before the round ensures that no later change is missed.
            let (mut leading, mut records) =
                (self.board.watch_leading(), self.board.watch_records());
            let mut applied = self.board.watch_applied();
            signal.mark_unchanged();
            session = session.round(perform).await?;
            let Some(deadline) = session.machine.next_deadline() else {
                drop((applied, records));
                let _sender_outlives_driver = leading.changed().await;
                continue;
            };
            if session.has_conflict {
                continue;
            }
            // While only tasks change, a controller takes at most a fifth of one CPU.
            let pause = C::INTERVAL.max(session.busy * 4);
            let due = async {
                sleep(pause).await;
                tokio::select! {
                    () = sleep(deadline.since(clock::now())) => {}
                    _ = applied.changed() => {}
                    Ok(()) = signal.changed() => {}
                }
            };
            tokio::select! {
                () = due => {}
                _ = leading.changed() => {}
                _ = records.changed() => {}
                Some(joined) = session.tasks.running.join_next() => session.report(joined)?,
            }
        }
    }

    /// No master leads in term 0.
    fn tasks<R>(&self, term: Option<Term>) -> Tasks<R> {
        Tasks {
            master: self.master.fenced(term.unwrap_or(Term(0))),
            running: JoinSet::new(),
        }
    }
}

impl<C: Controller + Send + 'static> Session<'_, C> {
    /// Wakes the machine, and executes its outputs until it waits.
    async fn round(mut self, perform: &mut Perform<'_, C>) -> Result<Self, JoinError> {
        let Driver { kind, master, .. } = self.driver;
        // After a conflict the round queues with this master's other writers, so that they cannot starve it.
        let mut turn = match std::mem::take(&mut self.has_conflict) {
            true => Some(master.record_writers.lock().await),
            false => None,
        };
        self.busy = Duration::ZERO;
        self.follow_term();
        while let Some(joined) = self.tasks.running.try_join_next() {
            self.report(joined)?;
        }
        if self.machine.term().is_some()
            && let Answer::State(view) = master.ask(Request::ReadStale).await
        {
            shoal_failpoint::panic_if_armed(kind.name());
            self.machine
                .step(clock::now(), Input::Wake(Box::new(view), clock::calendar()));
        }
        while let Some(output) = self.machine.poll_output() {
            let request = match output {
                Output::Request(request) => *request,
                Output::Effect(effect) => {
                    perform(effect, &mut self.tasks);
                    continue;
                }
            };
            let is_read = matches!(request.unfenced(), Request::Read);
            counter(&catalogue::CONTROLLER_ROUNDS, &[kind.name()]).increment(is_read.into());
            let answer = master.ask(request).await;
            turn.take_if(|_| !is_read);
            self.has_conflict |= matches!(answer, Answer::Refused(Refused::Conflict));
            self.follow_term();
            // A round over hundreds of sites takes too long for the threads that serve Raft.
            let (mut machine, busy) = (self.machine, self.busy);
            (self.machine, self.busy) = spawn_blocking(move || {
                let began = clock::now();
                machine.step(began, Input::Answer(answer));
                (machine, busy + clock::now().since(began))
            })
            .await?;
        }
        Ok(self)
    }

    fn follow_term(&mut self) {
        let term = *self.driver.board.watch_leading().borrow();
        if term != self.machine.term() {
            self.tasks = self.driver.tasks(term);
            self.machine.step(clock::now(), Input::Leading(term));
        }
    }

    /// Fails if the task panicked, because the controller would wait for its report forever.
    fn report(&mut self, joined: Result<C::Report, JoinError>) -> Result<(), JoinError> {
        match joined {
            Ok(report) => self.machine.step(clock::now(), Input::Report(report)),
            Err(error) if error.is_panic() => return Err(error),
            Err(_aborted) => {}
        }
        Ok(())
    }
}
