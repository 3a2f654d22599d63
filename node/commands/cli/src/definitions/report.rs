//! Collects the errors and warnings of all files, so that one run shows them all.

use shoal_document::Diagnostic;
use shoal_host::failure::{Exit, Failure};

use crate::limits::DIAGNOSTICS;
use crate::output::say;

/// What to do about warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warnings {
    /// Print them and continue.
    Print,
    /// Treat them as errors.
    Refuse,
}

/// The problems of one file.
#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) errors: Vec<Diagnostic>,
    pub(super) warnings: Vec<Diagnostic>,
}

/// The problems of all files. Each starts with the name of its file.
#[derive(Debug, Default)]
pub(super) struct Report {
    pub(super) errors: Vec<String>,
    pub(super) warnings: Vec<String>,
}

impl Report {
    pub(super) fn add(&mut self, file: &str, findings: Findings) {
        for (mut found, lines) in [
            (findings.errors, &mut self.errors),
            (findings.warnings, &mut self.warnings),
        ] {
            found.sort();
            found.dedup();
            lines.extend(found.iter().map(|one| format!("{file}:{one}")));
        }
    }

    /// Prints the warnings, and fails if there is an error.
    pub(super) fn finish(mut self, warnings: Warnings) -> Result<(), Failure> {
        match warnings {
            Warnings::Refuse => self.errors.append(&mut self.warnings),
            Warnings::Print if self.warnings.is_empty() => {}
            Warnings::Print => say(format!("warning: {}", join(self.warnings, "\nwarning: "))),
        }
        match self.errors.is_empty() {
            true => Ok(()),
            false => Err(Failure::new(
                Exit::Usage,
                join(self.errors, "\nshoal: "),
                "",
            )),
        }
    }
}

fn join(mut lines: Vec<String>, separator: &str) -> String {
    if lines.len() > DIAGNOSTICS {
        let more = lines.drain(DIAGNOSTICS..).count();
        lines.push(format!("and {more} more"));
    }
    lines.join(separator)
}
