//! Collects the errors and warnings of all files, so that one run shows them all.

use shoal_document::Diagnostic;
use shoal_host::failure::{Exit, Failure};
use shoal_v1::warning::{Code, Warning};

use crate::limits::DIAGNOSTICS;
use crate::output::{report, warn};

/// What to do about warnings.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Warnings {
    /// Print them and continue.
    Print,
    /// Treat those with [`Code::fails_strict`] as errors, and print the others.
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
    pub(super) warnings: Vec<Warning>,
}

impl Report {
    pub(super) fn add(&mut self, file: &str, mut findings: Findings) {
        for found in [&mut findings.errors, &mut findings.warnings] {
            found.sort();
            found.dedup();
        }
        let line = |one: &Diagnostic| format!("{file}:{one}");
        self.errors.extend(findings.errors.iter().map(line));
        self.warnings.extend(
            findings
                .warnings
                .iter()
                .map(|it| Warning::new(it.code, line(it))),
        );
    }

    /// Prints the warnings, and fails if there is an error.
    pub(super) fn finish(mut self, warnings: Warnings) -> Result<(), Failure> {
        let is_refused = |it: &mut Warning| warnings == Warnings::Refuse && it.code.fails_strict();
        let refused = self.warnings.extract_if(.., is_refused);
        self.errors.extend(refused.map(|it| it.message));
        let more = self.warnings.len().saturating_sub(DIAGNOSTICS);
        report(self.warnings.into_iter().take(DIAGNOSTICS));
        if more > 0 {
            warn(Code::Incomplete, format!("and {more} more"));
        }
        match self.errors.is_empty() {
            true => Ok(()),
            false => Err(Failure::new(Exit::Usage, join(self.errors), "")),
        }
    }
}

fn join(mut lines: Vec<String>) -> String {
    if lines.len() > DIAGNOSTICS {
        let more = lines.drain(DIAGNOSTICS..).count();
        lines.push(format!("and {more} more"));
    }
    lines.join("\nshoal: ")
}
