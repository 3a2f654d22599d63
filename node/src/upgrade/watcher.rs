//! Runs a new binary as a child of the previous one, and decides whether it is confirmed.
//!
//! The watcher keeps the node's process id. It passes on signals, and answers systemd in the node's place.

use std::io;
use std::process::Stdio;
use std::time::Duration;

use rustix::process::{Pid, Signal, kill_process};
use shoal_controllers::upgrades::local::{Trial, Verdict};
use shoal_controllers::upgrades::record::Release;
use shoal_host::trial;
use shoal_upgrade::health::{HEALTHY, UNHEALTHY};
use shoal_upgrade::limits::{TRIAL_HEARTBEAT, TRIAL_SILENCE};
use shoal_upgrade::store::Store;
use tokio::io::AsyncReadExt as _;
use tokio::process::{Child, ChildStdout, Command};
use tokio::signal::unix::{self, SignalKind, signal};
use tokio::time::{Instant, interval, timeout};

use crate::address::restart;
use crate::systemd;

/// What the watcher does after the trial.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Next {
    /// Execute the confirmed binary.
    Restart,
    /// Exit, because the node was asked to stop.
    Exit,
}

struct Watcher {
    child: Child,
    output: ChildStdout,
    signals: [unix::Signal; 4],
    heard: Instant,
    healthy_since: Option<Instant>,
    next: Next,
}

/// Runs a trial until the new binary has exited.
pub async fn run(store: &Store, trial: &Trial) -> (Verdict, Next) {
    match Watcher::start(store, trial) {
        Ok(mut watcher) => (watcher.watch(&trial.release).await, watcher.next),
        Err(error) => (
            Verdict::Broken(format!("cannot execute it: {error}")),
            Next::Restart,
        ),
    }
}

impl Watcher {
    fn start(store: &Store, trial: &Trial) -> io::Result<Watcher> {
        let listen = |it: Signal| signal(SignalKind::from_raw(it.as_raw()));
        let signals = [
            listen(Signal::TERM)?,
            listen(Signal::INT)?,
            listen(Signal::POWER)?,
            listen(Signal::HUP)?,
        ];
        restart::resume();
        let mut child = Command::from(restart::command(&store.binary(&trial.binary.digest)))
            .env(
                trial::VARIABLE,
                format!("{} {}", std::process::id(), trial::version()),
            )
            .env_remove("NOTIFY_SOCKET")
            .stdout(Stdio::piped())
            .spawn()?;
        let output = child.stdout.take().expect("it is piped");
        Ok(Watcher {
            child,
            output,
            signals,
            heard: Instant::now(),
            healthy_since: None,
            next: Next::Restart,
        })
    }

    async fn watch(&mut self, release: &Release) -> Verdict {
        let (start, mut ticks) = (Instant::now(), interval(TRIAL_HEARTBEAT));
        // Set once the child has been asked to stop.
        let mut decided: Option<(Verdict, Instant)> = None;
        loop {
            let [terminate, interrupt, power, hang_up] = &mut self.signals;
            tokio::select! {
                biased;
                _ = terminate.recv() => self.stop(Signal::TERM),
                _ = interrupt.recv() => self.stop(Signal::INT),
                _ = power.recv() => self.stop(Signal::POWER),
                _ = hang_up.recv() => self.send(Signal::HUP),
                status = self.child.wait() => {
                    let is_clean = status.as_ref().is_ok_and(|it| it.success());
                    let status = status.map_or_else(|it| it.to_string(), |it| it.to_string());
                    return match decided {
                        Some((verdict, _)) if is_clean => verdict,
                        Some(_) | None => self.blame(format!("it exited during its trial ({status})")),
                    };
                }
                Ok(byte) = self.output.read_u8() => self.hear(byte),
                _ = ticks.tick() => {
                    systemd::waiting("running a new binary on trial");
                    if self.next == Next::Exit {
                        let _polled_once = timeout(Duration::ZERO, systemd::extend_stop()).await;
                    }
                }
            }
            // While the machine shuts down, stopping the tasks may take long.
            let asked = decided
                .as_ref()
                .filter(|_| self.next == Next::Restart)
                .map(|it| it.1);
            if asked.unwrap_or(self.heard).elapsed() > TRIAL_SILENCE {
                let _exited = self.child.kill().await;
                return self.blame(format!("it did not respond for {TRIAL_SILENCE:?}"));
            }
            if decided.is_none()
                && self.next == Next::Restart
                && let Some(verdict) = self.judge(release, start)
            {
                decided = Some((verdict, Instant::now()));
                self.send(Signal::TERM);
            }
        }
    }

    fn hear(&mut self, byte: u8) {
        if [HEALTHY, UNHEALTHY].contains(&byte) {
            self.heard = Instant::now();
            self.healthy_since =
                (byte == HEALTHY).then(|| self.healthy_since.unwrap_or(self.heard));
        }
    }

    fn judge(&self, release: &Release, start: Instant) -> Option<Verdict> {
        let seconds = |it: u32| Duration::from_secs(it.into());
        if self
            .healthy_since
            .is_some_and(|it| self.heard - it >= seconds(release.healthy_for_seconds))
        {
            return Some(Verdict::Confirmed);
        }
        let limit = seconds(release.timeout_seconds);
        (start.elapsed() > limit)
            .then(|| Verdict::Interrupted(format!("it did not become healthy within {limit:?}")))
    }

    fn blame(&self, why: String) -> Verdict {
        match self.next {
            Next::Restart => Verdict::Broken(why),
            Next::Exit => Verdict::Interrupted("the node was stopped during the trial".to_owned()),
        }
    }

    fn stop(&mut self, signal: Signal) {
        self.next = Next::Exit;
        self.send(signal);
    }

    fn send(&self, signal: Signal) {
        if let Some(pid) = self
            .child
            .id()
            .and_then(|it| Pid::from_raw(it.cast_signed()))
        {
            let _exited = kill_process(pid, signal);
        }
    }
}
