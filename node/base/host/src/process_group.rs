//! Starts a local command so that it can be stopped together with its children.

use std::process::{Command, ExitStatus};

use crate::signal::SignalKind;

/// Makes the command the leader of a new group.
pub fn lead(command: &mut Command) {
    #[cfg(unix)]
    std::os::unix::process::CommandExt::process_group(command, 0);
    #[cfg(windows)]
    let _found_by_ancestry = command;
}

/// What a signal reaches.
#[derive(Clone, Copy, Debug)]
pub enum Recipient {
    /// The process with this id.
    Process(u32),
    /// The group that this process leads.
    Group(u32),
}

impl Recipient {
    /// Sends a signal, unless the processes have exited.
    #[cfg(unix)]
    pub fn signal(self, kind: SignalKind) {
        use rustix::process::{Pid, Signal, kill_process, kill_process_group};
        let (Recipient::Process(id) | Recipient::Group(id)) = self;
        let both = Pid::from_raw(id.cast_signed()).zip(Signal::from_named_raw(kind.as_raw_value()));
        let _exited = both.map(|(pid, signal)| match self {
            Recipient::Process(_) => kill_process(pid, signal),
            Recipient::Group(_) => kill_process_group(pid, signal),
        });
    }

    /// Kills the processes, unless they have exited.
    #[cfg(unix)]
    pub fn kill(self) {
        self.signal(SignalKind::from_raw(rustix::process::Signal::KILL.as_raw()));
    }

    /// Does nothing: the console delivers its events to all its processes.
    #[cfg(windows)]
    pub fn signal(self, _kind: SignalKind) {}

    /// Kills the process and its descendants, unless they have exited.
    #[cfg(windows)]
    pub fn kill(self) {
        let (Recipient::Process(id) | Recipient::Group(id)) = self;
        let mut taskkill = Command::new("taskkill");
        let _exited = taskkill
            .args(["/F", "/T", "/PID", &id.to_string()])
            .output();
    }
}

/// The exit code as a shell reports it: 128 plus the number of the signal that killed the process.
pub fn exit_code(status: ExitStatus) -> u8 {
    #[cfg(unix)]
    if let Some(signal) = std::os::unix::process::ExitStatusExt::signal(&status) {
        return 128 + signal as u8;
    }
    let code = status.code().and_then(|it| u8::try_from(it).ok());
    code.unwrap_or(u8::MAX)
}
