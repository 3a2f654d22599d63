//! Lets the bridge's traffic through an iptables firewall that drops by default, as Docker's and
//! ufw's do.
//!
//! The agent's nftables table cannot do that: a packet must be accepted by every table that sees
//! it. The rules are inserted after the administrator's explicit denials, and before the default.

use std::collections::BTreeMap;
use std::fs;
use std::hash::{DefaultHasher, Hasher as _};

use shoal_netlink::nftables::Generation;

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

/// All that [`changes`] depends on for one bridge. Reading it starts no program.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Stamp {
    programs: Vec<&'static str>,
    generation: Generation,
    legacy_hash: u64,
    forwards_dns: bool,
}

impl Stamp {
    fn read(forwards_dns: bool) -> Option<Stamp> {
        let mut legacy = DefaultHasher::new();
        if has_legacy_table() {
            legacy.write(&shoal_keeper::legacy_filter_table().ok()?);
        }
        Some(Stamp {
            programs: back_ends(),
            generation: Generation::current().ok()?,
            legacy_hash: legacy.finish(),
            forwards_dns,
        })
    }
}

/// The changes that put the rules of a bridge in place, in order. `forwards_dns` adds those for the
/// DNS forwarder. `verified` remembers a state that needs no change.
pub fn changes(device: &str, forwards_dns: bool, verified: &mut Option<Stamp>) -> Vec<Change> {
    let stamp = Stamp::read(forwards_dns);
    if stamp.is_some() && stamp == *verified {
        return Vec::new();
    }
    let (changes, is_complete) = plan(device, forwards_dns, |table, chain, own| {
        table.changes(chain, own)
    });
    // A legacy table can return to an earlier state, so the stamp must hold both before and after the listing.
    let is_settled = is_complete && changes.is_empty() && stamp == Stamp::read(forwards_dns);
    *verified = stamp.filter(|_| is_settled);
    changes
}

/// Whether a back end drops forwarded packets by default.
pub fn drops_by_default() -> bool {
    !changes("shoal-unused", false, &mut None).is_empty()
}

/// Deletes the rules of a bridge, and returns the result of each deletion.
pub fn remove(device: &str) -> Vec<Result<(), String>> {
    let (all, _) = plan(device, true, |table, chain, own| {
        deletions(chain, table.rules(chain), own)
    });
    all.iter().map(Change::apply).collect()
}

/// Collects the changes for each chain in which a bridge has rules, in each back end. The flag is false if a listing
/// failed that may succeed later.
fn plan(
    device: &str,
    forwards_dns: bool,
    decide: impl Fn(&Table<'_>, &str, &[String]) -> Vec<String>,
) -> (Vec<Change>, bool) {
    let forward = ["-i", "-o"].map(|way| format!("{way} {device} -j ACCEPT"));
    let dns = format!("-i {device} -m conntrack --ctstate DNAT --ctorigdstport 53 -j ACCEPT");
    let chains = [
        ("FORWARD", forward.to_vec()),
        ("INPUT", Vec::from_iter(forwards_dns.then_some(dns))),
    ];
    let (mut changes, mut is_complete) = (Vec::new(), true);
    for program in back_ends() {
        // The whole table can exceed the limit on a program's output.
        let listing = run(program, &["-w", "-S"], "").unwrap_or_else(|_| {
            let parts = chains
                .iter()
                .map(|it| run(program, &["-w", "-S", it.0], ""));
            // iptables-nft cannot print some rules that `nft` wrote.
            parts
                .filter_map(|it| {
                    it.inspect_err(|why| is_complete &= why.contains("incompatible"))
                        .ok()
                })
                .collect()
        });
        let table = Table::parse(&listing);
        let all = chains
            .iter()
            .flat_map(|(chain, own)| decide(&table, chain, own));
        changes.extend(all.map(|arguments| Change { program, arguments }));
    }
    (changes, is_complete)
}

/// Running the legacy program, or reading its table, would create the table.
fn has_legacy_table() -> bool {
    let tables = fs::read_to_string("/proc/thread-self/net/ip_tables_names").unwrap_or_default();
    tables.lines().any(|table| table == "filter")
}

/// The programs of the back ends that may hold rules. Both filter packets, whichever one `iptables` points to.
fn back_ends() -> Vec<&'static str> {
    let mut programs = vec!["iptables-nft", "iptables-legacy"];
    programs.retain(|program| is_installed(program));
    if programs.is_empty() && is_installed("iptables") {
        return vec!["iptables"];
    }
    programs.retain(|program| *program != "iptables-legacy" || has_legacy_table());
    programs
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::tools::{STARTED, in_new_namespace};

    #[test]
    fn traffic_starts_no_program_and_a_new_policy_is_noticed() {
        for program in ["iptables-nft", "iptables-legacy"] {
            in_new_namespace(program, || {
                let policy = |target| run(program, &["-w", "-P", "FORWARD", target], "");
                if policy("ACCEPT").is_err() {
                    return shoal_testkit::skip("needs both back ends of iptables in the kernel");
                }
                let netlink = shoal_netlink::route::Netlink::open().unwrap();
                netlink
                    .set_up(shoal_netlink::route::LOOPBACK, None)
                    .unwrap();
                let mut verified = None;
                assert!(changes("shoal0", false, &mut verified).is_empty());
                STARTED.set(0);
                std::net::TcpStream::connect("127.0.0.1:9").unwrap_err();
                assert!(changes("shoal0", false, &mut verified).is_empty());
                assert_eq!(STARTED.get(), 0);
                policy("DROP").unwrap();
                assert_eq!(changes("shoal0", false, &mut verified).len(), 2);
            });
        }
    }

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
