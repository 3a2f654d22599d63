//! Name conflicts. Of two live members with the same name, the lower node id keeps it.
//!
//! A seed normally refuses a joining node whose name is taken. This rule applies when both nodes join at once, or
//! when a partition heals.

use shoal_api::NodeId;

use super::Table;
use crate::io::Output;
use crate::runtime::Runtime;

/// This node's claim to its name.
#[derive(Debug, Default)]
pub(crate) struct NameClaim {
    /// The other node that holds the name.
    holder: Option<NodeId>,
}

impl NameClaim {
    pub fn holder(&self) -> Option<NodeId> {
        self.holder
    }

    /// The holder, checked against the table once this node has joined.
    pub fn lost_to(&self, table: &Table) -> Option<NodeId> {
        let holder = self.holder?;
        if !table.is_joined() {
            return Some(holder);
        }
        let (name, me) = (table.name(), table.me().member().id);
        table.holder_of(name, me).filter(|other| *other < me)
    }

    /// Checks a member that has joined or changed its metadata.
    pub fn check(&mut self, rt: &mut Runtime, table: &Table, node: NodeId) {
        let row = table.get(node).expect("the member is in the table");
        let me = rt.me().node;
        let conflicts =
            row.is_up() && node != me && row.member().name.as_ref() == Some(table.name());
        rt.stats.name_conflicts += u64::from(conflicts);
        if conflicts && node < me {
            self.refuse(rt, table, node);
        } else {
            // A seed may have named a higher id as the holder before this node joined.
            self.release(node);
        }
    }

    /// Counts a conflict again for as long as both nodes are members, and forgets a holder that is not one.
    pub fn recheck(&mut self, rt: &mut Runtime, table: &Table) {
        if table.is_joined() {
            self.holder = self.lost_to(table);
            rt.stats.name_conflicts += u64::from(self.holder.is_some());
        }
    }

    /// Records that `holder` has the name, and reports each new holder.
    pub fn refuse(&mut self, rt: &mut Runtime, table: &Table, holder: NodeId) {
        debug_assert_ne!(holder, rt.me().node);
        if self.holder.replace(holder) != Some(holder) {
            let name = table.name().clone();
            rt.emit(Output::NameRefused { name, holder });
        }
    }

    /// Records that `node` does not hold the name.
    pub fn release(&mut self, node: NodeId) {
        self.holder.take_if(|holder| *holder == node);
    }
}
