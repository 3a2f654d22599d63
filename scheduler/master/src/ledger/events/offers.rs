//! Derives events from a command of the offers module, its effects and the resulting state.
//!
//! This runs for every command on every replica, so it copies little besides pointers.

use std::sync::Arc;
use std::time::Duration;

use shoal_api::notice::Notice;
use shoal_api::{
    Epoch, FrameworkId, NodeId, OfferId, StreamId, TaskId, TaskKey, TaskState, Timestamp,
};
use shoal_offers::{
    AgentOrder, Effect, Offers, OffersCommand, Outcome, Refusal, RemovalCause, Report, RescindCause,
};

use super::{Event, KilledBy, Ordered, Reported, What};
use crate::ledger::built_in::{JOBS_STREAM, RUNS_STREAM, SERVICES_STREAM};

/// How many recently completed tasks are searched for one that this command ended.
const COMPLETED_LOOK: usize = 64;

/// Collects the events of one command.
pub(crate) struct Story<'a> {
    pub(crate) wall: Timestamp,
    pub(crate) events: &'a mut Vec<Event>,
}

impl Story<'_> {
    pub(crate) fn tell(&mut self, what: What) {
        let wall = Some(self.wall);
        self.events.push(Event { wall, what });
    }
}

/// The fields of a command that its events need. Apply consumes the command itself.
pub(crate) enum Cue {
    /// The effects alone determine the events.
    Effects,
    SessionOpened {
        master: NodeId,
    },
    /// This event precedes those of the effects.
    BeforeEffects(What),
    /// This is the only event.
    Only(What),
    /// This is the only event, unless the call was ignored.
    IfDone(What),
    Silent,
    Subscribed {
        name: Arc<str>,
        holder: NodeId,
    },
    Removed {
        framework: FrameworkId,
        cause: RemovalCause,
    },
    Accepted {
        framework: FrameworkId,
        offers: Arc<[OfferId]>,
    },
    Rescinded {
        cause: RescindCause,
    },
    Ordered(AgentOrder),
    Kill {
        framework: FrameworkId,
        task: Arc<str>,
        by: KilledBy,
        grace: Option<Duration>,
    },
    Updated {
        framework: FrameworkId,
    },
}

fn killed_by(stream: Option<StreamId>) -> KilledBy {
    match stream {
        None => KilledBy::Operator,
        Some(RUNS_STREAM) => KilledBy::Run,
        Some(SERVICES_STREAM) => KilledBy::Service,
        Some(JOBS_STREAM) => KilledBy::Job,
        Some(_) => KilledBy::Framework,
    }
}

impl Cue {
    /// Summarizes a command before it is applied to `state`.
    pub(crate) fn of(command: &OffersCommand, state: &Offers) -> Cue {
        match command {
            OffersCommand::OffersMade { .. }
            | OffersCommand::TaskStatus { .. }
            | OffersCommand::Room { .. }
            | OffersCommand::Dismissed(_)
            | OffersCommand::OperationAcknowledged { .. }
            | OffersCommand::OperationsReconciled { .. } => Cue::Effects,
            OffersCommand::AgentOrdered(order) => Cue::Ordered(order.clone()),
            OffersCommand::AgentOperated { .. }
            | OffersCommand::Lends(_)
            | OffersCommand::WeightsUpdated { .. }
            | OffersCommand::Maintenance(_)
            | OffersCommand::QuotasChanged(_) => Cue::Rescinded {
                cause: RescindCause::Wanted,
            },
            OffersCommand::SessionOpened { master, .. } => Cue::SessionOpened { master: *master },
            OffersCommand::SessionClosed {
                agent, restarting, ..
            } => Cue::BeforeEffects(What::AgentDisconnected {
                agent: *agent,
                restarting: *restarting,
            }),
            OffersCommand::LeaseEnded { agent, .. } => {
                Cue::BeforeEffects(What::AgentUnreachable { agent: *agent })
            }
            OffersCommand::Subscribed { subscribe, holder }
            | OffersCommand::SubscribedWith {
                subscribe, holder, ..
            } => Cue::Subscribed {
                name: Arc::clone(&subscribe.info.name),
                holder: *holder,
            },
            OffersCommand::Disconnected {
                framework, cause, ..
            } => Cue::Only(What::FrameworkDisconnected {
                framework: framework.clone(),
                cause: *cause,
            }),
            OffersCommand::FrameworkRemoved { framework, cause } => Cue::Removed {
                framework: framework.clone(),
                cause: *cause,
            },
            OffersCommand::Rescinded { cause, .. } => Cue::Rescinded { cause: *cause },
            OffersCommand::Acknowledged {
                framework,
                task,
                update,
                ..
            } => Cue::IfDone(What::TaskAcknowledged {
                framework: framework.clone(),
                task: Arc::clone(task),
                update: *update,
            }),
            OffersCommand::FrameworkUpdated { framework, .. } => Cue::Updated {
                framework: framework.clone(),
            },
            call @ (OffersCommand::Accepted { .. }
            | OffersCommand::Operated { .. }
            | OffersCommand::Declined { .. }
            | OffersCommand::Suppressed { .. }
            | OffersCommand::Revived { .. }
            | OffersCommand::Kill { .. }) => Cue::of_call(call, state),
        }
    }

    fn of_call(call: &OffersCommand, state: &Offers) -> Cue {
        match call {
            OffersCommand::Accepted {
                framework, offers, ..
            }
            | OffersCommand::Operated {
                framework, offers, ..
            } => Cue::Accepted {
                framework: framework.clone(),
                offers: named(offers),
            },
            OffersCommand::Declined {
                framework,
                offers,
                filters,
                ..
            } => match own(offers, framework, state) {
                offers if offers.is_empty() => Cue::Silent,
                offers => Cue::IfDone(What::OffersDeclined {
                    framework: framework.clone(),
                    offers,
                    refuse: filters.refuse,
                }),
            },
            OffersCommand::Suppressed {
                framework, roles, ..
            } => Cue::IfDone(What::FrameworkSuppressed {
                framework: framework.clone(),
                roles: roles.iter().cloned().collect(),
            }),
            OffersCommand::Revived {
                framework, roles, ..
            } => Cue::IfDone(What::FrameworkRevived {
                framework: framework.clone(),
                roles: roles.iter().cloned().collect(),
            }),
            OffersCommand::Kill {
                framework,
                stream,
                task,
                grace,
                agent: _,
            } => Cue::Kill {
                framework: framework.clone(),
                task: Arc::clone(task),
                by: killed_by(*stream),
                grace: *grace,
            },
            OffersCommand::SessionOpened { .. }
            | OffersCommand::SessionClosed { .. }
            | OffersCommand::LeaseEnded { .. }
            | OffersCommand::Room { .. }
            | OffersCommand::Lends(_)
            | OffersCommand::Subscribed { .. }
            | OffersCommand::SubscribedWith { .. }
            | OffersCommand::FrameworkUpdated { .. }
            | OffersCommand::Disconnected { .. }
            | OffersCommand::FrameworkRemoved { .. }
            | OffersCommand::OffersMade { .. }
            | OffersCommand::Rescinded { .. }
            | OffersCommand::TaskStatus { .. }
            | OffersCommand::OperationAcknowledged { .. }
            | OffersCommand::OperationsReconciled { .. }
            | OffersCommand::AgentOperated { .. }
            | OffersCommand::WeightsUpdated { .. }
            | OffersCommand::QuotasChanged(_)
            | OffersCommand::Maintenance(_)
            | OffersCommand::Acknowledged { .. }
            | OffersCommand::Dismissed(_)
            | OffersCommand::AgentOrdered(_) => unreachable!("not a call of a framework"),
        }
    }

    /// Emits the events. `effects` are the command's own, and `offers` is the state after it.
    pub(crate) fn tell(
        self,
        result: &Result<Outcome, Refusal>,
        effects: &[Effect],
        offers: &Offers,
        story: &mut Story<'_>,
    ) {
        let Ok(outcome) = result else { return };
        match self {
            Cue::Effects => tell_effects(effects, offers, None, story),
            Cue::Rescinded { cause } => tell_effects(effects, offers, Some(cause), story),
            Cue::SessionOpened { master } => {
                if let Outcome::Session { agent, epoch } = outcome {
                    let (agent, again) = (*agent, *epoch > Epoch(1));
                    story.tell(What::AgentConnected {
                        agent,
                        master,
                        again,
                    });
                }
                tell_effects(effects, offers, None, story);
            }
            Cue::BeforeEffects(what) => {
                story.tell(what);
                tell_effects(effects, offers, None, story);
            }
            Cue::Subscribed { name, holder } => {
                if let Outcome::Subscribed { framework } = outcome {
                    story.tell(subscription(framework, name, holder, offers));
                }
            }
            Cue::Only(what) => story.tell(what),
            Cue::Removed { framework, cause } => {
                story.tell(What::FrameworkRemoved { framework, cause });
                tell_removal(effects, offers, KilledBy::Removal, story);
            }
            Cue::Ordered(order) => {
                tell_order(order, effects, story);
                tell_effects(effects, offers, Some(RescindCause::Wanted), story);
                tell_removal(effects, offers, KilledBy::Drain, story);
            }
            Cue::Accepted {
                framework,
                offers: used,
            } => tell_accept(framework, used, outcome, effects, story),
            Cue::Updated { framework } => {
                tell_update(&framework, outcome, story);
                let cause = Some(RescindCause::RoleGivenUp);
                tell_effects(effects, offers, cause, story);
            }
            Cue::IfDone(what) if *outcome == Outcome::Done => story.tell(what),
            Cue::Kill {
                framework,
                task,
                by,
                grace,
            } if *outcome == Outcome::Done => {
                let id = TaskId::new(&task).ok();
                if let Some(found) = id.and_then(|id| offers.find_task(&framework, &id)) {
                    story.tell(What::TaskKillOrdered {
                        task: found.key.clone(),
                        agent: found.row.assignment.agent,
                        by,
                        grace,
                    });
                }
            }
            Cue::IfDone(_) | Cue::Kill { .. } | Cue::Silent => {}
        }
    }
}

/// The well-formed offer ids of an accept. Most have exactly one.
fn named(offers: &[Result<OfferId, Arc<str>>]) -> Arc<[OfferId]> {
    match offers {
        [Ok(offer)] => Arc::new([*offer]),
        _ => offers.iter().flatten().copied().collect(),
    }
}

/// Those of `offers` that are outstanding and belong to the framework.
fn own(offers: &[OfferId], framework: &FrameworkId, state: &Offers) -> Arc<[OfferId]> {
    let own = |id: &&OfferId| {
        let row = state.offer(**id);
        row.is_some_and(|row| row.offer.framework == *framework)
    };
    offers.iter().filter(own).copied().collect()
}

fn tell_accept(
    framework: FrameworkId,
    used: Arc<[OfferId]>,
    outcome: &Outcome,
    effects: &[Effect],
    story: &mut Story<'_>,
) {
    let Outcome::Accepted { launched, refused } = outcome else {
        return;
    };
    let launched = u32::try_from(launched.len()).unwrap_or(u32::MAX);
    let (mut groups, mut grouped) = (0, 0);
    for effect in effects {
        if let Effect::GroupLaunched { tasks } = effect {
            groups += 1;
            grouped += tasks;
        }
    }
    story.tell(What::OffersAccepted {
        framework,
        offers: Arc::clone(&used),
        launched,
        groups,
        grouped,
        refused: *refused,
    });
    for effect in effects {
        if let Effect::Operated(operated) = effect {
            story.tell(What::Operation(operated.clone()));
        }
        if let Effect::TaskChanged { task, agent, .. } = effect {
            story.tell(What::TaskLaunched {
                task: task.clone(),
                agent: *agent,
                offers: Arc::clone(&used),
            });
        }
        if let Effect::Notice {
            framework, notice, ..
        } = effect
            && let Notice::Update(status) = &**notice
        {
            story.tell(What::TaskRefused {
                framework: framework.clone(),
                task: Arc::clone(&status.task),
                state: status.state,
                reason: status.reason,
                message: Arc::clone(&status.message),
            });
        }
    }
}

fn tell_update(framework: &FrameworkId, outcome: &Outcome, story: &mut Story<'_>) {
    let Outcome::Updated(updated) = outcome else {
        return;
    };
    let framework = || framework.clone();
    if updated.info {
        story.tell(What::FrameworkUpdated {
            framework: framework(),
        });
    }
    if !updated.suppressed.is_empty() {
        story.tell(What::FrameworkSuppressed {
            framework: framework(),
            roles: updated.suppressed.clone(),
        });
    }
    if !updated.revived.is_empty() {
        story.tell(What::FrameworkRevived {
            framework: framework(),
            roles: updated.revived.clone(),
        });
    }
}

fn subscription(framework: &FrameworkId, name: Arc<str>, holder: NodeId, offers: &Offers) -> What {
    let row = offers.framework(framework);
    What::FrameworkSubscribed {
        framework: framework.clone(),
        name,
        holder,
        again: row.is_some_and(|row| row.subscribed != row.registered),
    }
}

/// Emits the events that any command can cause, such as changes of offers and tasks.
fn tell_effects(
    effects: &[Effect],
    offers: &Offers,
    cause: Option<RescindCause>,
    story: &mut Story<'_>,
) {
    for effect in effects {
        match effect {
            Effect::TaskChanged {
                task,
                agent,
                state,
                running,
            } => story.tell(What::TaskStatus {
                task: task.clone(),
                agent: *agent,
                state: *state,
                report: running
                    .as_deref()
                    .map(reported)
                    .or_else(|| report_of(offers, task, *state)),
            }),
            Effect::Notice {
                framework, notice, ..
            } => tell_notice(framework, notice, cause, story),
            Effect::AgentRoom { agent, room } => {
                let (agent, room) = (*agent, *room);
                story.tell(What::AgentRoom { agent, room });
            }
            Effect::AgentGone { agent, by } => story.tell(What::AgentRemoved {
                agent: *agent,
                by: *by,
            }),
            Effect::Operated(operated) => story.tell(What::Operation(operated.clone())),
            Effect::SessionChanged { .. }
            | Effect::AgentRunsChanged { .. }
            | Effect::UpdateDurable { .. }
            | Effect::StreamEnded { .. }
            | Effect::FrameworkChanged { .. }
            | Effect::FrameworkGone { .. }
            | Effect::AgentChanged { .. }
            | Effect::Refused { .. }
            | Effect::Hoarded { .. }
            | Effect::Revived { .. }
            | Effect::VolumeDestroyed { .. }
            | Effect::GroupLaunched { .. }
            | Effect::RolesChanged
            | Effect::TaskGone { .. } => {}
        }
    }
}

/// Emits the events for new and rescinded offers.
fn tell_notice(
    framework: &FrameworkId,
    notice: &Notice,
    cause: Option<RescindCause>,
    story: &mut Story<'_>,
) {
    if let Notice::Offers(made) = notice {
        story.events.reserve(made.len());
        for offered in made {
            story.tell(What::OfferMade(Arc::clone(&offered.offer)));
        }
    }
    if let Notice::Rescind(offer) = notice {
        story.tell(What::OfferRescinded {
            framework: framework.clone(),
            offer: *offer,
            cause,
        });
    }
}

/// Emits the event for an operator's command, unless it changed nothing.
fn tell_order(order: AgentOrder, effects: &[Effect], story: &mut Story<'_>) {
    if effects.is_empty() {
        return;
    }
    let (agent, order) = match order {
        AgentOrder::Gone { agent } | AgentOrder::GoneDrained { agent } => {
            story.tell(What::AgentGone { agent });
            return;
        }
        AgentOrder::Drain {
            agent,
            grace,
            mark_gone,
        } => (agent, Ordered::Drain { grace, mark_gone }),
        AgentOrder::Deactivate { agent } => (agent, Ordered::Deactivate),
        AgentOrder::Reactivate { agent } | AgentOrder::CancelDrain { agent } => {
            (agent, Ordered::Reactivate)
        }
        AgentOrder::FinishDrain { agent, mark_gone } => {
            let grace = None;
            (agent, Ordered::Drain { grace, mark_gone })
        }
    };
    story.tell(What::AgentOrdered { agent, order });
}

/// Emits the kills of the tasks of a removed framework or a draining agent.
fn tell_removal(effects: &[Effect], offers: &Offers, by: KilledBy, story: &mut Story<'_>) {
    for effect in effects {
        let Effect::AgentRunsChanged { agent, tasks } = effect else {
            continue;
        };
        for task in tasks.iter().filter(|task| !task.task.is_executor()) {
            let kill = offers.task(task).and_then(|row| row.kill_order());
            if kill.is_some() {
                story.tell(What::TaskKillOrdered {
                    task: task.clone(),
                    agent: *agent,
                    by,
                    grace: kill.and_then(|kill| kill.grace),
                });
            }
        }
    }
}

fn reported(report: &Report) -> Box<Reported> {
    Box::new(Reported {
        update: report.id,
        source: report.source.clone(),
        reason: report.reason,
        message: Arc::clone(&report.message),
        timestamp: report.timestamp,
        exit: report.exit,
    })
}

/// The status update that put a task in this state. The same command may have completed the task.
fn report_of(offers: &Offers, task: &TaskKey, state: TaskState) -> Option<Box<Reported>> {
    let of = |statuses: &[Report]| {
        let report = statuses.iter().rfind(|report| report.state == state)?;
        Some(reported(report))
    };
    if let Some(row) = offers.task(task) {
        return of(&row.statuses);
    }
    let mut ended = offers.completed_tasks().rev().take(COMPLETED_LOOK);
    let ended = ended.find(|ended| ended.assignment.key == *task)?;
    of(&ended.statuses)
}
