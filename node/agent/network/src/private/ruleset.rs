//! Installs the router's table whole, or changes only the addresses in it.

use std::collections::{BTreeMap, BTreeSet};
use std::fmt::Display;
use std::net::Ipv4Addr;

/// Addresses by the name of their set or chain.
type Groups = BTreeMap<String, BTreeSet<Ipv4Addr>>;

/// The router's table.
///
/// Sets and chains are named by position and never deleted, so one transaction replaces all rules while the hooks and
/// their drop policies stay in place.
#[derive(Debug)]
pub struct Ruleset {
    /// The chains that a task on another agent does not change.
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
            script += &format!(
                "add set ip shoal {name} {{ type ipv4_addr; }}\nflush set ip shoal {name}\n"
            );
            script += &elements("add", name, addresses);
        }
        for (name, backends) in &self.balancers {
            script += &format!("add chain ip shoal {name}\n{}", balance(name, backends));
        }
        script + &self.fixed
    }

    /// The script that turns `old` into this table, which may be empty. `None` if more than addresses differ.
    pub fn changes_since(&self, old: &Ruleset) -> Option<String> {
        let mut script = (self.fixed == old.fixed).then(String::new)?;
        for (name, new) in &self.sets {
            let old = old.sets.get(name)?;
            script += &elements("delete", name, &(old - new));
            script += &elements("add", name, &(new - old));
        }
        for (name, new) in &self.balancers {
            if old.balancers.get(name)? != new {
                script += &format!("flush chain ip shoal {name}\n{}", balance(name, new));
            }
        }
        Some(script)
    }

    /// The lines of a listing that [`Ruleset::changes_since`] never changes. `None` if the others have wrong addresses.
    pub fn fixed_lines(&self, listing: &str) -> Option<String> {
        let wanted = || self.sets.iter().chain(&self.balancers);
        let mut found =
            Groups::from_iter(wanted().map(|(name, _)| (name.clone(), BTreeSet::new())));
        let (mut fixed, mut block) = (String::new(), "");
        for line in listing.split_inclusive('\n') {
            if let ["set" | "chain", name, "{"] = Vec::from_iter(line.split_whitespace())[..] {
                block = name;
            }
            let words = line.split([' ', '\t', '\n', ',']);
            let addresses = Vec::from_iter(words.filter_map(|it| it.parse::<Ipv4Addr>().ok()));
            match found.get_mut(block).filter(|_| !addresses.is_empty()) {
                Some(group) => group.extend(addresses),
                None => fixed += line,
            }
        }
        wanted()
            .all(|(name, it)| found[name] == *it)
            .then_some(fixed)
    }
}

fn elements(verb: &str, name: &str, addresses: &BTreeSet<Ipv4Addr>) -> String {
    with_set(addresses, |set| {
        format!("{verb} element ip shoal {name} {set}\n")
    })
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
pub fn with_set(
    elements: impl IntoIterator<Item = impl Display>,
    rule: impl FnOnce(String) -> String,
) -> String {
    let elements: Vec<String> = elements.into_iter().map(|it| it.to_string()).collect();
    match elements.is_empty() {
        true => String::new(),
        false => rule(format!("{{ {} }}", elements.join(", "))),
    }
}
