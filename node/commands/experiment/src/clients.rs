//! The simulated clients of a built-in experiment: sends their requests, and counts the results.

use std::net::SocketAddr;
use std::sync::mpsc;
use std::thread::{scope, sleep, spawn};
use std::time::{Duration, Instant};

use serde::Serialize;
use shoal_spec::model::Percent;
use shoal_v1::experiments::ProbeReport;

use crate::entrance::{Entrance, Found};
use crate::limits;
use crate::report::{percent, rounded, shortened};
use crate::request::{Request, Served};

/// What the clients of a built-in experiment saw.
#[derive(Clone, Debug, Default, PartialEq, Serialize)]
pub(crate) struct ClientsReport {
    /// Empty if no client was measured.
    pub measured: Vec<RequestsReport>,
    /// The ports, routes and addresses that count for nothing, each with the reason.
    pub not_measured: Vec<String>,
}

/// The requests to one published port, route or URL.
#[derive(Clone, Debug, PartialEq, Serialize)]
pub(crate) struct RequestsReport {
    pub name: String,
    pub addresses: Vec<SocketAddr>,
    pub requests: u32,
    pub failed: u32,
    pub first_failure: Option<String>,
    /// Of the requests that were served.
    pub latency_ms: Option<Latency>,
}

#[derive(Clone, Copy, Debug, PartialEq, Serialize)]
pub(crate) struct Latency {
    pub p50: f64,
    pub p99: f64,
    pub max: f64,
}

/// Counts requests.
#[derive(Debug, Default)]
pub(crate) struct Tally {
    requests: u32,
    failed: u32,
    first_failure: Option<String>,
    latencies: Vec<Duration>,
}

/// The requests to one entrance. They are added in the order in which they were sent, and times are seconds.
#[derive(Debug)]
pub(crate) struct Flow {
    entrance: Entrance,
    tally: Tally,
    /// For each address, when its newest request was sent and why it failed.
    newest: Vec<Option<(f64, Option<String>)>>,
    /// When the first failed request was sent.
    failing_from: Option<f64>,
    /// When the first request after the last failed one was sent.
    failing_until: Option<f64>,
    /// When the newest request failed, if the timeline shows the entrance as failing.
    shown_failure: Option<f64>,
    /// Why clients still failed when the time to recover ran out.
    pub unreachable: Option<String>,
}

/// Keeps the addresses that serve a request now, and says why the others do not.
pub(crate) fn try_out(found: Vec<Found>) -> (Vec<Entrance>, Vec<String>) {
    let (mut usable, mut left_out) = (Vec::new(), Vec::new());
    let attempts = |request: &Request, to| {
        (1..limits::BASELINE_ATTEMPTS).fold(request.send(to), |served, _| {
            served.or_else(|_| {
                sleep(limits::INTERVAL);
                request.send(to)
            })
        })
    };
    for entrance in found {
        let Ok(mut entrance) = entrance.map_err(|why| left_out.push(why)) else {
            continue;
        };
        let all = std::mem::take(&mut entrance.addresses);
        let results = scope(|scope| {
            let request = &entrance.request;
            let threads = Vec::from_iter(
                all.iter()
                    .map(|to| scope.spawn(move || attempts(request, *to))),
            );
            Vec::from_iter(
                threads
                    .into_iter()
                    .map(|it| it.join().expect("a request does not panic")),
            )
        });
        let mut failures = Vec::new();
        for (to, served) in all.iter().zip(results) {
            match served {
                Ok(_) => entrance.addresses.push(*to),
                Err(why) => failures.push(format!("{to}: {why}")),
            }
        }
        left_out.extend(failures.first().map(|first| {
            let (name, failed, all) = (&entrance.name, failures.len(), all.len());
            format!("{name} failed before the fault at {failed} of {all} addresses ({first})")
        }));
        usable.extend((!entrance.addresses.is_empty()).then_some(entrance));
    }
    (usable, left_out)
}

/// Sends requests to the addresses in turn, until `deliver` returns false. It receives the index of the address.
///
/// A request that hangs does not delay the next one, which would hide failures.
pub(crate) fn send(
    entrance: Entrance,
    deliver: impl Fn(usize, Instant, Served) -> bool + Send + 'static,
) {
    let interval = match entrance.request {
        Request::Connect => limits::INTERVAL,
        Request::Get { .. } => limits::REQUEST_INTERVAL,
    };
    let (sender, open) = mpsc::sync_channel(limits::OPEN_REQUESTS);
    spawn(move || {
        for (index, to) in entrance.addresses.into_iter().enumerate().cycle() {
            let (request, began) = (entrance.request.clone(), Instant::now());
            if sender
                .send((index, began, spawn(move || request.send(to))))
                .is_err()
            {
                return;
            }
            sleep(interval.saturating_sub(began.elapsed()));
        }
    });
    spawn(move || {
        open.into_iter().all(|(index, began, request)| {
            deliver(
                index,
                began,
                request.join().expect("a request does not panic"),
            )
        })
    });
}

impl Tally {
    pub fn add(&mut self, served: Served) {
        self.requests += 1;
        match served {
            Ok(latency) if self.latencies.len() < limits::LATENCIES => self.latencies.push(latency),
            Ok(_) => {}
            Err(why) => {
                self.failed += 1;
                self.first_failure.get_or_insert(why);
            }
        }
    }

    pub fn report(&self, name: &str, addresses: &[SocketAddr]) -> RequestsReport {
        let mut sorted = self.latencies.clone();
        sorted.sort();
        let percentile = |share: usize| {
            let rank = (sorted.len() * share).div_ceil(100);
            sorted[rank - 1].as_micros() as f64 / 1000.0
        };
        RequestsReport {
            name: shortened(name),
            addresses: addresses.to_vec(),
            requests: self.requests,
            failed: self.failed,
            first_failure: self.first_failure.as_deref().map(shortened),
            latency_ms: (!sorted.is_empty()).then(|| Latency {
                p50: percentile(50),
                p99: percentile(99),
                max: percentile(100),
            }),
        }
    }
}

impl Flow {
    pub fn new(entrance: Entrance) -> Flow {
        Flow {
            newest: vec![None; entrance.addresses.len()],
            entrance,
            tally: Tally::default(),
            failing_from: None,
            failing_until: None,
            shown_failure: None,
            unreachable: None,
        }
    }

    fn name(&self) -> String {
        format!("clients {}", self.entrance.name)
    }

    /// Returns the kind and the message of an event, if failures start or have stopped.
    pub fn add(&mut self, index: usize, at: f64, served: Served) -> Option<(&'static str, String)> {
        let served = served.map_err(|why| format!("{}: {why}", self.entrance.addresses[index]));
        let failure = served.clone().err();
        self.tally.add(served);
        self.newest[index] = Some((at, failure.clone()));
        let Some(why) = failure else {
            self.failing_until.get_or_insert(at);
            let calm = limits::CLIENTS_CALM.as_secs_f64();
            let ended = self.shown_failure.take_if(|last| at - *last >= calm);
            return ended.map(|_| ("ok", format!("{}: no failure for {calm} s", self.name())));
        };
        self.failing_from.get_or_insert(at);
        self.failing_until = None;
        let is_new = self.shown_failure.replace(at).is_none();
        is_new.then(|| ("failed", format!("{}: {why}", self.name())))
    }

    /// Whether each address has a result from this time or later.
    pub fn has_results(&self, since: f64) -> bool {
        let mut newest = self.newest.iter();
        newest.all(|it| it.as_ref().is_some_and(|(at, _)| *at >= since))
    }

    /// Why the newest request to an address failed.
    pub fn failure(&self) -> Option<&String> {
        self.newest.iter().find_map(|it| it.as_ref()?.1.as_ref())
    }

    pub fn requests(&self) -> RequestsReport {
        self.tally
            .report(&self.entrance.name, &self.entrance.addresses)
    }

    /// Failed requests are a violation only above `max_failed`, or if they outlast the time to recover.
    pub fn probe_report(&self, max_failed: Option<Percent>) -> ProbeReport {
        let Tally {
            requests, failed, ..
        } = self.tally;
        let (all, lost) = (f64::from(requests), f64::from(failed));
        let exceeded = max_failed.filter(|most| lost * 100.0 > most.0 * all);
        let exceeded = exceeded.map(|most| {
            let share = percent(lost / all);
            format!("{failed} of {requests} requests failed ({share}), and --max-failed is {most}")
        });
        let recovery = match (self.failing_from, self.failing_until) {
            _ if self.unreachable.is_some() => None,
            (Some(from), Some(until)) => Some(until - from),
            (Some(from), None) => self
                .newest
                .iter()
                .flatten()
                .map(|it| it.0 - from)
                .reduce(f64::max),
            (None, _) => Some(0.0),
        };
        ProbeReport {
            name: shortened(&self.name()),
            aborts: false,
            violation: self
                .unreachable
                .clone()
                .or(exceeded)
                .as_deref()
                .map(shortened),
            samples: requests,
            availability: (requests > 0).then(|| (all - lost) / all),
            unobserved_seconds: 0.0,
            recovery_seconds: recovery.map(rounded),
        }
    }
}

impl ClientsReport {
    /// An empty `clients` row, if no client was measured. It shows readers of the report, also of a
    /// stored one, that the other probes do not measure what clients saw.
    pub fn unmeasured_probe(&self) -> Option<ProbeReport> {
        self.measured.is_empty().then(|| ProbeReport {
            name: "clients".to_owned(),
            aborts: false,
            violation: None,
            samples: 0,
            availability: None,
            unobserved_seconds: 0.0,
            recovery_seconds: None,
        })
    }

    pub fn lines(&self) -> Vec<String> {
        if self.measured.is_empty() {
            return vec![
                format!("No client was measured: {}.", self.not_measured.join("; ")),
                "The availability is only Shoal's own view of the instances. To measure a request, pass --url.".to_owned(),
            ];
        }
        let measured = self.measured.iter().map(|it| {
            let mut line = format!(
                "{}: {} of {} requests failed",
                it.name, it.failed, it.requests
            );
            line.extend(
                it.first_failure
                    .as_ref()
                    .map(|why| format!(" (first: {why})")),
            );
            line.extend(it.latency_ms.map(|Latency { p50, p99, max }| {
                format!("; latency p50 {p50:.1} ms, p99 {p99:.1} ms, max {max:.1} ms")
            }));
            line
        });
        let others = self
            .not_measured
            .iter()
            .map(|why| format!("Not measured: {why}"));
        measured.chain(others).collect()
    }
}

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::net::TcpListener;

    use super::*;

    fn entrance(addresses: &[SocketAddr]) -> Entrance {
        Entrance {
            name: "TCP :80".to_owned(),
            request: Request::Connect,
            addresses: addresses.to_vec(),
        }
    }

    #[test]
    fn failures_are_reported_and_violate_only_a_threshold() {
        let addresses = ["10.0.0.1:80", "10.0.0.2:80"].map(|it| it.parse().unwrap());
        let (mut flow, mut events) = (Flow::new(entrance(&addresses)), Vec::new());
        for second in 0..10_u32 {
            let served = match second {
                1 | 3 => Err("refused".to_owned()),
                _ => Ok(Duration::from_millis(second.into())),
            };
            let event = flow.add(second as usize % 2, second.into(), served);
            events.extend(event.map(|(kind, _)| (second, kind)));
            // A success at one address does not stand for the other.
            assert_eq!(flow.failure().is_some(), (1..5).contains(&second));
        }
        assert_eq!(events, [(1, "failed"), (6, "ok")]);
        assert!(flow.has_results(8.0) && !flow.has_results(8.5));
        let report = flow.probe_report(None);
        assert_eq!(
            (
                report.violation,
                report.availability,
                report.recovery_seconds
            ),
            (None, Some(0.8), Some(3.0))
        );
        assert_eq!(flow.probe_report(Some(Percent(20.0))).violation, None);
        assert_eq!(
            flow.probe_report(Some(Percent(19.0))).violation.unwrap(),
            "2 of 10 requests failed (20%), and --max-failed is 19%"
        );
        let clients = ClientsReport {
            measured: vec![flow.requests()],
            not_measured: Vec::new(),
        };
        assert_eq!(
            clients.lines(),
            [
                "TCP :80: 2 of 10 requests failed (first: 10.0.0.2:80: refused); latency p50 5.0 ms, p99 9.0 ms, max 9.0 ms"
            ]
        );
        flow.unreachable = Some("still refused".to_owned());
        let report = flow.probe_report(None);
        assert_eq!(
            (report.violation, report.recovery_seconds),
            (flow.unreachable, None)
        );
    }

    #[test]
    fn an_address_that_fails_before_the_fault_counts_for_nothing() {
        let [serving, empty] =
            [(&b"220"[..], 1), (b"", 2 * limits::BASELINE_ATTEMPTS)].map(|(greeting, count)| {
                let listener = TcpListener::bind("127.0.0.1:0").unwrap();
                let address = listener.local_addr().unwrap();
                spawn(move || {
                    for stream in listener.incoming().take(count) {
                        stream.unwrap().write_all(greeting).unwrap();
                    }
                });
                address
            });
        let (usable, left_out) = try_out(vec![Ok(entrance(&[empty, serving]))]);
        assert_eq!((usable, left_out.len()), (vec![entrance(&[serving])], 1));

        let (usable, not_measured) = try_out(vec![Ok(entrance(&[empty]))]);
        assert_eq!(usable, []);
        let clients = ClientsReport {
            measured: Vec::new(),
            not_measured,
        };
        let start = "No client was measured: TCP :80 failed before the fault at 1 of 1 addresses";
        assert!(clients.lines()[0].starts_with(start), "{clients:?}");
        assert_eq!(clients.unmeasured_probe().unwrap().availability, None);
    }
}
