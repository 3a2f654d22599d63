//! Reads from the ledger what a rollout needs to know about its sites.

use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::job::JobName;
use shoal_api::service::DeploymentId;
use shoal_api::site::policy_in;
use shoal_api::{AgentId, AgentInfo, InstanceId, ServiceId, Timestamp};
use shoal_builtin::Services;
use shoal_builtin::limits::{CRASH_LOOP_FAILURES, CREATION_WATCH};
use shoal_builtin::services::{ActionKind, DeploymentRow, ServiceRow};
use shoal_master::{State, View};
use shoal_spec::model::{Constraint, Sites};
use shoal_spec::read::{Kind, MultiSite};
use shoal_workload::defaults::UPDATE_WATCH;

use super::decide::{Health, Object, Observation};
use super::record::{Phase, Rollout};
use crate::limits::SITE_START;
use crate::offsite::DestroyedAgent;

/// The sites that a selector matches, each with the agents that make it match.
///
/// The ledger forgets the attributes of an agent in maintenance. A site therefore stays selected while one of the
/// agents that `rollout` remembers is missing and can return.
pub fn select(state: &State, sites: &Sites, rollout: &Rollout) -> BTreeMap<String, Vec<String>> {
    let words: Vec<_> = sites.constraints.iter().map(Constraint::words).collect();
    let (agents, offers) = (matching(state, &words), &state.offers);
    let mut selected = BTreeMap::<String, Vec<String>>::new();
    for (agent, info) in agents {
        if let Some(site) = info.site().filter(|it| sites.matches(it)) {
            selected
                .entry(site.to_string())
                .or_default()
                .push(agent.to_string());
        }
    }
    let can_return = |agent: &String| {
        let awaits_successor = state.records.get::<DestroyedAgent>(agent).is_some();
        let agent = agent.parse::<AgentId>();
        agent.is_ok_and(|agent| {
            offers.agent(agent).is_none() && (awaits_successor || !offers.is_gone(agent))
        })
    };
    for (name, site) in &rollout.sites {
        if !selected.contains_key(name) && sites.matches(name) && site.agents.iter().any(can_return)
        {
            selected.insert(name.clone(), site.agents.clone());
        }
    }
    selected
}

/// The agents that satisfy constraints. An invalid constraint matches no agent.
pub(super) fn matching<'a>(
    state: &'a State,
    words: &[Vec<String>],
) -> Vec<(AgentId, &'a AgentInfo)> {
    let parse = |words: &Vec<String>| Some(Constraint::from_words(words)?.compile());
    let constraints: Option<Vec<_>> = words.iter().map(parse).collect();
    let takes = constraints.as_deref().map(shoal_builtin::agent_filter);
    let agents = state.offers.agents().map(|(id, row)| (id, &*row.info));
    agents
        .filter(|(_, info)| takes.as_ref().is_some_and(|takes| takes(info)))
        .collect()
}

/// Whether each site that has agents is dark.
pub(super) fn darkness(state: &State) -> BTreeMap<Arc<str>, bool> {
    let sites = state.sites().into_iter();
    let sites = sites.filter(|(_, site)| !site.members.is_empty());
    sites.map(|(name, site)| (name, site.is_dark())).collect()
}

/// Observes the sites that a rollout has or selects. It leaves out update windows, dependencies and the outcomes of actions.
pub(super) fn sites(
    view: &View,
    darkness: &BTreeMap<Arc<str>, bool>,
    rollout: &Rollout,
    target: &MultiSite,
) -> BTreeMap<String, Observation> {
    let (state, policy) = (&*view.state, target.sites());
    let selected = select(state, &policy, rollout);
    let earlier = rollout.earlier.as_ref().filter(|_| !rollout.is_complete);
    let earlier = earlier.and_then(|version| version.read());
    let earlier = earlier
        .map(|it| select(state, &it.sites(), rollout))
        .unwrap_or_default();
    let mut all = BTreeMap::new();
    for name in selected
        .keys()
        .chain(earlier.keys())
        .chain(rollout.sites.keys())
    {
        all.entry(name.clone()).or_insert_with(|| {
            let (site, member) = (rollout.sites.get(name), target.member(name));
            let is_current = site.is_some_and(|it| it.version == rollout.target.number);
            let watched = site.filter(|it| matches!(it.phase(), Phase::Watching | Phase::Failed));
            let written = watched.and_then(|it| it.written).map(Timestamp::from_nanos);
            let has_work = !is_current || site.is_some_and(|it| it.phase() == Phase::Removing);
            let agents = selected.get(name).or_else(|| earlier.get(name));
            Observation {
                in_target: selected.contains_key(name),
                in_earlier: earlier.contains_key(name),
                is_dark: darkness.get(name.as_str()).copied().unwrap_or(true),
                agents: agents.cloned().unwrap_or_default(),
                digest: (!is_current)
                    .then(|| target.digest(&policy, name))
                    .flatten(),
                object: object(state, target.kind, &member, name),
                predates_restore: target.kind == Kind::Service
                    && predates_restore(&state.services, &member),
                locked_by: (has_work && target.kind == Kind::Service)
                    .then(|| blocking(&state.services, &member))
                    .flatten(),
                overridden: (target.kind == Kind::Service)
                    .then(|| {
                        state
                            .services
                            .override_revision(&ServiceId::new(&member).ok()?)
                    })
                    .flatten(),
                health: match (written, target.kind) {
                    (None, _) => Health::Unproven,
                    (Some(_), Kind::Job) => Health::Healthy,
                    (Some(written), Kind::Service) => health(view, &member, written),
                },
                outcome: None,
                is_window_closed: false,
                awaits_override: false,
            }
        });
    }
    all
}

fn predates_restore(services: &Services, member: &str) -> bool {
    let row = ServiceId::new(member)
        .ok()
        .and_then(|id| services.service(&id));
    // A restore advances the counters of services and of instances to the same value, so the check
    // for an instance number also works for a service number.
    row.is_some_and(|it| {
        services.recovery.predates_restore(InstanceId {
            service: it.number,
            number: it.number,
        })
    })
}

/// What exists under the name `member`.
pub fn object(state: &State, kind: Kind, member: &str, site: &str) -> Object {
    let found = match kind {
        Kind::Service => {
            let Ok(id) = ServiceId::new(member) else {
                return Object::Absent;
            };
            let row = state.services.service(&id);
            if row.is_none() && locking(&state.services, &id).is_some() {
                return Object::Stopping;
            }
            row.map(|row| (row.number, row.spec.site()))
        }
        Kind::Job => {
            let row = JobName::new(member)
                .ok()
                .and_then(|name| state.jobs.job(&name));
            row.map(|row| (row.number, policy_in(state.jobs.demands_of(row.number))))
        }
    };
    found.map_or(Object::Absent, |(number, policy)| Object::Present {
        number,
        is_of_site: policy.is_some_and(|policy| *policy.site == *site),
    })
}

/// The deployment in progress for a service.
pub(crate) fn locking<'a>(
    services: &'a Services,
    id: &ServiceId,
) -> Option<(DeploymentId, &'a DeploymentRow)> {
    let mut all = services.deployments();
    all.find(|(_, row)| row.runs() && row.before.iter().any(|(own, _)| own == id))
}

/// The deployment that a rollout must wait for: one that also changes other services, or that removes this one.
fn blocking(services: &Services, member: &str) -> Option<String> {
    let id = ServiceId::new(member).ok()?;
    let (deployment, row) = locking(services, &id)?;
    (row.before.len() > 1 || services.service(&id).is_none()).then(|| deployment.to_string())
}

/// The state of the version `written` of a service.
fn health(view: &View, member: &str, written: Timestamp) -> Health {
    let services = &view.state.services;
    let id = ServiceId::new(member).ok();
    let Some((row, id)) = id.and_then(|id| Some((services.service(&id)?, id))) else {
        return Health::Unproven;
    };
    if row.version == written {
        return progress(view, &id, row);
    }
    let history = services.history(&id, view.time);
    let revision = history.iter().find(|revision| revision.version == written);
    match (
        revision.and_then(|revision| revision.failure),
        services.definitions.is_rolled_back(&id, row),
    ) {
        (Some(why), true) => Health::Failed(format!("rolled back: {why}")),
        (None, true) => Health::Failed("rolled back".to_owned()),
        (Some(why), false) => Health::Failed(why.to_owned()),
        (None, false) => Health::Replaced,
    }
}

/// The ledger judges an update by the service's `update` keys. Nothing judges a creation, so that is done here.
fn progress(view: &View, id: &ServiceId, row: &ServiceRow) -> Health {
    let (services, goal) = (&view.state.services, &row.goal);
    if let Some(local) = services.unsuperseded_override(row.number) {
        return Health::Failed(format!("{} in the site by {}", local.state(), local.by));
    }
    let deployment = locking(services, id).map(|(_, deployment)| deployment);
    if let Some(why) = deployment.and_then(|deployment| deployment.paused.as_ref()) {
        return Health::Failed(format!("its deployment is paused: {why}"));
    }
    let is_update = deployment.is_some() && goal.former.is_some();
    if services.gate(row.number).is_some()
        || is_update && goal.tolerated_failures(ActionKind::Restart).is_some()
    {
        return Health::Unproven;
    }
    let watch = if goal.failures == 0 {
        CREATION_WATCH
    } else {
        UPDATE_WATCH
    };
    let uptime = services.uptime(row, view.time);
    // Download time does not count toward the start timeout. The agent fails a stalled download.
    let placed = services
        .instances_of(row.number)
        .filter_map(|(_, it)| it.placed());
    let staging = placed.filter(|it| it.lost.is_none()).map(|it| {
        it.started.map_or(std::time::Duration::MAX, |at| {
            std::time::Duration::from_secs_f64((at.as_seconds() - it.staged.as_seconds()).max(0.0))
        })
    });
    let waited = view
        .time
        .since(goal.since)
        .saturating_sub(staging.max().unwrap_or_default());
    if deployment.is_none() && uptime >= watch {
        Health::Healthy
    } else if goal.failures >= CRASH_LOOP_FAILURES && uptime.is_zero() {
        let last = services
            .definitions
            .last_crash(id, row)
            .unwrap_or("unknown reason");
        Health::Failed(format!("crash loop: {last}"))
    } else if waited > SITE_START && uptime.is_zero() {
        let minutes = SITE_START.as_secs() / 60;
        Health::Failed(format!(
            "not healthy after {minutes} minutes; `shoal why {id}` shows the reason"
        ))
    } else {
        Health::Unproven
    }
}
