//! Converts Aurora jobs to the native format, and the configuration of a Serf agent to that of a node.
//!
//! This crate does no IO. Every key of the input is converted, has no effect in its own system, or is reported.

pub mod aurora;
mod field;
pub mod limits;
pub mod serf;

use shoal_document::{Format, Node};

/// The problems of a conversion. Each starts with the name of its file.
#[derive(Debug, Default)]
pub struct Report {
    /// Why the result must not be used.
    pub errors: Vec<String>,
    /// What the result omits or changes.
    pub warnings: Vec<String>,
}

impl Report {
    fn parse(&mut self, file: &str, text: &str) -> Vec<Node> {
        self.errors.push(match Format::Json.parse(text) {
            Ok(documents) if documents.is_empty() => format!("{file}: the file is empty"),
            Ok(documents) => return documents,
            Err(error) => format!("{file}:{error}"),
        });
        Vec::new()
    }
}
