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

use shoal_api::{FormatLevel, Timestamp};
use shoal_ledger::records::{Records, Transaction};
use shoal_master::{Answer, Request, View};

use self::fleet::Node;
use self::record::{NodeRecord, Turn, Upgrade};
use crate::limits::{UPGRADE_ANSWER, UPGRADE_TICK};
use crate::{Controller, Round};

/// The first level with these records.
pub const LEVEL: FormatLevel = FormatLevel(3);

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

    fn has_work(&self, records: &Records, _: Timestamp) -> bool {
        let upgrade = records.get(Upgrade::NAME).filter(Upgrade::is_active);
        upgrade.is_some_and(|upgrade| {
            records
                .list::<NodeRecord>()
                .any(|(_, it)| it.reached != upgrade.release.id)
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

#[cfg(test)]
mod tests;
