//! The agent's side: starts, configures, restarts and replaces the process.

use std::fs::File;
use std::io::{self, ErrorKind};
use std::os::fd::OwnedFd;
use std::path::{Path, PathBuf};
use std::process::{ExitStatus, Stdio};
use std::time::Duration;

use prost::Message;
use rustix::process::{Signal, kill_process};
use shoal_host::clock::next_tick;
use shoal_host::stop::Stop;
use shoal_host::telemetry::metrics::{catalogue, counter};
use tokio::process::{Child, Command};
use tokio::sync::watch::{self, Receiver, Sender};
use tokio::task::spawn_blocking;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::component::Component;
use crate::directory::Directory;
use crate::log::Tail;
use crate::protocol::{ByComponent, Report, Request, own_binary};
use crate::samples::{Mirror, Samples};
use crate::{limits, process};

/// What the supervisor needs from its node.
#[derive(Debug)]
pub struct Settings {
    /// The agent's directory.
    pub directory: PathBuf,
    /// Becomes the standard input of the process, which then exits when it closes.
    pub lifeline: Option<OwnedFd>,
    /// Moves a process out of the agent's systemd unit. It may block.
    pub detach: fn(u32),
    /// Whether the agent belongs to a site. Its routes are then incomplete until it has heard its neighbours.
    pub is_in_site: bool,
}

/// The configuration and the status of one component.
type Channels<C> = (
    Sender<Option<<C as Component>::Config>>,
    Receiver<Option<<C as Component>::Status>>,
);

/// The agent's handle on its data plane.
#[derive(Debug)]
pub struct Supervisor {
    configs: Sender<ByComponent>,
    statuses: Receiver<ByComponent>,
}

impl Supervisor {
    /// Supervises until `stop` is set. The process keeps running after that.
    pub fn start(settings: Settings, mut stop: Stop) -> Supervisor {
        let (configs, wanted) = watch::channel(ByComponent::new());
        let (reported, statuses) = watch::channel(ByComponent::new());
        let delay = match settings.is_in_site {
            true => limits::DATAPLANE_SITE_DELAY,
            false => Duration::ZERO,
        };
        let control = Control {
            directory: Directory::of(&settings.directory),
            settings,
            reported,
            child: None,
            serving: None,
            sent: ByComponent::new(),
            mirror: Mirror::default(),
            held_until: Instant::now() + delay,
            has_spawned: false,
            is_failing: false,
            timeouts: 0,
        };
        tokio::spawn(async move {
            tokio::select! {
                biased;
                () = stop.wanted() => {}
                () = control.run(wanted) => {}
            }
        });
        Supervisor { configs, statuses }
    }

    /// The channels of one component. While its configuration is `None`, a running process keeps the one that it has.
    /// Its status is `None` while it is off or no process answers.
    pub fn component<C: Component>(&self) -> Channels<C> {
        let (config, mut wanted) = watch::channel(None::<C::Config>);
        let (reported, status) = watch::channel(None);
        let (configs, mut statuses) = (self.configs.clone(), self.statuses.clone());
        tokio::spawn(async move {
            while wanted.changed().await.is_ok() {
                let encoded = wanted
                    .borrow_and_update()
                    .as_ref()
                    .map(Message::encode_to_vec);
                configs.send_modify(|all| {
                    all.extend(encoded.map(|it| (C::NAME.to_owned(), it.into())))
                });
            }
        });
        statuses.mark_changed();
        tokio::spawn(async move {
            while statuses.changed().await.is_ok() {
                let new = decode::<C>(&statuses.borrow_and_update());
                reported.send_if_modified(|old| std::mem::replace(old, new) != *old);
            }
        });
        (config, status)
    }
}

/// Reads the status of a component, given the agent's directory. It blocks. `None` if the component does not run.
///
/// # Errors
/// The caller may not enter the directory, or the process does not answer.
pub fn status<C: Component>(agent: &Path) -> io::Result<Option<C::Status>> {
    match Directory::of(agent).ask(&Request::default()) {
        Err(error) if is_absent(&error) => Ok(None),
        report => Ok(decode::<C>(&report?.statuses)),
    }
}

fn decode<C: Component>(statuses: &ByComponent) -> Option<C::Status> {
    C::Status::decode(statuses.get(C::NAME)?.clone()).ok()
}

fn is_absent(error: &io::Error) -> bool {
    matches!(
        error.kind(),
        ErrorKind::NotFound | ErrorKind::ConnectionRefused
    )
}

struct Control {
    settings: Settings,
    directory: Directory,
    reported: Sender<ByComponent>,
    /// The process that this agent started, until it exits.
    child: Option<Child>,
    /// The id of the process that answered last.
    serving: Option<u32>,
    /// The configurations that it has applied.
    sent: ByComponent,
    mirror: Mirror,
    /// Until this time, the configurations of the previous agent process stay in effect.
    held_until: Instant,
    has_spawned: bool,
    /// Whether a failure was logged since the last answer.
    is_failing: bool,
    timeouts: u32,
}

impl Control {
    async fn run(mut self, mut wanted: Receiver<ByComponent>) {
        let (mut log, mut retry) = (Tail::new(self.directory.log()), limits::DATAPLANE_RETRY);
        loop {
            let configs = wanted.borrow_and_update().clone();
            let is_needed = configs.values().any(|it| !it.is_empty());
            let mut retry_at = None;
            match self.synchronize(configs).await {
                Ok(()) => retry = limits::DATAPLANE_RETRY,
                Err(error) => {
                    self.recover(&error, is_needed);
                    if is_needed {
                        retry_at = Some(Instant::now() + retry);
                        retry = limits::DATAPLANE_TICK.min(retry * 2);
                    }
                }
            }
            let _no_log_yet = log.forward();
            let next = retry_at.unwrap_or_else(|| next_tick(limits::DATAPLANE_TICK));
            let polls = is_needed || self.serving.is_some() || self.timeouts > 0;
            tokio::select! {
                Ok(()) = wanted.changed() => {}
                () = sleep_until(next), if polls => {}
                status = exit_of(&mut self.child) => {
                    if let Some(status) = status.filter(|it| !it.success()) {
                        self.fail(&status.to_string());
                    }
                    self.child = None;
                    sleep(retry).await;
                }
            }
        }
    }

    /// Sends the configurations that have changed, and takes the report.
    async fn synchronize(&mut self, mut configs: ByComponent) -> io::Result<()> {
        let is_held = Instant::now() < self.held_until;
        configs.retain(|name, config| !is_held && self.sent.get(name) != Some(config));
        let request = Request {
            configs: configs.clone(),
            is_agent: true,
            is_successor: false,
        };
        let directory = self.directory.clone();
        let mut asking = std::pin::pin!(directory.ask_async(&request));
        let report = match timeout(limits::DATAPLANE_STALL, &mut asking).await {
            Ok(answer) => answer?,
            Err(_) => {
                // Without statuses, the agent gives up the floating address and reports its ports as failed.
                if !self.reported.send_replace(ByComponent::new()).is_empty() {
                    tracing::warn!("the data plane process does not answer");
                }
                asking.await?
            }
        };
        (self.is_failing, self.timeouts) = (false, 0);
        if self.serving.replace(report.pid) != Some(report.pid) {
            self.adopt(&report);
        }
        self.sent.extend(configs);
        self.mirror.export(report.samples);
        self.reported
            .send_if_modified(|old| std::mem::replace(old, report.statuses) != *old);
        Ok(())
    }

    /// Handles the first report of a process. One of another binary is replaced, and keeps serving if that fails.
    fn adopt(&mut self, report: &Report) {
        self.sent.clear();
        self.mirror = match self.has_spawned {
            true => Mirror::default(),
            false => Mirror::after(report.samples.clone()),
        };
        if !self.has_spawned && report.binary != own_binary() && !shoal_host::trial::is_active() {
            tracing::info!(
                pid = report.pid,
                "replacing the data plane process of another binary"
            );
            self.start();
        }
    }

    fn recover(&mut self, error: &io::Error, is_needed: bool) {
        self.sent.clear();
        if error.kind() == ErrorKind::WouldBlock {
            self.timeouts += 1;
            if self.timeouts == limits::DATAPLANE_TIMEOUTS {
                self.fail("it does not answer");
                let pid = self.directory.connect().and_then(|it| it.peer());
                let _exited = pid.map(|pid| kill_process(pid, Signal::KILL));
            }
        } else if self.child.is_none() {
            // A process whose components are all off exits by itself.
            if self.serving.take().is_some() && !self.reported.borrow().is_empty() {
                self.fail("it has exited");
            }
            (self.held_until, self.timeouts) = (Instant::now(), 0);
            self.mirror.export(Samples::default());
            self.reported.send_replace(ByComponent::new());
            if is_needed {
                self.start();
            }
        }
    }

    /// Reports the first failure of an outage.
    fn fail(&mut self, reason: &str) {
        if !std::mem::replace(&mut self.is_failing, true) {
            counter(&catalogue::DATAPLANE_FAILURES, &[]).increment(1);
            tracing::error!(reason, log = %self.directory.log().display(), "the data plane process has failed");
        }
    }

    fn start(&mut self) {
        self.has_spawned = true;
        match self.spawn() {
            Ok(child) => self.child = Some(child),
            Err(error) => self.fail(&format!("cannot start it: {error}")),
        }
    }

    fn spawn(&self) -> io::Result<Child> {
        self.directory.create()?;
        let log = File::options()
            .create(true)
            .append(true)
            .open(self.directory.log())?;
        let lifeline = self.settings.lifeline.as_ref();
        let input = lifeline.map(OwnedFd::try_clone).transpose()?;
        let child = Command::new(shoal_program::previous().unwrap_or_else(shoal_program::path))
            .arg0(shoal_program::NAME)
            .arg(process::COMMAND)
            .arg(std::path::absolute(&self.settings.directory)?)
            .args(lifeline.map(|_| process::LIFELINE))
            .args(tracing::enabled!(tracing::Level::DEBUG).then_some(process::VERBOSE))
            .env_remove("NOTIFY_SOCKET")
            .current_dir("/")
            .stdin(input.map_or_else(Stdio::null, Stdio::from))
            .stdout(Stdio::null())
            .stderr(log)
            .spawn()?;
        tracing::debug!(pid = child.id(), "started the data plane process");
        if let (Some(pid), None) = (child.id(), lifeline) {
            let detach = self.settings.detach;
            spawn_blocking(move || detach(pid));
        }
        Ok(child)
    }
}

/// Waits for a child to exit, or forever if there is none.
async fn exit_of(child: &mut Option<Child>) -> Option<ExitStatus> {
    match child {
        Some(child) => child.wait().await.ok(),
        None => std::future::pending().await,
    }
}
