//! Runs an experiment: the steady state, the steps, the rollback and the recovery. Then it judges the result.

use std::process::Stdio;
use std::time::{Duration, Instant};

use shoal_cli::say;
use shoal_cli::services::loss;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Failure};
use shoal_spec::model::{self, Command};
use shoal_v1::chaos::{FaultAction, FaultSpec};
use shoal_v1::experiments::{ExperimentReport, ExperimentSummary, ProbeReport, Verdict};

use crate::clients::{self, ClientsReport, Flow, Tally};
use crate::file::{Clients, Experiment};
use crate::local::{self, Running};
use crate::monitor::{Monitor, Stop, Watched};
use crate::outcome::Report;
use crate::prediction::{Forecast, Prediction};
use crate::report::{percent, rounded, shortened};
use crate::series::{Series, State};
use crate::{entrance, faults, limits};

struct Runner<'a> {
    client: &'a Client,
    experiment: &'a Experiment,
    monitor: Monitor,
    injected: u32,
    /// The ports, routes and addresses that get no requests, each with the reason.
    not_measured: Vec<String>,
    predictions: Vec<Prediction>,
}

fn duration(given: model::Duration) -> Duration {
    Duration::from_millis(given.0)
}

/// # Errors
/// A probe names a service or a job that does not exist. Nothing was injected.
pub(crate) fn run(client: &Client, experiment: &Experiment, seed: u32) -> Result<Report, Failure> {
    let steady = experiment
        .steady_state
        .iter()
        .map(|probe| (probe.clone(), false));
    let probes = steady.chain(experiment.abort.iter().map(|probe| (probe.clone(), true)));
    let monitor = Monitor::start(
        client,
        probes.collect(),
        experiment.interval.map_or(limits::INTERVAL, duration),
    )?;
    let started = shoal_host::clock::calendar().as_seconds();
    let mut runner = Runner {
        client,
        experiment,
        monitor,
        injected: 0,
        not_measured: Vec::new(),
        predictions: Vec::new(),
    };
    runner.monitor.note(
        "phase",
        &format!("{}: checking the steady state", experiment.title),
    );
    let stop = runner
        .settle()
        .and_then(|()| runner.start_clients())
        .and_then(|()| runner.perform())
        .err();
    Ok(runner.report(stop, seed, started))
}

impl Runner<'_> {
    /// Waits for the steady state. Measurement starts from there.
    fn settle(&mut self) -> Result<(), Stop> {
        let is_ready = |it: &Watched| match it.series.last {
            Some((_, state)) => state == State::Ok || (it.aborts && state == State::Degraded),
            None => false,
        };
        self.monitor.wait(limits::SETTLE, |monitor| {
            monitor.probes.iter().all(is_ready)
        })?;
        if let Some(unready) = self.monitor.probes.iter().find(|it| !is_ready(it)) {
            let why = format!(
                "not steady before the first step: {}: {}",
                unready.probe.label(),
                unready.seen
            );
            return Err((Verdict::NotSteady, why));
        }
        let now = self.monitor.now();
        for watched in &mut self.monitor.probes {
            let last = std::mem::take(&mut watched.series).last;
            watched.series.last = last.map(|(_, state)| (now, state));
            watched.first_failure = None;
            watched.requests = Tally::default();
        }
        Ok(())
    }

    /// Starts the requests to the published ports and routes that serve one before the fault.
    fn start_clients(&mut self) -> Result<(), Stop> {
        let Some(Clients::Service { name, max_failed }) = &self.experiment.clients else {
            return Ok(());
        };
        let (usable, not_measured) = clients::try_out(entrance::find(self.client, name));
        // Trying the addresses can take seconds. Restart the measurement, so that this time does
        // not count toward the probes' availability.
        self.settle()?;
        if usable.is_empty() && max_failed.is_some() {
            let why = not_measured.join("; ");
            return Err((
                Verdict::NotSteady,
                format!("--max-failed needs a client to measure: {why}"),
            ));
        }
        for why in &not_measured {
            self.monitor.note("unobserved", &format!("clients: {why}"));
        }
        self.not_measured = not_measured;
        for entrance in usable {
            self.monitor.send_requests(entrance);
        }
        Ok(())
    }

    /// Shows what `shoal plan --lose` predicts for an outage. The fault does not depend on the answer.
    fn forecast(&self, name: &str, spec: &FaultSpec) -> Option<Forecast> {
        if spec.action != FaultAction::Outage || self.predictions.len() >= limits::PREDICTIONS {
            return None;
        }
        // Skip the prediction during another fault. The request could block on a paused master, and
        // delay this fault until the other one has ended.
        if self.monitor.faults.iter().any(|it| it != name) {
            return Some(Forecast::missing("another fault was active"));
        }
        let forecast = Forecast::ask(self.client, name, spec);
        if let Ok(predicted) = &forecast.loss {
            say(format_args!(
                "\nThe prediction of `shoal plan --lose`. {}",
                loss::describe(predicted)
            ));
            loss::warn(predicted);
        }
        Some(forecast)
    }

    /// The first reason to stop wins. The rollback runs whatever happens.
    fn perform(&mut self) -> Result<(), Stop> {
        self.monitor.is_armed = true;
        let stepped = self.steps();
        self.monitor.is_armed = false;
        if let Err((_, why)) = &stepped {
            self.monitor.note("error", why);
        }
        let rolled_back = self.roll_back();
        let has_timed_out = self
            .monitor
            .probes
            .iter()
            .any(|it| it.unrecovered.is_some());
        let recovered = match &stepped {
            _ if has_timed_out => Ok(()),
            Ok(()) | Err((Verdict::Aborted, _)) => self.recover().map(drop),
            Err(_) => Ok(()),
        };
        stepped.and(recovered).and(rolled_back)
    }

    fn steps(&mut self) -> Result<(), Stop> {
        for step in &self.experiment.step {
            self.monitor.wait(Duration::ZERO, |_| true)?;
            if let Some(spec) = &step.fault {
                let name = self.inject(spec)?;
                self.monitor.wait(Duration::MAX, |monitor| {
                    step.background || !monitor.faults.contains(&name)
                })?;
            } else if let Some(command) = &step.command {
                self.command(command)?;
            } else if let Some(time) = step.wait {
                self.monitor.note("step", &format!("waiting for {time}"));
                self.monitor.wait(duration(time), |_| false)?;
            } else if !self.recover()? {
                // The verdict says that it did not recover.
                return Ok(());
            }
        }
        self.monitor
            .wait(Duration::MAX, |monitor| monitor.faults.is_empty())
            .map(drop)
    }

    fn inject(&mut self, spec: &FaultSpec) -> Result<String, Stop> {
        let (name, began) = (faults::random_name(spec.action.as_str()), Instant::now());
        // A request that fails without an answer may still have injected it.
        self.monitor.faults.insert(name.clone());
        let (sent, response, forecast) = loop {
            let forecast = self.forecast(&name, spec);
            let (sent, response) = (
                Instant::now(),
                faults::inject(self.client, &name, spec, false),
            );
            let transient = [
                ErrorCode::BlastRadius,
                ErrorCode::TooFewTargets,
                ErrorCode::NodeLags,
            ];
            let may_pass = response
                .as_ref()
                .is_err_and(|it| transient.contains(&it.code));
            if !may_pass || began.elapsed() >= limits::REFUSAL_WAIT {
                break (sent, response, forecast);
            }
            self.monitor.wait(limits::INTERVAL, |_| false)?;
        };
        let fault = response.map_err(|failure| {
            let hint = if failure.hint.is_empty() {
                String::new()
            } else {
                format!("; {}", failure.hint)
            };
            (
                Verdict::NotInjected,
                format!(
                    "cannot inject `{} {}`: {}{hint}",
                    spec.action, spec.target, failure.error
                ),
            )
        })?;
        self.injected += 1;
        for earlier in self.predictions.iter_mut().filter(|it| it.ends > sent) {
            earlier.spoiled = Some("another fault started meanwhile");
        }
        self.predictions
            .extend(forecast.map(|it| it.watch(self.client, &fault, sent)));
        let limit = fault.spec.time_limit();
        let overridden = if spec.override_limit {
            ", overriding the blast-radius limit"
        } else {
            ""
        };
        let at = sent.duration_since(self.monitor.started).as_secs_f64();
        self.monitor.note_at(
            at,
            "fault",
            &format!("{name} for {limit}{overridden}: {fault}"),
        );
        self.monitor
            .follow(self.client, name.clone(), sent, duration(limit));
        Ok(name)
    }

    fn command(&mut self, command: &Command) -> Result<(), Stop> {
        let text = local::describe(command);
        let failed = |why| (Verdict::NotInjected, format!("the command `{text}` {why}"));
        self.monitor.note("step", &format!("running {text}"));
        let started = Running::start(
            command,
            || Stdio::from(std::io::stderr()),
            limits::STEP_COMMAND,
        );
        let (mut running, mut outcome) = (started.map_err(failed)?, None);
        self.monitor.wait(Duration::MAX, |_| {
            outcome = running.outcome();
            outcome.is_some()
        })?;
        outcome.unwrap_or(Ok(())).map_err(failed)
    }

    fn roll_back(&mut self) -> Result<(), Stop> {
        let now = Instant::now();
        for prediction in self.predictions.iter_mut().filter(|it| it.ends > now) {
            prediction.spoiled = Some("the fault was halted");
        }
        for name in std::mem::take(&mut self.monitor.faults) {
            match faults::halt(self.client, Some(&name)) {
                Ok(halted) if halted.faults.is_empty() => {}
                Ok(halted) if halted.unreached.is_empty() => {
                    self.monitor.note("fault", &format!("{name} is halted"))
                }
                Ok(halted) => self.monitor.note(
                    "error",
                    &format!("{name}: {}", faults::unreached(&halted.unreached)),
                ),
                Err(failure) => self
                    .monitor
                    .note("error", &format!("cannot halt {name}: {}", failure.error)),
            }
        }
        let mut outcome = Ok(());
        for rollback in &self.experiment.rollback {
            let ran = self.command(&rollback.command);
            outcome = outcome.and(ran.inspect_err(|(_, why)| self.monitor.note("error", why)));
        }
        outcome
    }

    fn recover_within(&self) -> Duration {
        self.experiment
            .recover_within
            .map_or(limits::RECOVER_WITHIN, duration)
    }

    /// Waits until a new sample of each probe shows the full steady state. Returns whether that happened in time.
    fn recover(&mut self) -> Result<bool, Stop> {
        self.monitor
            .note("phase", "waiting for the steady state to return");
        let since = self.monitor.now();
        let is_back = |it: &Watched| {
            it.aborts
                || it
                    .series
                    .last
                    .is_some_and(|(at, state)| at >= since && state == State::Ok)
        };
        let has_results = |it: &Flow| it.has_results(since);
        let has_recovered = self.monitor.wait(self.recover_within(), |monitor| {
            let is_reached = |it| has_results(it) && it.failure().is_none();
            monitor.probes.iter().all(is_back) && monitor.flows.iter().all(is_reached)
        })?;
        for watched in &mut self.monitor.probes {
            if !is_back(watched) {
                watched
                    .unrecovered
                    .get_or_insert_with(|| watched.seen.clone());
            }
        }
        // A short time to recover can run out before each address has had a request.
        self.monitor.wait(limits::CLIENTS_ROUND, |monitor| {
            monitor.flows.iter().all(has_results)
        })?;
        let within = model::Duration(self.recover_within().as_millis() as u64);
        for flow in self.monitor.flows.iter_mut().filter(|_| !has_recovered) {
            flow.unreachable = flow
                .failure()
                .map(|why| format!("requests still failed {within} after the fault ({why})"));
        }
        Ok(has_recovered)
    }

    fn clients(&self) -> Option<ClientsReport> {
        let mut report = ClientsReport::default();
        match self.experiment.clients.as_ref()? {
            Clients::Service { .. } => {
                report
                    .measured
                    .extend(self.monitor.flows.iter().map(Flow::requests));
                report.not_measured.clone_from(&self.not_measured);
            }
            Clients::Url => {
                let urls = self
                    .monitor
                    .probes
                    .iter()
                    .filter(|it| it.probe.http.is_some());
                report
                    .measured
                    .extend(urls.map(|it| it.requests.report(&it.probe.label(), &[])));
            }
            Clients::Disabled => report.not_measured.push("--no-requests is set".to_owned()),
        }
        Some(report)
    }

    fn report(mut self, stop: Option<Stop>, seed: u32, started: f64) -> Report {
        let (clients, within) = (
            self.clients().filter(|_| self.injected > 0),
            self.recover_within(),
        );
        let predictions = std::mem::take(&mut self.predictions).into_iter();
        let mut common = self.judge(stop, seed, started);
        common
            .probes
            .extend(clients.as_ref().and_then(ClientsReport::unmeasured_probe));
        Report {
            common,
            clients,
            predictions: predictions.map(|it| it.report(within)).collect(),
        }
    }

    fn judge(mut self, stop: Option<Stop>, seed: u32, started: f64) -> ExperimentReport {
        let (now, within) = (self.monitor.now(), self.recover_within());
        let max_failed = match self.experiment.clients {
            Some(Clients::Service { max_failed, .. }) => max_failed.filter(|_| stop.is_none()),
            Some(Clients::Url | Clients::Disabled) | None => None,
        };
        let is_complete = stop
            .as_ref()
            .is_none_or(|(verdict, _)| *verdict == Verdict::Aborted);
        let probes = self.monitor.probes.iter_mut().map(|watched| {
            watched.series.advance(now);
            let violation = violation(watched, within).filter(|_| is_complete);
            probe_report(watched, violation)
        });
        let flows = self
            .monitor
            .flows
            .iter()
            .map(|it| it.probe_report(max_failed));
        let probes: Vec<ProbeReport> = probes.chain(flows).collect();
        let steady = || probes.iter().filter(|probe| !probe.aborts);
        let violated = steady().find_map(|it| {
            Some((
                Verdict::Violated,
                format!("{}: {}", it.name, it.violation.as_ref()?),
            ))
        });
        let (verdict, reason) = stop
            .or(violated)
            .map_or((Verdict::Held, None), |(verdict, why)| {
                (verdict, Some(shortened(&why)))
            });
        let mut timeline = self.monitor.timeline;
        timeline.sort_by(|a, b| a.at.total_cmp(&b.at));
        let summary = ExperimentSummary {
            id: None,
            title: shortened(&self.experiment.title),
            verdict,
            reason,
            seed,
            started,
            seconds: rounded(now),
            faults: self.injected,
            availability: steady()
                .filter(|_| is_complete)
                .filter_map(|it| it.availability)
                .reduce(f64::min),
            recovery_seconds: steady()
                .try_fold(0.0, |longest: f64, it| {
                    Some(longest.max(it.recovery_seconds?))
                })
                .filter(|_| is_complete),
        };
        ExperimentReport {
            summary,
            probes,
            timeline,
        }
    }
}

fn violation(watched: &Watched, within: Duration) -> Option<String> {
    let series = &watched.series;
    let required = watched
        .probe
        .min_availability
        .map_or(1.0, |it| it.0 / 100.0);
    if let Some(share) = series.availability().filter(|share| *share < required) {
        let (first, failed) = (
            watched.first_failure.as_deref().unwrap_or_default(),
            series.failed,
        );
        return Some(format!(
            "failed for {failed:.1} s ({first}); availability is {}, and must be {}",
            percent(share),
            percent(required)
        ));
    }
    let seen = watched.unrecovered.as_ref()?;
    Some(format!(
        "did not recover within {} ({seen})",
        model::Duration(within.as_millis() as u64)
    ))
}

fn probe_report(watched: &Watched, violation: Option<String>) -> ProbeReport {
    let series: &Series = &watched.series;
    ProbeReport {
        name: shortened(&watched.probe.label()),
        aborts: watched.aborts,
        violation: violation.as_deref().map(shortened),
        samples: series.samples,
        availability: series.availability(),
        unobserved_seconds: rounded(series.unobserved),
        recovery_seconds: series.recovery().map(rounded),
    }
}
