//! The ledger record of a fault.

use prost::Message;
use shoal_chaos::{Halts, Key, TaskName};
use shoal_ledger::records::{Record, Records};
use shoal_v1::chaos::{Fault, FaultAction, FaultNode, FaultSpec};

use crate::select::Hits;

/// The record's name is the revision that created it, with leading zeros. The name of a fault can therefore be reused
/// while an earlier record lingers.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct FaultRecord {
    #[prost(string, tag = "1")]
    pub name: String,
    /// A [`FaultSpec`] as JSON, with its seed and its duration.
    #[prost(string, tag = "2")]
    pub spec: String,
    #[prost(string, optional, tag = "3")]
    pub caller: Option<String>,
    /// Seconds since 1970.
    #[prost(double, tag = "4")]
    pub started: f64,
    /// The ledger time, in nanoseconds, at which the record is deleted.
    #[prost(uint64, tag = "5")]
    pub deadline: u64,
    #[prost(bool, tag = "6")]
    pub is_halted: bool,
    #[prost(message, repeated, tag = "7")]
    pub nodes: Vec<NodeRecord>,
}

impl Record for FaultRecord {
    const KIND: u32 = 14;
}

/// One node's part.
#[derive(Clone, PartialEq, Message)]
pub(crate) struct NodeRecord {
    #[prost(string, tag = "1")]
    pub id: String,
    #[prost(string, tag = "2")]
    pub name: String,
    /// The halves of its [`Key`], which the API never shows.
    #[prost(fixed64, tag = "3")]
    pub key_high: u64,
    #[prost(fixed64, tag = "4")]
    pub key_low: u64,
    /// Whether the fault hits the node itself.
    #[prost(bool, tag = "5")]
    pub is_whole: bool,
    #[prost(message, repeated, tag = "6")]
    pub tasks: Vec<TaskRecord>,
    #[prost(bool, tag = "7")]
    pub has_ended: bool,
}

#[derive(Clone, PartialEq, Message)]
pub(crate) struct TaskRecord {
    #[prost(string, tag = "1")]
    pub framework: String,
    #[prost(string, tag = "2")]
    pub task: String,
}

impl NodeRecord {
    pub fn key(&self) -> Key {
        Key(self.key_high, self.key_low)
    }

    pub fn task_names(&self) -> impl Iterator<Item = TaskName> {
        self.tasks.iter().map(|it| TaskName {
            framework: it.framework.clone(),
            task: it.task.clone(),
        })
    }
}

impl FaultRecord {
    /// All records by their names, with what this master knows ahead of the ledger.
    pub fn all(records: &Records, halts: &Halts) -> Vec<(String, FaultRecord)> {
        let all = records.list::<FaultRecord>().map(|(name, mut record)| {
            for node in &mut record.nodes {
                node.has_ended |= halts.has_ended(node.key());
                record.is_halted |= halts.is_halted(node.key());
            }
            (name.to_owned(), record)
        });
        all.collect()
    }

    /// Those that have not ended on all nodes, the oldest first.
    pub fn active(records: &Records, halts: &Halts) -> Vec<FaultRecord> {
        let all = FaultRecord::all(records, halts)
            .into_iter()
            .map(|(_, record)| record);
        all.filter(|record| record.open_nodes().next().is_some())
            .collect()
    }

    pub fn open_nodes(&self) -> impl Iterator<Item = &NodeRecord> {
        self.nodes.iter().filter(|node| !node.has_ended)
    }

    /// `None` if a later release wrote a definition that this one cannot read.
    pub fn read_spec(&self) -> Option<FaultSpec> {
        serde_json::from_str(&self.spec).ok()
    }

    /// Whether the fault kills its targets, so that they can stay down after it has ended.
    pub fn kills(&self) -> bool {
        self.read_spec()
            .is_none_or(|spec| matches!(spec.action, FaultAction::Kill | FaultAction::Outage))
    }

    /// What it hits now, or has just killed.
    pub fn hits(&self) -> Hits {
        let (mut hits, kills) = (Hits::default(), self.kills());
        // A killed agent loses its session at once, but only gossip finds a killed master.
        let on_masters = self.read_spec().is_some_and(|spec| spec.target.is_master());
        for node in self.nodes.iter().filter(|node| kills || !node.has_ended) {
            let is_down = node.is_whole && (on_masters || !node.has_ended);
            hits.nodes.extend(is_down.then(|| node.id.clone()));
            hits.tasks
                .extend(node.task_names().map(|task| (task, node.id.clone())));
        }
        hits
    }

    pub fn describe(&self) -> Option<Fault> {
        let spec = self.read_spec()?;
        let nodes = self.nodes.iter().map(|node| FaultNode {
            name: node.name.clone(),
            tasks: node.tasks.iter().map(|it| it.task.clone()).collect(),
        });
        Some(Fault {
            name: self.name.clone(),
            state: if self.is_halted { "halting" } else { "active" }.to_owned(),
            nodes: nodes.collect(),
            caller: self.caller.clone(),
            started: self.started,
            expires: self.started + spec.time_limit().seconds(),
            spec,
        })
    }
}
