//! Derives the moves of a drain with `--move-volumes`. An agent sends one move at a time.

use shoal_api::{AgentId, InstanceId, Instant};
use shoal_builtin::services::InstanceRow;
use shoal_builtin::services::transfers::{Phase, Start, Subject};

use super::{DrainRow, Step};
use crate::ledger::state::State;

/// What the volumes on a draining agent wait for.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum VolumeStep {
    /// Their move can start.
    Ready(Start),
    /// They are moving, or will.
    Waiting(String),
    /// They cannot move as the cluster is now.
    Blocked(String),
}

/// The volumes that have to leave an agent, including those that no task uses.
pub fn volumes_on(state: &State, agent: AgentId) -> impl Iterator<Item = Subject> {
    let services = &state.services;
    let homes = services
        .services()
        .chain(services.volumes.stopped.iter())
        .flat_map(|(_, row)| services.homes_of(row.number));
    let named = services
        .volumes
        .named
        .iter()
        .map(|(name, _)| Subject::Named(name.to_owned()));
    let all = homes.map(|(home, _)| Subject::Home(home)).chain(named);
    all.filter(move |it| {
        services.volumes.agent_of(it) == Some(agent) && !state.is_of_system_service(it)
    })
}

/// The step of volumes on an agent that is draining, or is about to.
pub fn volume_step(state: &State, agent: AgentId, subject: &Subject) -> VolumeStep {
    let since = state.drains.get(agent).map(DrainRow::since);
    if let Some(last) = state.services.volumes.transfers.latest(subject) {
        let (to, phase) = (state.agent_label(last.to()), last.phase());
        if phase.is_active() {
            return VolumeStep::Waiting(format!("moving to {to}: {}", phase.as_str()));
        }
        // Each repetition could stop the service again. Another target may succeed if this one was cordoned.
        let is_final = phase == Phase::Cancelled
            || (phase == Phase::Failed && state.offers.orders(last.to()).is_none());
        if is_final && since.is_some() && since <= last.ended() {
            let why = last.error.as_deref().unwrap_or("it was cancelled");
            return VolumeStep::Blocked(format!(
                "the move to {to} ended ({why}); repeat it with `shoal volumes move`"
            ));
        }
    }
    let subjects = state.moves_with(subject);
    let (services, fleet) = (&state.services, state.fleet());
    for number in services.services_using(subjects.iter().cloned()) {
        let found = services.service_of(InstanceId {
            service: number,
            number: 0,
        });
        if let Some((id, row)) = found
            && services.directory_agent(id, &row.goal.spec, &fleet) == Some(agent)
        {
            let why = Step::Directories(number).describe(state);
            return VolumeStep::Blocked(format!("{id} uses them, and {why}"));
        }
    }
    let start = state.choose_target(subject).and_then(|to| {
        let start = Start::of_move(subject.clone(), to);
        state.check_source(&start, &subjects).map(|_| start)
    });
    match start {
        Err(why) => VolumeStep::Blocked(why),
        Ok(start) if can_stop(state, subject) => VolumeStep::Ready(start),
        Ok(_) => VolumeStep::Waiting("waiting until the other instances are healthy".to_owned()),
    }
}

/// Whether the service of a home keeps its minimum without that instance, and no other of its homes is moving.
fn can_stop(state: &State, subject: &Subject) -> bool {
    let services = &state.services;
    let Some((_, row)) = subject.home().and_then(|home| services.service_of(home)) else {
        return true;
    };
    let serves = |it: &InstanceRow| it.placed().is_some_and(|it| it.serves());
    let serving = services
        .instances_of(row.number)
        .filter(|(_, it)| serves(it));
    let serving: Vec<_> = serving.map(|(id, _)| id).collect();
    let users = services.instances_using(subject);
    let is_needed = serving.len() <= row.goal.bounds().0 as usize
        && users.iter().any(|it| serving.contains(it));
    let mut homes = services.homes_of(row.number);
    !is_needed
        && homes.all(|(home, _)| {
            services
                .volumes
                .transfers
                .running(&Subject::Home(home))
                .is_none()
        })
}

/// The next move of any drain. Moves start one by one, so that each sees the others.
pub(crate) fn next_move(state: &State) -> Option<Start> {
    let transfers = &state.services.volumes.transfers;
    let drains = state.drains.rows.iter().filter(|(_, it)| it.0.move_volumes);
    let idle = drains.filter(|(agent, _)| transfers.active().all(|it| it.from() != **agent));
    let mut steps = idle.flat_map(|(&agent, _)| {
        volumes_on(state, agent).map(move |it| volume_step(state, agent, &it))
    });
    steps.find_map(|step| match step {
        VolumeStep::Ready(start) => Some(start),
        VolumeStep::Waiting(_) | VolumeStep::Blocked(_) => None,
    })
}

/// Whether volumes keep a drain from stopping the remaining tasks.
pub(crate) fn awaits_volumes(state: &State, agent: AgentId, row: &DrainRow, now: Instant) -> bool {
    row.move_volumes
        && (now < row.deadline() || row.safe || row.mark_gone)
        && volumes_on(state, agent).next().is_some()
}
