//! Copies the log of the process into the agent's.
//!
//! The process writes to a file, because the agent's standard error may be a pipe or a terminal that closes with it.

use std::fs::{self, File};
use std::io::{self, Read, Seek, SeekFrom};
use std::path::PathBuf;

use serde_json::Value;

use crate::limits;

/// A position in the log file.
#[derive(Debug)]
pub struct Tail {
    path: PathBuf,
    offset: u64,
}

impl Tail {
    /// Starts at the current end.
    pub fn new(path: PathBuf) -> Tail {
        let offset = fs::metadata(&path).map_or(0, |it| it.len());
        Tail { path, offset }
    }

    /// Logs the complete lines that are new.
    pub fn forward(&mut self) -> io::Result<()> {
        if fs::metadata(&self.path)?.len() == self.offset {
            return Ok(());
        }
        let (mut file, mut bytes) = (File::open(&self.path)?, Vec::new());
        if file.metadata()?.len() < self.offset {
            self.offset = 0;
        }
        file.seek(SeekFrom::Start(self.offset))?;
        file.take(limits::DATAPLANE_LOG_BYTES)
            .read_to_end(&mut bytes)?;
        let end = bytes
            .iter()
            .rposition(|it| *it == b'\n')
            .map_or(0, |at| at + 1);
        self.offset += end as u64;
        String::from_utf8_lossy(&bytes[..end])
            .lines()
            .for_each(emit);
        Ok(())
    }
}

fn emit(line: &str) {
    let event: Value = serde_json::from_str(line).unwrap_or_default();
    let mut text = event["message"].as_str().unwrap_or(line).to_owned();
    let fields = event["fields"].as_object().into_iter().flatten();
    text.extend(fields.map(|(name, value)| format!(" {name}={value}")));
    match event["level"].as_str() {
        Some("debug" | "trace") => tracing::debug!("{text}"),
        Some("info") => tracing::info!("{text}"),
        Some("warn") => tracing::warn!("{text}"),
        _ => tracing::error!("{text}"),
    }
}
