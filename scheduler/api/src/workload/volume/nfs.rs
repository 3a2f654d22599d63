//! NFS volumes: exports that an agent mounts for one task. Shoal does not own their data.

use core::net::Ipv6Addr;
use std::sync::Arc;

use serde::{Deserialize, Serialize};

use crate::ServiceSpec;
use crate::limits::NFS_EXPORT_BYTES;
use crate::workload::container::Setting;
use crate::workload::task::Demand;

/// No allowed option selects another server or uses the agent's credentials. Source: nfs(5).
const OPTIONS: &str = "hard soft softerr intr nointr lock nolock ac noac cto nocto acl noacl sync async rdirplus nordirplus \
    resvport noresvport noatime nodiratime relatime noexec nosuid nodev tcp proto=tcp proto=tcp6 mountproto=tcp port=2049 \
    sec=sys lookupcache=all lookupcache=none lookupcache=positive local_lock=all local_lock=flock local_lock=posix local_lock=none";
const NUMERIC_OPTIONS: &str =
    "rsize wsize timeo retrans actimeo acregmin acregmax acdirmin acdirmax nconnect minorversion";

/// An NFS volume in one container.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct NfsMount {
    /// `SERVER:/PATH`, as [`export`] returns it.
    pub export: Arc<str>,
    /// The absolute path in the container.
    pub at: Arc<str>,
    /// Whether the task cannot write to it.
    pub read_only: bool,
    /// Mount options that pass [`is_option`].
    pub options: Vec<Arc<str>>,
}

/// Normalizes `SERVER:/PATH`, so that exports can be compared as strings.
///
/// # Errors
/// What is wrong with it.
pub fn export(text: &str) -> Result<String, &'static str> {
    let form = "must have the form SERVER:/PATH, such as nas.example.com:/srv/shop";
    let (server, path) = text.split_once(":/").ok_or(form)?;
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "._-".contains(c);
    let is_server = match server.strip_prefix('[').and_then(|it| it.strip_suffix(']')) {
        Some(address) => address.parse::<Ipv6Addr>().is_ok(),
        None => !server.is_empty() && server.chars().all(is_plain),
    };
    let parts = Vec::from_iter(path.split('/').filter(|it| !matches!(*it, "" | ".")));
    if !is_server {
        Err(form)
    } else if parts.contains(&"..") || path.contains(|c: char| c == ',' || c.is_control()) {
        Err("must not contain `..`, commas or control characters")
    } else if text.len() > NFS_EXPORT_BYTES {
        Err("is too long")
    } else {
        Ok(format!(
            "{}:/{}",
            server.to_ascii_lowercase(),
            parts.join("/")
        ))
    }
}

/// The host name or the address in an export.
pub fn server(export: &str) -> &str {
    export
        .split_once(":/")
        .unwrap_or_default()
        .0
        .trim_matches(['[', ']'])
}

/// Whether a task may choose this mount option.
pub fn is_option(option: &str) -> bool {
    match option.split_once('=') {
        Some(("vers" | "nfsvers", version)) => matches!(version, "3" | "4" | "4.0" | "4.1" | "4.2"),
        Some((name, value)) if NUMERIC_OPTIONS.split(' ').any(|it| it == name) => {
            value.len() <= 10 && value.parse::<u32>().is_ok()
        }
        _ => OPTIONS.split(' ').any(|it| it == option),
    }
}

/// The NFS volumes among the demands of one container.
pub fn mounts(demands: &[Demand]) -> impl Iterator<Item = &NfsMount> {
    let settings = demands.iter().flat_map(|demand| {
        let Demand::Container(all) = demand else {
            return &[][..];
        };
        &all[..]
    });
    settings.filter_map(|setting| {
        let Setting::Nfs(mount) = setting else {
            return None;
        };
        Some(mount)
    })
}

impl ServiceSpec {
    /// The NFS volumes of all its containers.
    pub fn nfs_volumes(&self) -> impl Iterator<Item = &NfsMount> {
        let containers = self.containers().iter().flat_map(|it| mounts(&it.demands));
        mounts(&self.demands).chain(containers)
    }

    /// Whether an instance writes to an export, and must stop before its replacement starts.
    pub fn hands_over_export(&self) -> bool {
        self.upgrade.surplus == 0 && self.nfs_volumes().any(|it| !it.read_only)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_export_has_one_spelling() {
        assert_eq!(export("NAS://srv/./shop/").unwrap(), "nas:/srv/shop");
        assert_eq!(server(&export("[::1]:/").unwrap()), "::1");
        for text in [
            ":/a",
            "nas",
            "nas:a",
            "nas:/a/../b",
            "a,addr=b:/a",
            "nas:/a,b",
            "::1:/a",
        ] {
            assert!(export(text).is_err(), "{text}");
        }
    }

    #[test]
    fn no_option_selects_a_server_or_a_privilege() {
        assert!(
            ["nfsvers=4.1", "soft", "timeo=30", "sec=sys"]
                .into_iter()
                .all(is_option)
        );
        for option in
            "|addr=a|mountaddr=a|port=1|suid|dev|sec=krb5|sharecache|timeo=1,addr=a".split('|')
        {
            assert!(!is_option(option), "{option}");
        }
    }
}
