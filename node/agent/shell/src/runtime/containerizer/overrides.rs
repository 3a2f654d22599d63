//! Keeps the previous release of a task ready for a local rollback.
//!
//! A previous release with other fetched files has a sandbox of its own. The one that is not in use lies beside the
//! task's sandbox, as `CONTAINER.previous` or `CONTAINER.current`.

use std::path::Path;
use std::{fs, io};

use shoal_agent::Spawn;
use shoal_api::secret::Secret;
use shoal_host::cancel::Cancel;

use super::launcher::Launcher;
use super::oci::pull;
use crate::runtime::sandbox::layout;

const PREVIOUS: &str = "previous";
const CURRENT: &str = "current";

impl Launcher {
    /// Downloads what the agent lacks of a task's image, secrets and files. It blocks.
    pub(super) fn prefetch_release(&self, spawn: &Spawn, cancel: &Cancel) -> Result<(), String> {
        let (task, context) = (&*spawn.assignment, &self.context);
        let isolators = context.isolation.admit(task)?;
        let owner = isolators.owner(context.isolation.run_as.identity(task)?)?;
        let (logins, secrets): (Vec<&Secret>, Vec<&Secret>) =
            task.spec.secrets().partition(|it| it.is_pull_config());
        context.load_secrets(task, &secrets, owner.as_ref(), cancel)?;
        for mount in task.spec.settings().bundles {
            (context.images).provide_bundle(mount, spawn.container, isolators.users(), cancel)?;
        }
        if let Some(image) = task.spec.image() {
            let image = image.for_platform(task.spec.settings().platform);
            let login = logins.first().map(|it| &*it.name);
            pull::pull(context, &[task], image, login, cancel)?;
        }
        let path = self.sandboxes.of_spawn(spawn);
        let has_own_files = task
            .spec
            .fallback()
            .is_some_and(|it| it.is_active && it.has_own_files);
        if !has_own_files
            || [PREVIOUS, CURRENT]
                .iter()
                .any(|it| path.with_extension(it).exists())
        {
            return Ok(());
        }
        let failed = |error: io::Error| format!("cannot create its sandbox: {error}");
        let partial = path.with_extension("partial");
        self.sandboxes
            .make(task.agent, &spawn.task, spawn.container)
            .map_err(failed)?;
        shoal_images::fetch::empty(&partial).map_err(failed)?;
        fs::create_dir_all(&partial)
            .and_then(|()| layout::reclaim(&partial))
            .map_err(failed)?;
        self.fetch(spawn, &partial, owner.as_ref(), cancel)?;
        layout::make_output(&partial);
        shoal_disk::sync_tree(&partial)
            .and_then(|()| rename(&partial, &path.with_extension(PREVIOUS)))
            .map_err(failed)
    }
}

/// Puts the sandbox of a task's release in place. Returns whether its files must be fetched, or
/// `None` if the choice of sandbox does not decide that.
///
/// # Errors
/// An I/O error. The next start completes an interrupted exchange.
pub(super) fn select_sandbox(spawn: &Spawn, sandbox: &Path) -> io::Result<Option<bool>> {
    let Some(fallback) = spawn
        .assignment
        .spec
        .fallback()
        .filter(|it| it.has_own_files)
    else {
        return Ok(None);
    };
    let names = if fallback.is_active {
        [PREVIOUS, CURRENT]
    } else {
        [CURRENT, PREVIOUS]
    };
    let [incoming, outgoing] = names.map(|it| sandbox.with_extension(it));
    if incoming.exists() {
        if !outgoing.exists() {
            fs::create_dir_all(sandbox)?;
            rename(sandbox, &outgoing)?;
        }
        rename(&incoming, sandbox)?;
    }
    // `stdout` is created after the last download.
    Ok(match fallback.is_active {
        true => Some(false),
        false => (!sandbox.join("stdout").exists()).then_some(true),
    })
}

fn rename(from: &Path, to: &Path) -> io::Result<()> {
    fs::rename(from, to)?;
    shoal_disk::sync_path(to.parent().unwrap_or(to))
}
