//! Disk limits for sandboxes and task logs, and log forwarding.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use shoal_api::size;
use shoal_mesos::duration;

use crate::limits;

/// How much of one file that tasks write to is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct LogSize(pub Option<u64>);

impl LogSize {
    pub fn parse(text: &str) -> Result<LogSize, String> {
        if text == "unlimited" {
            return Ok(LogSize(None));
        }
        match size::parse(text)? {
            size if size >= limits::TASK_LOG_LEAST => Ok(LogSize(Some(size))),
            _ => Err(format!(
                "'{text}' is less than {}",
                size::write(limits::TASK_LOG_LEAST)
            )),
        }
    }
}

impl fmt::Display for LogSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.0 {
            Some(size) => f.write_str(&size::write(size)),
            None => f.write_str("unlimited"),
        }
    }
}

/// How much of a kind is kept.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size(pub u64);

/// A time as Mesos writes it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    text: String,
    /// What it says.
    pub time: Duration,
}

impl Span {
    pub fn parse(text: &str) -> Result<Span, String> {
        let time = duration::parse(text)?;
        Ok(Span {
            text: text.to_owned(),
            time,
        })
    }
}

impl fmt::Display for Span {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

/// A part of a whole as Mesos writes it, in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fraction(pub u16);

impl Fraction {
    pub fn parse(text: &str) -> Result<Fraction, String> {
        let part: Option<f64> = text.parse().ok();
        let part = part.filter(|part| (0.0..=1.0).contains(part));
        let part = part.ok_or_else(|| format!("'{text}' is not a number from 0 to 1"))?;
        // It is at most 1000 by now.
        Ok(Fraction((part * 1000.0).round() as u16))
    }
}

impl fmt::Display for Fraction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(self.0) / 1000.0)
    }
}

/// The log of the machine, in which what tasks write stands, too.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineLog {
    /// How it is spoken to.
    pub kind: LogKind,
    /// Where it listens.
    pub socket: PathBuf,
}

/// Whose log it is.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogKind {
    /// That of systemd, with fields.
    Journald,
    /// Any that takes lines of syslog.
    Syslog,
}

impl LogKind {
    fn word(self) -> &'static str {
        match self {
            LogKind::Journald => "journald",
            LogKind::Syslog => "syslog",
        }
    }

    /// Where it listens as a rule.
    fn socket(self) -> &'static str {
        match self {
            LogKind::Journald => "/run/systemd/journal/socket",
            LogKind::Syslog => "/dev/log",
        }
    }
}

impl MachineLog {
    pub fn parse(text: &str) -> Result<MachineLog, String> {
        let (word, path) = match text.split_once(':') {
            Some((word, path)) => (word, Some(path)),
            None => (text, None),
        };
        let kinds = [LogKind::Journald, LogKind::Syslog];
        let kind = kinds.into_iter().find(|kind| kind.word() == word);
        let kind = kind.ok_or_else(|| format!("'{text}' is neither `journald` nor `syslog`"))?;
        match path.unwrap_or(kind.socket()) {
            path if path.starts_with('/') => Ok(MachineLog {
                kind,
                socket: PathBuf::from(path),
            }),
            path => Err(format!("'{path}' is not an absolute socket path")),
        }
    }
}

impl fmt::Display for MachineLog {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.kind.word())?;
        match self.socket.to_str() == Some(self.kind.socket()) {
            true => Ok(()),
            false => write!(f, ":{}", self.socket.display()),
        }
    }
}
