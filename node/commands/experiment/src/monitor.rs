//! Watches an experiment: samples its probes on threads, follows its faults, and keeps its timeline.

use std::collections::BTreeSet;
use std::sync::mpsc::{self, Receiver, SyncSender};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use shoal_cli::say;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_host::signal::{SignalKind, signal};
use shoal_v1::experiments::{ExperimentEvent, Verdict};

use crate::clients::{self, Flow, Tally};
use crate::entrance::Entrance;
use crate::file::Probe;
use crate::probe::{Sample, Sampler};
use crate::request::Served;
use crate::series::{Series, State};
use crate::{faults, limits, report};

/// Why an experiment stops early.
pub(crate) type Stop = (Verdict, String);

enum Message {
    /// The probe's index, when the sample began, how long it took, and its result.
    Sample(usize, Instant, Duration, Sample),
    /// The indexes of the flow and of its address, when the request was sent, and its result.
    Request((usize, usize), Instant, Served),
    /// The fault's name, and whether it ended before its time limit.
    FaultEnded(String, bool),
    Signal,
}

/// What is known about one probe.
#[derive(Debug)]
pub(crate) struct Watched {
    pub probe: Probe,
    pub aborts: bool,
    pub series: Series,
    /// What the newest sample observed.
    pub seen: String,
    /// What the first failed sample observed.
    pub first_failure: Option<String>,
    /// What it observed when the time to recover ran out.
    pub unrecovered: Option<String>,
    /// The samples of an `http` probe, as requests.
    pub requests: Tally,
}

pub(crate) struct Monitor {
    pub started: Instant,
    pub probes: Vec<Watched>,
    pub flows: Vec<Flow>,
    pub timeline: Vec<ExperimentEvent>,
    /// The faults that may be active.
    pub faults: BTreeSet<String>,
    /// Whether an abort condition or the early end of a fault stops the experiment.
    pub is_armed: bool,
    sender: SyncSender<Message>,
    messages: Receiver<Message>,
}

impl Monitor {
    /// Starts sampling. The threads end with the monitor.
    ///
    /// # Errors
    /// A probe names a service or a job that does not exist.
    pub fn start(
        client: &Client,
        probes: Vec<(Probe, bool)>,
        interval: Duration,
    ) -> Result<Monitor, Failure> {
        let (sender, messages) = mpsc::sync_channel(limits::PROBES * 64);
        let mut watched = Vec::new();
        for (index, (probe, aborts)) in probes.into_iter().enumerate() {
            let (mut sampler, sender) = (Sampler::new(&probe, client), sender.clone());
            if probe.service.is_some() || probe.job.is_some() {
                sampler.sample()?;
            }
            spawn(move || {
                loop {
                    let began = Instant::now();
                    let sample = sampler
                        .sample()
                        .unwrap_or_else(|failure| (State::Failed, failure.error));
                    if sender
                        .send(Message::Sample(index, began, began.elapsed(), sample))
                        .is_err()
                    {
                        return;
                    }
                    sleep(interval.saturating_sub(began.elapsed()));
                }
            });
            watched.push(Watched {
                probe,
                aborts,
                series: Series::default(),
                seen: "no sample".to_owned(),
                first_failure: None,
                unrecovered: None,
                requests: Tally::default(),
            });
        }
        forward_signals(sender.clone()).map_err(|error| {
            Failure::new(
                Exit::Failed,
                format!("cannot listen for signals: {error}"),
                "",
            )
        })?;
        Ok(Monitor {
            started: Instant::now(),
            probes: watched,
            flows: Vec::new(),
            timeline: Vec::new(),
            faults: BTreeSet::new(),
            is_armed: false,
            sender,
            messages,
        })
    }

    pub fn now(&self) -> f64 {
        self.started.elapsed().as_secs_f64()
    }

    /// Adds an event to the timeline, and shows it.
    pub fn note(&mut self, kind: &str, message: &str) {
        self.note_at(self.now(), kind, message);
    }

    pub fn note_at(&mut self, at: f64, kind: &str, message: &str) {
        let event = ExperimentEvent {
            at: report::rounded(at),
            kind: kind.to_owned(),
            message: report::shortened(message),
        };
        say(report::event(&event));
        if self.timeline.len() < limits::TIMELINE_EVENTS || kind == "phase" {
            self.timeline.push(event);
        }
    }

    /// Starts sending requests to a published port or a route.
    pub fn send_requests(&mut self, entrance: Entrance) {
        let (flow, sender) = (self.flows.len(), self.sender.clone());
        let agents = entrance.addresses.len();
        let plural = if agents == 1 { "" } else { "es" };
        self.note(
            "step",
            &format!("sending {} to {agents} address{plural}", entrance.name),
        );
        self.flows.push(Flow::new(entrance.clone()));
        clients::send(entrance, move |address, began, served| {
            sender
                .send(Message::Request((flow, address), began, served))
                .is_ok()
        });
    }

    /// Follows a fault that was requested at `sent`, and is in effect now.
    pub fn follow(&self, client: &Client, name: String, sent: Instant, limit: Duration) {
        let (client, sender) = (
            client.widened([], limits::PROBE_TIMEOUT),
            self.sender.clone(),
        );
        let overdue = Instant::now() + limit + limits::FAULT_END;
        spawn(move || {
            let has_ended = || {
                client
                    .get(&faults::path(&name))
                    .is_err_and(|failure| failure.exit == Exit::NotFound)
            };
            while Instant::now() < overdue && !has_ended() {
                sleep(limits::FAULT_POLL);
            }
            sender.send(Message::FaultEnded(name, sent.elapsed() < limit))
        });
    }

    /// Processes what happens until `is_done`, or for `limit`. Returns whether it is done.
    pub fn wait(
        &mut self,
        limit: Duration,
        mut is_done: impl FnMut(&Monitor) -> bool,
    ) -> Result<bool, Stop> {
        let began = Instant::now();
        loop {
            while let Ok(message) = self.messages.try_recv() {
                self.receive(message)?;
            }
            if is_done(self) {
                return Ok(true);
            } else if began.elapsed() >= limit {
                return Ok(false);
            } else if let Ok(message) = self.messages.recv_timeout(crate::local::POLL) {
                self.receive(message)?;
            }
        }
    }

    fn receive(&mut self, message: Message) -> Result<(), Stop> {
        match message {
            Message::Signal => Err((
                Verdict::Interrupted,
                "a signal stopped the experiment".to_owned(),
            )),
            Message::Sample(index, began, took, sample) => {
                let watched = &mut self.probes[index];
                if watched.probe.http.is_some() {
                    let served = (sample.0 == State::Ok).then_some(took);
                    watched.requests.add(served.ok_or_else(|| sample.1.clone()));
                }
                self.sample(index, began, sample)
            }
            Message::Request((flow, address), began, served) => {
                let at = began.duration_since(self.started).as_secs_f64();
                if let Some((kind, message)) = self.flows[flow].add(address, at, served) {
                    self.note_at(at, kind, &message);
                }
                Ok(())
            }
            Message::FaultEnded(name, _) if !self.faults.remove(&name) => Ok(()),
            Message::FaultEnded(name, true) if self.is_armed => Err((
                Verdict::NotInjected,
                format!("fault {name} was halted or failed before its time limit"),
            )),
            Message::FaultEnded(name, _) => {
                self.note("fault", &format!("{name} has ended"));
                Ok(())
            }
        }
    }

    fn sample(&mut self, index: usize, began: Instant, (state, seen): Sample) -> Result<(), Stop> {
        let at = began.saturating_duration_since(self.started).as_secs_f64();
        let watched = &mut self.probes[index];
        let is_new = watched.series.last.is_none_or(|(_, last)| last != state)
            || (state == State::Degraded && seen != watched.seen);
        let message = format!("{}: {seen}", watched.probe.label());
        watched.series.add(at, state);
        if state == State::Failed {
            watched.first_failure.get_or_insert_with(|| seen.clone());
        }
        watched.seen = seen;
        let aborts = watched.aborts && state == State::Failed && self.is_armed;
        if is_new {
            self.note_at(at, state.as_str(), &message);
        }
        match aborts {
            true => Err((Verdict::Aborted, message)),
            false => Ok(()),
        }
    }
}

/// The first signal stops the experiment, which then rolls back. The second one exits at once.
fn forward_signals(sender: SyncSender<Message>) -> std::io::Result<()> {
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .build()?;
    let [interrupt, terminate, hang_up] = {
        let _entered = runtime.enter();
        [
            SignalKind::interrupt(),
            SignalKind::terminate(),
            SignalKind::hangup(),
        ]
        .map(signal)
    };
    let (mut interrupt, mut terminate, mut hang_up) = (interrupt?, terminate?, hang_up?);
    spawn(move || {
        let mut next = || {
            runtime.block_on(async {
                tokio::select! {
                    _ = interrupt.recv() => {}
                    _ = terminate.recv() => {}
                    _ = hang_up.recv() => {}
                }
            });
        };
        next();
        if sender.send(Message::Signal).is_ok() {
            next();
        }
        std::process::exit(130)
    });
    Ok(())
}
