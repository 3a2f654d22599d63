//! The IPC namespace and `/dev/shm` of tasks that set an IPC mode.
//!
//! The containers of a pod have no common parent process. Their namespace and tmpfs are therefore mounted in
//! `/run/shoal-ipc/NODE/EXECUTOR`, beside one empty file for each task that uses them, until the last task ends.

use std::collections::BTreeMap;
use std::fs::{self, DirBuilder};
use std::io;
use std::os::unix::fs::{DirBuilderExt as _, MetadataExt as _};
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use rustix::mount::{MountFlags, UnmountFlags};
use rustix::thread::UnshareFlags;
use shoal_api::linux::Ipc;
use shoal_api::task::Assignment;
use shoal_api::{LaunchIndex, NodeId};
use shoal_keeper::protocol::{Fixture, IpcNamespace};

use super::selection::IsolatorSet;
use crate::lock::lock;
use crate::runtime::capabilities::has_capability;
use crate::settings::isolation::Isolator;

const NAMESPACE: &str = "namespace";
const SHM: &str = "shm";

/// The IPC namespaces of an agent's pods.
#[derive(Debug)]
pub struct IpcSpaces {
    home: PathBuf,
    /// The directory of each task's pod.
    members: Mutex<BTreeMap<LaunchIndex, PathBuf>>,
}

/// Checks a task's IPC mode against the agent's isolation.
///
/// # Errors
/// The task wants the host's namespace, and the agent isolates tasks from it.
pub fn check(ipc: Option<Ipc>, isolators: &IsolatorSet) -> Result<(), String> {
    if ipc == Some(Ipc::Host)
        && (isolators.has(Isolator::Namespaces) || isolators.users().is_some())
    {
        return Err(
            "IPC mode SHARE_PARENT is not allowed, because this agent isolates tasks with namespaces; use PRIVATE"
                .to_owned(),
        );
    }
    Ok(())
}

impl IpcSpaces {
    /// Recovers the pod namespaces that an earlier run of the agent has left.
    pub fn of(node: NodeId) -> IpcSpaces {
        let home = Path::new("/run/shoal-ipc").join(node.to_string());
        let list = |directory: &Path| fs::read_dir(directory).into_iter().flatten().flatten();
        let files = list(&home).flat_map(|pod| list(&pod.path()));
        let members = files.filter_map(|file| {
            let task = LaunchIndex(file.file_name().to_str()?.parse().ok()?);
            Some((task, file.path().parent()?.to_owned()))
        });
        let members = Mutex::new(members.collect());
        IpcSpaces { home, members }
    }

    /// The IPC namespace of a task, or `None` for the default. Inserts the task's `/dev/shm` before
    /// the other `fixtures`.
    ///
    /// # Errors
    /// The agent does not allow the task's mode, or cannot provide it.
    pub fn provide(
        &self,
        task: &Assignment,
        isolators: &IsolatorSet,
        fixtures: &mut Vec<Fixture>,
    ) -> Result<Option<IpcNamespace>, String> {
        check(task.spec.ipc(), isolators)?;
        let is_usual = |ipc: &Ipc| *ipc == Ipc::Host && task.spec.image().is_none();
        let Some(ipc) = task.spec.ipc().filter(|ipc| !is_usual(ipc)) else {
            return Ok(None);
        };
        if !has_capability("SYS_ADMIN") {
            return Err("a private IPC namespace needs an agent that runs as root".to_owned());
        }
        let failed = |error: io::Error| format!("cannot set up the task's shared memory: {error}");
        let text = |path: &Path| path.display().to_string();
        let host = text(&fs::canonicalize("/dev/shm").map_err(failed)?);
        let target = task.spec.image().map_or(&*host, |_| "/dev/shm").to_owned();
        let bind = |source| Fixture::Bind {
            source,
            target: target.clone(),
            read_only: false,
        };
        let (namespace, shm) = match ipc {
            Ipc::Private(size) => {
                let options = options(size);
                (IpcNamespace::New, Fixture::Memory { target, options })
            }
            Ipc::Host => (IpcNamespace::At("/proc/self/ns/ipc".to_owned()), bind(host)),
            Ipc::Pod(size) => {
                let pod = self.join(task, size).map_err(failed)?;
                let namespace = IpcNamespace::At(text(&pod.join(NAMESPACE)));
                (namespace, bind(text(&pod.join(SHM))))
            }
        };
        fixtures.insert(0, shm);
        Ok(Some(namespace))
    }

    /// Adds a task to its pod, and returns the pod's directory.
    fn join(&self, task: &Assignment, size: Option<u32>) -> io::Result<PathBuf> {
        let own = task.key.launch;
        let executor = task.spec.host().map_or(own, |host| host.launch);
        let pod = self.home.join(executor.0.to_string());
        let (shm, namespace) = (pod.join(SHM), pod.join(NAMESPACE));
        let mut members = lock(&self.members);
        DirBuilder::new().recursive(true).mode(0o700).create(&shm)?;
        members.insert(own, pod.clone());
        fs::write(pod.join(own.0.to_string()), "")?;
        let device = fs::metadata(&pod)?.dev();
        let is_mounted = |path: &Path| fs::metadata(path).is_ok_and(|found| found.dev() != device);
        if !is_mounted(&shm) {
            let options = options(size).into_iter();
            let options: Vec<String> = options.map(|(key, value)| key + "=" + &value).collect();
            let options = std::ffi::CString::new(options.join(","))?;
            let flags = MountFlags::NOSUID | MountFlags::NODEV;
            rustix::mount::mount("shm", &shm, "tmpfs", flags, options.as_c_str())?;
        }
        if !is_mounted(&namespace) {
            fs::write(&namespace, "")?;
            pin_new_namespace(namespace)?;
        }
        Ok(pod)
    }

    /// Removes a task that has ended from its pod.
    pub fn release(&self, task: LaunchIndex) {
        self.retain(|member| member != task);
    }

    /// Removes all but the living tasks, and the namespaces that have no task left.
    pub fn retain(&self, is_living: impl Fn(LaunchIndex) -> bool) {
        let mut members = lock(&self.members);
        let ended: Vec<_> = members
            .extract_if(.., |task, _| !is_living(*task))
            .collect();
        for (_, pod) in ended {
            if members.values().any(|other| *other == pod) || !pod.exists() {
                continue;
            }
            for name in [SHM, NAMESPACE] {
                let _not_mounted = rustix::mount::unmount(pod.join(name), UnmountFlags::DETACH);
            }
            if let Err(error) = fs::remove_dir_all(&pod) {
                tracing::warn!(path = %pod.display(), %error, "cannot remove the IPC namespace of a pod");
            }
            let _has_pods = fs::remove_dir(&self.home);
        }
    }
}

/// The options of a tmpfs of this many MiB.
fn options(size: Option<u32>) -> Vec<(String, String)> {
    let size = size.map(|size| ("size".to_owned(), format!("{size}m")));
    let mode = ("mode".to_owned(), "1777".to_owned());
    [mode].into_iter().chain(size).collect()
}

/// Mounts a new IPC namespace on a file. A thread of its own does so, because it stays in that namespace.
fn pin_new_namespace(file: PathBuf) -> io::Result<()> {
    let thread = std::thread::Builder::new().spawn(move || {
        #[expect(deprecated, reason = "only unsharing the descriptor table is unsound")]
        rustix::thread::unshare(UnshareFlags::NEWIPC)?;
        Ok(rustix::mount::mount_bind("/proc/thread-self/ns/ipc", file)?)
    })?;
    let done = thread.join();
    done.unwrap_or_else(|_| Err(io::Error::other("the thread panicked")))
}
