//! Takes the samples of a probe.

use std::collections::BTreeSet;
use std::process::Stdio;
use std::time::Duration;

use http::Method;
use serde::de::DeserializeOwned;
use shoal_cli::response::read;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::client::{self, Options};
use shoal_http::query::encode;
use shoal_v1::chaos::{HEALTH_PATH, INVARIANTS_PATH, Invariants, ServiceHealth};
use shoal_v1::status::{self, Detail, JobStatus};

use crate::file::Probe;
use crate::limits;
use crate::local::{self, Running};
use crate::request::within;
use crate::series::State;

/// A state, and what was observed.
pub(crate) type Sample = (State, String);

impl Probe {
    /// Its name in a report.
    pub(crate) fn label(&self) -> String {
        let labels = [
            self.name.clone(),
            self.service.as_ref().map(|name| format!("service {name}")),
            self.job.as_ref().map(|name| format!("job {name}")),
            // Reports are stored, and a URL may have a password or a token in it.
            self.http
                .as_ref()
                .and_then(|url| client::url(url).ok())
                .map(|url| format!("GET {}{}", url.origin().ascii_serialization(), url.path())),
            self.prometheus.clone(),
            self.command.as_ref().map(local::describe),
        ];
        labels
            .into_iter()
            .flatten()
            .next()
            .unwrap_or_else(|| "invariants".to_owned())
    }
}

/// A probe with its memory of earlier samples.
#[derive(Debug)]
pub(crate) struct Sampler {
    probe: Probe,
    client: Client,
    timeout: Duration,
    /// The nodes that were down at the first sample.
    down_before: Option<BTreeSet<String>>,
    /// The due times of the runs of a job that have been judged. Those that had started before the first sample count.
    judged: Option<BTreeSet<u64>>,
}

impl Sampler {
    pub fn new(probe: &Probe, client: &Client) -> Sampler {
        let default = if probe.command.is_some() {
            limits::PROBE_COMMAND
        } else {
            limits::PROBE_TIMEOUT
        };
        let timeout = probe
            .timeout
            .map_or(default, |it| Duration::from_millis(it.0));
        Sampler {
            probe: probe.clone(),
            client: client.widened([], timeout),
            timeout,
            down_before: None,
            judged: None,
        }
    }

    /// # Errors
    /// The cluster has no such service or job.
    pub fn sample(&mut self) -> Result<Sample, Failure> {
        let probe = self.probe.clone();
        let sampled = if let Some(name) = &probe.service {
            self.get(&format!("{HEALTH_PATH}/{}", encode(name)))
                .map(|health| service(&health, probe.min_healthy.unwrap_or(1)))
        } else if let Some(name) = &probe.job {
            let missing = || Failure::new(Exit::NotFound, format!("no job is named '{name}'"), "");
            let detail = self.get::<Detail>(&format!("{}/{}", status::PATH, encode(name)));
            let job = detail.and_then(|detail| detail.job.ok_or_else(missing));
            job.map(|job| self.job(&job, shoal_host::clock::calendar().as_seconds()))
        } else if probe.invariants {
            self.get(INVARIANTS_PATH)
                .map(|invariants| self.invariants(invariants))
        } else {
            Ok(match self.outside() {
                Ok(seen) => (State::Ok, seen),
                Err(why) => (State::Failed, why),
            })
        };
        sampled.or_else(|failure| match failure.exit {
            Exit::NotFound => Err(failure),
            _ => Ok((State::Unobserved, failure.error)),
        })
    }

    /// Prefers a master with a quorum, because one that is cut off has an outdated view.
    fn get<T: DeserializeOwned>(&self, path: &str) -> Result<T, Failure> {
        match self.client.get(&format!("{path}?consistent=true")) {
            Err(failure) if failure.exit == Exit::NoMaster => read(&self.client.get(path)?),
            response => read(&response?),
        }
    }

    /// The probes that do not use the cluster's API.
    fn outside(&self) -> Result<String, String> {
        if let Some(command) = &self.probe.command {
            return Running::start(command, Stdio::null, self.timeout)?
                .finish()
                .map(|()| "succeeded".to_owned());
        }
        let request = async {
            match (&self.probe.http, &self.probe.prometheus) {
                (Some(url), _) => self.http(url).await,
                (None, query) => self.prometheus(query.as_deref().unwrap_or_default()).await,
            }
        };
        within(self.timeout, request)
    }

    async fn http(&self, url: &str) -> Result<String, String> {
        let failed = |error: client::Error| error.cause().to_string();
        let http = client::Client::new(Options::default()).map_err(failed)?;
        let response = http
            .send(http.request(Method::GET, client::url(url).map_err(failed)?))
            .await
            .map_err(failed)?;
        let status = response.status();
        if !self
            .probe
            .status
            .map_or(status.is_success(), |wanted| status == wanted)
        {
            return Err(format!("status {status}"));
        }
        if let Some(text) = &self.probe.contains {
            let body = client::body(response, limits::PROBE_BODY_BYTES)
                .await
                .map_err(failed)?;
            if !String::from_utf8_lossy(&body).contains(text) {
                return Err(format!("the body does not contain {text:?}"));
            }
        }
        Ok(format!("status {status}"))
    }

    async fn prometheus(&self, query: &str) -> Result<String, String> {
        let server = self.probe.server.as_deref().unwrap_or_default().parse();
        let server = server.map_err(|error| format!("invalid `server`: {error}"))?;
        let value = shoal_client::prometheus::ask(&server, query).await?;
        match (self.probe.min, self.probe.max) {
            (Some(min), _) if value < min => Err(format!("{value} is below {min}")),
            (_, Some(max)) if value > max => Err(format!("{value} is above {max}")),
            _ => Ok(format!("the value is {value}")),
        }
    }

    fn invariants(&mut self, found: Invariants) -> Sample {
        let before = self
            .down_before
            .get_or_insert_with(|| found.down.iter().cloned().collect());
        let down: Vec<&str> = found
            .down
            .iter()
            .filter(|it| !before.contains(*it))
            .map(String::as_str)
            .collect();
        match found.violation {
            Some(violation) => (State::Failed, violation),
            None if !found.has_leader => (State::Degraded, "no leader".to_owned()),
            None if !down.is_empty() => (State::Degraded, format!("down: {}", down.join(", "))),
            None => (State::Ok, "all hold".to_owned()),
        }
    }

    /// Samples a `job` probe. A late run fails every sample until the run starts. It fails one
    /// sample even if it started between two samples.
    fn job(&mut self, job: &JobStatus, now: f64) -> Sample {
        let limit = self
            .probe
            .max_lateness
            .map_or(limits::JOB_LATENESS.as_secs_f64(), |it| it.seconds());
        // A run that was moved to another agent before it started has a later attempt.
        let runs = job.runs.iter().filter(|run| run.state != "moved");
        let settled = runs
            .clone()
            .filter(|run| run.started.or(run.ended).is_some());
        let settled: BTreeSet<u64> = settled.map(|run| run.due.to_bits()).collect();
        let judged = self.judged.replace(settled.clone()).unwrap_or(settled);
        let new = runs
            .clone()
            .filter(|run| !judged.contains(&run.due.to_bits()));
        if let Some(run) = new
            .clone()
            .find(|run| run.started.is_none() && run.ended.is_some())
        {
            return (State::Failed, format!("a run never started: {}", run.state));
        }
        let delays = new.map(|run| run.started.unwrap_or(now) - run.due);
        match delays
            .chain(job.summary.next.map(|due| now - due))
            .fold(0.0, f64::max)
        {
            late if late > limit => (State::Failed, format!("a run is {late:.1} s late")),
            _ => (State::Ok, "punctual".to_owned()),
        }
    }
}

fn service(health: &ServiceHealth, least: u32) -> Sample {
    let seen = format!("{}/{} healthy", health.healthy, health.wanted);
    match health.healthy >= least {
        true if health.steady => (State::Ok, seen),
        true => (State::Degraded, seen),
        false if health.healthy + health.unobserved >= least => (
            State::Unobserved,
            format!(
                "{seen}, {} in a site that the masters cannot reach",
                health.unobserved
            ),
        ),
        false => (State::Failed, seen),
    }
}

#[cfg(test)]
mod tests {
    use shoal_v1::status::RunStatus;

    use super::*;

    #[test]
    fn a_job_fails_while_a_run_is_late_and_once_after_it_started() {
        let mut sampler = Sampler::new(&Probe::default(), &Client::new("127.0.0.1:1").unwrap());
        let mut state = |runs: &[(f64, Option<f64>)], now| {
            let runs = runs.iter().map(|(due, started)| RunStatus {
                due: *due,
                started: *started,
                ..RunStatus::default()
            });
            sampler
                .job(
                    &JobStatus {
                        runs: runs.collect(),
                        ..JobStatus::default()
                    },
                    now,
                )
                .0
        };
        let earlier = (0.0, Some(90.0));
        assert_eq!(state(&[earlier], 100.0), State::Ok);
        assert_eq!(state(&[(100.0, None), earlier], 129.0), State::Ok);
        assert_eq!(state(&[(100.0, None), earlier], 131.0), State::Failed);
        assert_eq!(
            state(&[(100.0, Some(132.0)), earlier], 133.0),
            State::Failed
        );
        assert_eq!(state(&[(100.0, Some(132.0)), earlier], 134.0), State::Ok);
    }
}
