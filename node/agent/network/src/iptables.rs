//! Lets the bridge's traffic through an iptables firewall that drops by default, as Docker's and ufw's do.
//!
//! The agent's nftables table cannot do that: a packet must be accepted by every table that sees it. The rules stand
//! after the administrator's explicit denials, and before the default.

use std::collections::BTreeMap;
use std::fs;

use super::tools::{is_installed, run};

/// One call of `iptables`.
#[derive(Debug)]
pub struct Change {
    program: &'static str,
    arguments: String,
}

impl Change {
    pub fn apply(&self) -> Result<(), String> {
        let arguments = Vec::from_iter(["-w"].into_iter().chain(self.arguments.split(' ')));
        run(self.program, &arguments, "").map(drop)
    }
}

/// The filter table, as `iptables -S` prints it.
#[derive(Default)]
struct Table<'a> {
    chains: BTreeMap<&'a str, Vec<&'a str>>,
    /// The chains with the policy DROP.
    closed: Vec<&'a str>,
}

impl<'a> Table<'a> {
    fn parse(listing: &'a str) -> Table<'a> {
        let mut table = Table::default();
        for line in listing.lines() {
            match Vec::from_iter(line.splitn(3, ' '))[..] {
                ["-A", chain, rule] => table.chains.entry(chain).or_default().push(rule),
                ["-P", chain, "DROP"] => table.closed.push(chain),
                _ => {}
            }
        }
        table
    }

    fn rules(&self, chain: &str) -> &[&'a str] {
        self.chains.get(chain).map_or(&[], Vec::as_slice)
    }

    /// Whether a rule drops all that reaches it, and so acts as a policy. The kernel allows no cycle of jumps.
    fn is_default(&self, rule: &str) -> bool {
        match unconditional_target(rule) {
            Some("DROP" | "REJECT") => true,
            None | Some("DOCKER-USER" | "ufw-user-forward" | "ufw-user-input") => false,
            Some(chain) => {
                let mut reached = self
                    .rules(chain)
                    .iter()
                    .take_while(|it| !it.ends_with("-j RETURN"));
                reached.any(|it| self.is_default(it))
            }
        }
    }

    /// The arguments that put these rules in place. Insertions come first, so that no packet is lost.
    fn changes(&self, chain: &str, own: &[String]) -> Vec<String> {
        let all = self.rules(chain);
        let default = all.iter().position(|it| self.is_default(it));
        let reached = &all[..default.unwrap_or(all.len())];
        let first = reached
            .iter()
            .rposition(|it| may_deny(it))
            .map_or(0, |it| it + 1);
        let (early, in_place) = reached.split_at(first);
        let is_closed = default.is_some() || self.closed.contains(&chain);
        let missing = own
            .iter()
            .filter(|it| is_closed && !in_place.contains(&it.as_str()));
        let insertions = missing.map(|it| format!("-I {chain} {} {it}", first + 1));
        insertions.chain(deletions(chain, early, own)).collect()
    }
}

/// `-D` deletes the first copy of a rule.
fn deletions(chain: &str, rules: &[&str], own: &[String]) -> Vec<String> {
    let copies = rules
        .iter()
        .filter(|rule| own.iter().any(|it| it == **rule));
    copies.map(|it| format!("-D {chain} {it}")).collect()
}

/// The target of a rule that matches every packet.
fn unconditional_target(rule: &str) -> Option<&str> {
    let rest = match rule.strip_prefix("-m comment --comment ") {
        Some(quoted) if quoted.starts_with('"') => quoted.split_once("\" ")?.1,
        Some(word) => word.split_once(' ')?.1,
        None => rule,
    };
    let target = rest
        .strip_prefix("-j ")
        .or_else(|| rest.strip_prefix("-g "));
    target?.split(' ').next()
}

/// ufw's last chains only log and apply its default.
fn may_deny(rule: &str) -> bool {
    let harmless = [
        "-j ACCEPT",
        "-j LOG ",
        "-j ufw-after-logging-",
        "-j ufw-reject-",
        "-j ufw-track-",
    ];
    !rule.ends_with("-j LOG") && harmless.iter().all(|it| !rule.contains(it))
}

/// What puts the rules of a bridge in place, in order. `forwards_dns` adds those for the DNS forwarder.
pub fn changes(device: &str, forwards_dns: bool) -> Vec<Change> {
    plan(device, forwards_dns, |table, chain, own| {
        table.changes(chain, own)
    })
}

/// Whether a back end drops forwarded packets by default.
pub fn drops_by_default() -> bool {
    !changes("shoal-unused", false).is_empty()
}

/// Deletes the rules of a bridge, and returns the result of each deletion.
pub fn remove(device: &str) -> Vec<Result<(), String>> {
    let all = plan(device, true, |table, chain, own| {
        deletions(chain, table.rules(chain), own)
    });
    all.iter().map(Change::apply).collect()
}

/// Collects the changes for each chain in which a bridge has rules, in each back end.
fn plan(
    device: &str,
    forwards_dns: bool,
    decide: impl Fn(&Table<'_>, &str, &[String]) -> Vec<String>,
) -> Vec<Change> {
    let forward = ["-i", "-o"].map(|way| format!("{way} {device} -j ACCEPT"));
    let dns = format!("-i {device} -m conntrack --ctstate DNAT --ctorigdstport 53 -j ACCEPT");
    let chains = [
        ("FORWARD", forward.to_vec()),
        ("INPUT", Vec::from_iter(forwards_dns.then_some(dns))),
    ];
    let mut changes = Vec::new();
    for program in back_ends() {
        // The whole table can exceed the limit on a program's output.
        let listing = run(program, &["-w", "-S"], "").unwrap_or_else(|_| {
            chains
                .iter()
                .filter_map(|it| run(program, &["-w", "-S", it.0], "").ok())
                .collect()
        });
        let table = Table::parse(&listing);
        let all = chains
            .iter()
            .flat_map(|(chain, own)| decide(&table, chain, own));
        changes.extend(all.map(|arguments| Change { program, arguments }));
    }
    changes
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
    fn rules_stand_between_the_denials_and_the_default() {
        let rule = "-i shoal0 -j ACCEPT";
        let (closed, own) = ("-P FORWARD DROP", "-A FORWARD -i shoal0 -j ACCEPT");
        let (deny, docker) = ("-A FORWARD -i eth1 -j DROP", "-A FORWARD -j DOCKER-USER");
        let reject = "-A FORWARD -j REJECT --reject-with icmp-host-prohibited";
        let commented = "-A FORWARD -m comment --comment \"the rest\" -j DROP";
        for (lines, expected) in [
            (&[][..], ""),
            (&[deny], ""),
            (&[own, deny], "-D"),
            (&[closed], "-I 1"),
            (&[closed, own, "-A FORWARD -i shoal1 -j ACCEPT"], ""),
            (&[closed, own, deny], "-I 3, -D"),
            (&[closed, deny, own], ""),
            (
                &[closed, deny, "-A FORWARD -j ufw-after-logging-forward"],
                "-I 2",
            ),
            (&[closed, docker, "-A DOCKER-USER -j DROP"], "-I 2"),
            (
                &[deny, "-A FORWARD -g LOGDROP", "-A LOGDROP -j DROP"],
                "-I 2",
            ),
            (
                &[
                    "-A FORWARD -j SOME",
                    "-A SOME -i eth1 -j RETURN",
                    "-A SOME -j DROP",
                ],
                "",
            ),
            (&[deny, commented], "-I 2"),
            (&[own, reject, deny], ""),
            (&[reject, own], "-I 1"),
        ] {
            let changes = Table::parse(&lines.join("\n")).changes("FORWARD", &[rule.to_owned()]);
            let short = changes
                .join(", ")
                .replace(" FORWARD", "")
                .replace(&format!(" {rule}"), "");
            assert_eq!(short, expected, "{lines:?}");
        }
    }
}
