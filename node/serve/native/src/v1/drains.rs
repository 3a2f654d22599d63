//! Starts migrating drains and reports their progress.

use std::time::Duration;

use http::StatusCode;
use shoal_api::limits::KILL_GRACE;
use shoal_api::{AgentId, ServiceId};
use shoal_auth::authorize::Sight;
use shoal_builtin::services::transfers::Subject;
use shoal_consequences::{Change, Exit};
use shoal_http::reply::{self, Reply};
use shoal_master::drains::{
    DrainCommand, DrainOptions, DrainRow, InstanceProgress, Step, VolumeStep, progress,
    volume_step, volumes_on,
};
use shoal_master::{LedgerCommand, Request, State, View};
use shoal_offers::{AgentOrder, DrainState, Refusal};
use shoal_serve_core::authorization;
use shoal_serve_core::visibility::Seen;
use shoal_v1::consequences::Reviewed;
use shoal_v1::drain::{
    DrainRequest, DrainStatus, InstanceState, InstanceStatus, Migrations, NEEDS_UPGRADE, Phase,
};

use super::{Call, Outcome, allowed, done, names, rebalance};
use crate::limits::{DRAIN_DEADLINE, DRAIN_MARGIN, NAMED_BLOCKERS};

pub(super) async fn migrate(call: &Call<'_>, name: &str) -> Outcome {
    let request: DrainRequest = call.json()?;
    let view = call.view().await?;
    let agent = names::agent_named(&view.state, name)?;
    let (grace, mark_gone) = (None, request.mark_gone);
    let order = AgentOrder::Drain {
        agent,
        grace,
        mark_gone,
    };
    allowed(authorization::order(&call.api.policy, call.caller, &order))?;
    let options = DrainOptions {
        deadline: deadline(&request, longest_grace(&view.state, agent))?,
        safe: request.safe,
        move_volumes: call.parameter("move_volumes").as_deref() == Some("true"),
        mark_gone,
    };
    let command = DrainCommand::Start(agent, options);
    check_level(&view.state, &command)?;
    if request.safe {
        check_safe(call, &view, agent, options)?;
    }
    check_unscheduled(&view.state, agent)?;
    let exit = Exit::Drain {
        migrates: true,
        moves_volumes: options.move_volumes,
        is_permanent: mark_gone,
    };
    let findings = call.check(&view, Change::of_agent(agent, exit)).await?;
    done(&call.master.ask(Request::Drain(command)).await)?;
    // This master has applied the command, so its own state is recent enough.
    let (after, sight) = (call.stale().await?, call.sight());
    let name = agent_name(&view.state, agent);
    call.written(after, move |view| {
        let result = DrainStatus {
            name,
            ..status_of(view, &sight, agent)
        };
        Reviewed { result, findings }
    })
    .await
}

pub(super) async fn migrations(call: &Call<'_>) -> Outcome {
    let (view, sight) = (call.view().await?, call.sight());
    call.written(view, move |view| {
        let state = &*view.state;
        let (seen, all) = (Seen::new(state, &sight), progress(state, view.time, None));
        let orders = state.offers.all_orders();
        let draining =
            orders.filter(|(id, row)| row.drain.is_some() || state.drains.get(*id).is_some());
        Migrations {
            drains: draining
                .map(|(id, _)| status(view, &seen, id, &all))
                .collect(),
            moves: rebalance::describe(state, &seen, state.services.instances.moves()),
        }
    })
    .await
}

/// Refuses a safe drain if an instance cannot migrate.
fn check_safe(
    call: &Call<'_>,
    view: &View,
    agent: AgentId,
    options: DrainOptions,
) -> Result<(), Box<Reply>> {
    let (state, sight) = (&*view.state, call.sight());
    let mut blocked = progress(state, view.time, Some(agent));
    blocked.retain(|one| one.agent == agent && one.step.is_blocked());
    blocked.retain(|one| !options.move_volumes || one.step != Step::Volumes);
    let volumes = volumes_on(state, agent).filter(|it| {
        options.move_volumes && matches!(volume_step(state, agent, it), VolumeStep::Blocked(_))
    });
    let volumes: Vec<Subject> = volumes.collect();
    let count = blocked.len() + volumes.len();
    if count == 0 {
        return Ok(());
    }
    let seen = Seen::new(state, &sight);
    let named = blocked
        .iter()
        .filter_map(|one| instance_status(state, &seen, one));
    let volumes = volumes
        .iter()
        .filter_map(|it| volume_status(state, &seen, agent, it));
    let named = named.chain(volumes).take(NAMED_BLOCKERS);
    let named = named.map(|one| format!("{} of {} ({})", one.instance, one.service, one.message));
    let mut named: Vec<String> = named.collect();
    if named.len() < count {
        named.push(format!("{} more", count - named.len()));
    }
    let name = agent_name(state, agent);
    Err(conflict(
        format!("cannot drain agent {name} safely, because instances cannot migrate"),
        &named.join("; "),
        "nothing changed; add capacity, or drain without --safe (`\"safe\": false`) to stop these instances",
    ))
}

/// Refuses to drain an agent whose machine is scheduled for maintenance, as the ledger would.
pub(super) fn check_unscheduled(state: &State, agent: AgentId) -> Result<(), Box<Reply>> {
    let hint = "`shoal maintenance cancel AGENT` removes its machine from the schedule";
    match state.offers.check_unscheduled(agent) {
        Err(Refusal::InvalidOperation(why)) => Err(conflict(why.to_string(), "", hint)),
        Ok(()) | Err(_) => Ok(()),
    }
}

/// Refuses a command that the cluster's format level does not allow yet.
pub(super) fn check_level(state: &State, command: &DrainCommand) -> Result<(), Box<Reply>> {
    let level = LedgerCommand::Drains(command.clone()).required_level();
    if level <= state.level() {
        return Ok(());
    }
    let hint = "upgrade every master, then run `shoal upgrade finalize`";
    let error = match level.0 {
        ..=2 => NEEDS_UPGRADE,
        3.. => "moving volumes needs format level 3",
    };
    let code = reply::ErrorCode::NeedsFinalize;
    Err(Box::new(reply::coded(
        code,
        StatusCode::CONFLICT,
        error,
        "",
        hint,
    )))
}

pub(super) fn agent_name(state: &State, agent: AgentId) -> String {
    let row = state.offers.agent(agent);
    row.map_or_else(|| agent.to_string(), |row| row.info.name.to_string())
}

fn conflict(error: String, detail: &str, hint: &str) -> Box<Reply> {
    Box::new(reply::problem(StatusCode::CONFLICT, error, detail, hint))
}

fn longest_grace(state: &State, agent: AgentId) -> Duration {
    let tasks = state.offers.tasks_of_agent(agent);
    let graces = tasks.map(|task| task.row.assignment.spec.kill_grace.unwrap_or(KILL_GRACE));
    graces.max().unwrap_or_default()
}

/// The requested deadline, or the latest one that leaves the tasks their grace period within the timeout.
fn deadline(request: &DrainRequest, grace: Duration) -> Result<Duration, Box<Reply>> {
    let duration = |field: &str, seconds: Option<f64>| {
        seconds
            .map(Duration::try_from_secs_f64)
            .transpose()
            .map_err(|_| {
                let error = format!("`{field}` must be a number of seconds, 0 or more");
                Box::new(reply::problem(StatusCode::BAD_REQUEST, error, "", ""))
            })
    };
    let for_timeout = duration("timeout", request.timeout)?.map(|timeout| {
        let left = timeout.saturating_sub(grace.saturating_add(DRAIN_MARGIN));
        // If the grace period cannot fit, the timeout is met only by tasks that exit early.
        if left.is_zero() { timeout / 2 } else { left }
    });
    let default = for_timeout.map_or(DRAIN_DEADLINE, |deadline| deadline.min(DRAIN_DEADLINE));
    Ok(duration("deadline", request.deadline)?.unwrap_or(default))
}

/// The progress of the drain of an agent that has one.
pub(super) fn status_of(view: &View, sight: &Sight, agent: AgentId) -> DrainStatus {
    let all = progress(&view.state, view.time, None);
    status(view, &Seen::new(&view.state, sight), agent, &all)
}

fn status(view: &View, seen: &Seen<'_>, agent: AgentId, all: &[InstanceProgress]) -> DrainStatus {
    let state = &*view.state;
    let (row, migrating) = (state.drains.get(agent), state.migrating_drain(agent));
    let here = all.iter().filter(|one| one.agent == agent);
    let moves = row.is_some_and(|row| row.move_volumes);
    let volumes = moves
        .then(|| volumes_on(state, agent))
        .into_iter()
        .flatten();
    let volumes = volumes.filter_map(|it| volume_status(state, seen, agent, &it));
    let here = here.filter(|one| !moves || one.step != Step::Volumes);
    let here = here.filter_map(|one| instance_status(state, seen, one));
    let unmoved = row.into_iter().flat_map(|row| &row.unmoved);
    let unmoved =
        unmoved.filter(|one| ServiceId::new(&one.service).is_ok_and(|id| seen.service(&id)));
    let unmoved = unmoved.map(|one| InstanceStatus {
        service: one.service.clone(),
        instance: one.instance.clone(),
        state: InstanceState::Stopped,
        message: with_remedy(state, one.reason.clone(), row),
    });
    let tasks = state.offers.tasks_of_agent(agent);
    DrainStatus {
        agent: agent.to_string(),
        name: agent_name(state, agent),
        phase: phase(state, agent),
        tasks: tasks.filter(|task| task.row.holds()).count(),
        deadline_in: migrating.map(|row| row.deadline().since(view.time).as_secs_f64()),
        safe: row.is_some_and(|row| row.safe),
        instances: here.chain(volumes).chain(unmoved).collect(),
    }
}

/// The stage of the drain of an agent that has one.
pub(super) fn phase(state: &State, agent: AgentId) -> Phase {
    match state.offers.drain_state(agent) {
        None if state.drains.get(agent).is_some() => Phase::Migrating,
        Some(DrainState::Draining) => Phase::Stopping,
        Some(DrainState::Drained) | None => Phase::Drained,
    }
}

/// Names the flag that moves volumes. The ledger stores the reason without it.
fn with_remedy(state: &State, reason: String, drain: Option<&DrainRow>) -> String {
    match reason == Step::Volumes.describe(state) && drain.is_none_or(|it| !it.move_volumes) {
        true => format!("{reason}; `shoal drain --move-volumes` moves them"),
        false => reason,
    }
}

fn volume_status(
    state: &State,
    seen: &Seen<'_>,
    agent: AgentId,
    subject: &Subject,
) -> Option<InstanceStatus> {
    let services = &state.services;
    let users = services.services_using(state.moves_with(subject));
    let mut users = services
        .services()
        .filter(|(_, row)| users.contains(&row.number));
    users.all(|(id, _)| seen.service(id)).then(|| {
        let (service, index) = services.name_of(subject);
        let (state, message) = match volume_step(state, agent, subject) {
            VolumeStep::Ready(_) => (InstanceState::Migrating, "queued to move".to_owned()),
            VolumeStep::Waiting(why) => (InstanceState::Migrating, why),
            VolumeStep::Blocked(why) => (InstanceState::Blocked, why),
        };
        let instance = index.map_or_else(
            || "named volume".to_owned(),
            |it| format!("volumes of index {it}"),
        );
        InstanceStatus {
            service,
            instance,
            state,
            message,
        }
    })
}

fn instance_status(
    state: &State,
    seen: &Seen<'_>,
    one: &InstanceProgress,
) -> Option<InstanceStatus> {
    let (service, _) = state.services.service_of(one.instance)?;
    seen.service(service).then(|| InstanceStatus {
        service: service.to_string(),
        instance: one.instance.name(service),
        state: match one.step.is_blocked() {
            true => InstanceState::Blocked,
            false if one.step == Step::System => InstanceState::System,
            false => InstanceState::Migrating,
        },
        message: with_remedy(state, one.step.describe(state), None),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_default_deadline_leaves_time_to_stop_within_the_timeout() {
        let seconds = |requested, timeout, grace| {
            let request = DrainRequest {
                deadline: requested,
                timeout,
                ..DrainRequest::default()
            };
            let found = deadline(&request, Duration::from_secs(grace));
            found.ok().map(|found| found.as_secs())
        };
        assert_eq!(seconds(None, None, 3), Some(600));
        assert_eq!(seconds(None, Some(3600.0), 3), Some(600));
        assert_eq!(seconds(None, Some(60.0), 10), Some(47));
        assert_eq!(seconds(None, Some(60.0), 300), Some(30));
        assert_eq!(seconds(Some(900.0), Some(60.0), 3), Some(900));
        assert_eq!(seconds(Some(-1.0), None, 3), None);
    }
}
