//! Measures what services need that scale themselves, while this master leads, and tells the ledger.
//!
//! What deliberately does not live here: what follows from that, which the ledger works out, so that a new leader goes on
//! where the last one was.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use http::Uri;
use shoal_api::scaling::{Measure, Measured, Scaling};
use shoal_api::{AgentId, InstanceId, ServiceId, ServiceSpec, TaskState};
use shoal_builtin::ServicesCommand;
use shoal_builtin::services::{Fate, Measurement, Placed, ServiceRow};
use shoal_host::stop::Stop;
use shoal_master::{Answer, Request, View, services_framework};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_v1::tasks::MeasuredUsage;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout_at};

use crate::limits::{
    SCALE_ANSWER, SCALE_LOOK, SCALE_LOOK_MOST, SCALE_MEASURED_AT_ONCE, SCALE_QUERIES,
};
use crate::v1::used_on;

/// What the processes of tasks use, as their agents said, by framework and task.
type Used = BTreeMap<(String, String), MeasuredUsage>;

/// What an instance uses.
#[derive(Clone, Copy, Debug)]
struct Use {
    cpus: f64,
    megabytes: f64,
}

/// Measures until the node stops. `server` is where Prometheus is, if it is anywhere.
pub async fn run(api: Arc<Api>, master: Mailbox, server: Option<Uri>, mut stop: Stop) {
    let mut scaler = Scaler {
        api,
        master,
        server: server.map(Arc::new),
        began: Instant::now(),
        last: 0,
        worked: BTreeMap::new(),
    };
    loop {
        tokio::select! {
            () = sleep(SCALE_LOOK) => {}
            () = stop.wanted() => return,
        }
        let leadership = scaler.api.board.leadership();
        if leadership.is_some_and(|known| known.leading) {
            tokio::select! {
                () = scaler.look() => {}
                () = stop.wanted() => return,
            }
        }
    }
}

struct Scaler {
    api: Arc<Api>,
    master: Mailbox,
    server: Option<Arc<Uri>>,
    began: Instant,
    /// The second of the last look, from the beginning.
    last: u64,
    /// For how many seconds of a processor instances had worked, and when that was.
    worked: BTreeMap<InstanceId, (f64, Instant)>,
}

/// How often a service is looked at: a few times in its window. All of one pace are looked at together.
fn is_due(scaling: &Scaling, last: u64, now: u64) -> bool {
    let every = (scaling.window / 4).clamp(SCALE_LOOK, SCALE_LOOK_MOST);
    let every = every.as_secs().max(1);
    last / every != now / every
}

/// Whether it is asked of agents what the instances of a service use.
fn is_of_use(measure: &Measure) -> bool {
    match measure {
        Measure::Cpu(_) | Measure::Memory(_) => true,
        Measure::Query { .. } => false,
    }
}

impl Scaler {
    async fn look(&mut self) {
        let Answer::State(view) = self.master.ask(Request::ReadStale).await else {
            return;
        };
        let now = self.began.elapsed().as_secs();
        let last = std::mem::replace(&mut self.last, now);
        let all = view.state.services.scaled();
        let due =
            all.filter(|(_, row, scaling)| row.spec.instances > 0 && is_due(scaling, last, now));
        let due: Vec<(&ServiceId, &ServiceRow, &Arc<Scaling>)> = due.collect();
        if due.is_empty() {
            return;
        }
        let by_use = due.iter().filter(|(_, _, scaling)| {
            let mut measures = scaling.measures.iter();
            measures.any(is_of_use)
        });
        let running = by_use.flat_map(|(_, row, _)| running(&view, row));
        let mut agents: BTreeSet<AgentId> = running.map(|(_, placed)| placed.agent).collect();
        let texts = due.iter().flat_map(|(_, _, scaling)| &scaling.measures);
        let texts = texts.filter_map(|measure| match measure {
            Measure::Query { text, .. } => Some(Arc::clone(text)),
            Measure::Cpu(_) | Measure::Memory(_) => None,
        });
        let texts: BTreeSet<Arc<str>> = texts.collect();
        let (used, values) = tokio::join!(
            used_on(&self.api, &self.master, &view, &mut agents),
            answers(self.server.as_ref(), texts),
        );
        let mut worked = BTreeMap::new();
        let all = due.iter().map(|(id, row, scaling)| {
            let running = self.in_use(&view, id, row, &used, &mut worked);
            let measures = scaling.measures.iter();
            let measured = measures.map(|one| measured(one, &row.spec, &running, &values));
            Measurement {
                service: row.number,
                version: row.version,
                measured: measured.collect(),
            }
        });
        let all: Vec<Measurement> = all.collect();
        self.worked.extend(worked);
        let instances = &view.state.services;
        self.worked
            .retain(|id, _| instances.instance(*id).is_some());
        self.tell(&view, all).await;
    }

    /// What each instance of a service uses that runs, of processors on average since the last look; `None` where
    /// nobody says so.
    fn in_use(
        &self,
        view: &View,
        service: &ServiceId,
        row: &ServiceRow,
        used: &Used,
        worked: &mut BTreeMap<InstanceId, (f64, Instant)>,
    ) -> Vec<Option<Use>> {
        let (framework, now) = (services_framework().to_string(), Instant::now());
        let of_one = |(id, placed): (InstanceId, &Placed)| {
            let tasks = placed.tasks(id, service).into_iter();
            let said = tasks.map(|task| used.get(&(framework.clone(), task.to_string())));
            let said: Vec<&MeasuredUsage> = said.collect::<Option<_>>()?;
            let sum = |of: fn(&MeasuredUsage) -> f64| said.iter().copied().map(of).sum::<f64>();
            let seconds = sum(|one| one.cpu_seconds);
            let before = self.worked.get(&id);
            worked.insert(id, (seconds, now));
            let passed = before.map(|(_, at)| (now - *at).as_secs_f64());
            let cpus = match (before, passed) {
                (Some((before, _)), Some(passed)) if passed > 0.0 => (seconds - before) / passed,
                (_, _) => sum(|one| one.cpus),
            };
            let megabytes = sum(|one| one.memory_bytes as f64) / f64::from(1 << 20);
            let cpus = cpus.max(0.0);
            Some(Use { cpus, megabytes })
        };
        running(view, row).map(of_one).collect()
    }

    /// Has the ledger take it in, and says what came of it.
    async fn tell(&self, before: &View, all: Vec<Measurement>) {
        let known: Vec<u64> = all.iter().map(|one| one.service).collect();
        for some in all.chunks(SCALE_MEASURED_AT_ONCE) {
            let command = ServicesCommand::Measured(some.to_vec());
            // What is not taken in is measured again.
            let _ = self.master.ask(Request::ChangeServices(command)).await;
        }
        let Answer::State(after) = self.master.ask(Request::ReadStale).await else {
            return;
        };
        for service in known {
            let changed = |view: &View| view.state.services.scale(service)?.changed;
            let any = InstanceId { service, number: 0 };
            let found = after.state.services.service_of(any);
            if let (Some((id, _)), Some(resized)) = (found, changed(&after))
                && changed(before) != Some(resized)
            {
                let (from, to) = (resized.from, resized.to);
                tracing::info!(service = %id, from, to, "autoscaling changed the instance count of a service");
            }
        }
    }
}

/// The instances of a service that run and are to stay.
fn running<'a>(
    view: &'a View,
    row: &ServiceRow,
) -> impl Iterator<Item = (InstanceId, &'a Placed)> + use<'a> {
    let all = view.state.services.instances_of(row.number);
    let placed = all.filter_map(|(id, one)| Some((id, one.placed()?)));
    placed.filter(|(_, placed)| placed.state == TaskState::Running && placed.fate == Fate::Stays)
}

/// What each expression gives; all have the same time to answer.
async fn answers(
    server: Option<&Arc<Uri>>,
    texts: BTreeSet<Arc<str>>,
) -> BTreeMap<Arc<str>, Result<f64, String>> {
    let Some(server) = server else {
        let why =
            "no Prometheus is configured on this master: set `prometheus` in its configuration";
        let none = texts.into_iter().map(|text| (text, Err(why.to_owned())));
        return none.collect();
    };
    let (deadline, turns) = (
        Instant::now() + SCALE_ANSWER,
        Arc::new(Semaphore::new(SCALE_QUERIES)),
    );
    let mut asked = JoinSet::new();
    for text in texts {
        let (server, turns) = (Arc::clone(server), Arc::clone(&turns));
        asked.spawn(async move {
            let answer = async {
                let _turn = turns.acquire().await;
                shoal_client::prometheus::ask(&server, &text).await
            };
            let answer = timeout_at(deadline, answer).await;
            let late = "the Prometheus query timed out";
            (text, answer.unwrap_or_else(|_| Err(late.to_owned())))
        });
    }
    asked.join_all().await.into_iter().collect()
}

fn measured(
    measure: &Measure,
    spec: &ServiceSpec,
    running: &[Option<Use>],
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
                // Both are of thousandths.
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

/// How many instances are needed for what these use, if each asked for so much, and is to use so many thousandths of it.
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
    use std::time::Duration;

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
            let due = (1..=60).filter(|now| is_due(&scaling, now - 1, *now));
            due.count()
        };
        assert_eq!((looks(0), looks(20), looks(60), looks(600)), (60, 12, 4, 4));
    }

    #[tokio::test]
    async fn without_a_server_it_is_said_what_to_do() {
        let answers = answers(None, BTreeSet::from([Arc::from("x")])).await;
        let why = answers[&Arc::<str>::from("x")].clone().unwrap_err();
        assert!(why.contains("`prometheus`"), "{why}");
    }
}
