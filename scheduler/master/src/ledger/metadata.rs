//! The ledger module for cluster metadata: identity, masters, the hash ring and ledger time. Stored names call it the
//! *charter*.

use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::{ClusterId, Generation, Incarnation, Instant, NodeId, Origin, RaftId};
use shoal_ledger::{
    Module, ModuleNumber, Proto, Row, SectionId, Snapshot, SnapshotError, StateHash, Table,
    TableNumber, Violation, Writer,
};

use crate::config::MasterInfo;
use crate::limits::MASTERS;

#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub enum CharterCommand {
    /// The first command of a cluster, which sets its identity. A second one is ignored.
    Founded {
        /// Generated at bootstrap.
        cluster: ClusterId,
    },
    /// A master has started, or its addresses have changed.
    MasterSeen(MasterInfo),
    /// A master was permanently removed from the quorum.
    MasterRemoved(RaftId),
    /// Replaces the nodes of the hash ring that assigns agents to masters.
    RingSet(Vec<NodeId>),
    /// A forced recovery or a restore started a new incarnation. Ignored unless it is newer than the current one.
    LifeBegan {
        incarnation: Incarnation,
        /// The surviving master. All others are permanently removed.
        keep: Option<RaftId>,
    },
    /// The leader's region, if it has one.
    RegionSet(Option<Arc<str>>),
}

/// The result of a [`CharterCommand`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum CharterChange {
    Nothing,
    /// The cluster has its identity.
    Founded,
    /// The list of masters has changed.
    Masters,
    /// A node has a new generation, so its earlier sessions and streams are closed.
    Restarted(NodeId),
    /// The hash ring has changed.
    Ring,
    /// A new incarnation, which closes all sessions and streams of these nodes.
    LifeBegan(Vec<NodeId>),
}

/// The identity of the cluster.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Identity {
    /// Generated at bootstrap.
    pub cluster: ClusterId,
    /// Raised by a restore or a forced recovery.
    pub incarnation: Incarnation,
}

impl Identity {
    /// The prefix of this incarnation's ids, where Mesos uses its master id.
    pub fn origin(self) -> Origin {
        let mut mixed = self.cluster.0 ^ (u128::from(self.incarnation.0) << 64);
        for _ in 0..3 {
            mixed ^= mixed >> 67;
            mixed = mixed.wrapping_mul(0x9e37_79b9_7f4a_7c15_f39c_c060_5ced_c835);
            mixed = mixed.rotate_left(43);
        }
        Origin(mixed)
    }
}

/// The value of a table that is used as a set.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize)]
struct Mark;

/// The newest generation of a node that has been a master.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
struct Life(Generation);

/// Ledger time. It is monotonic, and only entries advance it.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Serialize, Deserialize)]
struct Clock(Instant);

/// The region of the masters.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct RegionRow {
    #[prost(string, tag = "1")]
    name: String,
}

impl Row for Clock {}
impl Row for Identity {}
impl Row for MasterInfo {}
impl Row for Mark {}
impl Row for Life {}

/// The version of all sections of this module.
const VERSION: u16 = 1;

const fn section(table: u16) -> SectionId {
    SectionId {
        module: Charter::NUMBER,
        table: TableNumber(table),
    }
}

/// The cluster metadata. A clone is a cheap snapshot.
#[derive(Clone, Debug)]
pub struct Charter {
    identity: Table<(), Identity>,
    masters: Table<RaftId, MasterInfo>,
    lives: Table<NodeId, Life>,
    removed: Table<RaftId, Mark>,
    ring: Table<NodeId, Mark>,
    clock: Table<(), Clock>,
    region: Table<(), Proto<RegionRow>>,
}

impl Default for Charter {
    fn default() -> Charter {
        Charter {
            identity: Table::new(section(1)),
            masters: Table::new(section(2)),
            lives: Table::new(section(3)),
            removed: Table::new(section(4)),
            ring: Table::new(section(5)),
            clock: Table::new(section(6)),
            region: Table::new(section(7)),
        }
    }
}

impl Charter {
    /// Every command moves the clock.
    pub(crate) fn hash_without_clock(&self) -> StateHash {
        self.identity
            .hash()
            .with(self.masters.hash())
            .with(self.lives.hash())
            .with(self.removed.hash())
            .with(self.ring.hash())
            .with(self.region.hash())
    }

    /// `None` until the cluster is bootstrapped.
    pub fn identity(&self) -> Option<Identity> {
        self.identity.get(&()).copied()
    }

    /// The masters, by voter id.
    pub fn masters(&self) -> impl Iterator<Item = &MasterInfo> {
        self.masters.iter().map(|(_, info)| info)
    }

    pub fn master(&self, raft: RaftId) -> Option<&MasterInfo> {
        self.masters.get(&raft)
    }

    /// The master on that node.
    pub fn master_on(&self, node: NodeId) -> Option<&MasterInfo> {
        self.masters().find(|info| info.node == node)
    }

    /// Whether a voter id was permanently removed.
    pub fn is_removed(&self, raft: RaftId) -> bool {
        self.removed.get(&raft).is_some()
    }

    /// The region of the masters. Always `None` at format level 1.
    pub fn region(&self) -> Option<&str> {
        self.region.get(&()).map(|row| row.0.name.as_str())
    }

    /// Ledger time.
    pub fn time(&self) -> Instant {
        self.clock.get(&()).copied().unwrap_or_default().0
    }

    /// Advances ledger time to at least `time`, and returns it.
    pub fn advance(&mut self, time: Instant) -> Instant {
        if time > self.time() {
            self.clock.insert((), Clock(time));
        }
        self.time()
    }

    /// The nodes of the hash ring.
    pub fn ring(&self) -> impl Iterator<Item = NodeId> + '_ {
        self.ring.iter().map(|(node, _)| *node)
    }

    pub fn apply(&mut self, command: CharterCommand) -> CharterChange {
        match command {
            CharterCommand::Founded { cluster } => {
                if self.identity().is_some() {
                    return CharterChange::Nothing;
                }
                self.identity.insert(
                    (),
                    Identity {
                        cluster,
                        incarnation: Incarnation(1),
                    },
                );
                CharterChange::Founded
            }
            CharterCommand::MasterSeen(info) => self.register(info),
            CharterCommand::MasterRemoved(raft) => {
                self.removed.insert(raft, Mark);
                match self.masters.remove(&raft) {
                    Some(_) => CharterChange::Masters,
                    None => CharterChange::Nothing,
                }
            }
            CharterCommand::LifeBegan { incarnation, keep } => {
                self.begin_incarnation(incarnation, keep)
            }
            CharterCommand::RegionSet(region) => {
                let row = region.map(|name| RegionRow {
                    name: name.to_string(),
                });
                match row {
                    Some(row) => self.region.insert((), Proto(row)),
                    None => self.region.remove(&()),
                };
                CharterChange::Nothing
            }
            CharterCommand::RingSet(nodes) => {
                self.clear_ring();
                for node in nodes.into_iter().take(MASTERS) {
                    self.ring.insert(node, Mark);
                }
                CharterChange::Ring
            }
        }
    }

    fn clear_ring(&mut self) {
        let old: Vec<NodeId> = self.ring().collect();
        for node in old {
            self.ring.remove(&node);
        }
    }

    fn begin_incarnation(
        &mut self,
        incarnation: Incarnation,
        keep: Option<RaftId>,
    ) -> CharterChange {
        let Some(identity) = self.identity().filter(|now| now.incarnation < incarnation) else {
            return CharterChange::Nothing;
        };
        let cluster = identity.cluster;
        self.identity.insert(
            (),
            Identity {
                cluster,
                incarnation,
            },
        );
        let others: Vec<RaftId> = self.masters().map(|info| info.raft).collect();
        for raft in others.into_iter().filter(|raft| Some(*raft) != keep) {
            self.masters.remove(&raft);
            self.removed.insert(raft, Mark);
        }
        self.clear_ring();
        CharterChange::LifeBegan(self.lives.iter().map(|(node, _)| *node).collect())
    }

    fn register(&mut self, info: MasterInfo) -> CharterChange {
        if self.is_removed(info.raft)
            || (self.masters.len() >= MASTERS && self.master(info.raft).is_none())
        {
            return CharterChange::Nothing;
        }
        let node = info.node;
        let generation = info.generation;
        let newest = self.lives.get(&node).copied().unwrap_or_default().0;
        if generation < newest || self.master(info.raft) == Some(&info) {
            return CharterChange::Nothing;
        }
        self.masters.insert(info.raft, info);
        if generation > newest {
            self.lives.insert(node, Life(generation));
            return CharterChange::Restarted(node);
        }
        CharterChange::Masters
    }
}

impl Module for Charter {
    const NUMBER: ModuleNumber = ModuleNumber(3);

    fn hash(&self) -> StateHash {
        self.hash_without_clock().with(self.clock.hash())
    }

    fn write(&self, writer: &mut Writer) {
        self.identity.write(VERSION, writer);
        self.masters.write(VERSION, writer);
        self.lives.write(VERSION, writer);
        self.removed.write(VERSION, writer);
        self.ring.write(VERSION, writer);
        self.clock.write(VERSION, writer);
        self.region.write_unless_empty(VERSION, writer);
    }

    fn read(snapshot: &mut Snapshot) -> Result<Charter, SnapshotError> {
        Ok(Charter {
            identity: Table::read(section(1), VERSION, snapshot)?,
            masters: Table::read(section(2), VERSION, snapshot)?,
            lives: Table::read(section(3), VERSION, snapshot)?,
            removed: Table::read(section(4), VERSION, snapshot)?,
            ring: Table::read(section(5), VERSION, snapshot)?,
            clock: Table::read(section(6), VERSION, snapshot)?,
            region: Table::read_or_empty(section(7), VERSION, snapshot)?,
        })
    }

    fn check(&self) -> Result<(), Violation> {
        let violation = |invariant, detail| {
            Err(Violation {
                module: Charter::NUMBER,
                invariant,
                detail,
            })
        };
        for info in self.masters() {
            if self.is_removed(info.raft) {
                return violation("removed masters have no row", info.raft.to_string());
            }
            if self
                .lives
                .get(&info.node)
                .is_none_or(|newest| newest.0 < info.generation)
            {
                return violation("a life is at least its row's", info.node.to_string());
            }
        }
        Ok(())
    }
}
