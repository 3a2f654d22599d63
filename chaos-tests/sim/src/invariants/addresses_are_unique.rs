//! Source: docs/internals/networks.md: an address in a table has one owner, and a service keeps its virtual
//! address, also when the range grows.

use std::collections::BTreeSet;

use shoal_api::{Feature, Incarnation};
use shoal_master::networks::CLUSTER;
use shoal_site::network::Table;

use super::{Fact, Invariant};

pub(crate) const NAME: &str = "private addresses are unique and stable";

#[derive(Debug, Default)]
pub(super) struct AddressesAreUnique {
    last: Option<(Incarnation, Table)>,
}

impl Invariant for AddressesAreUnique {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>) -> Result<(), String> {
        let Fact::Ledger { state, .. } = fact else {
            return Ok(());
        };
        let last = self.last.take();
        let Some(table) = state.network_table(CLUSTER, []) else {
            return Ok(());
        };
        let tasks = table
            .tasks
            .iter()
            .map(|it| it.address)
            .filter(|it| *it != 0);
        let subnets = table.peers.iter().map(|it| it.subnet.address);
        let (mut all, mut seen) = (
            tasks
                .chain(subnets)
                .chain(table.services.iter().map(|it| it.address)),
            BTreeSet::new(),
        );
        if let Some(address) = all.find(|it| !table.range.contains(*it) || !seen.insert(*it)) {
            return Err(format!(
                "{address} is used twice or is outside the range: {table:?}"
            ));
        }
        let last = last.filter(|(incarnation, old)| {
            let has_grown = state.level().supports(Feature::SubnetReuse)
                && table.range.prefix < old.range.prefix
                && table.range.overlaps(old.range);
            *incarnation == state.incarnation() && (old.range == table.range || has_grown)
        });
        for old in last.iter().flat_map(|(_, old)| &old.services) {
            if table
                .services
                .iter()
                .any(|it| it.id == old.id && it.address != old.address)
            {
                return Err(format!("the virtual address of {} has changed", old.id));
            }
        }
        self.last = Some((state.incarnation(), table));
        Ok(())
    }
}
