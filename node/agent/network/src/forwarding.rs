//! Turns on IPv4 forwarding without making the host a router between its own networks.
//!
//! The agent that turns it on marks the network namespace, and all agents then keep a table that restricts it. Like the
//! setting, the mark and the table last until the next boot.

use std::collections::BTreeSet;
use std::fs;
use std::path::PathBuf;

use super::firewall::Repair;
use super::listing::Listing;
use super::tools::run;

const TABLE: &str = "shoal_forwarding";
const ENABLED: &str = "/proc/sys/net/ipv4/ip_forward";
const INTERFACES: &str = "/proc/sys/net/ipv4/conf";
/// The sysctl in which [`MARK`] records that an agent turned forwarding on. The kernel only stores
/// its value. Unlike an nftables table, it survives a firewall reload.
const TAG: &str = "/proc/sys/net/ipv4/conf/lo/tag";
const MARK: &str = "7946";

/// Prefixes of the interfaces that container engines and hypervisors create. They may start after the agent.
const VIRTUAL: [&str; 13] = [
    "shoal", "docker", "br-", "podman", "cni", "flannel", "cali", "cilium", "virbr", "lxc",
    "lxdbr", "incusbr", "veth",
];

/// What an agent has installed since it started.
#[derive(Debug, Default)]
pub(crate) struct Forwarding {
    /// Whether the agent runs CNI plugins, whose interfaces and routes it does not know.
    pub has_plugins: bool,
    /// The rules, and the table as `nft` listed it afterwards.
    installed: Option<(String, Listing)>,
}

impl Forwarding {
    /// Turns forwarding on, with the restriction in place first. Returns whether it was off.
    pub fn enable(&mut self) -> Result<bool, String> {
        if has_value(ENABLED, "1") {
            return Ok(false);
        }
        set(TAG, MARK)?;
        self.restrict()?;
        set(ENABLED, "1").map(|()| true)
    }

    /// Restores the restriction on a marked host, or lifts it once the host is configured to route.
    pub fn restrict(&mut self) -> Result<(), String> {
        if !is_marked() {
            return Ok(());
        }
        let cleared = format!("add table ip {TABLE}\ndelete table ip {TABLE}\n");
        if self.has_plugins || is_configured() {
            run("nft", &["-f", "-"], &cleared)?;
            self.installed = None;
            return set(TAG, "0");
        }
        let names = fs::read_dir(INTERFACES).into_iter().flatten().flatten();
        let rules = cleared
            + &rules(
                names
                    .filter_map(|it| it.file_name().into_string().ok())
                    .collect(),
            );
        match &mut self.installed {
            None => tracing::info!(
                table = TABLE,
                "restricting forwarding to containers and virtual machines"
            ),
            Some((old, _)) if *old != rules => {}
            Some((_, old)) => match old.is_current() {
                true => return Ok(()),
                false => Repair::Nftables.report(TABLE),
            },
        }
        run("nft", &["-f", "-"], &rules)?;
        self.installed = Some((rules, Listing::of(TABLE)?));
        Ok(())
    }
}

/// Whether an agent has turned forwarding on, and this process may restrict it.
pub(crate) fn is_marked() -> bool {
    has_value(TAG, MARK) && fs::File::options().write(true).open(TAG).is_ok()
}

fn has_value(path: &str, value: &str) -> bool {
    fs::read_to_string(path).is_ok_and(|it| it.trim() == value)
}

fn set(path: &str, value: &str) -> Result<(), String> {
    fs::write(path, value).map_err(|error| {
        format!("cannot set {path}, so packets from tasks are not forwarded: {error}")
    })
}

/// Docker names its bridges `br-` and 12 hexadecimal digits. Others, such as `br-guest`, belong to the host.
fn is_virtual(name: &str) -> bool {
    match name.strip_prefix("br-") {
        Some(id) => id.len() == 12 && id.bytes().all(|it| it.is_ascii_hexdigit()),
        None => VIRTUAL.iter().any(|it| name.starts_with(it)),
    }
}

/// With `br_netfilter`, frames that a bridge switches pass this chain too. They leave through the interface that they entered.
fn rules(mut interfaces: BTreeSet<String>) -> String {
    interfaces.retain(|it| {
        !is_virtual(it)
            && !["all", "default", "lo"].contains(&it.as_str())
            && !it.contains(['"', '\\', '*'])
    });
    let own = interfaces
        .iter()
        .map(|it| format!("iifname \"{it}\" oifname \"{it}\" accept; iifname \"{it}\" drop"));
    let all = own.chain(VIRTUAL.map(|it| format!("iifname \"{it}*\" accept")));
    let all = Vec::from_iter(all).join("\n");
    format!(
        "table ip {TABLE} {{
  chain forward {{
    type filter hook forward priority filter; policy drop;
    ct state established,related accept
    ct status dnat accept
    {all}
  }}
}}
"
    )
}

/// Whether the administrator's sysctl files turn forwarding on.
fn is_configured() -> bool {
    let files = fs::read_dir("/etc/sysctl.d")
        .into_iter()
        .flatten()
        .flatten()
        .map(|it| it.path());
    let files =
        BTreeSet::from_iter(files.filter(|it| it.extension().is_some_and(|it| it == "conf")));
    let files = files
        .into_iter()
        .chain(["/etc/sysctl.conf", "/etc/ufw/sysctl.conf"].map(PathBuf::from));
    let mut settings = files.filter_map(|it| last_setting(&fs::read_to_string(it).ok()?));
    settings.next_back() == Some(true)
}

fn last_setting(file: &str) -> Option<bool> {
    file.lines().rev().find_map(|line| {
        let (key, value) = line.split_once('=')?;
        let key = key.trim().trim_start_matches('-').replace('/', ".");
        matches!(
            &*key,
            "net.ipv4.ip_forward" | "net.ipv4.conf.all.forwarding"
        )
        .then(|| value.trim() == "1")
    })
}

/// Whether the host forwards only for containers and virtual machines, because an agent turned forwarding on.
pub fn is_restricted() -> bool {
    run("nft", &["list", "table", "ip", TABLE], "").is_ok_and(|it| it.contains("ct status dnat"))
}

/// Whether the host routes between its networks, although no sysctl file asks for it. False if the firewall cannot be read.
pub fn is_open() -> bool {
    let is_closing = |line: &str| {
        line.contains("hook forward") && line.contains("policy drop")
            || line.contains("table inet firewalld")
    };
    has_value(ENABLED, "1")
        && !is_configured()
        && run("nft", &["list", "chains"], "").is_ok_and(|it| !it.lines().any(is_closing))
        && !super::iptables::drops_by_default()
}

/// The interface of the default route, if firewalld runs and has it in no zone. It then rejects what containers send.
pub fn unzoned_uplink() -> Option<String> {
    let rules = run(
        "nft",
        &["--terse", "list", "table", "inet", "firewalld"],
        "",
    )
    .ok()?;
    let uplink = super::bridge::way_out(&fs::read_to_string(super::bridge::ROUTES_FILE).ok()?)?;
    (!rules.contains(&format!("\"{uplink}\"")) && !rules.contains("\"shoal")).then_some(uplink)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_the_hosts_own_interfaces_are_closed() {
        let names = [
            "br-0123456789ab",
            "br-dmz",
            "docker0",
            "eth0",
            "lo",
            "shoal0-2",
            "x\";y",
        ];
        let rules = rules(names.map(String::from).into());
        let closed = rules.lines().filter(|it| it.ends_with("\" drop"));
        assert_eq!(
            Vec::from_iter(closed.filter_map(|it| it.split('"').nth(1))),
            ["br-dmz", "eth0"]
        );
    }

    #[test]
    fn the_last_setting_of_a_file_counts() {
        for (file, expected) in [
            (
                "#net.ipv4.ip_forward=1\nnet.ipv4.ip_forward_use_pmtu=1",
                None,
            ),
            (" net/ipv4/ip_forward = 1\r\n", Some(true)),
            (
                "net.ipv4.ip_forward=1\n-net.ipv4.conf.all.forwarding=0",
                Some(false),
            ),
        ] {
            assert_eq!(last_setting(file), expected, "{file}");
        }
    }
}
