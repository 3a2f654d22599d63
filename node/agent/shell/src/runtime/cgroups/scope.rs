//! The delegated systemd scope that holds the keeper and the tasks under cgroups v2.
//!
//! The node's own unit cannot hold them: before version 254, systemd cannot restart a service whose cgroup has
//! controllers enabled for its children. The scope is in the root slice, because a slice would cap its CPU weight and
//! memory protection. systemd owns the scope's attributes, and Shoal owns everything below it.
//!
//! Source: systemd, `docs/CGROUP_DELEGATION.md`.

use std::convert::Infallible;
use std::num::NonZero;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};
use std::sync::{LazyLock, Mutex};
use std::time::Instant;
use std::{fs, io, thread};

use shoal_host::process_stat::Stat;
use shoal_keeper::protocol::CGROUP_MOUNT;
use tokio::task::spawn_blocking;

use super::{controllers, unit};
use crate::limits;
use crate::lock::lock;
use crate::settings::isolation::CGROUP_PARENT;

/// The keeper's cgroup in the scope. A cgroup with limits below it can have no processes.
const KEEPER: &str = "keeper";
/// A program that exits with the agent, when its standard input closes.
const PLACEHOLDER: &str = "cat";

/// The scope of one node.
#[derive(Debug)]
pub struct Scope {
    /// The name of the scope unit.
    pub name: String,
    /// The name of the node's unit.
    service: String,
    /// Occupies the scope until the keeper does: systemd removes an empty scope.
    placeholder: Mutex<Option<Placeholder>>,
}

#[derive(Debug)]
struct Placeholder(Child);

impl Drop for Placeholder {
    fn drop(&mut self) {
        let _exited = self.0.kill().and_then(|()| self.0.wait());
    }
}

impl Scope {
    /// The scope that an agent should have: only if it is root and the main process of a service, under cgroups v2.
    pub fn of(agent: u32) -> Option<Scope> {
        let read = |file| fs::read_to_string(format!("/proc/{agent}/{file}")).ok();
        let applies = Path::new("/run/systemd/system").is_dir()
            && Path::new(CGROUP_MOUNT).join("cgroup.controllers").exists()
            && Stat::of(agent)?.parent == 1
            && read("status")?.contains("\nUid:\t0\t");
        applies.then(|| Scope::beside(&read("cgroup")?))?
    }

    /// The scope for the service in a `/proc/PID/cgroup` file.
    fn beside(cgroups: &str) -> Option<Scope> {
        let path = cgroups.lines().find_map(|line| line.strip_prefix("0::"))?;
        let service = path.rsplit('/').next()?;
        // A scope cannot be an instance of a template.
        let stem = service.strip_suffix(".service")?.replace('@', "-");
        Some(Scope {
            name: format!("{stem}-tasks.scope"),
            service: service.to_owned(),
            placeholder: Mutex::default(),
        })
    }

    /// The scope of this process. The first call creates it, and blocks.
    pub(crate) fn own() -> Option<&'static Scope> {
        static OWN: LazyLock<Option<Scope>> = LazyLock::new(|| {
            let mut scope =
                Scope::of(shoal_host::trial::watcher().unwrap_or_else(std::process::id))?;
            let placeholder = scope.occupy().inspect_err(|error| {
                tracing::warn!(scope = scope.name, %error, "cannot create a systemd scope; tasks run outside one until the node restarts");
            });
            scope.placeholder = Mutex::new(Some(placeholder.ok()?));
            Some(scope)
        });
        OWN.as_ref()
    }

    /// Its directory in the cgroup hierarchy.
    pub(crate) fn cgroup(&self) -> PathBuf {
        Path::new(CGROUP_MOUNT).join(&self.name)
    }

    /// Whether it exists and has processes.
    pub fn is_populated(&self) -> bool {
        self.read("cgroup.events").contains("populated 1")
    }

    fn read(&self, file: &str) -> String {
        fs::read_to_string(self.cgroup().join(file)).unwrap_or_default()
    }

    /// Puts a placeholder into the scope, and creates the scope if necessary.
    fn occupy(&self) -> io::Result<Placeholder> {
        let mut command = match self.is_populated() {
            true => Command::new(PLACEHOLDER),
            false => self.creation(),
        };
        command.env_remove("NOTIFY_SOCKET").stdin(Stdio::piped());
        let mut placeholder = Placeholder(command.spawn()?);
        let (pid, deadline) = (placeholder.0.id(), Instant::now() + limits::SCOPE_TIMEOUT);
        // systemd-run executes the program once the scope has started.
        while fs::read_to_string(format!("/proc/{pid}/comm"))?.trim() != PLACEHOLDER {
            if let Some(status) = placeholder.0.try_wait()? {
                return Err(io::Error::other(format!("systemd-run failed: {status}")));
            }
            if Instant::now() >= deadline {
                return Err(io::Error::other("systemd-run timed out"));
            }
            thread::sleep(limits::SCOPE_POLL);
        }
        unit::enter(&self.cgroup().join(KEEPER), pid)?;
        for controller in self.read("cgroup.controllers").split_whitespace() {
            fs::write(
                self.cgroup().join("cgroup.subtree_control"),
                format!("+{controller}"),
            )?;
        }
        Ok(placeholder)
    }

    fn creation(&self) -> Command {
        let cpus = thread::available_parallelism().map_or(1, NonZero::get);
        let properties = [
            // This implies OOMPolicy=continue, a property that older versions reject for a scope.
            "Delegate=yes",
            "TasksMax=infinity",
            &format!("CPUWeight={}", controllers::total_cpu_weight(cpus)),
            // Units stop in reverse order: the node, then this scope, then disks and the network.
            &format!("Before={}", self.service),
            "After=network.target local-fs.target remote-fs.target",
        ];
        let mut command = Command::new("systemd-run");
        command
            .args(["--scope", "--quiet", "--collect", "--slice=-.slice"])
            .args(["--description=Shoal tasks", "--unit", &self.name])
            .args(properties.map(|property| format!("--property={property}")))
            .arg(PLACEHOLDER);
        command
    }

    /// Moves the keeper into the scope, unless it is there.
    fn admit(&self, keeper: u32) -> io::Result<()> {
        let held = lock(&self.placeholder).take();
        let cgroups = fs::read_to_string(format!("/proc/{keeper}/cgroup"))?;
        let previous = cgroups.lines().find_map(|line| line.strip_prefix("0::/"));
        let previous = Path::new(CGROUP_MOUNT).join(previous.unwrap_or_default());
        if previous.starts_with(self.cgroup()) {
            return Ok(());
        }
        let _placeholder = held.map_or_else(|| self.occupy(), Ok)?;
        unit::enter(&self.cgroup().join(KEEPER), keeper)?;
        if previous.extension().is_some_and(|kind| kind == KEEPER) {
            let _has_tasks = fs::remove_dir(previous);
        }
        Ok(())
    }

    /// Sets `MemoryLow` to the sum over the tasks. systemd would reset a value that is written to the cgroup directly.
    async fn protect_memory(&self) -> io::Result<()> {
        let wanted = self.read(&format!("{CGROUP_PARENT}/memory.low"));
        if wanted.is_empty() || wanted == self.read("memory.low") {
            return Ok(());
        }
        let status = tokio::process::Command::new("systemctl")
            .args(["set-property", "--runtime", &self.name])
            .arg(format!("MemoryLow={}", wanted.trim()))
            .env_remove("NOTIFY_SOCKET")
            .kill_on_drop(true)
            .status();
        match tokio::time::timeout(limits::SCOPE_TIMEOUT, status).await?? {
            status if status.success() => Ok(()),
            status => Err(io::Error::other(format!(
                "systemctl set-property failed: {status}"
            ))),
        }
    }
}

/// Moves the keeper into this agent's scope. Returns `false` if the agent has none.
///
/// # Errors
/// The scope has stopped and cannot be created again, or the keeper has exited.
pub(crate) async fn admit(keeper: u32) -> io::Result<bool> {
    match Scope::own() {
        Some(scope) => spawn_blocking(move || scope.admit(keeper))
            .await?
            .map(|()| true),
        None => Ok(false),
    }
}

/// Moves another process that must outlive the agent's unit to the keeper's cgroup. It blocks.
pub fn detach(process: u32) {
    let Some(scope) = Scope::own() else {
        return unit::leave_unit(process);
    };
    if let Err(error) = scope.admit(process) {
        tracing::warn!(scope = scope.name, process, %error, "cannot move a process into the systemd scope");
    }
}

/// Keeps this agent's scope up to date, if it has one.
pub(crate) async fn maintain() -> Infallible {
    let Some(scope) = Scope::own() else {
        loop {
            std::future::pending::<()>().await;
        }
    };
    let mut has_failed = false;
    loop {
        let result = scope.protect_memory().await;
        if let (Err(error), false) = (&result, has_failed) {
            tracing::warn!(scope = scope.name, %error, "cannot protect the memory of tasks from reclaim; retrying");
        }
        has_failed = result.is_err();
        let _absent_or_in_use = fs::remove_dir(unscoped_parent());
        tokio::time::sleep(limits::SCOPE_UPDATE).await;
    }
}

/// The actual directory of a task's cgroup. A task that started outside the scope, as under 0.2.0, stays there: the
/// kernel does not move memory charges with a process, so a move would void its limit and its metrics.
pub(crate) fn locate(cgroup: &Path) -> PathBuf {
    let unscoped = cgroup.file_name().map(|name| unscoped_parent().join(name));
    unscoped
        .filter(|path| path.is_dir())
        .unwrap_or_else(|| cgroup.to_owned())
}

fn unscoped_parent() -> PathBuf {
    Path::new(CGROUP_MOUNT).join(CGROUP_PARENT)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_service_has_its_own_scope_and_stops_before_it() {
        for (service, name) in [
            ("shoal.service", "shoal-tasks.scope"),
            ("shoal@a.service", "shoal-a-tasks.scope"),
        ] {
            let scope = Scope::beside(&format!("0::/system.slice/{service}\n")).unwrap();
            assert_eq!(scope.name, name);
            let order = format!("--property=Before={service}");
            assert!(scope.creation().get_args().any(|word| word == &*order));
        }
        for cgroups in [
            "0::/",
            "0::/user.slice/session-1.scope",
            "1:name=systemd:/shoal.service",
        ] {
            assert!(Scope::beside(cgroups).is_none(), "{cgroups}");
        }
    }
}
