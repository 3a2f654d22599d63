//! How a command fails: an exit code, what went wrong, and what to do about it.

use std::{fmt, io};

/// The exit codes of every command but `run`, which gives the task's.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Exit {
    /// It was tried and did not work.
    Failed,
    /// It makes no sense as asked.
    Usage,
    /// None of the addresses answers, or none of the masters knows a leader.
    NoMaster,
    /// What was named does not exist.
    NotFound,
    /// The node's agent was marked gone: it will never be taken again.
    Gone,
    /// `run` could not run the task; its own code is not known.
    RunFailed,
}

impl Exit {
    /// The number for the shell.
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

/// Why a command did not do what it was asked.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Failure {
    /// For the shell.
    pub exit: Exit,
    /// What went wrong.
    pub error: String,
    /// What to do about it; may be empty.
    pub hint: String,
}

impl Failure {
    /// A failure with a hint.
    pub fn new(exit: Exit, error: impl Into<String>, hint: impl Into<String>) -> Failure {
        Failure {
            exit,
            error: error.into(),
            hint: hint.into(),
        }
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
