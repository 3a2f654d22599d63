//! Generates `hosts`, `hostname` and `resolv.conf` for a task with its own network namespace.
//!
//! The files are stored in its sandbox, and mounted over the host's.

use std::fs;
use std::net::IpAddr;

use super::resolver::UPSTREAM_FILE;

/// A name resolution file for a task.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NameFile {
    /// The absolute path at which the task sees it.
    pub path: &'static str,
    /// Its content.
    pub text: String,
}

/// The files for a task with this hostname and these addresses. Without `resolver`, `resolv.conf`
/// is derived from the host's.
pub fn files(
    hostname: &str,
    aliases: &[String],
    addresses: &[IpAddr],
    resolver: Option<String>,
) -> Vec<NameFile> {
    let mut hosts = "127.0.0.1 localhost\n::1 localhost ip6-localhost ip6-loopback\n".to_owned();
    for address in addresses {
        hosts.push_str(&format!("{address} {hostname}\n"));
        hosts.extend(aliases.iter().map(|alias| format!("{address} {alias}\n")));
    }
    let read = |path: &str| fs::read_to_string(path).ok();
    let resolver = resolver.or_else(|| {
        let known = [read("/etc/resolv.conf"), read(UPSTREAM_FILE)];
        let known: Vec<String> = known.into_iter().flatten().collect();
        reachable(&known)
    });
    if resolver.is_none() {
        let hint = "set `dns` in the network's CNI configuration";
        tracing::warn!(
            hostname,
            hint,
            "a task has an empty resolv.conf: the host's name servers are on loopback"
        );
    }
    let file = |path, text| NameFile { path, text };
    vec![
        file("/etc/hosts", hosts),
        file("/etc/hostname", format!("{hostname}\n")),
        file("/etc/resolv.conf", resolver.unwrap_or_default()),
    ]
}

/// The first of these `resolv.conf` files that has a non-loopback server, without its loopback
/// servers.
fn reachable(texts: &[String]) -> Option<String> {
    let server = |line: &str| {
        let address = line.strip_prefix("nameserver")?.trim();
        // An IPv6 address may have a `%zone` suffix.
        address.split('%').next()?.parse::<IpAddr>().ok()
    };
    texts.iter().find_map(|text| {
        let lines = text.lines();
        let lines = lines.filter(|line| server(line).is_none_or(|address| !address.is_loopback()));
        let lines: Vec<&str> = lines.collect();
        let is_of_use = lines.iter().any(|line| server(line).is_some());
        is_of_use.then(|| lines.join("\n") + "\n")
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn servers_of_the_machine_itself_are_left_out() {
        let stub = "nameserver 127.0.0.53\noptions edns0\nsearch lan\n".to_owned();
        let real = "nameserver 192.0.2.1\nnameserver ::1\nsearch lan\n".to_owned();
        let expected = "nameserver 192.0.2.1\nsearch lan\n";
        assert_eq!(reachable(&[stub.clone(), real]).as_deref(), Some(expected));
        assert_eq!(reachable(&[stub]), None);
    }

    #[test]
    fn a_task_finds_itself() {
        let files = files(
            "web-1",
            &[],
            &[[10, 0, 0, 2].into()],
            Some("nameserver 10.0.0.1\n".into()),
        );
        assert!(files[0].text.ends_with("10.0.0.2 web-1\n"));
        assert_eq!(
            (files[1].path, &*files[1].text),
            ("/etc/hostname", "web-1\n")
        );
    }
}
