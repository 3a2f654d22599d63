//! Installs the router's table whole, or changes only the addresses in it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::Ipv4Addr;

use shoal_netlink::nftables::{self, Change};

/// The set that pairs each of its addresses with itself.
pub const HAIRPIN: &str = "hairpin";

/// Addresses by the name of their set or chain.
type Groups = BTreeMap<String, BTreeSet<Ipv4Addr>>;

/// The router's table.
///
/// Sets and chains are named by position and never deleted, so one transaction replaces all rules while the hooks and
/// their drop policies stay in place.
#[derive(Debug)]
pub struct Ruleset {
    /// The chains that change only with the networks, the services and the host ports.
    pub fixed: String,
    /// Named sets.
    pub sets: Groups,
    /// Chains that each pick one of their addresses as the destination.
    pub balancers: Groups,
}

impl Ruleset {
    /// The script that replaces whatever is installed.
    pub fn replacement(&self) -> String {
        let mut script = "add table ip shoal\nflush table ip shoal\n".to_owned();
        for (name, addresses) in &self.sets {
            let kind = key(name, "ipv4_addr").join(" . ");
            script +=
                &format!("add set ip shoal {name} {{ type {kind}; }}\nflush set ip shoal {name}\n");
            let keys = addresses
                .iter()
                .map(|it| key(name, it.to_string()).join(" . "));
            script += &with_set(keys, |set| format!("add element ip shoal {name} {set}\n"));
        }
        for (name, backends) in &self.balancers {
            script += &format!("add chain ip shoal {name}\n{}", balance(name, backends));
        }
        script + &self.fixed
    }

    /// What turns `old` into this table. `None` if more than addresses differ, or too many for one transaction.
    pub fn changes_since(&self, old: &Ruleset) -> Option<Vec<Change>> {
        let mut changes = (self.fixed == old.fixed).then(Vec::new)?;
        for (name, new) in &self.sets {
            let old = old.sets.get(name)?;
            let keys = |all: BTreeSet<Ipv4Addr>| {
                (!all.is_empty()).then(|| all.iter().map(|it| key(name, *it)).collect())
            };
            changes.extend(keys(old - new).map(|it| Change::Delete(name.clone(), it)));
            changes.extend(keys(new - old).map(|it| Change::Add(name.clone(), it)));
        }
        for (name, new) in &self.balancers {
            if old.balancers.get(name)? != new {
                changes.push(Change::Balance(name.clone(), new.iter().copied().collect()));
            }
        }
        nftables::fits(&changes).then_some(changes)
    }
}

/// The parts of a set's key.
fn key<T: Clone>(set: &str, address: T) -> Vec<T> {
    vec![address; if set == HAIRPIN { 2 } else { 1 }]
}

fn balance(chain: &str, backends: &BTreeSet<Ipv4Addr>) -> String {
    let count = backends.len();
    let choices = backends
        .iter()
        .enumerate()
        .map(|(at, to)| format!("{at} : {to}"));
    with_set(choices, |map| {
        format!("add rule ip shoal {chain} dnat to numgen inc mod {count} map {map}\n")
    })
}

/// A rule with an anonymous set; nothing if the set is empty, which `nft` refuses.
fn with_set(
    elements: impl IntoIterator<Item = impl Display>,
    rule: impl FnOnce(String) -> String,
) -> String {
    let elements: Vec<String> = elements.into_iter().map(|it| it.to_string()).collect();
    match elements.is_empty() {
        true => String::new(),
        false => rule(format!("{{ {} }}", elements.join(", "))),
    }
}
