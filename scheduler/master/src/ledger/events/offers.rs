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

use super::{Event, EventKind, KilledBy, Ordered, Reported};
use crate::ledger::built_in::{JOBS_STREAM, RUNS_STREAM, SERVICES_STREAM};

/// How many recently completed tasks are searched for one that this command ended.
const COMPLETED_SEARCH: usize = 64;

/// Collects the events of one command.
pub(crate) struct EventSink<'a> {
    pub(crate) wall: Timestamp,
    pub(crate) events: &'a mut Vec<Event>,
}

impl EventSink<'_> {
    pub(crate) fn emit(&mut self, what: EventKind) {
        let wall = Some(self.wall);
        self.events.push(Event { wall, what });
    }
}

/// The fields of a command that its events need. Apply consumes the command itself.
pub(crate) enum Summary {
    /// The effects alone determine the events.
    Effects,
    SessionOpened {
        master: NodeId,
    },
    /// This event precedes those of the effects.
    BeforeEffects(EventKind),
    /// This is the only event.
    Only(EventKind),
    /// This is the only event, unless the call was ignored.
    IfDone(EventKind),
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

impl Summary {
    /// Summarizes a command before it is applied to `state`.
    pub(crate) fn of(command: &OffersCommand, state: &Offers) -> Summary {
        match command {
            OffersCommand::OffersMade { .. }
            | OffersCommand::TaskStatus { .. }
            | OffersCommand::Room { .. }
            | OffersCommand::Dismissed(_)
            | OffersCommand::OperationAcknowledged { .. }
            | OffersCommand::OperationsReconciled { .. } => Summary::Effects,
            OffersCommand::AgentOrdered(order) => Summary::Ordered(order.clone()),
            OffersCommand::AgentOperated { .. }
            | OffersCommand::Lends(_)
            | OffersCommand::WeightsUpdated { .. }
            | OffersCommand::Maintenance(_)
            | OffersCommand::QuotasChanged(_) => Summary::Rescinded {
                cause: RescindCause::Wanted,
            },
            OffersCommand::SessionOpened { master, .. } => {
                Summary::SessionOpened { master: *master }
            }
            OffersCommand::SessionClosed {
                agent, restarting, ..
            } => Summary::BeforeEffects(EventKind::AgentDisconnected {
                agent: *agent,
                restarting: *restarting,
            }),
            OffersCommand::LeaseEnded { agent, .. } => {
                Summary::BeforeEffects(EventKind::AgentUnreachable { agent: *agent })
            }
            OffersCommand::Subscribed { subscribe, holder }
            | OffersCommand::SubscribedWith {
                subscribe, holder, ..
            } => Summary::Subscribed {
                name: Arc::clone(&subscribe.info.name),
                holder: *holder,
            },
            OffersCommand::Disconnected {
                framework, cause, ..
            } => Summary::Only(EventKind::FrameworkDisconnected {
                framework: framework.clone(),
                cause: *cause,
            }),
            OffersCommand::FrameworkRemoved { framework, cause } => Summary::Removed {
                framework: framework.clone(),
                cause: *cause,
            },
            OffersCommand::Rescinded { cause, .. } => Summary::Rescinded { cause: *cause },
            OffersCommand::Acknowledged {
                framework,
                task,
                update,
                ..
            } => Summary::IfDone(EventKind::TaskAcknowledged {
                framework: framework.clone(),
                task: Arc::clone(task),
                update: *update,
            }),
            OffersCommand::FrameworkUpdated { framework, .. } => Summary::Updated {
                framework: framework.clone(),
            },
            call @ (OffersCommand::Accepted { .. }
            | OffersCommand::Operated { .. }
            | OffersCommand::Declined { .. }
            | OffersCommand::Suppressed { .. }
            | OffersCommand::Revived { .. }
            | OffersCommand::Kill { .. }) => Summary::of_call(call, state),
        }
    }

    fn of_call(call: &OffersCommand, state: &Offers) -> Summary {
        match call {
            OffersCommand::Accepted {
                framework, offers, ..
            }
            | OffersCommand::Operated {
                framework, offers, ..
            } => Summary::Accepted {
                framework: framework.clone(),
                offers: offer_ids(offers),
            },
            OffersCommand::Declined {
                framework,
                offers,
                filters,
                ..
            } => declined(offers, framework, filters.refuse, state),
            OffersCommand::Suppressed {
                framework, roles, ..
            } => Summary::IfDone(EventKind::FrameworkSuppressed {
                framework: framework.clone(),
                roles: roles.iter().cloned().collect(),
            }),
            OffersCommand::Revived {
                framework, roles, ..
            } => Summary::IfDone(EventKind::FrameworkRevived {
                framework: framework.clone(),
                roles: roles.iter().cloned().collect(),
            }),
            OffersCommand::Kill {
                framework,
                stream,
                task,
                grace,
                agent: _,
            } => Summary::Kill {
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
    pub(crate) fn emit(
        self,
        result: &Result<Outcome, Refusal>,
        effects: &[Effect],
        offers: &Offers,
        sink: &mut EventSink<'_>,
    ) {
        let Ok(outcome) = result else { return };
        match self {
            Summary::Effects => emit_effects(effects, offers, None, sink),
            Summary::Rescinded { cause } => emit_effects(effects, offers, Some(cause), sink),
            Summary::SessionOpened { master } => {
                if let Outcome::Session { agent, epoch } = outcome {
                    let (agent, again) = (*agent, *epoch > Epoch(1));
                    sink.emit(EventKind::AgentConnected {
                        agent,
                        master,
                        again,
                    });
                }
                emit_effects(effects, offers, None, sink);
            }
            Summary::BeforeEffects(what) => {
                sink.emit(what);
                emit_effects(effects, offers, None, sink);
            }
            Summary::Subscribed { name, holder } => {
                if let Outcome::Subscribed { framework } = outcome {
                    sink.emit(subscription(framework, name, holder, offers));
                }
            }
            Summary::Only(what) => sink.emit(what),
            Summary::Removed { framework, cause } => {
                sink.emit(EventKind::FrameworkRemoved { framework, cause });
                emit_kills(effects, offers, KilledBy::Removal, sink);
            }
            Summary::Ordered(order) => {
                emit_order(order, effects, sink);
                emit_effects(effects, offers, Some(RescindCause::Wanted), sink);
                emit_kills(effects, offers, KilledBy::Drain, sink);
            }
            Summary::Accepted {
                framework,
                offers: used,
            } => emit_accept(framework, used, outcome, effects, sink),
            Summary::Updated { framework } => {
                emit_update(&framework, outcome, sink);
                let cause = Some(RescindCause::RoleGivenUp);
                emit_effects(effects, offers, cause, sink);
            }
            Summary::IfDone(what) if *outcome == Outcome::Done => sink.emit(what),
            Summary::Kill {
                framework,
                task,
                by,
                grace,
            } if *outcome == Outcome::Done => {
                let id = TaskId::new(&task).ok();
                if let Some(found) = id.and_then(|id| offers.find_task(&framework, &id)) {
                    sink.emit(EventKind::TaskKillOrdered {
                        task: found.key.clone(),
                        agent: found.row.assignment.agent,
                        by,
                        grace,
                    });
                }
            }
            Summary::IfDone(_) | Summary::Kill { .. } | Summary::Silent => {}
        }
    }
}

/// The well-formed offer ids of an accept. Most have exactly one.
fn offer_ids(offers: &[Result<OfferId, Arc<str>>]) -> Arc<[OfferId]> {
    match offers {
        [Ok(offer)] => Arc::new([*offer]),
        _ => offers.iter().flatten().copied().collect(),
    }
}

/// Reports those of `ids` that are outstanding and belong to the framework.
fn declined(ids: &[OfferId], framework: &FrameworkId, refuse: Duration, state: &Offers) -> Summary {
    let own = |id: &&OfferId| {
        let row = state.offer(**id);
        row.is_some_and(|row| row.offer.framework == *framework)
    };
    let offers: Arc<[OfferId]> = ids.iter().filter(own).copied().collect();
    if offers.is_empty() {
        return Summary::Silent;
    }
    Summary::IfDone(EventKind::OffersDeclined {
        framework: framework.clone(),
        offers,
        refuse,
    })
}

fn emit_accept(
    framework: FrameworkId,
    used: Arc<[OfferId]>,
    outcome: &Outcome,
    effects: &[Effect],
    sink: &mut EventSink<'_>,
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
    sink.emit(EventKind::OffersAccepted {
        framework,
        offers: Arc::clone(&used),
        launched,
        groups,
        grouped,
        refused: *refused,
    });
    for effect in effects {
        if let Effect::Operated(operated) = effect {
            sink.emit(EventKind::Operation(operated.clone()));
        }
        if let Effect::TaskChanged { task, agent, .. } = effect {
            sink.emit(EventKind::TaskLaunched {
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
            sink.emit(EventKind::TaskRefused {
                framework: framework.clone(),
                task: Arc::clone(&status.task),
                state: status.state,
                reason: status.reason,
                message: Arc::clone(&status.message),
            });
        }
    }
}

fn emit_update(framework: &FrameworkId, outcome: &Outcome, sink: &mut EventSink<'_>) {
    let Outcome::Updated(updated) = outcome else {
        return;
    };
    let framework = || framework.clone();
    if updated.info {
        sink.emit(EventKind::FrameworkUpdated {
            framework: framework(),
        });
    }
    if !updated.suppressed.is_empty() {
        sink.emit(EventKind::FrameworkSuppressed {
            framework: framework(),
            roles: updated.suppressed.clone(),
        });
    }
    if !updated.revived.is_empty() {
        sink.emit(EventKind::FrameworkRevived {
            framework: framework(),
            roles: updated.revived.clone(),
        });
    }
}

fn subscription(
    framework: &FrameworkId,
    name: Arc<str>,
    holder: NodeId,
    offers: &Offers,
) -> EventKind {
    let row = offers.framework(framework);
    EventKind::FrameworkSubscribed {
        framework: framework.clone(),
        name,
        holder,
        again: row.is_some_and(|row| row.subscribed != row.registered),
    }
}

/// Emits the events that any command can cause, such as changes of offers and tasks.
fn emit_effects(
    effects: &[Effect],
    offers: &Offers,
    cause: Option<RescindCause>,
    sink: &mut EventSink<'_>,
) {
    for effect in effects {
        match effect {
            Effect::TaskChanged {
                task,
                agent,
                state,
                running,
            } => sink.emit(EventKind::TaskStatus {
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
            } => emit_notice(framework, notice, cause, sink),
            Effect::AgentRoom { agent, room } => {
                let (agent, room) = (*agent, *room);
                sink.emit(EventKind::AgentRoom { agent, room });
            }
            Effect::AgentGone { agent, by } => sink.emit(EventKind::AgentRemoved {
                agent: *agent,
                by: *by,
            }),
            Effect::Operated(operated) => sink.emit(EventKind::Operation(operated.clone())),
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
fn emit_notice(
    framework: &FrameworkId,
    notice: &Notice,
    cause: Option<RescindCause>,
    sink: &mut EventSink<'_>,
) {
    if let Notice::Offers(made) = notice {
        sink.events.reserve(made.len());
        for offered in made {
            sink.emit(EventKind::OfferMade(Arc::clone(&offered.offer)));
        }
    }
    if let Notice::Rescind(offer) = notice {
        sink.emit(EventKind::OfferRescinded {
            framework: framework.clone(),
            offer: *offer,
            cause,
        });
    }
}

/// Emits the event for an operator's command, unless it changed nothing.
fn emit_order(order: AgentOrder, effects: &[Effect], sink: &mut EventSink<'_>) {
    if effects.is_empty() {
        return;
    }
    let (agent, order) = match order {
        AgentOrder::Gone { agent } | AgentOrder::GoneDrained { agent } => {
            sink.emit(EventKind::AgentGone { agent });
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
    sink.emit(EventKind::AgentOrdered { agent, order });
}

/// Emits the kills of the tasks of a removed framework or a draining agent.
fn emit_kills(effects: &[Effect], offers: &Offers, by: KilledBy, sink: &mut EventSink<'_>) {
    for effect in effects {
        let Effect::AgentRunsChanged { agent, tasks } = effect else {
            continue;
        };
        for task in tasks.iter().filter(|task| !task.task.is_executor()) {
            let kill = offers.task(task).and_then(|row| row.kill_order());
            if kill.is_some() {
                sink.emit(EventKind::TaskKillOrdered {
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
    let mut ended = offers.completed_tasks().rev().take(COMPLETED_SEARCH);
    let ended = ended.find(|ended| ended.assignment.key == *task)?;
    of(&ended.statuses)
}
