//! `shoal enter`, the equivalent of `runc exec`. Only an agent starts it.
//!
//! The first process is the *supervisor*. It joins the task's cgroups and PID namespace, forks the second, and kills
//! that one's orphans. The second joins the other namespaces, drops the privileges that the task lacks, and executes
//! the command. Both are single-threaded, as setns(2) requires.

use std::fs::{self, File};
use std::io::{self, IoSliceMut, Read as _, Write as _};
use std::mem::MaybeUninit;
use std::os::fd::{AsFd as _, BorrowedFd, OwnedFd};
use std::os::unix::net::UnixStream;
use std::os::unix::process::{CommandExt as _, ExitStatusExt as _};
use std::path::{Path, PathBuf};
use std::process::{Command, ExitStatus};
use std::time::Instant;

use rustix::event::{PollFd, PollFlags, Timespec, poll};
use rustix::fs::Mode;
use rustix::net::{RecvAncillaryBuffer, RecvAncillaryMessage, RecvFlags, recvmsg};
use rustix::process::{
    DumpableBehavior, Pid, PidfdFlags, Resource, Rlimit, Signal, WaitOptions, waitpid,
};
use rustix::thread::LinkNameSpaceType;
use serde::{Deserialize, Serialize};
use shoal_client::exec::{Outcome, Terminal};
use shoal_host::cgroups;
use shoal_host::process_stat::Stat;
use shoal_keeper::OomShield;
use shoal_keeper::protocol::{Identity, Limit, Seclusion};

use super::fork_server;
use super::orphans::{self, ExecCgroup, Mark};
use super::quoting::quoted_words;
use crate::limits;
use crate::settings::isolation::CGROUP_PARENT;

/// A request to run a command in a task. The agent sends it with [`Entry::encode`].
#[derive(Clone, Debug, Default, Serialize, Deserialize)]
pub struct Entry {
    /// The program and its arguments.
    pub command: Vec<String>,
    /// The complete environment. Nothing is inherited.
    pub environment: Vec<(String, String)>,
    /// The working directory, in the task's mount namespace.
    pub folder: String,
    /// The task's first process.
    pub task: u32,
    /// The task's cgroups.
    pub groups: Vec<PathBuf>,
    /// `None` keeps the agent's user.
    pub identity: Option<Identity>,
    /// Whether to set `no_new_privs`.
    pub no_new_privileges: bool,
    /// The task's rlimits.
    pub limits: Vec<Limit>,
    /// The task's capabilities, seccomp filter and Landlock rules.
    pub seclusion: Seclusion,
    /// Whether standard input becomes the controlling terminal.
    pub has_terminal: bool,
    /// Whether the supervisor reports the command's pid after the fork: a zero byte, then a big-endian `u32`.
    #[serde(default)]
    pub is_announced: bool,
    /// The process whose exit stops a detached command. The default is `task`.
    #[serde(default)]
    pub ends_with: Option<u32>,
    /// A file that also receives the outcome, for an agent that has restarted.
    #[serde(default)]
    pub leaves: Option<PathBuf>,
    /// Whether the task is a confined container.
    #[serde(skip)]
    pub is_confined: bool,
    /// Whether an OOM kill in the task takes only one process.
    #[serde(skip)]
    pub survives_oom_kill: bool,
    /// Whether the processes that the command leaves behind run until the task ends.
    #[serde(skip)]
    pub keeps_children: bool,
    /// Whether the task is a privileged container, which can move processes between cgroups.
    #[serde(skip)]
    pub is_privileged: bool,
}

/// The fields that follow those of the released [`Entry`].
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct ContainerRules {
    is_confined: bool,
    survives_oom_kill: bool,
    keeps_children: bool,
    is_privileged: bool,
}

#[derive(Serialize)]
struct EntryWithRules<'a> {
    #[serde(flatten)]
    entry: &'a Entry,
    #[serde(flatten)]
    rules: ContainerRules,
}

/// The search path of a command on the host.
const HOST_PATH: &str = "/usr/local/sbin:/usr/local/bin:/usr/sbin:/usr/bin:/sbin:/bin";

impl Entry {
    /// A command in the namespaces of this process. As with SSH, the daemons that it starts outlive it.
    pub fn on_host(command: Vec<String>, terminal: Option<Terminal>) -> Entry {
        let home = std::env::home_dir().map(|it| ("HOME", it.display().to_string()));
        let kind = terminal.as_ref().map(|it| ("TERM", it.kind.clone()));
        let variables = [Some(("PATH", HOST_PATH.to_owned())), home, kind]
            .into_iter()
            .flatten();
        Entry {
            command,
            environment: variables
                .map(|(name, value)| (name.to_owned(), value))
                .collect(),
            folder: "/".to_owned(),
            task: std::process::id(),
            has_terminal: terminal.is_some(),
            keeps_children: true,
            ..Entry::default()
        }
    }

    /// All fields, as JSON.
    ///
    /// # Errors
    /// A path is not UTF-8.
    pub fn encode(&self) -> serde_json::Result<String> {
        let rules = ContainerRules {
            is_confined: self.is_confined,
            survives_oom_kill: self.survives_oom_kill,
            keeps_children: self.keeps_children,
            is_privileged: self.is_privileged,
        };
        serde_json::to_string(&EntryWithRules { entry: self, rules })
    }

    fn decode(text: &[u8]) -> serde_json::Result<Entry> {
        let rules: ContainerRules = serde_json::from_slice(text)?;
        let entry: Entry = serde_json::from_slice(text)?;
        Ok(Entry {
            is_confined: rules.is_confined,
            survives_oom_kill: rules.survives_oom_kill,
            keeps_children: rules.keeps_children,
            is_privileged: rules.is_privileged,
            ..entry
        })
    }

    /// Whether it is an `exec` command, a check or a hook. A detached nested container is part of the workload.
    fn is_auxiliary(&self) -> bool {
        self.leaves.is_none()
    }

    fn shield(&self) -> Option<OomShield> {
        // The Docker daemon manages the cgroups of its containers.
        let is_ours = self
            .groups
            .iter()
            .all(|one| cgroups::is_in(CGROUP_PARENT, one));
        let mut shield =
            (is_ours && self.is_auxiliary()).then(|| OomShield::raise(&self.groups))??;
        shield.restores_group_kill = !self.survives_oom_kill;
        Some(shield)
    }
}

/// Sent in place of a signal number: the command keeps running without the agent.
pub(crate) const DETACH: u8 = 0;

/// Room for the three standard streams in a message.
pub(super) const ANCILLARY_BYTES: usize = rustix::cmsg_space!(ScmRights(3));

/// The error for a task that exits while a command enters it.
const ENDED: &str = "the task has ended";

/// Runs `shoal enter` as a fork server or as one supervisor, depending on the socket that is its standard input.
pub fn run() {
    let input = rustix::stdio::stdin();
    if rustix::net::sockopt::socket_type(input) == Ok(fork_server::SOCKET) {
        let _agent_replaces_it = fork_server::serve();
    } else if let Ok(control) = input.try_clone_to_owned() {
        supervise(control.into());
    }
}

/// The first process: reads the request from `control`, and reports the outcome there.
pub(super) fn supervise(mut control: UnixStream) {
    if let Err(why) = supervised(&mut control) {
        report(&mut control, &Outcome::Failed(why));
    }
}

fn report(control: &mut UnixStream, outcome: &Outcome) {
    let text = serde_json::to_vec(outcome).expect("an outcome is JSON");
    // An agent that has detached does not read the outcome.
    let _gone = control.write_all(&text);
}

fn join_groups(entry: &Entry) -> Result<(), String> {
    for group in &entry.groups {
        orphans::join(group).map_err(|_| ENDED.to_owned())?;
    }
    // The cgroups of an exited task may be reused. If the task is alive after the join, its exit kills this process
    // too.
    if Stat::of(entry.task).is_none_or(|stat| !stat.lives) {
        return Err(ENDED.to_owned());
    }
    Ok(())
}

fn supervised(control: &mut UnixStream) -> Result<(), String> {
    let (text, given) =
        receive(control).map_err(|error| format!("cannot read the exec request: {error}"))?;
    let entry = Entry::decode(&text).map_err(|error| error.to_string())?;
    let shield = entry.shield();
    join_groups(&entry)?;
    let group =
        (!entry.keeps_children).then(|| ExecCgroup::below(&entry.groups, entry.is_privileged));
    let group = group.flatten();
    let needs_mark = !entry.keeps_children && (group.is_none() || entry.is_privileged);
    let mark = needs_mark.then(Mark::new).and_then(Result::ok);
    let failed = |what: &'static str| move |error: rustix::io::Errno| format!("{what}: {error}");
    // The command's orphans become children of this process, which can then find them.
    let own = rustix::process::getpid();
    rustix::process::set_child_subreaper(Some(own)).map_err(failed("cannot become a subreaper"))?;
    // Detaches from the agent's controlling terminal.
    let _leads_one = rustix::process::setsid();
    if let Some((space, _)) = namespace_of(entry.task, "pid") {
        rustix::thread::move_into_link_name_space(
            space.as_fd(),
            Some(LinkNameSpaceType::ProcessID),
        )
        .map_err(failed("cannot enter the task's PID namespace"))?;
    }
    let child = shoal_keeper::fork(given, || become_command(&entry, mark))
        .map_err(|error| format!("cannot start a process in the task: {error}"))?;
    if shield.is_some() {
        orphans::avoid_oom_kill(&entry.groups);
    }
    if entry.is_announced {
        let [a, b, c, d] = child.to_be_bytes();
        // If the agent has exited, `wait` detects that and stops the command.
        let _gone = control.write_all(&[0, a, b, c, d]);
    }
    let holder = entry.ends_with.unwrap_or(entry.task);
    let term = wait(control, child, holder);
    let term = term.map_err(|error| format!("cannot wait for the command: {error}"))?;
    if is_terminating(term.as_ref()) {
        orphans::wait(child, group.as_ref(), mark);
    }
    if !entry.keeps_children {
        orphans::kill(child, group.as_ref(), mark);
    }
    let status = waitpid(Some(pid(child)), WaitOptions::empty());
    let status = status.map_err(failed("cannot reap the command"))?;
    let (_, status) = status.expect("a blocking wait returns a status");
    let outcome = outcome(ExitStatus::from_raw(status.as_raw()));
    if let Some(file) = &entry.leaves {
        let text = serde_json::to_vec(&outcome).expect("an outcome is JSON");
        // If the disk is full, the command counts as killed.
        let _full = shoal_disk::atomic_write_private(file, &text);
    }
    // This precedes the removal of the cgroup, which can wait for the kernel and must not use up a check's time.
    report(control, &outcome);
    Ok(())
}

fn outcome(status: ExitStatus) -> Outcome {
    let byte = |number: i32| u8::try_from(number & 0xff).expect("eight bits fit");
    match (status.code(), status.signal()) {
        (Some(code), _) => Outcome::Code(byte(code)),
        (None, signal) => Outcome::Signal(byte(signal.unwrap_or(0))),
    }
}

/// Receives the encoded request and the standard streams.
fn receive(control: &mut UnixStream) -> io::Result<(Vec<u8>, [OwnedFd; 3])> {
    let (length, given) = receive_head(control.as_fd())?;
    let mut text = vec![0; length as usize];
    control.read_exact(&mut text)?;
    Ok((text, given))
}

/// Receives the length of a request and its descriptors, of which there are at most three.
pub(super) fn receive_head<const N: usize>(
    from: BorrowedFd<'_>,
) -> io::Result<(u32, [OwnedFd; N])> {
    let mut head = [0; 4];
    let mut buffer = [MaybeUninit::uninit(); ANCILLARY_BYTES];
    let mut ancillary = RecvAncillaryBuffer::new(&mut buffer);
    let received = recvmsg(
        from,
        &mut [IoSliceMut::new(&mut head)],
        &mut ancillary,
        RecvFlags::CMSG_CLOEXEC | RecvFlags::WAITALL,
    )?;
    let mut given = Vec::new();
    for message in ancillary.drain() {
        if let RecvAncillaryMessage::ScmRights(descriptors) = message {
            given.extend(descriptors);
        }
    }
    let given = <[OwnedFd; N]>::try_from(given);
    let (4, Ok(given)) = (received.bytes, given) else {
        return Err(io::ErrorKind::UnexpectedEof.into());
    };
    Ok((u32::from_be_bytes(head), given))
}

/// Waits until the command has exited, without reaping it, and forwards signals. Stops the command when the agent
/// disconnects or, if it is detached, when `holder` exits.
///
/// A detached command shares the grace period of its task. This process then defers TERM, and returns the descriptor
/// that reports it. The keeper kills both processes at the end of the grace period.
fn wait(control: &UnixStream, child: u32, holder: u32) -> io::Result<Option<OwnedFd>> {
    let pid = pid(child);
    let watch = rustix::process::pidfd_open(pid, PidfdFlags::empty())?;
    let mut force_at: Option<Instant> = None;
    let mut detached: Option<OwnedFd> = None;
    let mut term: Option<OwnedFd> = None;
    loop {
        let other = match &detached {
            Some(holder) => PollFd::new(holder, PollFlags::IN),
            None => PollFd::new(control, PollFlags::IN),
        };
        let mut events = [PollFd::new(&watch, PollFlags::IN), other];
        // A closed control socket is always readable, so polling it would spin.
        let is_ending = force_at.is_some() || is_terminating(term.as_ref());
        let listened = if is_ending { 1 } else { 2 };
        let pause = force_at.map(|at| at.saturating_duration_since(Instant::now()));
        let pause = pause.and_then(|pause| Timespec::try_from(pause).ok());
        match poll(&mut events[..listened], pause.as_ref()) {
            Ok(_) | Err(rustix::io::Errno::INTR) => {}
            Err(error) => return Err(error.into()),
        }
        let (ended, readable) = (events[0].revents(), events[1].revents());
        if !ended.is_empty() {
            return Ok(term);
        }
        if force_at.is_some_and(|at| at <= Instant::now()) {
            // The command may have just exited.
            let _ended = rustix::process::kill_process_group(pid, Signal::KILL);
            let _ended = rustix::process::kill_process(pid, Signal::KILL);
            force_at = Some(Instant::now() + limits::EXEC_GRACE);
        } else if force_at.is_none() && !readable.is_empty() && !is_terminating(term.as_ref()) {
            let request = match &detached {
                Some(_) => None,
                None => read_signal(control),
            };
            match request {
                Some(DETACH) => {
                    (detached, term) = (pidfd_of(holder), shoal_keeper::defer_term().ok())
                }
                Some(signal) => send(pid, Signal::from_named_raw(i32::from(signal))),
                None => {
                    send(pid, Some(Signal::HUP));
                    send(pid, Some(Signal::CONT));
                    force_at = Some(Instant::now() + limits::EXEC_GRACE);
                }
            }
        }
    }
}

/// Whether a deferred TERM has arrived.
fn is_terminating(term: Option<&OwnedFd>) -> bool {
    let now = Timespec::default();
    term.is_some_and(|term| poll(&mut [PollFd::new(term, PollFlags::IN)], Some(&now)) == Ok(1))
}

/// The next signal number from the agent, or `None` if it has disconnected.
fn read_signal(mut control: &UnixStream) -> Option<u8> {
    let mut byte = [0];
    matches!(control.read(&mut byte), Ok(1)).then_some(byte[0])
}

/// A pidfd that becomes readable when the process exits. `None` if the process does not exist.
pub(super) fn pidfd_of(process: u32) -> Option<OwnedFd> {
    rustix::process::pidfd_open(pid(process), PidfdFlags::empty()).ok()
}

/// Signals the command's process group.
fn send(pid: Pid, signal: Option<Signal>) {
    if let Some(signal) = signal {
        // The command may have exited, or not have created its process group yet.
        let _ended = rustix::process::kill_process_group(pid, signal);
    }
}

pub(super) fn pid(number: u32) -> Pid {
    let number = i32::try_from(number).expect("a pid fits in i32");
    Pid::from_raw(number).expect("a pid is positive")
}

/// Opens a namespace of the task, unless this process is already in it.
fn namespace_of(task: u32, kind: &str) -> Option<(File, LinkNameSpaceType)> {
    let path = |of: &str| Path::new("/proc").join(of).join("ns").join(kind);
    let theirs = path(&task.to_string());
    let link = fs::read_link(&theirs).ok()?;
    if fs::read_link(path("self")).is_ok_and(|own| own == link) {
        return None;
    }
    let name = match kind {
        "pid" => LinkNameSpaceType::ProcessID,
        "cgroup" => LinkNameSpaceType::ControlGroup,
        "ipc" => LinkNameSpaceType::InterProcessCommunication,
        "uts" => LinkNameSpaceType::HostNameAndNISDomainName,
        "net" => LinkNameSpaceType::Network,
        "user" => LinkNameSpaceType::User,
        _ => LinkNameSpaceType::Mount,
    };
    Some((File::open(theirs).ok()?, name))
}

/// The second process: executes the command, or prints the error and returns a shell's exit code for it.
fn become_command(entry: &Entry, mark: Option<Mark>) -> u8 {
    if let Err((what, error)) = prepare(entry) {
        print_error(&format!("{what}: {error}"));
        return 126;
    }
    if let Some(mark) = mark {
        mark.apply();
    }
    execute(entry)
}

fn print_error(why: &str) {
    // The reader may have closed the pipe.
    let _gone = writeln!(io::stderr(), "shoal: {why}");
}

/// The command's variables, such as `LD_PRELOAD`, take effect only here, after all privileges are dropped.
fn execute(entry: &Entry) -> u8 {
    let list = without_shell(&entry.command);
    let directory = list.as_ref().and_then(|_| shell_pwd(&entry.environment));
    let exec = |words: &[String]| {
        let variables = entry.environment.iter().cloned();
        Command::new(&words[0])
            .args(&words[1..])
            .env_clear()
            .envs(variables)
            .envs(directory.iter().map(|it| ("PWD", it)))
            .exec()
    };
    let words = list.as_ref().unwrap_or(&entry.command);
    let (program, error) = (&words[0], exec(words));
    if list.is_some() {
        // A shell also runs its own applets, and scripts without a `#!` line.
        let _no_shell = exec(&entry.command);
    }
    print_error(&format!("cannot execute '{program}': {error}"));
    match error.kind() {
        io::ErrorKind::NotFound => 127,
        _ => 126,
    }
}

/// The `PWD` that a shell would export. It keeps an inherited path only if that leads to the working directory.
fn shell_pwd(environment: &[(String, String)]) -> Option<PathBuf> {
    let current = std::env::current_dir().ok()?;
    let inherited = environment
        .iter()
        .rfind(|(name, _)| name == "PWD")
        .map(|(_, value)| PathBuf::from(value))
        .filter(|it| it.is_absolute() && it.canonicalize().is_ok_and(|real| real == current));
    Some(inherited.unwrap_or(current))
}

/// The words of a command that a shell would only pass on to `exec`.
fn without_shell(command: &[String]) -> Option<Vec<String>> {
    match command {
        [shell, flag, line] if shell == "/bin/sh" && flag == "-c" => quoted_words(line),
        _ => None,
    }
}

/// Joins the task's namespaces, and drops the privileges that the task lacks.
fn prepare(entry: &Entry) -> Result<(), (&'static str, io::Error)> {
    let failed = |what| move |error: rustix::io::Errno| (what, io::Error::from(error));
    rustix::process::setsid().map_err(failed("cannot create a session"))?;
    if entry.has_terminal {
        let terminal = rustix::process::ioctl_tiocsctty(rustix::stdio::stdin());
        terminal.map_err(failed("cannot set the controlling terminal"))?;
    }
    if namespace_of(entry.task, "cgroup").is_some() {
        // Runtimes look for their limits at the path in /proc/self/cgroup. In the task's namespace that would be the
        // command's own cgroup, which has none. In a new namespace it is `/`, where the task's cgroup is mounted.
        shoal_keeper::unshare_cgroups().map_err(failed("cannot create a cgroup namespace"))?;
    }
    // Open all namespaces first: joining the mount namespace replaces `/proc`.
    let kinds = ["ipc", "uts", "net", "mnt"];
    let spaces: Vec<_> = kinds
        .iter()
        .filter_map(|kind| namespace_of(entry.task, kind))
        .collect();
    let root = File::open(format!("/proc/{}/root", entry.task));
    let users = namespace_of(entry.task, "user").map(|(space, _)| OwnedFd::from(space));
    // An exited process has no namespaces, so the command would run on the host.
    if let Err(error) = fs::read_link(format!("/proc/{}/ns/mnt", entry.task))
        && error.kind() == io::ErrorKind::NotFound
    {
        return Err((ENDED, error));
    }
    for (space, kind) in &spaces {
        rustix::thread::move_into_link_name_space(space.as_fd(), Some(*kind))
            .map_err(failed("cannot enter a namespace of the task"))?;
    }
    if spaces
        .iter()
        .any(|(_, kind)| *kind == LinkNameSpaceType::Mount)
    {
        let root = root.map_err(|error| ("cannot open the task's root directory", error))?;
        rustix::process::fchdir(&root)
            .and_then(|()| rustix::process::chroot("."))
            .map_err(failed("cannot enter the task's root directory"))?;
    }
    rustix::process::chdir(&entry.folder).map_err(failed("cannot enter the sandbox"))?;
    rustix::process::umask(Mode::from_raw_mode(0o022));
    match entry.is_auxiliary() {
        true => shoal_keeper::prefer_as_oom_victim("self"),
        false => reset_oom_score(),
    }
    for limit in &entry.limits {
        set_limit(limit).map_err(failed("cannot set a resource limit of the task"))?;
    }
    if entry.is_confined {
        shoal_keeper::reopen_null().map_err(failed("cannot open the container's /dev/null"))?;
    }
    // The task must not read this process once both have the same privileges. Executing the command resets this.
    rustix::process::set_dumpable_behavior(DumpableBehavior::NotDumpable)
        .map_err(failed("cannot protect the process from tracing"))?;
    let seclusion = &entry.seclusion;
    let no_new_privileges =
        entry.no_new_privileges || (!entry.is_confined && !seclusion.filter.is_empty());
    shoal_keeper::drop_privileges(entry.identity.as_ref(), no_new_privileges, seclusion, users)?;
    // The supervisor may be killed. This must follow the change of user, which clears the setting.
    rustix::process::set_parent_process_death_signal(Some(Signal::KILL))
        .map_err(failed("cannot set the parent-death signal"))
}

/// Drops the protection from the OOM killer that this process may have inherited from the agent.
fn reset_oom_score() {
    let file = "/proc/self/oom_score_adj";
    if fs::read_to_string(file).is_ok_and(|own| own.starts_with('-')) {
        let _absent = fs::write(file, "0");
    }
}

fn set_limit(limit: &Limit) -> rustix::io::Result<()> {
    let some = |value: u64| (value != u64::MAX).then_some(value);
    let resource = RESOURCES.iter().find(|one| **one as u32 == limit.resource);
    let resource = resource.ok_or(rustix::io::Errno::INVAL)?;
    let values = Rlimit {
        current: some(limit.soft),
        maximum: some(limit.hard),
    };
    rustix::process::setrlimit(*resource, values)
}

/// Every rlimit that a task can set.
const RESOURCES: [Resource; 16] = [
    Resource::As,
    Resource::Core,
    Resource::Cpu,
    Resource::Data,
    Resource::Fsize,
    Resource::Locks,
    Resource::Memlock,
    Resource::Msgqueue,
    Resource::Nice,
    Resource::Nofile,
    Resource::Nproc,
    Resource::Rss,
    Resource::Rtprio,
    Resource::Rttime,
    Resource::Sigpending,
    Resource::Stack,
];

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pwd_names_the_working_directory() {
        let current = std::env::current_dir().ok();
        let inheriting = |path: &str| shell_pwd(&[("PWD".to_owned(), path.to_owned())]);
        assert_eq!(shell_pwd(&[]), current);
        assert_eq!(inheriting("/dev"), current);
        assert_eq!(
            inheriting("/proc/self/cwd"),
            Some(PathBuf::from("/proc/self/cwd"))
        );
    }
}
