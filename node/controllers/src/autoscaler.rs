//! Measures how many instances autoscaled services need, and commits that. Apply changes the instance count.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use shoal_api::scaling::{Measure, Measured, Scaling};
use shoal_api::{AgentId, InstanceId, Instant, ServiceId, ServiceSpec, TaskState, Timestamp};
use shoal_builtin::services::{Fate, Measurement, Resized, ServiceRow};
use shoal_builtin::{Services, ServicesCommand};
use shoal_ledger::StateHash;
use shoal_master::{Answer, Request, View};

use crate::limits::{SCALE_LOOK, SCALE_LOOK_MOST, SCALE_MEASURED_AT_ONCE, SCALE_STALE};
use crate::{Controller, Inputs, Round};

/// What the shell does.
#[derive(Debug)]
pub enum Effect {
    /// Ask these agents for the usage of their tasks, and Prometheus for these expressions. Report the [`Readings`].
    Measure(BTreeSet<AgentId>, BTreeSet<Arc<str>>),
    /// Log a change of the instance count.
    Resized(ServiceId, Resized),
}

/// The answers to [`Effect::Measure`].
#[derive(Debug)]
pub struct Readings {
    /// When the last answer arrived, on the monotonic clock.
    pub at: Instant,
    /// The tasks of services on the agents that answered, by id.
    pub tasks: BTreeMap<String, Usage>,
    /// The result of each expression.
    pub values: BTreeMap<Arc<str>, Result<f64, String>>,
}

/// The resource usage of a task or an instance.
#[derive(Clone, Copy, Debug, Default)]
pub struct Usage {
    /// The CPU time since its start.
    pub cpu_seconds: f64,
    /// Its recent CPU usage.
    pub cpus: f64,
    /// Its memory.
    pub megabytes: f64,
}

/// A service as it was when its measurement began.
#[derive(Debug)]
struct Subject {
    number: u64,
    version: Timestamp,
    spec: Arc<ServiceSpec>,
    running: Vec<(InstanceId, Vec<Arc<str>>)>,
}

/// The controller. At most one measurement is in progress.
#[derive(Debug, Default)]
pub struct Autoscaler {
    /// The hash of the definitions that `scaled` was read from.
    definitions: Option<StateHash>,
    /// The number of each autoscaled service, and the time between its measurements.
    scaled: Vec<(u64, Duration)>,
    /// When the last measurement began.
    last: Option<Instant>,
    measuring: Vec<Subject>,
    readings: Option<Readings>,
    /// The last reading of each instance's CPU time.
    worked: BTreeMap<InstanceId, (f64, Instant)>,
    /// The services of the last commit, each with its latest change before that.
    committed: Vec<(u64, Option<Resized>)>,
}

impl Controller for Autoscaler {
    const INTERVAL: Duration = crate::limits::LEADER_TICK;
    type Purpose = ();
    type Effect = Effect;
    type Report = Readings;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        Some(Inputs::default().tables(view.state.services.definitions_hash()))
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let state = Arc::clone(&round.view.state);
        let services = &state.services;
        for (number, before) in std::mem::take(&mut self.committed) {
            let changed = last_change(services, number).filter(|it| Some(*it) != before);
            if let Some(((id, _), resized)) = numbered(services, number).zip(changed) {
                round.effects.push(Effect::Resized(id.clone(), resized));
            }
        }
        if self.definitions.replace(services.definitions_hash()) != self.definitions {
            let active = services
                .definitions
                .autoscaled()
                .filter(|(_, row, _)| row.spec.instances > 0);
            self.scaled = active
                .map(|(_, row, scaling)| (row.number, period(scaling)))
                .collect();
        }
        if let Some(readings) = self.readings.take() {
            self.commit(round, &readings);
        } else if self.measuring.is_empty() {
            self.measure(round);
        }
    }

    fn answered(&mut self, _: &mut Round<Self>, (): (), _: Answer) {}

    fn reported(&mut self, readings: Readings) {
        self.readings = Some(readings);
    }

    fn reset(&mut self) -> Vec<Effect> {
        *self = Autoscaler::default();
        Vec::new()
    }
}

impl Autoscaler {
    fn measure(&mut self, round: &mut Round<Self>) {
        let (state, last) = (&round.view.state, self.last.replace(round.now));
        let (mut agents, mut queries) = (BTreeSet::new(), BTreeSet::new());
        for &(number, period) in &self.scaled {
            let due = next_due(period, last.unwrap_or(round.now));
            if round.now < due {
                round.wake.at(due);
                continue;
            }
            let Some((id, row)) = numbered(&state.services, number) else {
                continue;
            };
            let all = state.services.instances_of(number);
            let placed = all.filter_map(|(instance, it)| Some((instance, it.placed()?)));
            let running: Vec<_> = placed
                .filter(|(_, it)| it.state == TaskState::Running && it.fate == Fate::Stays)
                .collect();
            for measure in measures(&row.spec) {
                match measure {
                    Measure::Cpu(_) | Measure::Memory(_) => {
                        agents.extend(running.iter().map(|(_, it)| it.agent))
                    }
                    Measure::Query { text, .. } => _ = queries.insert(Arc::clone(text)),
                }
            }
            let running = running
                .into_iter()
                .map(|(instance, it)| (instance, it.tasks(instance, id)));
            self.measuring.push(Subject {
                number,
                version: row.version,
                spec: Arc::clone(&row.spec),
                running: running.collect(),
            });
        }
        if !self.measuring.is_empty() {
            agents.retain(|id| state.offers.agent(*id).is_some_and(|it| it.is_connected()));
            round.effects.push(Effect::Measure(agents, queries));
        }
    }

    /// A measurement that the ledger refuses is not sent again: the next one replaces it.
    fn commit(&mut self, round: &mut Round<Self>, readings: &Readings) {
        let (services, subjects) = (
            &round.view.state.services,
            std::mem::take(&mut self.measuring),
        );
        if round.now.since(readings.at) > SCALE_STALE {
            return round.wake.soon();
        }
        let began = self.last.unwrap_or(readings.at);
        self.worked.retain(|id, _| services.instance(*id).is_some());
        for batch in subjects.chunks(SCALE_MEASURED_AT_ONCE) {
            let all = batch.iter().map(|subject| {
                self.committed
                    .push((subject.number, last_change(services, subject.number)));
                let running = subject.running.iter();
                let running: Vec<_> = running
                    .map(|(id, tasks)| Some(self.average(*id, readings.sum(tasks)?, began)))
                    .collect();
                let measured = measures(&subject.spec)
                    .map(|it| measured(it, &subject.spec, &running, &readings.values));
                Measurement {
                    service: subject.number,
                    version: subject.version,
                    measured: measured.collect(),
                }
            });
            let command = ServicesCommand::Measured(all.collect());
            round
                .requests
                .push_back((Request::ChangeServices(command), ()));
        }
    }

    /// Averages the CPU usage since the previous reading, unless a restart of the process has reset the counter.
    fn average(&mut self, id: InstanceId, mut usage: Usage, now: Instant) -> Usage {
        if let Some((before, at)) = self.worked.insert(id, (usage.cpu_seconds, now))
            && before <= usage.cpu_seconds
            && at < now
        {
            usage.cpus = (usage.cpu_seconds - before) / now.since(at).as_secs_f64();
        }
        usage
    }
}

impl Readings {
    /// `None` if a task was not reported.
    fn sum(&self, tasks: &[Arc<str>]) -> Option<Usage> {
        tasks.iter().try_fold(Usage::default(), |sum, task| {
            let one = self.tasks.get(&**task)?;
            Some(Usage {
                cpu_seconds: sum.cpu_seconds + one.cpu_seconds,
                cpus: sum.cpus + one.cpus,
                megabytes: sum.megabytes + one.megabytes,
            })
        })
    }
}

fn numbered(services: &Services, service: u64) -> Option<(&ServiceId, &ServiceRow)> {
    services.service_of(InstanceId { service, number: 0 })
}

fn last_change(services: &Services, number: u64) -> Option<Resized> {
    services.scale(number)?.changed
}

fn measures(spec: &ServiceSpec) -> impl Iterator<Item = &Measure> {
    spec.kind.scaling().into_iter().flat_map(|it| &it.measures)
}

/// A service is measured a few times in its window.
fn period(scaling: &Scaling) -> Duration {
    Duration::from_secs(scaling.window.as_secs() / 4).clamp(SCALE_LOOK, SCALE_LOOK_MOST)
}

/// The next multiple of the period, so that services with one period share a ledger entry.
fn next_due(period: Duration, last: Instant) -> Instant {
    Instant::from_nanos((last.as_nanos() + 1).next_multiple_of(period.as_nanos() as u64))
}

fn measured(
    measure: &Measure,
    spec: &ServiceSpec,
    running: &[Option<Usage>],
    values: &BTreeMap<Arc<str>, Result<f64, String>>,
) -> Measured {
    let asked = |name: &str| spec.task.resources.scalar(name).as_f64();
    match measure {
        Measure::Cpu(share) => {
            let used = running.iter().map(|one| one.map(|one| one.cpus));
            need(asked("cpus"), *share, used)
        }
        Measure::Memory(share) => {
            let used = running.iter().map(|one| one.map(|one| one.megabytes));
            need(asked("mem"), *share, used)
        }
        Measure::Query { text, each } => match values.get(text) {
            Some(Ok(value)) => {
                // `each` and `need` are both in thousandths, hence the factor of 1e6.
                let need = (value.max(0.0) * 1e6 / *each as f64).round() as u64;
                Measured::Need {
                    least: need,
                    most: need,
                }
            }
            Some(Err(why)) => Measured::Unknown(Arc::from(why.as_str())),
            None => Measured::Unknown(Arc::from("it has not been queried yet")),
        },
    }
}

/// The number of instances that the total of `used` needs. Each instance requests `asked` of the
/// resource, and `share` is the target utilization in thousandths.
fn need(asked: f64, share: u32, used: impl Iterator<Item = Option<f64>>) -> Measured {
    let (mut known, mut heard, mut unheard) = (0.0, 0, 0);
    for one in used {
        match one {
            Some(one) => {
                known += one;
                heard += 1;
            }
            None => unheard += 1,
        }
    }
    let unknown = |why: &str| Measured::Unknown(Arc::from(why));
    if asked <= 0.0 {
        return unknown("its instances do not request this resource");
    }
    if heard == 0 {
        return unknown(match unheard {
            0 => "none of its instances is running",
            _ => "no agent reports the usage of its instances",
        });
    }
    let each = asked * f64::from(share) / 1000.0;
    let instances = |used: f64| (used / each * 1000.0).round() as u64;
    Measured::Need {
        least: instances(known),
        most: instances(known + asked * f64::from(unheard)),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn who_is_not_heard_may_do_nothing_or_all() {
        let need = |asked, used: &[Option<f64>]| need(asked, 500, used.iter().copied());
        let both = |least, most| Measured::Need { least, most };
        // Each asked for half a processor and is to use half of that.
        assert_eq!(need(0.5, &[Some(0.5), Some(0.25)]), both(3000, 3000));
        assert_eq!(need(0.5, &[Some(0.25), None]), both(1000, 3000));
        for nothing in [need(0.5, &[None]), need(0.5, &[]), need(0.0, &[Some(1.0)])] {
            assert!(matches!(nothing, Measured::Unknown(_)), "{nothing:?}");
        }
    }

    #[test]
    fn services_are_looked_at_a_few_times_in_their_window() {
        let looks = |seconds| {
            let scaling = Scaling {
                least: 1,
                most: 2,
                measures: Vec::new(),
                window: Duration::from_secs(seconds),
                tolerance: 0,
                pace: 1000,
            };
            let at = |second| Instant::ZERO + Duration::from_secs(second);
            let due = (1..=60).filter(|now| next_due(period(&scaling), at(now - 1)) <= at(*now));
            due.count()
        };
        assert_eq!((looks(0), looks(20), looks(60), looks(600)), (60, 12, 4, 4));
    }

    #[test]
    fn a_restarted_process_does_not_count_as_idle() {
        let (mut scaler, id) = (
            Autoscaler::default(),
            InstanceId {
                service: 1,
                number: 1,
            },
        );
        let millis = [(0, 100.0), (10, 105.0), (20, 2.0)].map(|(second, cpu_seconds)| {
            let usage = Usage {
                cpu_seconds,
                cpus: 1.0,
                megabytes: 0.0,
            };
            (scaler
                .average(id, usage, Instant::ZERO + Duration::from_secs(second))
                .cpus
                * 1e3) as u32
        });
        assert_eq!(millis, [1000, 500, 1000]);
    }
}
