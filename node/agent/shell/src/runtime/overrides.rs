//! The shell's part in local overrides: passes commands to the agent, and keeps the previous release of tasks ready.
//!
//! A previous release with other fetched files has a sandbox of its own. The one that is not in use lies beside the
//! task's sandbox, as `CONTAINER.previous` or `CONTAINER.current`.

use std::collections::BTreeMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering};

use shoal_agent::{Input, OverrideInput, OverrideOutput, Spawn};
use shoal_api::TaskKey;
use shoal_api::overrides::{Command, Refusal};
use shoal_api::secret::Secret;
use shoal_host::cancel::Cancel;
use tokio::sync::broadcast;

use super::drive::Driver;
use super::prepare::Launcher;
use super::window::Window;
use super::{pull, sandbox};
use crate::limits;

const PREVIOUS: &str = "previous";
const CURRENT: &str = "current";

/// Carries the answer to each command, with its number.
pub type Answers = broadcast::Sender<(u64, Result<(), Refusal>)>;
/// Cancels the prefetches of each task. Ended tasks are removed at the next prefetch.
pub type Prefetches = BTreeMap<TaskKey, Cancel>;

impl Window {
    /// Carries out a local command. It returns once the decision is on this agent's disk.
    ///
    /// # Errors
    /// [`Refusal`].
    pub async fn control(&self, command: Command) -> Result<(), Refusal> {
        static NEXT: AtomicU64 = AtomicU64::new(0);
        let (number, mut answers) = (
            NEXT.fetch_add(1, Ordering::Relaxed),
            self.notes.answers.subscribe(),
        );
        let answer = async {
            self.notes
                .events
                .send(Input::Override(OverrideInput::Command(number, command)))
                .await
                .ok()?;
            loop {
                let (answered, result) = answers.recv().await.ok()?;
                if answered == number {
                    return Some(result);
                }
            }
        };
        let answer = tokio::time::timeout(limits::OVERRIDE_ANSWER, answer).await;
        let unknown = "the agent did not confirm the command; `shoal site status` shows whether it took effect";
        answer
            .ok()
            .flatten()
            .unwrap_or_else(|| Err(Refusal::Unavailable(unknown.to_owned())))
    }
}

impl Driver {
    pub(super) fn override_output(&mut self, output: OverrideOutput) {
        match output {
            OverrideOutput::Answer(number, result) => {
                self.site.publish(self.agent.site());
                drop(self.site.answers.send((number, result)));
            }
            OverrideOutput::Prefetch(spawn) => self.prefetch_release(spawn),
        }
    }

    fn prefetch_release(&mut self, spawn: Spawn) {
        self.site.prefetches.retain(|task, cancel| {
            let is_live = self.agent.find_task(task).is_some();
            if !is_live {
                cancel.cancel();
            }
            is_live
        });
        let cancel = self
            .site
            .prefetches
            .entry(spawn.task.clone())
            .or_default()
            .clone();
        let launcher = self.launches.launcher.clone();
        tokio::task::spawn_blocking(move || {
            let result = launcher.prefetch_release(&spawn, &cancel);
            if spawn
                .assignment
                .spec
                .fallback()
                .is_some_and(|it| it.is_active)
            {
                let _stopped =
                    launcher
                        .events
                        .blocking_send(Input::Override(OverrideInput::Prefetched(
                            spawn.task, result,
                        )));
            }
        });
    }
}

impl Launcher {
    /// Downloads what the agent lacks of a task's image, secrets and files. It blocks.
    fn prefetch_release(&self, spawn: &Spawn, cancel: &Cancel) -> Result<(), String> {
        let (task, context) = (&*spawn.assignment, &self.context);
        let isolators = context.isolation.for_task(&task.spec)?;
        context.isolation.run_as.check(task)?;
        context
            .isolation
            .check_host_access(&task.spec, &isolators)?;
        let owner = isolators.owner(context.isolation.run_as.identity(task)?)?;
        let (logins, secrets): (Vec<&Secret>, Vec<&Secret>) =
            task.spec.secrets().partition(|it| it.is_pull_config());
        context.load_secrets(task, &secrets, owner.as_ref(), cancel)?;
        for mount in task.spec.settings().bundles {
            (context.images).provide_bundle(mount, spawn.container, isolators.users(), cancel)?;
        }
        if let Some(image) = task.spec.image() {
            pull::pull(
                context,
                &[task],
                image.for_platform(task.spec.settings().platform),
                logins.first().map(|it| &*it.name),
                cancel,
            )?;
        }
        let path = self
            .sandboxes
            .path(task.agent, &spawn.task, spawn.container);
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
            .and_then(|()| sandbox::reclaim(&partial))
            .map_err(failed)?;
        self.fetch(spawn, &partial, owner.as_ref(), cancel)?;
        sandbox::make_output(&partial);
        shoal_disk::sync_tree(&partial)
            .and_then(|()| rename(&partial, &path.with_extension(PREVIOUS)))
            .map_err(failed)
    }
}

/// Puts the sandbox of a task's release in place. Returns whether its files must be fetched, if that follows from it.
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
