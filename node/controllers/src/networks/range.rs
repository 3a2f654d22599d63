//! The address range of a scope: its default, its layout and its capacity.

use std::collections::BTreeSet;
use std::net::Ipv4Addr;

use shoal_api::{Feature, NodeId, Prng};
use shoal_ledger::records::{Record, Records};
use shoal_master::State;
use shoal_master::networks::{CLUSTER, Pool, SUBNET_PREFIX};
use shoal_site::network::{DEFAULT_RANGES, SMALL_RANGES, Subnet};

use crate::limits::VIRTUAL_ADDRESSES;

const SUBNET_SIZE: u32 = 1 << (32 - SUBNET_PREFIX);

/// The address range of a scope, under its name. It begins with the virtual addresses, and the subnets follow.
///
/// A resized range keeps what it had allocated, so each part can contain some of the other kind. No /24 has both.
#[derive(Clone, Copy, PartialEq, Eq, prost::Message)]
pub struct Range {
    /// All addresses.
    #[prost(message, required, tag = "1")]
    pub all: Subnet,
}

impl Record for Range {
    const KIND: u32 = 25;
}

impl Range {
    /// The range of a scope: the configured one, the one in use or the first default.
    pub fn of(state: &State, scope: &str) -> Range {
        Range::configured(&state.records, scope).unwrap_or_else(|| Range {
            all: (state.records.get::<Pool>(scope))
                .map_or(Range::defaults(state, scope)[0], |it| it.range),
        })
    }

    pub(super) fn configured(records: &Records, scope: &str) -> Option<Range> {
        records.get(scope).or_else(|| records.get(CLUSTER))
    }

    /// A remote site has few agents, and a small range hides less of its LAN.
    pub(super) fn defaults(state: &State, scope: &str) -> &'static [Subnet] {
        match scope == CLUSTER && state.level().supports(Feature::SubnetReuse) {
            true => &DEFAULT_RANGES,
            false => SMALL_RANGES,
        }
    }

    /// Parses a range.
    ///
    /// # Errors
    /// It is malformed, public, too small or too large.
    pub fn parse(text: &str) -> Result<Range, &'static str> {
        Range::new(text.parse()?)
    }

    fn new(all: Subnet) -> Result<Range, &'static str> {
        let first = Ipv4Addr::from(all.address);
        let last = Ipv4Addr::from(all.address | u32::MAX.checked_shr(all.prefix).unwrap_or(0));
        if !(12..=22).contains(&all.prefix) {
            return Err("the prefix length must be between 12 and 22");
        }
        if !(last.is_private() && first.is_private()
            || matches!(first.octets(), [100, 64..128, ..]))
        {
            return Err(
                "it must be within 10.0.0.0/8, 172.16.0.0/12, 192.168.0.0/16 or 100.64.0.0/10",
            );
        }
        Ok(Range { all })
    }

    /// The valid ranges that contain this one, the smallest first.
    pub fn wider(self) -> impl Iterator<Item = Range> {
        let prefixes = (0..self.all.prefix).rev();
        prefixes.map_while(move |it| Range::new(Subnet::around(self.all.address, it)).ok())
    }

    /// Whether it contains every address that a pool uses, so that a change to it disturbs no task.
    pub fn holds(self, pool: &Pool) -> bool {
        let leases = pool.leases.iter().filter(|it| !it.is_released);
        let mut all = (leases.map(|it| &it.subnet.address)).chain(pool.addresses.values());
        all.all(|it| self.all.contains(*it))
    }

    /// The number of virtual addresses.
    pub fn services(self) -> u32 {
        (self.size() / 16).clamp(SUBNET_SIZE, VIRTUAL_ADDRESSES)
    }

    /// The number of subnets, if it has never been resized.
    pub fn agents(self) -> u32 {
        (self.size() - self.services()) / SUBNET_SIZE
    }

    /// The number of subnets that a pool has not allocated.
    pub fn unused(self, pool: &Pool) -> usize {
        let first = self.all.address + self.services();
        let used = used_subnets(pool).into_iter();
        self.agents() as usize
            - used
                .filter(|it| *it >= first && self.all.contains(*it))
                .count()
    }

    fn size(self) -> u32 {
        1 << (32 - self.all.prefix)
    }

    /// Every subnet, in the order in which an agent tries them.
    pub(super) fn subnets(self, node: NodeId) -> impl Iterator<Item = Subnet> {
        let first = self.all.address + self.services();
        search(&node.to_string(), self.agents()).map(move |slot| Subnet {
            address: first + slot * SUBNET_SIZE,
            prefix: SUBNET_PREFIX,
        })
    }

    /// The addresses outside the `leased` subnets, in the order in which a workload tries them.
    pub(super) fn addresses(self, id: &str, leased: &BTreeSet<u32>) -> impl Iterator<Item = u32> {
        let first = self.all.address;
        let own = search(id, self.services()).map(move |slot| first + slot);
        let others = (first + self.services()..first + self.size()).step_by(SUBNET_SIZE as usize);
        let others = others.filter(|it| !leased.contains(it));
        own.filter(|it| !leased.contains(&subnet_around(*it)))
            .chain(others.flat_map(|it| it..it + SUBNET_SIZE))
    }
}

/// The first address of each /24 that is leased or has a virtual address.
pub(super) fn used_subnets(pool: &Pool) -> BTreeSet<u32> {
    let leased = pool.leases.iter().map(|it| it.subnet.address);
    let others = pool.addresses.values().map(|it| subnet_around(*it));
    leased.chain(others).collect()
}

fn subnet_around(address: u32) -> u32 {
    Subnet::around(address, SUBNET_PREFIX).address
}

/// Each number below `count`, in the order in which this owner tries them.
fn search(owner: &str, count: u32) -> impl Iterator<Item = u32> + use<> {
    let start = Prng::new(0).child(owner).below(count.into()) as u32;
    (start..count).chain(0..start)
}
