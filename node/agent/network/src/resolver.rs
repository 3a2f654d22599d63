//! Reads the host's `resolv.conf`, and derives the one for a task on the bridge.

use std::fs;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use shoal_api::TaskSpec;
use shoal_api::container::Settings;

/// The port of every server in a `resolv.conf`.
pub const DNS_PORT: u16 = 53;
/// Where libc looks for name servers.
pub const HOST_FILE: &str = "/etc/resolv.conf";
/// Where systemd-resolved lists its upstream servers.
pub const UPSTREAM_FILE: &str = "/run/systemd/resolve/resolv.conf";

/// The text of a `resolv.conf`.
#[derive(Debug)]
pub struct ResolvConf(String);

impl ResolvConf {
    /// The host's current configuration.
    pub fn of_host() -> ResolvConf {
        ResolvConf::read(HOST_FILE)
    }

    /// Reads a file. A missing file is empty, as it is for libc.
    pub fn read(path: &str) -> ResolvConf {
        let bytes = fs::read(path).unwrap_or_default();
        ResolvConf(String::from_utf8_lossy(&bytes).into_owned())
    }

    /// The servers in order. Without any, libc asks the local host.
    pub fn servers(&self) -> Vec<SocketAddr> {
        let servers: Vec<SocketAddr> = self.0.lines().filter_map(server).collect();
        match servers.is_empty() {
            true => vec![(Ipv4Addr::LOCALHOST, DNS_PORT).into()],
            false => servers,
        }
    }

    /// Whether it names a server that a task on the bridge cannot reach.
    pub fn needs_forwarder(&self) -> bool {
        self.servers()
            .iter()
            .any(|server| !is_reachable(server.ip()))
    }

    /// The text for a task, in which the gateway replaces the unreachable servers. The reachable servers of
    /// `fallback` come last, and answer while the agent restarts.
    pub fn for_bridge(&self, gateway: Ipv4Addr, fallback: &ResolvConf) -> String {
        let own = self.servers().into_iter().map(|server| server.ip());
        let own = own.map(|ip| if is_reachable(ip) { ip } else { gateway.into() });
        let fallback = fallback.servers().into_iter().map(|server| server.ip());
        let mut lines = Vec::new();
        for ip in own.chain(fallback.filter(|ip| is_reachable(*ip))) {
            let line = format!("nameserver {ip}");
            if !lines.contains(&line) {
                lines.push(line);
            }
        }
        let is_kept =
            |line: &&str| !line.starts_with(['#', ';']) && !line.starts_with("nameserver");
        lines.extend(self.0.lines().filter(is_kept).map(str::to_owned));
        lines.join("\n") + "\n"
    }

    /// The text for a task on a private network. `ndots:0` puts its neighbours before the host's search domains.
    pub fn for_private(&self, gateway: Ipv4Addr) -> String {
        let is_kept = |line: &&str| line.starts_with("search") || line.starts_with("domain");
        let domains: String = self
            .0
            .lines()
            .filter(is_kept)
            .flat_map(|line| [line, "\n"])
            .collect();
        format!("nameserver {gateway}\n{domains}options ndots:0\n")
    }
}

/// A `resolv.conf` with the task's own servers, search domains and options.
pub fn with_dns_settings(text: &str, task: &TaskSpec) -> String {
    let mut settings = task.settings();
    if task.private_networks().is_some() {
        // The agent's server stays, and forwards outside names to the task's.
        settings.name_servers.clear();
        let options = &mut settings.dns_options;
        if !options.is_empty() && !options.iter().any(|it| it.starts_with("ndots:")) {
            options.push("ndots:0");
        }
    }
    replace_lines(text, &settings)
}

fn replace_lines(text: &str, own: &Settings<'_>) -> String {
    let mut text = text.to_owned();
    for (keys, values, separator) in [
        (&["nameserver"][..], &own.name_servers, "\nnameserver "),
        (&["search", "domain"], &own.dns_search, " "),
        (&["options"], &own.dns_options, " "),
    ] {
        if values.is_empty() {
            continue;
        }
        let kept = text
            .lines()
            .filter(|line| !keys.iter().any(|key| line.starts_with(key)));
        text = kept.flat_map(|line| [line, "\n"]).collect();
        // A single dot stands for no search domain.
        if values[..] != ["."] {
            text += &format!("{} {}\n", keys[0], values.join(separator));
        }
    }
    text
}

/// The bridge has its own loopback interface, and no IPv6.
fn is_reachable(ip: IpAddr) -> bool {
    ip.is_ipv4() && !ip.is_loopback() && !ip.is_unspecified()
}

fn server(line: &str) -> Option<SocketAddr> {
    let word = line.strip_prefix("nameserver")?.split_whitespace().next()?;
    let word = word.split(['#', ';']).next()?;
    let (ip, zone) = word.split_once('%').unwrap_or((word, ""));
    let mut server = SocketAddr::new(ip.parse().ok()?, DNS_PORT);
    if let (SocketAddr::V6(scoped), false) = (&mut server, zone.is_empty()) {
        let index = fs::read_to_string(format!("/sys/class/net/{zone}/ifindex"));
        scoped.set_scope_id(index.as_deref().unwrap_or(zone).trim().parse().ok()?);
    }
    Some(server)
}

#[cfg(test)]
mod tests {
    use super::*;

    fn conf(text: &str) -> ResolvConf {
        ResolvConf(text.to_owned())
    }

    #[test]
    fn the_gateway_replaces_servers_that_a_task_cannot_reach() {
        for (host, fallback, task) in [
            ("", "", "nameserver 10.9.0.1\n"),
            ("nameserver\t0.0.0.0", "", "nameserver 10.9.0.1\n"),
            ("nameserver fe80::1%2", "", "nameserver 10.9.0.1\n"),
            (
                "nameserver ::1\nnameserver 127.0.1.1 # dnsmasq\nnameserver 192.0.2.1\n",
                "",
                "nameserver 10.9.0.1\nnameserver 192.0.2.1\n",
            ),
            (
                "# stub\nnameserver 127.0.0.53\noptions edns0\nsearch lan\n",
                "nameserver 2001:db8::1\nnameserver 192.0.2.7\nsearch other\n",
                "nameserver 10.9.0.1\nnameserver 192.0.2.7\noptions edns0\nsearch lan\n",
            ),
        ] {
            assert!(conf(host).needs_forwarder(), "{host}");
            let gateway = Ipv4Addr::new(10, 9, 0, 1);
            assert_eq!(conf(host).for_bridge(gateway, &conf(fallback)), task);
        }
        assert!(!conf("nameserver 192.0.2.1\n#nameserver 127.0.0.1\n").needs_forwarder());
    }

    #[test]
    fn each_setting_replaces_only_its_own_lines() {
        let (host, mut own) = (
            "nameserver ::1\ndomain lan\noptions edns0",
            Settings::default(),
        );
        assert_eq!(replace_lines(host, &own), host);
        (own.name_servers, own.dns_search) = (vec!["192.0.2.1", "192.0.2.2"], vec!["."]);
        assert_eq!(
            replace_lines(host, &own),
            "options edns0\nnameserver 192.0.2.1\nnameserver 192.0.2.2\n"
        );
    }
}
