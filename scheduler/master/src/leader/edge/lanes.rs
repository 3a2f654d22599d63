//! Which agents should hold the slots of which lanes.

use std::sync::Arc;

use shoal_api::lane::{LanePin, LaneSpec};
use shoal_api::task::Demand;
use shoal_api::{Resources, TaskId, TaskSpec};
use shoal_builtin::Fleet;
use shoal_builtin::placement::{ANY_INSTANCE, Filter, Needs, Target};
use shoal_lanes::LaneRecord;

use super::pins::{Changes, Missing};
use crate::ledger::state::State;

/// Adds the pins of lanes that are missing, outdated or on agents that no longer match.
pub(super) fn compare(state: &State, changes: &mut Changes) {
    let (fleet, mut all) = (state.fleet(), state.lane_pins());
    all.values_mut()
        .for_each(|pins| pins.retain(|task| task.row.kill.is_none()));
    for (name, record) in state.records.list::<LaneRecord>() {
        let pins = all.remove(name).unwrap_or_default();
        let Some(lane) = record.spec() else { continue };
        let Some(wanted) = task_of(name, &record, &lane).map(Arc::new) else {
            continue;
        };
        let mut needs = Needs::new(&wanted.resources, &lane.task.constraints);
        needs.level = wanted.demands_level();
        let mut filter = Filter::new(needs, &fleet, []);
        let mut served = std::collections::BTreeSet::new();
        for task in pins {
            let (agent, pin) = (
                task.row.assignment.agent,
                task.row.assignment.spec.lane_pin(),
            );
            let is_current = pin.is_some_and(|pin| pin.version == record.version);
            match fleet
                .agent(agent)
                .filter(|info| is_current && filter.allows(ANY_INSTANCE, agent, info))
            {
                Some(info) if served.insert(agent) => filter.add(agent, info),
                Some(_) | None => changes.kill.push(task.key.clone()),
            }
        }
        for (agent, row) in state.offers.agents() {
            if !served.contains(&agent)
                && fleet.is_schedulable(agent)
                && filter.allows(ANY_INSTANCE, agent, &row.info)
                && Target::of(&fleet, agent)
                    .is_some_and(|it| filter.fit(ANY_INSTANCE, &it).is_some())
            {
                filter.add(agent, &row.info);
                let pin = Missing::Lane(Arc::clone(&wanted));
                changes.launch.push((agent, lane.role.clone(), pin));
            }
        }
    }
    let removed = all.into_values().flatten();
    changes.kill.extend(removed.map(|task| task.key.clone()));
}

fn task_of(name: &str, record: &LaneRecord, lane: &LaneSpec) -> Option<TaskSpec> {
    let (task, version) = (&lane.task, record.version);
    let mut resources = Resources::new();
    for _ in 0..lane.slots {
        resources.add(&task.resources).ok()?;
    }
    let mut demands = lane.demands.clone();
    demands.extend(task.image.clone().map(Demand::Image));
    demands.extend((!task.uris.is_empty()).then(|| Demand::Uris(task.uris.clone())));
    demands.push(Demand::Lane(Arc::new(LanePin {
        lane: Arc::from(name),
        version,
        slots: lane.slots,
        slot: task.resources.clone(),
        is_command_fixed: lane.is_command_fixed,
        timeout: lane.timeout,
        guard: record.guard(),
    })));
    let id = format!("{}.lane-{version}", name.replace('/', "_"));
    Some(TaskSpec {
        id: TaskId::new(&id).ok()?,
        name: Arc::from(name),
        resources,
        command: Some(task.command.clone()),
        environment: [&task.context[..], &task.environment[..]].concat().into(),
        user: task.user.clone(),
        kill_grace: task.kill_grace,
        unsupported: None,
        raw: bytes::Bytes::new(),
        demands: demands.into(),
    })
}
