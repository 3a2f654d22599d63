//! Disk limits for sandboxes and task logs, and log forwarding.

use std::fmt;
use std::path::PathBuf;
use std::time::Duration;

use shoal_api::{size, units};

use crate::limits;

/// The size limit of a task log, in bytes. `None` is unlimited.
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

/// A size in bytes.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Size(pub u64);

/// A duration with a unit, and its original text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Span {
    text: String,
    pub time: Duration,
}

impl Span {
    pub fn parse(text: &str) -> Result<Span, String> {
        let time = units::duration(text).ok_or_else(|| {
            format!("'{text:.64}' is not a duration with a unit, such as 90s, 1h30m or 7d")
        })?;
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

/// A number from 0 to 1, in thousandths.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Fraction(pub u16);

impl Fraction {
    pub fn parse(text: &str) -> Result<Fraction, String> {
        let part: Option<f64> = text.parse().ok();
        let part = part.filter(|part| (0.0..=1.0).contains(part));
        let part = part.ok_or_else(|| format!("'{text}' is not a number from 0 to 1"))?;
        // The range check bounds the result by 1000.
        Ok(Fraction((part * 1000.0).round() as u16))
    }
}

impl fmt::Display for Fraction {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}", f64::from(self.0) / 1000.0)
    }
}

/// The system log to which task output is forwarded.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct MachineLog {
    pub kind: LogKind,
    pub socket: PathBuf,
}

/// The protocol of a system log.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum LogKind {
    /// systemd's native protocol, with structured fields.
    Journald,
    /// Plain syslog datagrams.
    Syslog,
}

impl LogKind {
    fn name(self) -> &'static str {
        match self {
            LogKind::Journald => "journald",
            LogKind::Syslog => "syslog",
        }
    }

    /// The default socket.
    fn socket(self) -> &'static str {
        match self {
            LogKind::Journald => "/run/systemd/journal/socket",
            LogKind::Syslog => "/dev/log",
        }
    }
}

impl MachineLog {
    pub fn parse(text: &str) -> Result<MachineLog, String> {
        let (name, path) = match text.split_once(':') {
            Some((name, path)) => (name, Some(path)),
            None => (text, None),
        };
        let kinds = [LogKind::Journald, LogKind::Syslog];
        let kind = kinds.into_iter().find(|kind| kind.name() == name);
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
        f.write_str(self.kind.name())?;
        match self.socket.to_str() == Some(self.kind.socket()) {
            true => Ok(()),
            false => write!(f, ":{}", self.socket.display()),
        }
    }
}
