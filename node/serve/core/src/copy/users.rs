//! Keeps the tasks that use volumes from writing during a final pass.

use std::collections::BTreeMap;
use std::io;
use std::path::PathBuf;
use std::time::Duration;

use shoal_agent_shell::runtime::AgentHandle;
use shoal_agent_shell::runtime::trash::users;
use shoal_agent_shell::settings::isolation::CGROUP_PARENT;
use shoal_api::TaskKey;
use shoal_api::trash::OwnedVolume;
use shoal_chaos::Task;
use shoal_chaos::freeze::Freezer;
use shoal_client::copy::{Failure, Source};
use shoal_host::cgroups;
use shoal_volumes::copy::Quiesce;
use tokio::runtime::Handle;

use crate::limits;

/// The tasks that use the source of a copy. Its methods block.
pub(super) struct Users<'a> {
    window: &'a AgentHandle,
    freezer: &'a Freezer,
    volumes: &'a [OwnedVolume],
    /// How long the tasks may stay frozen. With `None`, no task may use the volumes.
    limit: Option<Duration>,
}

impl<'a> Users<'a> {
    pub fn of(
        window: &'a AgentHandle,
        freezer: &'a Freezer,
        source: &'a Source,
        freeze: Option<Duration>,
    ) -> io::Result<Users<'a>> {
        let volumes = match source {
            Source::Volumes(volumes) => &volumes[..],
            Source::Snapshot { .. } => &[],
        };
        let mut users = Users {
            window,
            freezer,
            volumes,
            limit: None,
        };
        if !users.find()?.is_empty() {
            users.limit = freeze.map(|limit| limit.min(limits::SNAPSHOT_FREEZE_MOST));
        }
        Ok(users)
    }

    /// The tasks, with their first processes if they have started.
    fn find(&self) -> io::Result<BTreeMap<TaskKey, Option<u32>>> {
        let seen = Handle::current().block_on(self.window.snapshot());
        let seen = seen.ok_or_else(|| Failure::Unavailable.error("the agent is stopping"))?;
        let tasks = self
            .volumes
            .iter()
            .flat_map(|volume| users(&seen.view, volume));
        Ok(tasks
            .map(|key| (key.clone(), seen.pids.get(key).copied()))
            .collect())
    }
}

impl Quiesce for Users<'_> {
    fn limit(&self) -> Option<Duration> {
        self.limit
    }

    fn during(&self, capture: &mut dyn FnMut() -> io::Result<()>) -> io::Result<Duration> {
        let before = self.find()?;
        let frozen = match (before.keys().next(), self.limit) {
            (None, _) => capture().map(|()| Duration::ZERO)?,
            (Some(key), None) => {
                let why = format!("task {} still uses the source volume", key.task);
                return Err(Failure::Unavailable.error(why));
            }
            (Some(_), Some(limit)) => {
                let tasks = before
                    .iter()
                    .filter_map(|(key, pid)| processes(key, (*pid)?));
                let frozen = self.freezer.during(tasks.collect(), limit, capture)?;
                tracing::info!(
                    ?frozen,
                    tasks = before.len(),
                    "froze tasks to copy their volumes"
                );
                frozen
            }
        };
        if self
            .find()?
            .iter()
            .any(|(key, pid)| pid.is_some() && before.get(key) != Some(pid))
        {
            return Err(Failure::Unavailable
                .error("a task that uses the volume started during the copy; try again"));
        }
        Ok(frozen)
    }
}

fn processes(key: &TaskKey, pid: u32) -> Option<Task> {
    let mut groups = cgroups::groups_in(CGROUP_PARENT, pid);
    groups.extend(cgroups::groups_of_container(pid));
    Task::new(key.task.as_str(), pid, groups, PathBuf::new())
}
