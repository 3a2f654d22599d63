//! The problems of a project, the files that they are in, and the memory that the project has used.

use std::path::{Path, PathBuf};

use shoal_document::warning::Code;
use shoal_document::{Diagnostic, Node, Position};

use crate::limits::{DIAGNOSTICS, EXPANSION_BYTES};
use crate::tree::Tree;

/// Errors and warnings. Lines are numbered through all files of the project, so that a position identifies its file
/// after merging and translation.
#[derive(Clone, Debug, Default)]
pub struct Report {
    /// What prevents a deployment.
    pub errors: Vec<Diagnostic>,
    /// What differs from Compose, or is probably a mistake.
    pub warnings: Vec<Diagnostic>,
    /// Each file, with the number of lines before it.
    sources: Vec<(PathBuf, usize)>,
    lines: usize,
    bytes: usize,
}

impl Report {
    /// The file of a position, and the position within that file.
    pub fn locate(&self, mut position: Position) -> (&Path, Position) {
        let source = self.sources.iter().rfind(|it| it.1 < position.line);
        position.line -= source.map_or(0, |it| it.1);
        (source.map_or(Path::new(""), |it| &it.0), position)
    }

    /// Registers a file, and returns the number of lines before it.
    pub(crate) fn add_source(&mut self, path: &Path, text: &str) -> usize {
        if let Some((_, offset)) = self.sources.iter().find(|it| it.0 == path) {
            return *offset;
        }
        let offset = self.lines;
        self.sources.push((path.to_owned(), offset));
        // A syntax error can be on the line after the last.
        self.lines += text.lines().count() + 2;
        offset
    }

    pub(crate) fn error(&mut self, at: Position, key: &str, why: &str) {
        add(&mut self.errors, Diagnostic::of_key(at, key, why));
    }

    /// Warns of a key that is ignored or treated differently, which fails `--strict`.
    pub(crate) fn warn(&mut self, at: Position, key: &str, why: &str) {
        self.warn_as(Code::KeyIgnored, at, key, why);
    }

    /// Any other warning. A new one about a file that a release has accepted must not fail `--strict`.
    pub(crate) fn warn_as(&mut self, code: Code, at: Position, key: &str, why: &str) {
        add(
            &mut self.warnings,
            Diagnostic::of_key(at, key, why).with_code(code),
        );
    }

    /// Reports an error, for a caller that cannot continue.
    pub(crate) fn fail<T>(&mut self, at: Position, key: &str, why: &str) -> Option<T> {
        self.error(at, key, why);
        None
    }

    pub(crate) fn accept<T>(
        &mut self,
        at: Position,
        key: &str,
        result: Result<T, String>,
    ) -> Option<T> {
        result.map_err(|why| self.error(at, key, &why)).ok()
    }

    /// `Some` while there is no error.
    pub(crate) fn check(&self) -> Option<()> {
        self.errors.is_empty().then_some(())
    }

    /// Counts memory towards [`EXPANSION_BYTES`]. Beyond it, reports one error and returns `None`.
    pub(crate) fn charge(&mut self, at: Position, bytes: usize) -> Option<()> {
        if self.bytes > EXPANSION_BYTES {
            return None;
        }
        self.bytes += bytes;
        if self.bytes > EXPANSION_BYTES {
            return self.fail(
                at,
                "",
                &format!(
                    "the project expands to more than {} MiB; split it",
                    EXPANSION_BYTES >> 20
                ),
            );
        }
        Some(())
    }

    /// Clones a tree, and charges for it.
    pub(crate) fn copy(&mut self, node: &Node) -> Option<Node> {
        self.charge(node.position, node.bytes())
            .map(|()| node.clone())
    }
}

fn add(all: &mut Vec<Diagnostic>, mut new: Diagnostic) {
    if all.len() == DIAGNOSTICS {
        new.message = format!("only the first {DIAGNOSTICS} problems are shown");
    }
    if all.len() <= DIAGNOSTICS && !all.iter().any(|it| it.message == new.message) {
        all.push(new);
    } else if let Some(rest) = all.get_mut(DIAGNOSTICS).filter(|_| new.code.fails_strict()) {
        // The last entry represents all omitted ones, so it must fail `--strict` if one does.
        rest.code = new.code;
    }
}
