//! How a command fails: an exit code, an error code, what went wrong, and what to do about it.

use std::{fmt, io};

pub use crate::error_code::ErrorCode;

/// The exit codes of all commands. `run` normally exits with its task's code instead.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// The operation failed.
    Failed,
    /// The command line or the input is invalid.
    Usage,
    /// No address responds, or no master knows a leader.
    NoMaster,
    /// The named object does not exist.
    NotFound,
    /// The node's agent was marked gone, and can never register again.
    Gone,
    /// `run` could not run the task, so the task's exit code is unknown.
    RunFailed,
}

impl Exit {
    /// The numeric exit code.
    pub fn code(self) -> u8 {
        match self {
            Exit::Failed => 1,
            Exit::Usage => 2,
            Exit::NoMaster => 3,
            Exit::NotFound => 4,
            Exit::Gone => 5,
            Exit::RunFailed => 125,
        }
    }
}

/// The error of a command.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// The process's exit code.
    pub exit: Exit,
    /// The error code. Programs must match on this, not on the message.
    pub code: ErrorCode,
    /// What went wrong.
    pub error: String,
    /// What to do about it; may be empty.
    pub hint: String,
    /// The values of `--accept` that override it.
    pub accept: Vec<String>,
}

impl Failure {
    /// The client-only binary cannot run this command.
    pub fn needs_node(command: &str) -> Failure {
        let why = format!("`shoal {command}` needs a node, and this binary is only a client");
        Failure::new(Exit::Usage, why, "run it on a Linux node")
    }

    /// A failure with a hint, and with the general code of its exit code.
    pub fn new(exit: Exit, error: impl Into<String>, hint: impl Into<String>) -> Failure {
        let code = match exit {
            Exit::Failed | Exit::RunFailed => ErrorCode::Failed,
            Exit::Usage => ErrorCode::Invalid,
            Exit::NoMaster => ErrorCode::Unavailable,
            Exit::NotFound => ErrorCode::NotFound,
            Exit::Gone => ErrorCode::Gone,
        };
        Failure {
            exit,
            code,
            error: error.into(),
            hint: hint.into(),
            accept: Vec::new(),
        }
    }

    /// The same failure with a more specific code.
    #[must_use]
    pub fn with_code(self, code: ErrorCode) -> Failure {
        Failure { code, ..self }
    }

    /// A failure because a node's release lacks a feature.
    pub fn too_old(error: impl Into<String>, hint: impl Into<String>) -> Failure {
        Failure::new(Exit::Failed, error, hint).with_code(ErrorCode::TooOld)
    }

    /// Its form in JSON output.
    pub fn to_json(&self) -> serde_json::Value {
        let mut own = serde_json::json!({ "code": self.code.as_str(), "error": self.error, "hint": self.hint });
        if !self.accept.is_empty() {
            own["accept"] = self.accept.clone().into();
        }
        own
    }

    /// A failure to use a data directory. If the disk is full, the hint says so.
    pub fn of_storage(error: impl std::error::Error) -> Failure {
        let cause = error.source().and_then(|it| it.downcast_ref::<io::Error>());
        let hint = match cause.map(io::Error::kind) {
            Some(io::ErrorKind::StorageFull | io::ErrorKind::QuotaExceeded) => {
                "free space on that disk and start again; no data is lost"
            }
            _ => "",
        };
        Failure::new(Exit::Failed, error.to_string(), hint)
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.error)?;
        if !self.hint.is_empty() {
            write!(f, "\nhint: {}", self.hint)?;
        }
        Ok(())
    }
}

impl std::error::Error for Failure {}
