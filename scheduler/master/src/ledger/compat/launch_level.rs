//! Rejects a framework's task if the cluster or its agent is too old to decode it.
//!
//! The task keeps its place in the accept and is marked as unsupported, so the framework receives TASK_ERROR.

use std::sync::Arc;

use shoal_api::call::{AgentName, Call, Launch};
use shoal_api::operation::Step;
use shoal_api::{FormatLevel, TaskSpec};

use crate::ledger::state::State;

/// Marks the tasks of a call that need a higher level than the ledger or their agent has.
pub(crate) fn reject_undecodable(state: &State, call: &mut Call) {
    if let Call::Accept { launches, .. } = call {
        launches
            .iter_mut()
            .for_each(|it| restrict_launch(state, it));
    } else if let Call::Operate { steps, .. } = call {
        for step in steps {
            if let Step::Launch(launch) = step {
                restrict_launch(state, launch);
            }
        }
    }
}

fn restrict_launch(state: &State, launch: &mut Launch) {
    let level = |agent: &AgentName| {
        let AgentName::Id(id) = agent else {
            return state.level();
        };
        let row = state.offers.agent(*id);
        let own = row.map(|row| FormatLevel::of_agent(&row.info.version));
        own.map_or(state.level(), |own| own.min(state.level()))
    };
    match launch {
        Launch::Task { agent, spec } | Launch::TaskIn { agent, spec, .. } => {
            restrict(spec, level(agent));
        }
        Launch::Hosted(hosted) => {
            let level = level(&hosted.agent);
            restrict(&mut hosted.executor, level);
            hosted
                .tasks
                .iter_mut()
                .for_each(|spec| restrict(spec, level));
        }
        Launch::Invalid { .. } | Launch::InvalidGroup { .. } | Launch::Unauthorized { .. } => {}
    }
}

fn restrict(spec: &mut Arc<TaskSpec>, level: FormatLevel) {
    if spec.demands_level() > level {
        let spec = Arc::make_mut(spec);
        spec.demands
            .retain(|demand| demand.required_level() <= level);
        let why = "the task uses a container option of release 0.2, such as tty_info, ipc_mode or a seccomp \
                   profile; upgrade its agent and run `shoal upgrade finalize`";
        spec.unsupported = Some(Arc::new(why.to_owned()));
    }
}

#[cfg(test)]
mod tests {
    use shoal_api::linux::Terminal;
    use shoal_api::task::Demand;
    use shoal_api::{Resources, TaskId};

    use super::*;

    #[test]
    fn a_terminal_needs_level_2() {
        let asked = Arc::new(TaskSpec {
            id: TaskId::new("t").unwrap(),
            name: Arc::from("t"),
            resources: Resources::new(),
            command: None,
            environment: shoal_api::Environment::default(),
            user: None,
            kill_grace: None,
            unsupported: None,
            raw: bytes::Bytes::new(),
            demands: vec![Demand::Terminal(Terminal::default()), Demand::NoNetwork].into(),
        });
        let mut spec = Arc::clone(&asked);
        restrict(&mut spec, FormatLevel(2));
        assert_eq!(spec, asked);
        restrict(&mut spec, FormatLevel::FIRST);
        assert_eq!(*spec.demands, [Demand::NoNetwork]);
        assert!(spec.unsupported.as_ref().unwrap().contains("finalize"));
    }
}
