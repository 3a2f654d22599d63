//! Mounts the NFS volumes of tasks, and watches their servers.
//!
//! An export is mounted in `/run/shoal-nfs/NODE`, and the keeper binds it into the container. It is never below the
//! agent's data, so no clean-up or disk accounting reaches it. A silent server blocks system calls without limit, so
//! each mount has its own threads.

use std::ffi::CString;
use std::fs::{self, DirBuilder};
use std::net::ToSocketAddrs as _;
use std::os::unix::fs::DirBuilderExt as _;
use std::path::{Path, PathBuf};
use std::sync::atomic::AtomicBool;
use std::sync::atomic::Ordering::SeqCst;
use std::sync::mpsc::{self, RecvTimeoutError};
use std::sync::{Arc, Mutex};
use std::time::Instant;
use std::{io, thread};

use rustix::fs::{Mode, OFlags};
use rustix::io::Errno;
use rustix::mount::{MountFlags, UnmountFlags, unmount};
use shoal_api::nfs::{self, NfsMount};
use shoal_api::task::Assignment;
use shoal_api::{LaunchIndex, NodeId};
use shoal_host::cancel::Cancel;
use shoal_keeper::protocol::Fixture;
use tokio::sync::watch;

use crate::limits::{NFS_POLL, NFS_PROBE_INTERVAL, NFS_TIMEOUT};
use crate::lock::lock;
use crate::runtime::capabilities;

const SILENT: &str = "the server does not answer";

/// The NFS mounts of an agent's tasks.
#[derive(Debug, Default)]
pub(crate) struct NfsMounts {
    home: PathBuf,
    all: Mutex<Vec<Arc<Mount>>>,
    /// The first failure among the mounts of living tasks.
    pub(crate) problem: watch::Sender<Option<String>>,
}

#[derive(Debug)]
struct Mount {
    task: LaunchIndex,
    export: String,
    path: PathBuf,
    has_started: AtomicBool,
    has_ended: AtomicBool,
    is_silent: AtomicBool,
    is_stale: AtomicBool,
}

impl NfsMounts {
    /// Adopts the NFS mounts that an earlier run of the agent has left.
    pub(crate) fn of(node: NodeId) -> Arc<NfsMounts> {
        let mounts = Arc::new(NfsMounts {
            home: Path::new("/run/shoal-nfs").join(node.to_string()),
            ..NfsMounts::default()
        });
        let table = fs::read("/proc/self/mounts").unwrap_or_default();
        for line in String::from_utf8_lossy(&table).lines() {
            if let Some(mount) = Mount::listed(line, &mounts.home)
                && let Err(error) = mounts.supervise(mount, |_| true)
            {
                tracing::warn!(%error, "cannot watch an NFS volume");
            }
        }
        mounts
    }

    /// Mounts the volumes of a task, and returns the binds for its container.
    pub(crate) fn provide(
        self: &Arc<Self>,
        task: &Assignment,
        cancel: &Cancel,
    ) -> Result<Vec<Fixture>, String> {
        let binds = nfs::mounts(&task.spec.demands).map(|wanted| {
            match self.add(task.key.launch, wanted, cancel) {
                Ok(path) => Ok(Fixture::Bind {
                    source: path.display().to_string(),
                    target: wanted.at.to_string(),
                    read_only: wanted.read_only,
                }),
                Err(why) => Err(format!(
                    "cannot mount the NFS export {}: {why}",
                    wanted.export
                )),
            }
        });
        binds.collect()
    }

    /// Records that the keeper has started a task.
    pub(crate) fn started(&self, task: LaunchIndex) {
        for mount in lock(&self.all).iter().filter(|it| it.task == task) {
            mount.has_started.store(true, SeqCst);
        }
    }

    /// Unmounts the volumes of all but the living tasks, in the background.
    pub(crate) fn retain(&self, is_living: impl Fn(LaunchIndex) -> bool) {
        for mount in lock(&self.all).iter().filter(|it| !is_living(it.task)) {
            mount.has_ended.store(true, SeqCst);
        }
        // The thread of a mount may be blocked.
        self.report();
    }

    fn add(
        self: &Arc<Self>,
        task: LaunchIndex,
        wanted: &NfsMount,
        cancel: &Cancel,
    ) -> io::Result<PathBuf> {
        // Fails at once for a silent server, or each retry would leave a blocked thread behind.
        if lock(&self.all)
            .iter()
            .any(|it| *it.export == *wanted.export && it.is_silent.load(SeqCst))
        {
            return Err(io::Error::other(SILENT));
        }
        let path = self.home.join(format!(
            "{}.{}",
            task.0,
            shoal_host::clock::calendar().as_nanos()
        ));
        let (own, (done, result)) = (wanted.clone(), mpsc::sync_channel(1));
        let mount = self.supervise(Mount::new(task, &wanted.export, path), move |path| {
            let attached = attach(&own, path);
            let is_mounted = attached.is_ok();
            done.send(attached).is_ok() && is_mounted
        })?;
        let deadline = Instant::now() + NFS_TIMEOUT;
        while Instant::now() < deadline {
            if let Ok(attached) = result.recv_timeout(NFS_POLL) {
                return attached.map(|()| mount.path.clone());
            } else if cancel.is_cancelled() {
                return Err(io::Error::other("the task was killed"));
            }
        }
        mount.is_silent.store(true, SeqCst);
        Err(io::Error::other(SILENT))
    }

    /// Starts the thread that owns a mount point. `prepare` returns whether the task gets the mount.
    fn supervise(
        self: &Arc<Self>,
        mount: Mount,
        prepare: impl FnOnce(&Path) -> bool + Send + 'static,
    ) -> io::Result<Arc<Mount>> {
        let (mount, mut all) = (Arc::new(mount), lock(&self.all));
        let (mounts, own) = (Arc::clone(self), Arc::clone(&mount));
        thread::Builder::new()
            .name("nfs".to_owned())
            .spawn(move || {
                let is_used = prepare(&own.path);
                while is_used && !own.has_ended.load(SeqCst) {
                    if let Err(error) = mounts.probe(&own) {
                        tracing::debug!(export = %own.export, %error, "cannot probe an NFS volume");
                    }
                    mounts.report();
                    thread::sleep(NFS_PROBE_INTERVAL);
                }
                lock(&mounts.all).retain(|it| !Arc::ptr_eq(it, &own));
                mounts.report();
                let _not_mounted = unmount(&own.path, UnmountFlags::DETACH);
                // Never recursively: if the export were still mounted, that would delete its files.
                let _missing = fs::remove_dir(&own.path);
            })?;
        all.push(Arc::clone(&mount));
        Ok(mount)
    }

    /// Sends the server a request that no cache answers, and waits for the reply.
    fn probe(&self, mount: &Mount) -> io::Result<()> {
        let root = Arc::new(rustix::fs::open(
            &mount.path,
            OFlags::PATH | OFlags::CLOEXEC,
            Mode::empty(),
        )?);
        let (own, (done, result)) = (Arc::clone(&root), mpsc::sync_channel(1));
        thread::Builder::new().spawn(move || done.send(rustix::fs::fstatfs(&*own).err()))?;
        let error = loop {
            match result.recv_timeout(NFS_TIMEOUT) {
                Ok(error) => break error,
                Err(RecvTimeoutError::Timeout) => mount.is_silent.store(true, SeqCst),
                Err(error) => return Err(io::Error::other(error)),
            }
            self.report();
            // The keeper waits while a new process looks up its working directory or its program. This fails the pending
            // requests, which releases the keeper. `root` keeps the mount busy, so it stays mounted.
            if !mount.has_started.load(SeqCst) {
                let _busy = unmount(&mount.path, UnmountFlags::FORCE);
            }
        };
        mount.is_silent.store(
            !matches!(error, None | Some(Errno::STALE | Errno::ACCESS)),
            SeqCst,
        );
        mount.is_stale.store(error == Some(Errno::STALE), SeqCst);
        Ok(())
    }

    fn report(&self) {
        let all = lock(&self.all);
        self.problem
            .send_replace(all.iter().find_map(|it| it.problem()));
    }
}

impl Mount {
    fn new(task: LaunchIndex, export: &str, path: PathBuf) -> Mount {
        Mount {
            task,
            export: export.to_owned(),
            path,
            has_started: false.into(),
            has_ended: false.into(),
            is_silent: false.into(),
            is_stale: false.into(),
        }
    }

    /// Reads a line of `/proc/self/mounts`.
    fn listed(line: &str, home: &Path) -> Option<Mount> {
        let mut fields = line.split(' ');
        let (export, path) = (fields.next()?, Path::new(fields.next()?));
        let name = path.file_name().filter(|_| path.parent() == Some(home))?;
        let task = LaunchIndex(name.to_str()?.split_once('.')?.0.parse().ok()?);
        Some(Mount {
            has_started: true.into(),
            ..Mount::new(task, export, path.to_owned())
        })
    }

    fn problem(&self) -> Option<String> {
        let stale = self
            .is_stale
            .load(SeqCst)
            .then_some("the export was removed or replaced");
        let why = self.is_silent.load(SeqCst).then_some(SILENT).or(stale)?;
        (!self.has_ended.load(SeqCst)).then(|| format!("{}: {why}", self.export))
    }
}

/// Mounts an export with mount(2), so the agent needs no `mount.nfs`.
fn attach(wanted: &NfsMount, path: &Path) -> io::Result<()> {
    if !capabilities::has_capability("SYS_ADMIN") {
        return Err(io::Error::other("the agent must run as root"));
    }
    let addresses = (nfs::server(&wanted.export), 0_u16).to_socket_addrs()?;
    let address = addresses
        .min_by_key(|it| it.is_ipv6())
        .ok_or(io::ErrorKind::NotFound)?;
    let mut flags = MountFlags::NOSUID | MountFlags::NODEV;
    flags.set(MountFlags::RDONLY, wanted.read_only);
    // With its own superblock, a forced unmount fails no request of another task.
    let mut options = format!("addr={},nosharecache", address.ip());
    for option in &wanted.options {
        match &**option {
            "noexec" => flags |= MountFlags::NOEXEC,
            // The server keeps the access times.
            "nosuid" | "nodev" | "noatime" | "nodiratime" | "relatime" => {}
            option => options.extend([",", option]),
        }
    }
    let options = CString::new(options)?;
    DirBuilder::new().recursive(true).mode(0o700).create(path)?;
    let mounted = rustix::mount::mount(&*wanted.export, path, "nfs", flags, options.as_c_str());
    mounted.map_err(|error| match error {
        Errno::NODEV => io::Error::other("the agent's kernel has no NFS client"),
        Errno::PROTONOSUPPORT => {
            io::Error::other("the server lacks this version of NFS; set the option `vers`")
        }
        error => error.into(),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_agent_adopts_only_its_own_mounts() {
        let task = |path: &str| {
            Mount::listed(&format!("nas:/a {path} nfs4 rw 0 0"), Path::new("/run/n"))
                .map(|it| it.task)
        };
        assert_eq!(task("/run/n/7.1"), Some(LaunchIndex(7)));
        assert_eq!([task("/run/m/7.1"), task("/run/n/7.1/8.1")], [None, None]);
    }
}
