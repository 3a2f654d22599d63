//! Prepares a standby, so that its process can start later without a master, a registry or a file server.
//!
//! What lasts is the sandbox with its fetched files, the image and the agent's copy of the secrets. Networks, devices
//! and the root file system are set up by the takeover, like those of any restarted task.

use std::io;

use shoal_agent::Spawn;
use shoal_api::secret::Secret;
use shoal_host::cancel::Cancel;
use shoal_images::fetch;

use super::launcher::Launcher;
use super::oci::image;
use crate::runtime::sandbox::{durability, layout};

impl Launcher {
    /// Does for a standby, or for the pin of a site job, everything that needs another machine. It blocks.
    ///
    /// # Errors
    /// Says why the standby could not start.
    pub(crate) fn prepare_standby(&self, spawn: &Spawn, cancel: &Cancel) -> Result<(), String> {
        if let Some(job) = spawn.assignment.spec.local_job() {
            let warn = |error: &String| tracing::warn!(job = %job.name, error, "cannot prepare a site job");
            return self.prepare_job(spawn, cancel).inspect_err(warn);
        }
        let (task, context) = (&spawn.assignment, &self.context);
        let isolators = context.isolation.admit(task)?;
        context.isolation.devices(&task.spec)?;
        let root = image::provide(self, spawn, &isolators, cancel)?;
        let own = context.isolation.run_as.identity(task);
        let own = own.and_then(|own| image::identity(own, task, context, root.as_ref()));
        if root.is_some() {
            context.images.release(spawn.container);
        }
        let owner = isolators.owner(own?)?;
        let secrets = task.spec.secrets().filter(|one| !one.is_pull_config());
        let secrets: Vec<&Secret> = secrets.collect();
        context.load_secrets(task, &secrets, owner.as_ref(), cancel)?;

        let failed = |error: io::Error| format!("cannot create the sandbox: {error}");
        let make = || (self.sandboxes).make(task.agent, &spawn.task, spawn.container);
        let path = self.sandboxes.of_spawn(spawn);
        // The agent may have restarted during an earlier attempt.
        layout::reclaim(&path).map_err(failed)?;
        fetch::empty(&path).map_err(failed)?;
        make().map_err(failed)?;
        let fetches = !task.spec.uris().is_empty();
        if fetches && let Err(why) = self.fetch(spawn, &path, owner.as_ref(), cancel) {
            fetch::empty(&path).map_err(failed)?;
            make().map_err(failed)?;
            return Err(why);
        }
        layout::make_output(&path);
        if fetches {
            durability::sync(&path)?;
        }
        let protected = self.sandboxes.protect(spawn, owner.as_ref(), &path);
        protected.map_err(|error| format!("cannot set the permissions of {error}"))
    }
}
