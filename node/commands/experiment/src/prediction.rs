//! Asks `shoal plan --lose` about an outage before it starts, and compares the answer with what then runs.

use std::sync::{Arc, Mutex};
use std::thread::{sleep, spawn};
use std::time::{Duration, Instant};

use serde::Serialize;
use shoal_cli::response::read;
use shoal_cli::services::loss;
use shoal_client::client::Client;
use shoal_host::failure::{ErrorCode, Failure};
use shoal_http::query::encode;
use shoal_v1::chaos::{Fault, FaultSpec, HEALTH_PATH, ServiceHealth};
use shoal_v1::consequences::Loss;

use crate::{faults, limits};

/// What was predicted before a fault.
#[derive(Debug)]
pub(crate) struct Forecast {
    machines: Vec<String>,
    /// The answer of `shoal plan --lose`, or why there is none.
    pub loss: Result<Loss, String>,
}

/// A forecast whose fault has started.
#[derive(Debug)]
pub(crate) struct Prediction {
    fault: String,
    forecast: Forecast,
    duration: Duration,
    pub ends: Instant,
    /// Why the comparison would mean nothing.
    pub spoiled: Option<&'static str>,
    /// For each of its services, the healthy instances at the last look before the fault's end.
    observed: Arc<Mutex<Vec<Option<u32>>>>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize)]
#[serde(rename_all = "snake_case")]
pub(crate) enum Accuracy {
    Held,
    Undecided,
    DidNotHold,
    Unavailable,
}

#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct PredictionReport {
    fault: String,
    machines: Vec<String>,
    result: Accuracy,
    reason: String,
    services: Vec<Compared>,
    /// As `shoal plan --lose -o json` prints it.
    loss: Option<Loss>,
}

/// The instances of a service without the machines.
#[derive(Clone, Debug, PartialEq, Serialize)]
struct Compared {
    service: String,
    predicted: u32,
    observed: Option<u32>,
}

fn machines(fault: &Fault) -> Vec<String> {
    fault.nodes.iter().map(|it| it.name.clone()).collect()
}

impl Forecast {
    /// A dry run with the same seed tells which machines the fault will hit.
    pub fn ask(client: &Client, name: &str, spec: &FaultSpec) -> Forecast {
        let client = client.widened([], limits::PREDICTION_RESPONSE);
        let planned = faults::inject(&client, name, spec, true).map(|it| machines(&it));
        let machines = planned.as_ref().cloned().unwrap_or_default();
        let loss = planned.and_then(|machines| read(&loss::predict(&client, &machines)?));
        let why = |failure: Failure| match failure.code == ErrorCode::NoRoute {
            true => "the master is too old for `shoal plan --lose`".to_owned(),
            false => failure.error,
        };
        Forecast {
            machines,
            loss: loss.map_err(why),
        }
    }

    pub fn missing(why: &str) -> Forecast {
        Forecast {
            machines: Vec::new(),
            loss: Err(why.to_owned()),
        }
    }

    /// Watches the predicted services as the end of a fault approaches. It was requested at `sent`.
    pub fn watch(mut self, client: &Client, fault: &Fault, sent: Instant) -> Prediction {
        let duration = Duration::from_millis(fault.spec.time_limit().0);
        let (ends, hit) = (sent + duration, machines(fault));
        let spoiled = (hit != self.machines).then_some("the fault hit other machines");
        self.machines = hit;
        let services = self.loss.iter().flat_map(|it| &it.services);
        let paths =
            services.map(|it| format!("{HEALTH_PATH}/{}?consistent=true", encode(&it.service)));
        let paths = Vec::from_iter(paths.take(limits::PROBES));
        let observed = Arc::new(Mutex::new(vec![None; paths.len()]));
        let (client, seen) = (
            client.widened([], limits::PROBE_TIMEOUT),
            Arc::clone(&observed),
        );
        spawn(move || {
            sleep(duration.saturating_sub(sent.elapsed() + limits::PREDICTION_WINDOW));
            while Instant::now() < ends {
                for (index, path) in paths.iter().enumerate() {
                    let health = client.get(path).and_then(|it| read::<ServiceHealth>(&it));
                    if Instant::now() >= ends {
                        return;
                    } else if let Ok(health) = health {
                        let healthy = (health.unobserved == 0).then_some(health.healthy);
                        seen.lock().expect("no holder panics")[index] = healthy;
                    }
                }
                sleep(limits::INTERVAL);
            }
        });
        Prediction {
            fault: fault.name.clone(),
            forecast: self,
            duration,
            ends,
            spoiled,
            observed,
        }
    }
}

impl Prediction {
    pub fn report(self, recover_within: Duration) -> PredictionReport {
        let observed = self.observed.lock().expect("no holder panics");
        let Forecast { machines, loss } = self.forecast;
        let services = loss.iter().flat_map(|it| &it.services).zip(&*observed);
        let services = Vec::from_iter(services.map(|(it, observed)| Compared {
            service: it.service.clone(),
            predicted: it.after,
            observed: *observed,
        }));
        let (result, reason) = match (&loss, self.spoiled) {
            (Err(why), _) => (Accuracy::Unavailable, why.clone()),
            (Ok(_), Some(why)) => (Accuracy::Undecided, why.to_owned()),
            (Ok(_), None) => compare(&services, self.duration >= recover_within),
        };
        PredictionReport {
            fault: self.fault,
            machines,
            result,
            reason,
            services,
            loss: loss.ok(),
        }
    }
}

/// The prediction is the state after all replacements have started. Fewer instances refute it only if the fault lasted
/// as long as the service may take to recover.
fn compare(services: &[Compared], had_time: bool) -> (Accuracy, String) {
    let accuracy = |it: &Compared| match it.observed {
        Some(healthy) if healthy == it.predicted => Accuracy::Held,
        Some(healthy) if healthy > it.predicted || had_time => Accuracy::DidNotHold,
        Some(_) | None => Accuracy::Undecided,
    };
    let Some(worst) = services.iter().map(accuracy).max() else {
        let why = "it names no service, so there was nothing to compare";
        return (Accuracy::Undecided, why.to_owned());
    };
    let deciding = services.iter().filter(|it| accuracy(it) == worst);
    let parts = deciding.clone().map(|it| match it.observed {
        Some(healthy) => format!(
            "{} had {healthy} healthy ({} predicted)",
            it.service, it.predicted
        ),
        None => format!("{} could not be observed", it.service),
    });
    let mut reason = format!(
        "at the end of the fault, {}",
        Vec::from_iter(parts).join(", ")
    );
    if worst == Accuracy::Undecided && deciding.clone().any(|it| it.observed.is_some()) {
        reason += "; replacements may need a longer fault";
    }
    (worst, reason)
}

impl PredictionReport {
    pub fn line(&self) -> String {
        let result = match self.result {
            Accuracy::Held => "held",
            Accuracy::Undecided => "is undecided",
            Accuracy::DidNotHold => "did not hold",
            Accuracy::Unavailable => "is unavailable",
        };
        let machines = self.machines.join(", ");
        format!(
            "The prediction for the loss of {machines} {result}: {}",
            self.reason
        )
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_short_fault_neither_confirms_nor_refutes_a_replacement() {
        let service = |(predicted, observed): &(u32, Option<u32>)| Compared {
            service: "/web".to_owned(),
            predicted: *predicted,
            observed: *observed,
        };
        for (counts, had_time, expected) in [
            (&[(3, Some(3)), (0, Some(0))][..], false, Accuracy::Held),
            (&[(3, Some(2)), (0, Some(0))], false, Accuracy::Undecided),
            (&[(3, Some(2)), (0, Some(0))], true, Accuracy::DidNotHold),
            (&[(3, Some(2)), (0, Some(1))], false, Accuracy::DidNotHold),
            (&[(3, None)], true, Accuracy::Undecided),
            (&[], true, Accuracy::Undecided),
        ] {
            let services = Vec::from_iter(counts.iter().map(service));
            assert_eq!(compare(&services, had_time).0, expected, "{counts:?}");
        }
    }

    #[test]
    fn a_refused_prediction_is_reported_as_unavailable() {
        let prediction = Prediction {
            fault: "outage-1".to_owned(),
            forecast: Forecast {
                machines: vec!["a1".to_owned()],
                loss: Err("forbidden".to_owned()),
            },
            duration: Duration::ZERO,
            ends: Instant::now(),
            spoiled: None,
            observed: Arc::default(),
        };
        assert_eq!(
            prediction.report(Duration::ZERO).line(),
            "The prediction for the loss of a1 is unavailable: forbidden"
        );
    }
}
