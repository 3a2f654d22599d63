//! Decides whether a Compose service keeps `pid: host`.
//!
//! A definition that lost the key has `pid = "private"`, which distinguishes it from a file that has gained the key since.

use shoal_api::container::Setting;
use shoal_api::task::Demand;
use shoal_api::{Feature, FormatLevel};
use shoal_auth::authorize::Caller;
use shoal_auth::workload::Workload;
use shoal_v1::projects::ProjectPlan;
use shoal_v1::warning::{Code, Warning};
use shoal_workload::model::{Pid, Service};

use super::subject::{Subject, containers, is_same};

/// Why the key is dropped.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Dropped {
    Token,
    Agents,
    /// It was dropped before, and the definition has not changed.
    Unchanged,
}

impl Dropped {
    pub fn warning(self, id: &str) -> Warning {
        let why = match self {
            Dropped::Token => "the token lacks --allow-root",
            Dropped::Agents => "no eligible agent permits it, which needs `allow_privileged`",
            Dropped::Unchanged => "it was dropped before, and the definition has not changed",
        };
        let message = format!(
            "{id}: `pid: host` is ignored, because {why}; to require it, set `x-shoal.pid: host`"
        );
        Warning::new(Code::HostPidForbidden, message).about_service(id)
    }
}

/// Decides for each of these services, and warns of those that lose the key.
pub(super) fn plan<'a, 'b: 'a>(
    all: impl Iterator<Item = &'a mut Subject<'b>>,
    caller: &Caller,
    level: FormatLevel,
    plan: &mut ProjectPlan,
) {
    let is_granted = is_granted(caller);
    for subject in all {
        if let Some(dropped) = decide(subject, is_granted, level) {
            plan.add(dropped.warning(subject.id));
        }
    }
}

/// Whether a caller may share the PID namespace of an agent.
pub(super) fn is_granted(caller: &Caller) -> bool {
    let demands = [Demand::Container(vec![Setting::HostPid])];
    let workload = Workload {
        demands: &demands,
        ..Workload::default()
    };
    caller.may_run(&workload).is_ok()
}

/// Drops the key from the wanted definition of a Compose service, if it must go.
pub(super) fn decide(
    subject: &mut Subject<'_>,
    is_granted: bool,
    level: FormatLevel,
) -> Option<Dropped> {
    // The rules of release 0.3.0 ignore Compose's `pid` key. A container that shares the namespace
    // under those rules has set it in `x-shoal`, and keeps it.
    let required = subject.earlier.as_ref().map(|it| users(&it.service));
    let mut optional = users(&subject.wanted.service);
    optional.retain(|it| required.as_ref().is_none_or(|all| !all.contains(it)));
    if optional.is_empty() || !level.supports(Feature::HostPidPermissions) {
        return None;
    }
    let eligible = || subject.agents.iter().filter(|it| it.is_eligible);
    let has_no_agent = eligible().next().is_some() && eligible().all(|it| !it.permits_host_pid);
    let forbidden = (!is_granted).then_some(Dropped::Token);
    let forbidden = forbidden.or(has_no_agent.then_some(Dropped::Agents));
    let is_stuck = subject.agents.iter().any(|it| it.is_wanted)
        && subject
            .agents
            .iter()
            .all(|it| !it.has_instance && !it.has_finished);
    let deployed = subject.deployed.map(|it| &it.service);
    let dropped = match deployed.filter(|it| is_same(it, &subject.wanted.service)) {
        None => forbidden,
        Some(old) if optional.iter().all(|it| users(old).contains(it)) => {
            forbidden.filter(|_| is_stuck)
        }
        Some(_) => forbidden.or(Some(Dropped::Unchanged)),
    }?;
    let service = &mut subject.wanted.service;
    for name in optional {
        match name.and_then(|it| service.sidecars.get_mut(&it)) {
            Some(sidecar) => sidecar.pid = Some(Pid::Private),
            None => service.pid = Some(Pid::Private),
        }
    }
    Some(dropped)
}

/// The containers that share the agent's namespace, by the name of the sidecar.
fn users(service: &Service) -> Vec<Option<String>> {
    let all = containers(service).into_iter();
    all.filter(|it| it.1.pid == Some(Pid::Host))
        .map(|it| it.0)
        .collect()
}
