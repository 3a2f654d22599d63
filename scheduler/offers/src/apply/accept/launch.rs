//! LAUNCH: turns pooled resources into tasks.

use std::sync::Arc;

use shoal_api::call::{AgentName, Launch};
use shoal_api::limits::TASKS_PER_ACCEPT;
use shoal_api::notice::Notice;
use shoal_api::task::Assignment;
use shoal_api::{
    AgentId, FrameworkId, FrameworkInfo, LaunchIndex, OfferId, Reason, Resources, Role, TaskKey,
    TaskSpec, TaskState,
};
use shoal_ledger::Sealed;

use crate::limits;
use crate::model::{Context, Effect, Standing, TaskRow, notices};
use crate::state::Offers;

/// The subject of Mesos's message about insufficient resources, for a task outside a group.
pub(crate) const TASK: &str = "task and its executor is";

/// The merged resources of accepted offers, which share one agent and one role. Each launch takes from them.
pub(crate) struct Pool {
    pub(crate) agent: AgentId,
    pub(crate) role: Role,
    pub(crate) left: Resources,
    pub(crate) launched: Vec<TaskKey>,
    /// Set if the offers are still charged to the framework: their number minus the number of launches.
    pub(crate) counted: Option<i64>,
}

impl Pool {
    /// Bounds the launches of one ACCEPT, because its stored outcome lists them all.
    pub(crate) fn check_count(&self, tasks: usize) -> Result<(), Rejection> {
        if self.launched.len() + tasks <= TASKS_PER_ACCEPT {
            return Ok(());
        }
        let message = format!("an accept launches at most {TASKS_PER_ACCEPT} tasks");
        Err(Rejection::invalid(message))
    }

    /// Checks that the pool contains `wanted`, and has `role` if the framework named one. `who` is the subject of the
    /// error message.
    pub(crate) fn check_room(
        &self,
        wanted: &Resources,
        role: Option<&Role>,
        who: &str,
    ) -> Result<(), Rejection> {
        let role = role.unwrap_or(&self.role);
        if *role == self.role && self.left.contains(wanted) {
            return Ok(());
        }
        Err(Rejection::invalid(format!(
            "Total resources {} required by {who} more than available {}",
            notices::allocated(wanted, role),
            notices::allocated(&self.left, &self.role)
        )))
    }
}

/// Why a task is not launched.
pub(crate) struct Rejection {
    pub(crate) state: TaskState,
    pub(crate) reason: Reason,
    pub(crate) message: String,
}

impl Rejection {
    pub(crate) fn invalid(message: String) -> Rejection {
        Rejection {
            state: TaskState::Error,
            reason: Reason::TaskInvalid,
            message,
        }
    }

    pub(crate) fn unsupported(why: &str) -> Rejection {
        Rejection {
            reason: Reason::Unsupported,
            ..Rejection::invalid(why.to_owned())
        }
    }

    /// The task table has reached its limit.
    pub(crate) fn full() -> Rejection {
        let message = format!("the ledger has {} tasks already", limits::TASKS);
        Rejection::invalid(message)
    }
}

impl Offers {
    /// Validates a launch and adds its tasks.
    pub(crate) fn place(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        launch: &Launch,
        pool: &mut Pool,
        effects: &mut Vec<Effect>,
    ) -> Result<(), Rejection> {
        if let Launch::Hosted(hosted) = launch {
            return self.place_hosted(context, info, hosted, pool, effects);
        }
        pool.check_count(launch.tasks())?;
        let framework = info.id.as_ref().expect("a row's framework has an id");
        let spec = self.admit(framework, launch, pool)?;
        let key = self.launch(context, info, framework, spec, pool);
        notices::runs_changed(pool.agent, key.clone(), effects);
        pool.launched.push(key);
        Ok(())
    }

    /// Validates the offers of an ACCEPT: at least one, no duplicates, all outstanding, and all for this framework, one
    /// role and one agent. Returns Mesos's message for the first violation.
    pub(crate) fn check_offers(
        &self,
        framework: &FrameworkId,
        offers: &[Result<OfferId, Arc<str>>],
    ) -> Result<(), String> {
        let find = |id: &Result<OfferId, Arc<str>>| {
            let row = id.as_ref().ok().and_then(|id| self.offers.get(id))?;
            Some(&row.offer)
        };
        if let [one] = offers
            && find(one).is_some_and(|offer| offer.framework == *framework)
        {
            return Ok(());
        }
        if offers.is_empty() {
            return Err("No offers specified".to_owned());
        }
        if offers.len() > limits::OFFERS_PER_CALL {
            return Err(format!("More than {} offers", limits::OFFERS_PER_CALL));
        }
        let mut sorted: Vec<&Result<OfferId, Arc<str>>> = offers.iter().collect();
        sorted.sort_unstable();
        if let Some(twice) = sorted.windows(2).find(|pair| pair[0] == pair[1]) {
            return Err(format!("Duplicate offer {} in offer list", text(twice[0])));
        }
        if let Some(gone) = offers.iter().find(|id| find(id).is_none()) {
            return Err(format!("Offer {} is no longer valid", text(gone)));
        }
        let mut all = offers.iter().filter_map(find);
        if let Some(offer) = all.clone().find(|offer| offer.framework != *framework) {
            return Err(format!(
                "Offer {} has invalid framework {} while framework {framework} is expected",
                offer.id, offer.framework
            ));
        }
        let first = all.next().expect("there is at least one offer");
        if let Some(offer) = all.clone().find(|offer| offer.role != first.role) {
            return Err(format!(
                "Aggregated offers must be allocated to the same role. Offer {} uses role '{}' but another is \
                 using role '{}'",
                offer.id, offer.role, first.role
            ));
        }
        match all.find(|offer| offer.agent != first.agent) {
            None => Ok(()),
            Some(offer) => Err(format!(
                "Aggregated offers must belong to one single agent. Offer {} uses agent {} and agent {}",
                offer.id, offer.agent, first.agent
            )),
        }
    }

    /// Validates a command task, in the same order as Mesos.
    fn admit(
        &self,
        framework: &FrameworkId,
        launch: &Launch,
        pool: &Pool,
    ) -> Result<Arc<TaskSpec>, Rejection> {
        let (agent, spec, role) = match launch {
            Launch::Task { agent, spec } => (agent, spec, None),
            Launch::TaskIn { role, agent, spec } => (agent, spec, Some(role)),
            Launch::Hosted(_) => unreachable!("executor launches are validated separately"),
            Launch::Invalid { why, .. } => return Err(Rejection::invalid(why.to_string())),
            Launch::InvalidGroup { why, .. } => {
                return Err(Rejection {
                    reason: Reason::TaskGroupInvalid,
                    ..Rejection::invalid(why.to_string())
                });
            }
            Launch::Unauthorized { why, .. } => {
                return Err(Rejection {
                    reason: Reason::TaskUnauthorized,
                    ..Rejection::invalid(why.to_string())
                });
            }
        };
        self.check_spec(framework, agent, spec, pool)?;
        if spec.command.is_none() {
            return Err(Rejection::invalid(
                "Task should have at least one (but not both) of CommandInfo or ExecutorInfo present"
                    .to_owned(),
            ));
        }
        pool.check_room(&spec.resources, role, TASK)?;
        if self.tasks.len() >= limits::TASKS {
            return Err(Rejection::full());
        }
        Ok(Arc::clone(spec))
    }

    /// The checks that apply to every task, with or without an executor.
    pub(crate) fn check_spec(
        &self,
        framework: &FrameworkId,
        agent: &AgentName,
        spec: &TaskSpec,
        pool: &Pool,
    ) -> Result<(), Rejection> {
        if let Some(taken) = self.uses_of(framework, &spec.id).next() {
            let why = match taken.row.unreachable_since {
                None => "Task has duplicate ID",
                Some(_) => "Task reuses the ID of an unreachable task",
            };
            return Err(Rejection::invalid(format!("{why}: {}", spec.id)));
        }
        if *agent != AgentName::Id(pool.agent) {
            return Err(Rejection::invalid(format!(
                "Task uses invalid agent {} while agent {} is expected",
                agent_text(agent),
                pool.agent
            )));
        }
        if spec.resources.is_empty() {
            return Err(Rejection::invalid("Task uses no resources".to_owned()));
        }
        match &spec.unsupported {
            Some(why) => Err(Rejection::unsupported(why)),
            None => Ok(()),
        }
    }

    /// Adds a validated task, and takes its resources from the pool.
    pub(crate) fn launch(
        &mut self,
        context: &Context<'_>,
        info: &FrameworkInfo,
        framework: &FrameworkId,
        spec: Arc<TaskSpec>,
        pool: &mut Pool,
    ) -> TaskKey {
        pool.left
            .subtract(&spec.resources)
            .expect("the task was found to fit");
        let key = TaskKey {
            framework: framework.clone(),
            task: spec.id.clone(),
            launch: self.next_launch(context),
        };
        let assignment = Assignment {
            key: key.clone(),
            agent: pool.agent,
            role: pool.role.clone(),
            spec,
            framework_user: Arc::clone(&info.user),
            framework_name: Arc::clone(&info.name),
        };
        let row = TaskRow {
            assignment: Sealed::new(Arc::new(assignment)),
            reported: TaskState::Staging,
            sequence: 0,
            statuses: Vec::new(),
            pending: Vec::new(),
            kill: None,
            unreachable_since: None,
            standing: Standing::Launched,
            launched: context.wall(),
        };
        match &mut pool.counted {
            None => self.add_task(key.clone(), row),
            Some(over) => {
                *over -= 1;
                self.add_counted_task(key.clone(), row);
            }
        }
        key
    }

    fn next_launch(&mut self, context: &Context<'_>) -> LaunchIndex {
        let number = self.count(|counters| &mut counters.launch);
        LaunchIndex(in_this_life(context, number))
    }

    /// The number of the next launch or volume. Never used again, not even after a restore: the incarnation
    /// is part of it.
    pub(crate) fn coming_number(&self, context: &Context<'_>) -> u64 {
        in_this_life(context, self.launches_counted())
    }

    pub(crate) fn reject(
        &self,
        context: &Context<'_>,
        framework: &FrameworkId,
        launch: &Launch,
        rejection: Rejection,
        effects: &mut Vec<Effect>,
    ) {
        let (tasks, agent): (Vec<Arc<str>>, _) = match launch {
            Launch::Task { agent, spec } | Launch::TaskIn { agent, spec, .. } => {
                (vec![Arc::from(spec.id.as_str())], agent)
            }
            Launch::Hosted(hosted) => {
                let ids = hosted.tasks.iter().map(|spec| Arc::from(spec.id.as_str()));
                (ids.collect(), &hosted.agent)
            }
            Launch::Invalid { task, agent, .. }
            | Launch::InvalidGroup { task, agent, .. }
            | Launch::Unauthorized { task, agent, .. } => (vec![Arc::clone(task)], agent),
        };
        let (state, reason) = (rejection.state, rejection.reason);
        let message: Arc<str> = Arc::from(rejection.message);
        for task in tasks {
            let (agent, message) = (Some(agent.clone()), Arc::clone(&message));
            let status =
                notices::master_status(task, agent, state, reason, message, context.wall());
            let row = self.frameworks.get(framework);
            notices::tell(framework, row, effects, |info| {
                Notice::Update(notices::seen_by(info, status))
            });
        }
    }
}

/// How many of a launch index's bits count launches; the incarnation has the rest.
const LAUNCH_BITS: u32 = 40;

/// The number under which the ledger knows a launch or a volume of this life of the cluster.
fn in_this_life(context: &Context<'_>, number: u64) -> u64 {
    assert!(number < 1 << LAUNCH_BITS, "launches ran out of numbers");
    (context.incarnation.0 << LAUNCH_BITS) | number
}

fn text(id: &Result<OfferId, Arc<str>>) -> String {
    match id {
        Ok(id) => id.to_string(),
        Err(text) => text.to_string(),
    }
}

fn agent_text(agent: &AgentName) -> String {
    match agent {
        AgentName::Id(id) => id.to_string(),
        AgentName::Foreign(text) => text.to_string(),
    }
}
