//! Launches a nested container: its user, sandbox, environment and output.

use std::fs::File;
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::Instant;

use shoal_api::task::Assignment;
use shoal_client::exec::{Outcome, Size, Terminal, Wanted};
use shoal_host::process_stat::Stat;
use shoal_mesos::nested::Launch;
use shoal_mesos::nested::talk::Piece;
use tokio::io::{AsyncReadExt as _, AsyncWriteExt as _};
use tokio::net::UnixStream;
use tokio::sync::{mpsc, watch};

use super::state::{self, Kept};
use super::switchboard::Switchboard;
use super::{Container, Containers, LaunchFault, ResolvedPath, Slot, directory};
use crate::exec::enter::{DETACH, Entry};
use crate::exec::session;
use crate::limits;
use crate::runtime::AgentHandle;
use crate::runtime::containerizer::command::{self, set_variable};
use crate::runtime::containerizer::exec::variables;
use crate::runtime::containerizer::oci::image;
use crate::runtime::sandbox::permissions;

/// The default `TERM`. Ours: every terminal supports it.
const TERMINAL: &str = "xterm";

/// The result of a launch.
#[derive(Debug)]
pub struct Started {
    pub container: Arc<Container>,
    /// The output of a session. Dropping it stops the container.
    pub output: Option<mpsc::Receiver<Piece>>,
}

/// A container that is about to be started.
struct Prepared {
    wanted: Launch,
    entry: Entry,
    /// The sandbox of its task.
    sandbox: PathBuf,
}

impl Containers {
    /// Launches a nested container.
    ///
    /// # Errors
    /// [`LaunchFault`]. No container was created.
    pub async fn launch(
        &self,
        window: &AgentHandle,
        within: ResolvedPath,
        wanted: Launch,
    ) -> Result<Started, LaunchFault> {
        let around = within.path.around().ok_or(LaunchFault::Runs)?;
        let parent = match around.names().len() {
            1 => None,
            _ => {
                let parent = self.get(&around).filter(|parent| !parent.has_ended());
                Some(parent.ok_or(LaunchFault::NoParent(around))?)
            }
        };
        let (window, resolved) = (window.clone(), within.clone());
        let ready = tokio::task::spawn_blocking(move || {
            prepare(&window, &resolved, parent.as_deref(), wanted)
        });
        let ready = ready.await.unwrap_or_else(|error| Err(error.to_string()));
        let ready = ready.map_err(LaunchFault::Failed)?;
        self.reserve(&within.path)?;
        let all = self.clone();
        // The launch must complete or roll back even if the caller is cancelled.
        let launched = tokio::spawn(async move {
            let launched = all.start(&within, ready).await;
            let mut slots = all.all();
            match &launched {
                Ok(started) => {
                    let container = Arc::clone(&started.container);
                    slots.insert(within.path, Slot::Known(container));
                }
                Err(_) => {
                    slots.remove(&within.path);
                }
            }
            launched
        });
        let broken = |_| LaunchFault::Failed("the agent is stopping".to_owned());
        launched.await.map_err(broken)?
    }

    async fn start(&self, within: &ResolvedPath, ready: Prepared) -> Result<Started, LaunchFault> {
        let (sandbox, names) = (ready.sandbox.clone(), within.path.names()[1..].to_vec());
        // A session uses its parent's sandbox.
        let has_sandbox = !ready.wanted.session;
        let is_interactive = ready.wanted.session || ready.wanted.terminal.is_some();
        let mut files = None;
        if has_sandbox {
            let owner = ready.entry.identity.clone();
            let (sandbox, names) = (sandbox.clone(), names.clone());
            let made = move || directory::make(&sandbox, &names, owner.as_ref());
            let made = tokio::task::spawn_blocking(made).await;
            let made = made.map_err(io::Error::other)?;
            files = Some(made.map_err(|error| {
                LaunchFault::Failed(format!("Failed to create nested sandbox: {error}"))
            })?);
        }
        let launched = match (is_interactive, files) {
            (false, Some(files)) => self.start_detached(within, ready, files).await,
            (_, files) => {
                let log = files.map(|[stdout, _]| stdout);
                self.start_attached(ready, log).await
            }
        };
        if launched.is_err() && has_sandbox {
            let removed = move || directory::remove(&sandbox, &names);
            // Whatever remains is collected with the task's sandbox.
            let _removed = tokio::task::spawn_blocking(removed).await;
        }
        launched
    }

    /// Launches a detached container, whose output goes to files.
    async fn start_detached(
        &self,
        within: &ResolvedPath,
        ready: Prepared,
        files: [File; 2],
    ) -> Result<Started, LaunchFault> {
        let state = state::create(&self.0.folder)?;
        let launched = self.detach(within, ready, files, state.clone()).await;
        if launched.is_err() {
            state::forget(&state);
        }
        launched
    }

    /// Starts the command, saves its record, and then detaches its supervisor from the agent.
    async fn detach(
        &self,
        within: &ResolvedPath,
        ready: Prepared,
        [stdout, stderr]: [File; 2],
        state: PathBuf,
    ) -> Result<Started, LaunchFault> {
        let Prepared { wanted, entry, .. } = ready;
        let entry = Entry {
            leaves: Some(state::end_file(&state)),
            ..entry
        };
        let workdir = entry.folder.clone();
        let given = [File::open("/dev/null")?, stdout, stderr].map(Into::into);
        let (mut child, mut control) = session::send(&self.0.program, entry, given).await?;
        let process = read_pid(&mut control).await?;
        let parent = child.id().unwrap_or_default();
        let names = within.path.names().iter();
        let kept = Kept {
            names: names.map(|name| name.to_string()).collect(),
            user: wanted.user.as_deref().map(str::to_owned),
            folder: workdir,
            process,
            parent,
            started: Stat::of(parent).unwrap_or_default().started,
        };
        let (at, record) = (state.clone(), kept.clone());
        let written = tokio::task::spawn_blocking(move || record.write(&at)).await;
        // An error closes the control socket, which stops the command.
        written.map_err(io::Error::other)??;
        // The supervisor may have exited.
        let _ended = control.write_all(&[DETACH]).await;
        let (sender, end) = watch::channel(None);
        let at = state.clone();
        tokio::spawn(async move {
            let _reaped = child.wait().await;
            sender.send_replace(Some(state::end(&at)));
        });
        let container = Container::detached(state, kept, end);
        Ok(Started {
            container: Arc::new(container),
            output: None,
        })
    }

    /// Launches a container to which clients can attach.
    async fn start_attached(
        &self,
        ready: Prepared,
        log: Option<File>,
    ) -> Result<Started, LaunchFault> {
        let Prepared { wanted, entry, .. } = ready;
        let permit = Arc::clone(&self.0.interactive).try_acquire_owned();
        let permit = permit.map_err(|_| LaunchFault::Full)?;
        let size = terminal_size(&wanted);
        let (enclosing, folder) = (entry.ends_with.unwrap_or(entry.task), entry.folder.clone());
        let mut launched = session::spawn(&self.0.program, entry, size).await?;
        let process = read_pid(&mut launched.control).await?;
        let parent = launched.child.id().unwrap_or_default();
        let (owner, output) = match wanted.session {
            true => {
                let (owner, output) = mpsc::channel(limits::EXEC_PIECES);
                (Some(owner), Some(output))
            }
            false => (None, None),
        };
        let (switchboard, attachable) = Switchboard::new(launched, enclosing, owner, log, permit);
        let (sender, end) = watch::channel(None);
        let input = attachable.input();
        tokio::spawn(async move {
            sender.send_replace(Some(switchboard.run().await));
            // A client that is attached to the input sees the outcome, and releases the lock.
            input.lock().await.close();
        });
        let container = Container {
            user: wanted.user,
            attachable: Some(attachable),
            folder,
            process,
            parent,
            end,
            kept: None,
            known_since: Instant::now(),
        };
        Ok(Started {
            container: Arc::new(container),
            output,
        })
    }
}

/// Reads the command's pid from its supervisor.
async fn read_pid(control: &mut UnixStream) -> Result<u32, LaunchFault> {
    let gone = || LaunchFault::Failed("the task has ended".to_owned());
    match control.read_u8().await {
        Ok(0) => control.read_u32().await.map_err(|_| gone()),
        // The supervisor sent an outcome in place of a pid.
        Ok(first) => {
            let mut text = vec![first];
            control.read_to_end(&mut text).await?;
            match serde_json::from_slice(&text) {
                Ok(Outcome::Failed(why)) => Err(LaunchFault::Failed(why)),
                Ok(Outcome::Code(_) | Outcome::Signal(_)) | Err(_) => Err(gone()),
            }
        }
        Err(_) => Err(gone()),
    }
}

/// Builds the exec request for a container, within its task or its parent container.
fn prepare(
    window: &AgentHandle,
    within: &ResolvedPath,
    parent: Option<&Container>,
    mut wanted: Launch,
) -> Result<Prepared, String> {
    let mut task = within.task.clone();
    let mut assignment = Assignment::clone(&task.assignment);
    let spec = Arc::make_mut(&mut assignment.spec);
    // The inherited user is stored, so that this container's children inherit it too.
    let around = || parent.and_then(|parent| parent.user.clone());
    wanted.user = wanted.user.or_else(around);
    if wanted.user.is_some() {
        spec.user.clone_from(&wanted.user);
    }
    for demand in &wanted.demands {
        let kind = std::mem::discriminant(demand);
        spec.demands
            .retain(|own| std::mem::discriminant(own) != kind);
        spec.demands.push(demand.clone());
    }
    task.assignment = Arc::new(assignment);
    let entered = command_of(&wanted);
    let sandbox = window.directory(&task);
    let mut entry = window.entry(&task, within.process, entered)?;
    entry.is_announced = true;
    if let Some(guest) = entry.identity.as_ref().filter(|_| wanted.user.is_some()) {
        let admitted = permissions::admit(Path::new(&sandbox), guest.uid, permissions::Grant::Read);
        admitted.map_err(|error| format!("cannot set the permissions of {error}"))?;
    }
    if wanted.session {
        // A session has its parent's working directory and environment.
        if let Some(parent) = parent {
            entry.folder.clone_from(&parent.folder);
            for variable in variables(parent.process) {
                set_variable(&mut entry.environment, variable);
            }
        }
    } else {
        // With an image, the task's working directory need not be its sandbox.
        let workdir = match task.assignment.spec.image() {
            Some(_) => image::SANDBOX,
            None => sandbox.as_str(),
        };
        entry.folder = directory::path_in(workdir, &within.path.names()[1..]);
        let kept = ["PATH", "TERM"];
        (entry.environment).retain(|(name, _)| kept.contains(&name.as_str()));
        let own = ("MESOS_SANDBOX".to_owned(), entry.folder.clone());
        set_variable(&mut entry.environment, own);
    }
    for (name, value) in &wanted.environment {
        let variable = (name.to_string(), value.to_string());
        set_variable(&mut entry.environment, variable);
    }
    entry.ends_with = parent.map(|parent| parent.process);
    Ok(Prepared {
        wanted,
        entry,
        sandbox: PathBuf::from(sandbox),
    })
}

/// The command and the terminal of a launch.
fn command_of(launch: &Launch) -> Wanted {
    Wanted {
        command: command::command_line(&launch.command),
        terminal: terminal_size(launch).map(|size| Terminal {
            kind: TERMINAL.to_owned(),
            size,
        }),
    }
}

fn terminal_size(launch: &Launch) -> Option<Size> {
    let (columns, rows) = launch.terminal.map(|it| (it.columns, it.rows))?;
    Some(Size { columns, rows })
}
