//! A stand-in for the masters. It launches and kills pins, and checks what agents report.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;

use shoal_agent::{ConnectionId, Input};
use shoal_api::session::{AgentMessage, MasterMessage};
use shoal_api::task::Assignment;
use shoal_api::{ClusterId, Epoch, Fence, StatusUpdate, TaskKey};

use super::checks::LEDGER_IS_SPARED;
use super::{Lanes, pin};

/// The status updates of one pin: STARTING, RUNNING and KILLED.
const UPDATES_PER_PIN: u64 = 3;

/// What the ledger holds on one agent.
#[derive(Debug, Default)]
pub(super) struct Ledger {
    pub session: Option<ConnectionId>,
    pub pins: BTreeMap<TaskKey, Arc<Assignment>>,
    killed: BTreeSet<TaskKey>,
    /// The number of pins ever launched.
    version: u64,
    fence: Fence,
}

impl Ledger {
    /// The slots of a lane task's pin, while it holds resources.
    pub fn slots_for(&self, task: &Assignment) -> Option<u32> {
        let pin = self.pins.get(&task.spec.lane_task()?.pin)?;
        Some(pin.spec.lane_pin()?.slots)
    }
}

impl Lanes {
    /// Kills an agent's pins, as a drain does.
    pub(super) fn kill_pins(&mut self, host: usize) {
        let ledger = &mut self.hosts[host].ledger;
        ledger.killed.extend(ledger.pins.keys().cloned());
        self.checks.count("killed pins");
        self.command(host);
    }

    pub(super) fn launch_pin(&mut self, host: usize) {
        let slots = 1 + self.rng.below(4) as u32;
        let ledger = &mut self.hosts[host].ledger;
        ledger.version += 1;
        let pin = pin::pin(host, ledger.version, slots);
        ledger.pins.insert(pin.key.clone(), pin);
        self.command(host);
    }

    /// Sends all launches and kills. An agent ignores those that it has already.
    fn command(&mut self, host: usize) {
        let ledger = &self.hosts[host].ledger;
        let fence = ledger.fence;
        let command = |(task, pin): (&TaskKey, &Arc<Assignment>)| match ledger.killed.contains(task)
        {
            true => MasterMessage::Kill {
                fence,
                task: task.clone(),
                grace: None,
            },
            false => MasterMessage::Launch {
                fence,
                assignment: Arc::clone(pin),
            },
        };
        for message in ledger.pins.iter().map(command).collect::<Vec<_>>() {
            self.master_sends(host, message);
        }
    }

    fn master_sends(&mut self, host: usize, message: MasterMessage) {
        if let Some(connection) = self.hosts[host].ledger.session {
            self.deliver(
                host,
                Input::Message {
                    connection,
                    message,
                },
            );
        }
    }

    pub(super) fn master_dialled(&mut self, host: usize, connection: ConnectionId) {
        self.hosts[host].ledger.session = None;
        if self.queue.now() >= self.masters_down_until {
            self.deliver(host, Input::Connected { connection });
        }
    }

    pub(super) fn master_receives(
        &mut self,
        host: usize,
        connection: ConnectionId,
        message: AgentMessage,
    ) {
        if let AgentMessage::Hello(hello) = message {
            let ledger = &mut self.hosts[host].ledger;
            ledger.session = Some(connection);
            ledger.fence.epoch = Epoch(ledger.fence.epoch.0 + 1);
            let welcome = MasterMessage::Welcome {
                cluster: ClusterId(1),
                agent: pin::agent_id(host),
                fence: ledger.fence,
            };
            self.master_sends(host, welcome);
            for report in hello.tasks {
                let task = &report.assignment;
                (self.checks).require(task.spec.lane_pin().is_some(), LEDGER_IS_SPARED, || {
                    format!("a hello reports {}", task.key)
                });
                for update in &report.updates {
                    self.updated(host, update);
                }
            }
            self.command(host);
        } else {
            for update in message.updates() {
                self.updated(host, update);
            }
        }
    }

    fn updated(&mut self, at: usize, update: &StatusUpdate) {
        let (host, task, sequence) = (&mut self.hosts[at], update.task.clone(), update.sequence);
        let is_of_pin = task.launch.0 <= host.ledger.version && sequence <= UPDATES_PER_PIN;
        (self.checks).require(is_of_pin, LEDGER_IS_SPARED, || {
            format!("a master got {update:?}")
        });
        let mut replies = vec![MasterMessage::UpdateDurable {
            task: task.clone(),
            sequence,
        }];
        if update.state.is_terminal() {
            host.ledger.pins.remove(&task);
            self.checks.freed(&task, &host.keeper);
            let fence = host.ledger.fence;
            replies.push(MasterMessage::Forget { fence, task });
        }
        for reply in replies {
            self.master_sends(at, reply);
        }
    }
}
