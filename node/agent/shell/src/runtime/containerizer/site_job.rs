//! Downloads the image and the files of a site job in advance. The files stay in the sandbox of its pin.

use std::path::PathBuf;

use shoal_agent::Spawn;
use shoal_api::task::Assignment;
use shoal_api::{AgentId, ContainerId, TaskKey};
use shoal_host::cancel::Cancel;
use shoal_images::fetch;

use super::launcher::Launcher;
use super::oci::image;
use crate::runtime::sandbox::durability;

impl Launcher {
    /// Downloads what the agent lacks for the runs of a pin. It blocks.
    pub(super) fn prepare_job(&self, pin: &Spawn, cancel: &Cancel) -> Result<(), String> {
        let task = &pin.assignment;
        let isolators = self.context.isolation.for_task(&task.spec)?;
        if image::provide(self, pin, &isolators, cancel)?.is_some() {
            self.context.images.release(pin.container);
        }
        if task.spec.uris().is_empty() {
            return Ok(());
        }
        let failed = |error| format!("cannot create the sandbox: {error}");
        let sandbox = self
            .sandboxes
            .make(task.agent, &pin.task, pin.container)
            .map_err(failed)?;
        let directory = self.copies_of(task.agent, &pin.task);
        shoal_disk::create_private_directory(&directory).map_err(failed)?;
        fetch::keep_copies(
            task.spec.uris(),
            &directory,
            &self.context.cache,
            cancel.clone(),
        )?;
        durability::sync(&sandbox)
    }

    /// The directory with the copies of a task's files, if it is a run of a site job.
    pub(crate) fn fallback_of(&self, task: &Assignment) -> Option<PathBuf> {
        let run = task.spec.site().and(task.spec.local_run())?;
        Some(self.copies_of(task.agent, &run.pin))
    }

    fn copies_of(&self, agent: AgentId, pin: &TaskKey) -> PathBuf {
        let sandbox = self
            .sandboxes
            .path(agent, pin, ContainerId::of(agent, pin.launch));
        sandbox.join(fetch::PRIVATE_DIRECTORY)
    }
}
