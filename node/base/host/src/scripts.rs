//! Starts the commands that operators and users supply: scripts in the configuration, and checks of
//! tasks.
//!
//! This module sets up their environment and kills their process groups. Callers decide when they
//! run, and their timeouts.

use std::process::Stdio;

use rustix::process::{Pid, Signal, kill_process_group};
use tokio::process::{Child, Command};

/// Environment variables that hold secrets of the node. A test of the configuration keeps the list complete.
pub const SECRET_VARIABLES: &[&str] = &["SHOAL_UPLINK_PROXY", "SHOAL_GOSSIP_KEY"];

/// Builds a `/bin/sh` command in its own process group. It inherits the node's environment without
/// the secrets: the operator trusts the script, but not necessarily what it starts.
pub fn shell(line: &str) -> Command {
    let mut command = Command::new("/bin/sh");
    for variable in SECRET_VARIABLES {
        command.env_remove(variable);
    }
    command.args(["-c", line]);
    command.stdin(Stdio::piped()).process_group(0);
    command
}

/// The process group of a command. Dropping it kills all its processes.
#[derive(Debug)]
pub struct Group(Option<Pid>);

impl Group {
    /// The group of a child that leads it and has not been reaped.
    pub fn of(leader: &Child) -> Group {
        let pid = leader.id().and_then(|id| Pid::from_raw(id.cast_signed()));
        Group(pid)
    }

    /// The pid of the group's leader.
    pub fn leader(&self) -> Option<Pid> {
        self.0
    }

    /// Lets the remaining processes keep running.
    pub fn release(mut self) {
        self.0 = None;
    }
}

impl Drop for Group {
    fn drop(&mut self) {
        if let Some(leader) = self.0 {
            // All processes may have exited already.
            let _gone = kill_process_group(leader, Signal::KILL);
        }
    }
}
