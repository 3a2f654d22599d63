//! Syncs the sandboxes that a start after a power cut relies on.
//!
//! Only standbys and tasks with `restart.offline = "restart"` reuse a sandbox after a reboot, so no other task waits for
//! the disk. Every start rebuilds the templates, the secret files and, unless its layer is kept, the root file system.
//!
//! The link `CONTAINER.synced` beside a sandbox records the sync. Releases before 0.3 synced only standbys.

use std::collections::BTreeMap;
use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::net::Ipv4Addr;
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

use shoal_agent::{Record, Spawn, Start};
use shoal_api::TaskSpec;
use shoal_api::policy::Offline;
use shoal_api::task::{Assignment, Uri};

/// Whether a task that is not a standby restarts in the same sandbox after a reboot.
pub fn restarts_at_boot(spec: &TaskSpec) -> bool {
    let policy = spec.restart_policy();
    !spec.is_standby() && policy.is_some_and(|policy| policy.restarts.offline == Offline::Restart)
}

/// Restores the private addresses of unfinished tasks. Peers learn an address from a status update, which is synced first.
pub fn recall_addresses(records: &[Record], mut recall: impl FnMut(&Assignment, Ipv4Addr)) {
    let (mut tasks, mut updates) = (BTreeMap::new(), Vec::new());
    for record in records {
        if let Record::Launched { assignment, .. } | Record::Standing { assignment, .. } = record {
            tasks.insert(&assignment.key, assignment);
        }
        if let Record::Updated(update)
        | Record::Standing {
            durable: Some(update),
            ..
        } = record
        {
            updates.push(update);
            if update.state.is_terminal() {
                tasks.remove(&update.task);
            }
        }
    }
    for update in updates {
        if let Some(task) = tasks.get(&update.task)
            && task.spec.private_networks().is_some()
            && let Some(address) = shoal_api::private_network::address(update.source.networks())
        {
            recall(task, address);
        }
    }
}

/// Syncs a sandbox that still belongs to the agent.
///
/// # Errors
/// An I/O error, as the reason why the task cannot start.
pub fn sync(sandbox: &Path) -> Result<(), String> {
    let synced = shoal_disk::sync_tree(sandbox).and_then(|()| mark(sandbox));
    synced.map_err(|error| format!("cannot sync the sandbox to disk: {error}"))
}

/// Syncs the sandbox of a first start, unless it is that of a container without downloads. A restart rebuilds all of that.
///
/// # Errors
/// As of [`sync`].
pub fn sync_first(spec: &TaskSpec, sandbox: &Path) -> Result<(), String> {
    if spec.image().is_none() || !spec.uris().is_empty() {
        return sync(sandbox);
    }
    let _only_saves_a_sync = link(sandbox);
    Ok(())
}

/// Syncs the files and the image of a running task, if an older release has started it.
pub fn adopt(sandbox: &Path) {
    if marker(sandbox).is_symlink() {
        return;
    }
    // The task can change its sandbox, so the agent does not walk it.
    let synced = File::open(sandbox).and_then(|directory| Ok(rustix::fs::syncfs(directory)?));
    if let Err(error) = synced.and_then(|()| mark(sandbox)) {
        tracing::warn!(sandbox = %sandbox.display(), %error, "cannot sync a sandbox; check the disk");
    }
}

/// How to prepare a start. A restart counts as a first start if a power cut has damaged an unsynced sandbox, which is
/// then renamed to `CONTAINER.damaged`.
///
/// # Errors
/// An I/O error.
pub fn recover(spawn: &Spawn, sandbox: &Path) -> io::Result<Start> {
    let spec = &spawn.assignment.spec;
    let relies = spawn.start == Start::Again && restarts_at_boot(spec) && !spec.uris().is_empty();
    if !relies || marker(sandbox).exists() || !is_damaged(sandbox, spec.uris()) {
        return Ok(spawn.start);
    }
    tracing::warn!(task = %spawn.task, "the fetched files of a task were lost in a power cut; fetching them again");
    let renamed = fs::rename(sandbox, sandbox.with_extension("damaged"));
    match renamed.as_ref().map_err(io::Error::kind) {
        // The sandbox was lost entirely, or an earlier attempt has renamed it.
        Err(ErrorKind::NotFound | ErrorKind::DirectoryNotEmpty | ErrorKind::AlreadyExists) => {}
        Ok(()) | Err(_) => renamed?,
    }
    Ok(Start::First)
}

/// A missing file proves nothing, because the task may have deleted it. `stdout` is created after the last download.
fn is_damaged(sandbox: &Path, uris: &[Uri]) -> bool {
    let find = |name: &str| fs::symlink_metadata(sandbox.join(name));
    let is_empty = |uri: &Uri| find(&uri.file).is_ok_and(|file| file.is_file() && file.len() == 0);
    find("stdout").is_err() || uris.iter().any(is_empty)
}

fn marker(sandbox: &Path) -> PathBuf {
    sandbox.with_extension("synced")
}

fn mark(sandbox: &Path) -> io::Result<()> {
    link(sandbox)?;
    shoal_disk::sync_path(sandbox.parent().unwrap_or(sandbox))
}

/// The sweep of sandboxes removes the link once it dangles.
fn link(sandbox: &Path) -> io::Result<()> {
    match symlink(sandbox.file_name().unwrap_or_default(), marker(sandbox)) {
        Err(error) if error.kind() != ErrorKind::AlreadyExists => Err(error),
        Ok(()) | Err(_) => Ok(()),
    }
}

#[cfg(test)]
mod tests {
    use std::sync::Arc;

    use shoal_api::check::Findings;
    use shoal_api::network::{Attached, Joined};
    use shoal_api::task::Demand;
    use shoal_api::{
        Epoch, Fence, Incarnation, Index, LaunchIndex, Source, StatusUpdate, TaskState, Timestamp,
        UpdateId,
    };

    use super::*;
    use crate::runtime::sample;

    fn private_task(launch: u64) -> Assignment {
        let mut task = sample::assignment(None, &[]);
        task.key.launch = LaunchIndex(launch);
        Arc::make_mut(&mut task.spec)
            .demands
            .push(Demand::PrivateNetworks(Arc::default()));
        task
    }

    fn launched(task: &Assignment) -> Record {
        Record::Launched {
            fence: Fence {
                incarnation: Incarnation(1),
                epoch: Epoch(1),
                index: Index(1),
            },
            assignment: Arc::new(task.clone()),
            container: task.container(),
        }
    }

    fn update(task: &Assignment, state: TaskState, host: u8) -> StatusUpdate {
        let networks = vec![Joined {
            name: Arc::from("private"),
            addresses: vec![Ipv4Addr::new(10, 0, 0, host).into()],
            ports: Vec::new(),
            is_local: true,
        }];
        let findings = Findings::default();
        StatusUpdate {
            task: task.key.clone(),
            sequence: 1,
            id: UpdateId(1),
            state,
            source: Source::Attached(Arc::new(Attached { findings, networks })),
            reason: None,
            message: Arc::from(""),
            timestamp: Timestamp::default(),
            exit: None,
        }
    }

    #[test]
    fn unfinished_tasks_recall_their_private_addresses_with_the_latest_last() {
        let bridged = sample::assignment(None, &[]);
        let [compacted, moved, ended, staging] = [2, 3, 4, 5].map(private_task);
        let mut records = vec![Record::Standing {
            assignment: Arc::new(compacted.clone()),
            container: compacted.container(),
            kill: None,
            durable: Some(update(&compacted, TaskState::Running, 20)),
        }];
        records.extend([&bridged, &moved, &ended, &staging].map(launched));
        for (task, host) in [(&bridged, 10), (&moved, 30), (&ended, 40), (&moved, 31)] {
            records.push(Record::Updated(update(task, TaskState::Running, host)));
        }
        records.push(Record::Updated(update(&ended, TaskState::Failed, 40)));
        let mut recalled = Vec::new();
        recall_addresses(&records, |task, address| {
            recalled.push((task.key.launch.0, address.octets()[3]));
        });
        assert_eq!(recalled, [(2, 20), (3, 30), (3, 31)]);
    }
}
