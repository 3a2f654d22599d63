//! Counts the starts of a confirmed binary that no orderly exit followed, and ends a crash loop. All functions block.
//!
//! The launcher counts, because the binary may crash before its first instruction. The binary counts too, because the
//! launcher of 0.3 does not.

use std::path::Path;
use std::{fs, io, process};

use prost::Message as _;
use shoal_disk::DataDirectory;
use shoal_host::process_stat::Stat;

use crate::limits::{UPGRADE_CRASH_INTERVAL, UPGRADE_CRASHES};
use crate::store::Store;

/// The latest start. Launchers of earlier releases read and write it.
#[derive(Clone, PartialEq, Eq, prost::Message)]
struct Start {
    #[prost(string, tag = "1")]
    digest: String,
    #[prost(string, tag = "2")]
    boot: String,
    #[prost(uint32, tag = "3")]
    pid: u32,
    /// When the process started, in clock ticks since the boot.
    #[prost(uint64, tag = "4")]
    ticks: u64,
    /// The consecutive crashes before it.
    #[prost(uint32, tag = "5")]
    crashes: u32,
}

impl Start {
    fn load(store: &Store) -> Option<Start> {
        Start::decode(&fs::read(store.start_file()).ok()?[..]).ok()
    }

    /// The number of consecutive crashes before `next`. `None` if the process of this record still
    /// runs, either because it is `next` or because it holds the data directory.
    fn crashes_before(&self, next: &Start) -> Option<u32> {
        if self.digest != next.digest || self.boot != next.boot {
            return Some(0);
        }
        if Stat::of(self.pid).is_some_and(|it| it.lives && it.started == self.ticks) {
            return None;
        }
        let seconds =
            next.ticks.saturating_sub(self.ticks) / rustix::param::clock_ticks_per_second();
        Some(match seconds <= UPGRADE_CRASH_INTERVAL.as_secs() {
            true => self.crashes.saturating_add(1),
            false => 0,
        })
    }
}

/// Counts this process, which runs the confirmed binary or is about to. Returns a message if the node has reverted.
///
/// # Errors
/// The disk refuses.
pub fn count_start(data: &Path) -> io::Result<Option<String>> {
    let store = Store::of(data);
    let stored = store.load();
    let Some(binary) = &stored.confirmed else {
        return Ok(None);
    };
    let mut start = Start {
        digest: binary.digest.clone(),
        boot: fs::read_to_string("/proc/sys/kernel/random/boot_id")?,
        pid: process::id(),
        ticks: Stat::of(process::id()).unwrap_or_default().started,
        crashes: 0,
    };
    let Some(crashes) = Start::load(&store)
        .unwrap_or_default()
        .crashes_before(&start)
    else {
        return Ok(None);
    };
    start.crashes = crashes;
    // A reboot resets the count, so the file needs no sync.
    fs::write(store.start_file(), start.encode_to_vec())?;
    let (mut local, mut reverted) = (stored.clone(), None);
    if !store.is_running(binary) {
        env!("CARGO_PKG_VERSION").clone_into(&mut local.report.package_version);
    }
    if crashes >= UPGRADE_CRASHES {
        let why = format!(
            "version {} crashed {UPGRADE_CRASHES} times after its trial",
            binary.version
        );
        let level = DataDirectory::look(data).ok().flatten().map(|it| it.level);
        if !local.may_revert(level) {
            local.blame_confirmed(format!(
                "{why}; the previous binary cannot read the node's data"
            ));
        } else if local
            .previous
            .as_ref()
            .is_some_and(|it| !store.has(&it.digest))
        {
            local.blame_confirmed(format!("{why}; the previous binary is damaged"));
        } else {
            let why = format!("{why}; the node returned to the previous binary");
            local.blame_confirmed(why.clone());
            local.revert();
            reverted = Some(why);
        }
    }
    if local != stored {
        store.save(&local)?;
    }
    if reverted.is_some() {
        reset(data);
    }
    Ok(reverted)
}

/// Resets the count, because the exit of this process is not the binary's fault.
pub fn reset(data: &Path) {
    let store = Store::of(data);
    if Start::load(&store).is_some_and(|it| it.pid == process::id()) {
        let _counts_as_a_crash = fs::remove_file(store.start_file());
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_prompt_restart_of_one_binary_in_one_boot_is_a_crash() {
        let last = Start {
            crashes: 2,
            ..Start::default()
        };
        assert_eq!(last.crashes_before(&Start::default()), Some(3));
        for next in [
            Start {
                boot: "next".to_owned(),
                ..Start::default()
            },
            Start {
                digest: "next".to_owned(),
                ..Start::default()
            },
            Start {
                ticks: u64::MAX,
                ..Start::default()
            },
        ] {
            assert_eq!(last.crashes_before(&next), Some(0));
        }
        let pid = process::id();
        let own = Start {
            pid,
            ticks: Stat::of(pid).unwrap().started,
            ..last
        };
        assert_eq!(own.crashes_before(&own), None);
    }
}
