//! Upgrades of Shoal's own binary: masters one at a time, then canaries, then waves.
//!
//! The leader grants a node a *turn*. The node runs the new binary in a *trial*, and answers the turn with its report.

mod decide;
pub mod fleet;
pub mod local;
pub mod record;

use std::collections::BTreeSet;
use std::convert::Infallible;
use std::time::Duration;

use shoal_api::Timestamp;
use shoal_ledger::records::Transaction;
use shoal_master::{Answer, Request, View};

use self::fleet::{Node, Phase, Role};
use self::record::{NodeRecord, Turn, Upgrade};
use crate::limits::{UPGRADE_ANSWER, UPGRADE_TICK};
use crate::{Controller, Inputs, Round, windows};

/// A committed decision.
#[derive(Debug)]
pub enum Effect {
    /// The node with this name has a turn.
    Granted(String),
    /// The upgrade has halted for this reason.
    Halted(String),
}

/// The controller, with the function that lists the nodes: [`Node::all`], except in the simulator.
#[derive(Debug)]
pub struct Upgrades(pub fn(&View, Timestamp) -> Vec<Node>);

impl Controller for Upgrades {
    const INTERVAL: Duration = UPGRADE_TICK;
    type Purpose = Vec<Effect>;
    type Effect = Effect;
    type Report = Infallible;

    fn inputs(&self, view: &View, _: Timestamp) -> Option<Inputs> {
        let records = &view.state.records;
        let upgrade = records.get(Upgrade::NAME).filter(Upgrade::is_active)?;
        let has_work = records
            .list::<NodeRecord>()
            .any(|(_, it)| it.reached != upgrade.release.id);
        has_work.then(|| {
            let inputs = Inputs::default().tables(view.state.offers.agents_hash());
            inputs.value((
                records.revision(),
                &view.membership.voters,
                &view.membership.learners,
            ))
        })
    }

    fn reconcile(&mut self, round: &mut Round<Self>) {
        let (view, records) = (&round.view, &round.view.state.records);
        let Some(mut upgrade) = Upgrade::of(&view.state) else {
            return;
        };
        let (mut writes, mut effects) = (Transaction::new(records), Vec::new());
        let nodes = self.0(view, round.calendar);
        if upgrade.is_active() {
            let timeout = Duration::from_secs(upgrade.release.timeout_seconds.into());
            let turn = Some(Turn {
                release: upgrade.release.id,
                revision: records.revision(),
                due_nanos: (view.time + timeout + UPGRADE_ANSWER).as_nanos(),
            });
            for node in decide::decide(&mut upgrade, &nodes) {
                let record = node.record.clone().expect("a ready node has reported");
                writes.put(&node.id.to_string(), &NodeRecord { turn, ..record });
                effects.push(Effect::Granted(node.name.clone()));
            }
            effects.extend(upgrade.halted.clone().map(Effect::Halted));
        }
        let masters = view.state.charter.masters().map(|it| it.node);
        let known = BTreeSet::from_iter(
            nodes
                .iter()
                .map(|it| it.id)
                .chain(masters)
                .map(|it| it.to_string()),
        );
        for (name, _) in records
            .list::<NodeRecord>()
            .filter(|it| !known.contains(it.0))
        {
            writes.delete::<NodeRecord>(name);
        }
        if records.get(Upgrade::NAME).as_ref() != Some(&upgrade) {
            writes.put(Upgrade::NAME, &upgrade);
        }
        if !writes.is_empty() {
            round
                .requests
                .push_back((Request::ChangeRecords(writes), effects));
        }
        set_deadlines(round, &upgrade, &nodes);
    }

    fn answered(&mut self, round: &mut Round<Self>, effects: Vec<Effect>, answer: Answer) {
        if matches!(answer, Answer::Done) {
            round.effects.extend(effects);
        }
    }

    fn reset(&mut self) -> Vec<Effect> {
        Vec::new()
    }
}

/// Asks for rounds for what changes without an entry: the end of a turn, update windows and the health of masters.
fn set_deadlines(round: &mut Round<Upgrades>, upgrade: &Upgrade, nodes: &[Node]) {
    for (node, phase) in fleet::phases(upgrade, nodes) {
        let is_waiting = matches!(
            phase,
            Phase::Deferred(_) | Phase::Downloading | Phase::Ready
        );
        if phase == Phase::Upgrading || node.role != Role::Agent && (is_waiting || !node.is_up) {
            round.wake.soon();
        }
    }
    let sites = nodes.iter().filter_map(|it| it.site.as_deref());
    windows::watch(
        &mut round.wake,
        &round.view.state.records,
        sites,
        round.calendar,
    );
}

#[cfg(test)]
mod tests;
