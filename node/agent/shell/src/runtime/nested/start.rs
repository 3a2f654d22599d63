//! Launches a nested container: its user, sandbox, environment and output.

use std::fs::{self, File};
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

use super::heard::Broker;
use super::kept::{self, Kept};
use super::{Container, Containers, LaunchFault, Meant, Place, folder};
use crate::exec::attend;
use crate::exec::enter::{Entry, LET_GO};
use crate::limits;
use crate::runtime::{Window, command, image, privacy};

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
struct Ready {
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
        window: &Window,
        within: Meant,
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
        let (window, meant) = (window.clone(), within.clone());
        let ready =
            tokio::task::spawn_blocking(move || ready(&window, &meant, parent.as_deref(), wanted));
        let ready = ready.await.unwrap_or_else(|error| Err(error.to_string()));
        let ready = ready.map_err(LaunchFault::Failed)?;
        self.take(&within.path)?;
        let all = self.clone();
        // The launch must complete or roll back even if the caller is cancelled.
        let begun = tokio::spawn(async move {
            let begun = all.begin(&within, ready).await;
            let mut places = all.all();
            match &begun {
                Ok(started) => {
                    let container = Arc::clone(&started.container);
                    places.insert(within.path, Place::Known(container));
                }
                Err(_) => {
                    places.remove(&within.path);
                }
            }
            begun
        });
        let broken = |_| LaunchFault::Failed("the agent is stopping".to_owned());
        begun.await.map_err(broken)?
    }

    async fn begin(&self, within: &Meant, ready: Ready) -> Result<Started, LaunchFault> {
        let (sandbox, names) = (ready.sandbox.clone(), within.path.names()[1..].to_vec());
        // A session uses its parent's sandbox.
        let has_folder = !ready.wanted.session;
        let is_heard = ready.wanted.session || ready.wanted.terminal.is_some();
        let mut files = None;
        if has_folder {
            let owner = ready.entry.identity.clone();
            let (sandbox, names) = (sandbox.clone(), names.clone());
            let made = move || folder::make(&sandbox, &names, owner.as_ref());
            let made = tokio::task::spawn_blocking(made).await;
            let made = made.map_err(io::Error::other)?;
            files = Some(made.map_err(|error| {
                LaunchFault::Failed(format!("Failed to create nested sandbox: {error}"))
            })?);
        }
        let begun = match (is_heard, files) {
            (false, Some(files)) => self.begin_alone(within, ready, files).await,
            (_, files) => {
                let log = files.map(|[stdout, _]| stdout);
                self.begin_heard(ready, log).await
            }
        };
        if begun.is_err() && has_folder {
            let removed = move || folder::remove(&sandbox, &names);
            // Whatever remains is collected with the task's sandbox.
            let _removed = tokio::task::spawn_blocking(removed).await;
        }
        begun
    }

    /// Launches a detached container, whose output goes to files.
    async fn begin_alone(
        &self,
        within: &Meant,
        ready: Ready,
        files: [File; 2],
    ) -> Result<Started, LaunchFault> {
        let place = kept::place(&self.0.folder)?;
        let begun = self.let_go(within, ready, files, place.clone()).await;
        if begun.is_err() {
            kept::forget(&place);
        }
        begun
    }

    /// Starts the command, saves its record, and then detaches its supervisor from the agent.
    async fn let_go(
        &self,
        within: &Meant,
        ready: Ready,
        [stdout, stderr]: [File; 2],
        place: PathBuf,
    ) -> Result<Started, LaunchFault> {
        let Ready { wanted, entry, .. } = ready;
        let entry = Entry {
            leaves: Some(kept::end_file(&place)),
            ..entry
        };
        let seen = entry.folder.clone();
        let given = [File::open("/dev/null")?, stdout, stderr].map(Into::into);
        let (mut child, mut control) = attend::send(&self.0.program, entry, given).await?;
        let process = announced(&mut control).await?;
        let parent = child.id().unwrap_or_default();
        let names = within.path.names().iter();
        let kept = Kept {
            names: names.map(|name| name.to_string()).collect(),
            user: wanted.user.as_deref().map(str::to_owned),
            folder: seen.clone(),
            process,
            parent,
            started: Stat::of(parent).unwrap_or_default().started,
        };
        let at = place.clone();
        let written = tokio::task::spawn_blocking(move || kept.write(&at)).await;
        // An error closes the control socket, which stops the command.
        written.map_err(io::Error::other)??;
        // The supervisor may have exited.
        let _ended = control.write_all(&[LET_GO]).await;
        let (tell, end) = watch::channel(None);
        let at = place.clone();
        tokio::spawn(async move {
            let _reaped = child.wait().await;
            tell.send_replace(Some(kept::end(&at)));
        });
        let container = Container {
            user: wanted.user,
            talk: None,
            folder: seen,
            process,
            parent,
            end,
            kept: Some(place),
            known_since: Instant::now(),
        };
        Ok(Started {
            container: Arc::new(container),
            output: None,
        })
    }

    /// Launches a container to which clients can attach.
    async fn begin_heard(&self, ready: Ready, log: Option<File>) -> Result<Started, LaunchFault> {
        let Ready { wanted, entry, .. } = ready;
        let room = Arc::clone(&self.0.heard).try_acquire_owned();
        let room = room.map_err(|_| LaunchFault::Full)?;
        let size = wanted.terminal.map(|window| Size {
            columns: window.columns,
            rows: window.rows,
        });
        let (beside, folder) = (entry.ends_with.unwrap_or(entry.task), entry.folder.clone());
        let mut begun = attend::begin(&self.0.program, entry, size).await?;
        let process = announced(&mut begun.control).await?;
        let parent = begun.child.id().unwrap_or_default();
        let (owner, output) = match wanted.session {
            true => {
                let (owner, output) = mpsc::channel(limits::EXEC_PIECES);
                (Some(owner), Some(output))
            }
            false => (None, None),
        };
        let (broker, talk) = Broker::new(begun, beside, owner, log, room);
        let (tell, end) = watch::channel(None);
        let input = talk.input();
        tokio::spawn(async move {
            tell.send_replace(Some(broker.attend().await));
            // A client that is attached to the input sees the outcome, and releases the lock.
            input.lock().await.close();
        });
        let container = Container {
            user: wanted.user,
            talk: Some(talk),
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
async fn announced(control: &mut UnixStream) -> Result<u32, LaunchFault> {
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
fn ready(
    window: &Window,
    within: &Meant,
    parent: Option<&Container>,
    mut wanted: Launch,
) -> Result<Ready, String> {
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
        let admitted = privacy::admit(Path::new(&sandbox), guest.uid, privacy::Grant::Read);
        admitted.map_err(|error| format!("cannot set the permissions of {error}"))?;
    }
    if wanted.session {
        // A session has its parent's working directory and environment.
        if let Some(parent) = parent {
            entry.folder.clone_from(&parent.folder);
            for variable in variables(parent.process) {
                put(&mut entry.environment, variable);
            }
        }
    } else {
        // With an image, the task's working directory need not be its sandbox.
        let seen = match task.assignment.spec.image() {
            Some(_) => image::SANDBOX,
            None => sandbox.as_str(),
        };
        entry.folder = folder::seen(seen, &within.path.names()[1..]);
        let kept = ["PATH", "TERM"];
        (entry.environment).retain(|(name, _)| kept.contains(&name.as_str()));
        let own = ("MESOS_SANDBOX".to_owned(), entry.folder.clone());
        put(&mut entry.environment, own);
    }
    for (name, value) in &wanted.environment {
        let variable = (name.to_string(), value.to_string());
        put(&mut entry.environment, variable);
    }
    entry.ends_with = parent.map(|parent| parent.process);
    Ok(Ready {
        wanted,
        entry,
        sandbox: PathBuf::from(sandbox),
    })
}

/// The command and the terminal of a launch.
fn command_of(launch: &Launch) -> Wanted {
    let (program, arguments) = command::words(&launch.command);
    let words = [program].into_iter().chain(arguments.into_iter().skip(1));
    Wanted {
        command: words.collect(),
        terminal: launch.terminal.map(|window| Terminal {
            kind: TERMINAL.to_owned(),
            size: Size {
                columns: window.columns,
                rows: window.rows,
            },
        }),
    }
}

/// Sets a variable, replacing any previous value.
fn put(environment: &mut Vec<(String, String)>, variable: (String, String)) {
    environment.retain(|(name, _)| *name != variable.0);
    environment.push(variable);
}

/// The initial environment of a process.
pub fn variables(process: u32) -> Vec<(String, String)> {
    let path = Path::new("/proc").join(process.to_string()).join("environ");
    let bytes = fs::read(path).unwrap_or_default();
    let all = bytes.split(|byte| *byte == 0);
    let texts = all.filter_map(|one| str::from_utf8(one).ok()?.split_once('='));
    let owned = texts.map(|(name, value)| (name.to_owned(), value.to_owned()));
    owned.collect()
}
