//! Programs that this node starts for people: lines of its configuration, and checks of tasks.
//!
//! What lives here is how they begin and how all of them ends. What deliberately does not: when one is started, and how
//! long it may take.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

/// Environment variables that hold secrets of the node. A test of the configuration keeps the list complete.
pub const SECRET_VARIABLES: &[&str] = &["SHOAL_UPLINK_PROXY", "SHOAL_GOSSIP_KEY"];

/// A line for the shell, in a process group of its own, with the node's environment less the secrets that may stand
/// there: a script is an operator's, and what it starts need not be.
pub fn shell(line: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    for variable in SECRET_VARIABLES {
        command.env_remove(variable);
    }
    command.args(["-c", line]);
    command.stdin(Stdio::piped()).process_group(0);
    command
}

/// The process group that a command leads. Whoever gives up on it by dropping this ends all of it.
#[derive(Debug)]
pub struct Group(Option<Pid>);

impl Group {
    /// Of a child that was started as the first of one, and is not reaped.
    pub fn of(leader: &Child) -> Group {
        let pid = leader.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Group(pid)
    }

    /// Its first process.
    pub fn leader(&self) -> Option<Pid> {
        self.0
    }

    /// Lets whoever is left in it live.
    pub fn release(mut self) {
        self.0 = None;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // All of them may have ended.
            let _gone = kill_process_group(leader, Signal::KILL);
        }
    }
}
