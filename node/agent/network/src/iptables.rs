//! Lets the bridge's traffic through an iptables firewall that drops by default, as Docker's and ufw's do.
//!
//! The agent's nftables table cannot do that: a packet must be accepted by every table that sees it.

use std::fs;

use super::tools::{is_installed, run};

/// An ACCEPT rule that a back end lacks.
#[derive(Debug)]
pub struct Missing {
    program: &'static str,
    rule: Rule,
}

/// A rule, written as `iptables -S` prints it.
#[derive(Clone, Debug)]
struct Rule {
    chain: &'static str,
    text: String,
}

impl Missing {
    /// Inserts the rule at the top of its chain.
    pub fn insert(&self) -> Result<(), String> {
        self.rule.apply(self.program, "-I")
    }
}

impl Rule {
    fn apply(&self, program: &str, verb: &str) -> Result<(), String> {
        let mut arguments = vec!["-w", verb, self.chain];
        arguments.extend(self.text.split(' '));
        run(program, &arguments, "").map(drop)
    }

    fn is_line(&self, line: &str) -> bool {
        line == format!("-A {} {}", self.chain, self.text)
    }

    /// Whether the chain ends by dropping everything, and this rule does not come before that.
    fn is_missing_from(&self, listing: &str) -> bool {
        let chain = self.chain;
        let ends = ["DROP", "REJECT"].map(|verdict| format!("-A {chain} -j {verdict}"));
        for line in listing.lines() {
            if self.is_line(line) {
                return false;
            }
            if ends.iter().any(|end| line.split(" --").next() == Some(end)) {
                return true;
            }
        }
        listing.lines().next() == Some(&format!("-P {chain} DROP"))
    }
}

/// The rules that a bridge needs and lacks. `forwards_dns` adds those for the DNS forwarder.
pub fn missing(device: &str, forwards_dns: bool) -> Vec<Missing> {
    let mut missing = Vec::new();
    each_rule(device, forwards_dns, |program, rule, listing| {
        if rule.is_missing_from(listing) {
            let rule = rule.clone();
            missing.push(Missing { program, rule });
        }
    });
    missing
}

/// Deletes the rules of a bridge, and returns the result of each deletion.
pub fn remove(device: &str) -> Vec<Result<(), String>> {
    let mut results = Vec::new();
    each_rule(device, true, |program, rule, listing| {
        let copies = listing.lines().filter(|line| rule.is_line(line));
        results.extend(copies.map(|_| rule.apply(program, "-D")));
    });
    results
}

/// Visits each rule of a bridge in each back end, with the current listing of the rule's chain.
fn each_rule(device: &str, forwards_dns: bool, mut visit: impl FnMut(&'static str, &Rule, &str)) {
    let forward = ["-i", "-o"].map(|way| format!("{way} {device} -j ACCEPT"));
    let dns = format!("-i {device} -m conntrack --ctstate DNAT --ctorigdstport 53 -j ACCEPT");
    let input = forwards_dns.then_some(("INPUT", vec![dns]));
    let chains: Vec<_> = [("FORWARD", forward.to_vec())]
        .into_iter()
        .chain(input)
        .collect();
    for program in back_ends() {
        for (chain, texts) in chains.iter().cloned() {
            // A back end that cannot list a chain has no such chain.
            let listing = run(program, &["-w", "-S", chain], "").unwrap_or_default();
            for text in texts {
                visit(program, &Rule { chain, text }, &listing);
            }
        }
    }
}

/// The programs of the back ends that may hold rules. Both filter packets, whichever one `iptables` points to.
fn back_ends() -> Vec<&'static str> {
    // Running the legacy program would create its tables.
    let tables = fs::read_to_string("/proc/net/ip_tables_names").unwrap_or_default();
    let has_legacy = tables.lines().any(|table| table == "filter");
    let mut programs = vec!["iptables-nft", "iptables-legacy"];
    programs.retain(|program| is_installed(program));
    if programs.is_empty() && is_installed("iptables") {
        return vec!["iptables"];
    }
    programs.retain(|program| has_legacy || *program != "iptables-legacy");
    programs
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_rule_is_needed_only_before_a_final_drop() {
        let rule = Rule {
            chain: "FORWARD",
            text: "-i shoal0 -j ACCEPT".to_owned(),
        };
        let (open, closed) = ("-P FORWARD ACCEPT", "-P FORWARD DROP");
        let own = "-A FORWARD -i shoal0 -j ACCEPT";
        let reject = "-A FORWARD -j REJECT --reject-with icmp-host-prohibited";
        for (lines, is_missing) in [
            (&[][..], false),
            (&[open], false),
            (&[open, "-A FORWARD -i eth1 -j DROP"], false),
            (&[open, "-A FORWARD -j DROP-LOG"], false),
            (&[closed], true),
            (&[closed, own], false),
            (&[closed, "-A FORWARD -i shoal1 -j ACCEPT"], true),
            (&[open, reject], true),
            (&[open, own, reject], false),
            (&[open, reject, own], true),
        ] {
            assert_eq!(
                rule.is_missing_from(&lines.join("\n")),
                is_missing,
                "{lines:?}"
            );
        }
    }
}
