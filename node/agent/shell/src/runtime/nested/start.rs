//! How a container comes to be: who it is, where, with which variables, and what becomes of its output.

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

/// What a terminal is to programs whose caller does not say. Ours: what all of them can do.
const TERMINAL: &str = "xterm";

/// A container that was started.
#[derive(Debug)]
pub struct Started {
    /// The container.
    pub container: Arc<Container>,
    /// What a session writes: it ends once nobody holds this.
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
    /// Starts a container within a task of the agent with this window.
    ///
    /// # Errors
    /// [`LaunchFault`]; there is none then that was not there before.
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
        // It comes to be, or not, whether or not somebody still waits for it.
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
        // A session is where its parent is.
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
            // What cannot be removed goes with the sandbox of the task.
            let _removed = tokio::task::spawn_blocking(removed).await;
        }
        begun
    }

    /// Starts one whose output goes to files.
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

    /// Starts it, writes down who it is, and lets it go: it needs no agent from then on.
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
        // An error lets go of what holds it, so that it ends.
        written.map_err(io::Error::other)??;
        // It may have ended.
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

    /// Starts one that can be heard and spoken to.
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
            // Whoever speaks to it hears of its end by that.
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

/// The number of a command's process, once it has one.
async fn announced(control: &mut UnixStream) -> Result<u32, LaunchFault> {
    let gone = || LaunchFault::Failed("the task has ended".to_owned());
    match control.read_u8().await {
        Ok(0) => control.read_u32().await.map_err(|_| gone()),
        // Why there is none.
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

/// How a container enters the task, or the container in that, which it is to be in.
fn ready(
    window: &Window,
    within: &Meant,
    parent: Option<&Container>,
    mut wanted: Launch,
) -> Result<Ready, String> {
    let mut task = within.task.clone();
    let mut assignment = Assignment::clone(&task.assignment);
    let spec = Arc::make_mut(&mut assignment.spec);
    // What is in this one asks it in turn.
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
        // It is where its parent is, with what that has.
        if let Some(parent) = parent {
            entry.folder.clone_from(&parent.folder);
            for variable in variables(parent.process) {
                put(&mut entry.environment, variable);
            }
        }
    } else {
        // In an image a task may begin elsewhere.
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

/// Sets a variable, whatever else has its name.
fn put(environment: &mut Vec<(String, String)>, variable: (String, String)) {
    environment.retain(|(name, _)| *name != variable.0);
    environment.push(variable);
}

/// What a process found in its environment when it began.
pub fn variables(process: u32) -> Vec<(String, String)> {
    let path = Path::new("/proc").join(process.to_string()).join("environ");
    let bytes = fs::read(path).unwrap_or_default();
    let all = bytes.split(|byte| *byte == 0);
    let texts = all.filter_map(|one| str::from_utf8(one).ok()?.split_once('='));
    let owned = texts.map(|(name, value)| (name.to_owned(), value.to_owned()));
    owned.collect()
}
