//! Reads Compose files and environment files, and interpolates variables.

use std::path::Path;

use shoal_document::env_file::{EnvFile, Invalid, Scope, UNSET};
use shoal_document::{Content, Diagnostic, Node, Position};

use super::{Loader, Variables};
use crate::files::{self, Entry};
use crate::limits::{NAME_BYTES, SOURCE_BYTES, SOURCES};
use crate::report::Report;
use crate::tree::{Tree, placed};

fn shifted(position: Position, offset: usize) -> Position {
    Position {
        line: position.line + offset,
        ..position
    }
}

impl Loader<'_> {
    /// The contents of a file that is named at `at`.
    fn read(&mut self, path: &Path, at: Position) -> Option<Vec<u8>> {
        self.reads += 1;
        if self.reads > SOURCES {
            return self.report.fail(
                at,
                "",
                &format!("the project reads more than {SOURCES} files; split it"),
            );
        }
        self.report
            .accept(at, "", files::read(self.files, path, SOURCE_BYTES))
    }

    /// The text of a file, and the number of lines before it.
    fn text(&mut self, path: &Path, content: Result<Vec<u8>, String>) -> Option<(String, usize)> {
        let text = content.and_then(|bytes| match bytes.len() > SOURCE_BYTES {
            true => Err(format!(
                "the file is larger than {} MiB",
                SOURCE_BYTES >> 20
            )),
            false => files::decode(bytes),
        });
        let offset = self
            .report
            .add_source(path, text.as_deref().unwrap_or_default());
        let start = shifted(super::START, offset);
        let text = self.report.accept(start, "", text)?;
        self.report.charge(start, text.len())?;
        Some((text, offset))
    }

    fn parsed<T>(&mut self, result: Result<T, Diagnostic>, offset: usize) -> Option<T> {
        result
            .map_err(|it| {
                self.report
                    .error(shifted(it.position, offset), "", &it.message)
            })
            .ok()
    }

    pub(super) fn documents(&mut self, path: &Path, at: Position) -> Option<Vec<Node>> {
        let content = self.read(path, at)?;
        self.parse(path, Ok(content))
    }

    pub(super) fn parse(
        &mut self,
        path: &Path,
        content: Result<Vec<u8>, String>,
    ) -> Option<Vec<Node>> {
        let (text, offset) = self.text(path, content)?;
        let mut documents = self.parsed(super::lenient::parse(&text), offset)?;
        let mut next = Vec::from_iter(&mut documents);
        while let Some(node) = next.pop() {
            node.position.line += offset;
            if node.entries("").any(|(key, _)| key.len() > NAME_BYTES) {
                return self.report.fail(
                    node.position,
                    "",
                    &format!("a key is longer than {NAME_BYTES} bytes"),
                );
            }
            next.extend(node.children(""));
        }
        documents
            .iter()
            .try_for_each(|it| self.report.charge(it.position, it.bytes()))?;
        Some(documents)
    }

    pub(super) fn env_file(
        &mut self,
        path: &Path,
        at: Position,
        lookup: impl Fn(&str, Option<String>) -> Option<String>,
    ) -> Option<Variables> {
        let content = self.read(path, at)?;
        let (text, offset) = self.text(path, Ok(content))?;
        let mut file = self.parsed(EnvFile::parse(&text, lookup), offset)?;
        for (name, (position, comment)) in file.comments {
            let why = "the comment is the value, as in Compose; move it to a line of its own";
            self.report.warn(shifted(position, offset), &name, why);
            file.variables.insert(name, comment);
        }
        for position in file.incomplete {
            self.report.warn(
                shifted(position, offset),
                "",
                &format!("in line {}, {UNSET}", position.line),
            );
        }
        self.report
            .charge(at, file.variables.values().map(String::len).sum())?;
        Some(file.variables)
    }

    /// A file with `format: raw`, in which quotes and `$` have no meaning.
    fn raw_file(&mut self, path: &Path, at: Position, given: &Variables) -> Option<Variables> {
        let content = self.read(path, at)?;
        let (text, _) = self.text(path, Ok(content))?;
        let lines = text
            .lines()
            .map(str::trim_start)
            .filter(|it| !it.starts_with('#'));
        let pairs = lines.filter_map(|line| {
            line.split_once('=')
                .or_else(|| Some((line, given.get(line)?)))
        });
        let pairs = std::collections::BTreeMap::from_iter(pairs).into_iter();
        Some(
            pairs
                .map(|(name, value)| (name.to_owned(), value.to_owned()))
                .collect(),
        )
    }

    /// Adds the files under `key` to the mapping `target`, whose own values win.
    pub(super) fn inline(
        &mut self,
        service: &mut Node,
        key: &str,
        target: &str,
        given: &Variables,
    ) -> Option<()> {
        let (mut all, own) = (std::collections::BTreeMap::new(), service.take_map(target));
        for file in service.take_list(key) {
            let (path, at) = (Path::new(file.str("path")), file.position);
            if file.str("required") == "false" && self.files.entry(path) == Ok(Entry::Missing) {
                continue;
            }
            let lookup = |name: &str, earlier: Option<String>| {
                let text = |it: Option<&Node>| Some(it?.text()?.to_owned());
                given
                    .get(name)
                    .cloned()
                    .or(text(own.get(name)))
                    .or(earlier)
                    .or(text(all.get(name)))
            };
            let variables = match file.str("format") {
                "raw" => self.raw_file(path, at, given)?,
                _ => self.env_file(path, at, lookup)?,
            };
            for (name, value) in variables {
                all.insert(name, self.report.copy(&placed(value, at))?);
            }
        }
        all.extend(own);
        if !all.is_empty() {
            *service.make(target).map() = all;
        }
        Some(())
    }
}

/// Replaces the references in all values. Keys stay as they are.
pub(super) fn interpolate(
    node: &mut Node,
    variables: &Variables,
    report: &mut Report,
) -> Option<()> {
    let Content::String(text) = &mut node.content else {
        return node
            .children("")
            .into_iter()
            .try_for_each(|it| interpolate(it, variables, report));
    };
    let lookup = |name: &str| variables.get(name).cloned();
    let (mut scope, at) = (Scope::new(&lookup), node.position);
    match scope.interpolate(text) {
        Ok(value) => *text = value,
        Err(Invalid::Syntax) if text.contains("${site.") => report.error(
            at,
            "",
            "write a site variable as `$${site.NAME}`, so that Compose leaves it alone",
        ),
        Err(Invalid::Syntax) => report.error(
            at,
            "",
            "invalid `${...}`; write `${NAME}` or `${NAME:-default}`, or `$$` for a dollar sign",
        ),
        Err(Invalid::TooLong) => {
            return report.fail(at, "", "the value is too long after interpolation");
        }
        Err(Invalid::Required { name, message }) => {
            let reason = if message.is_empty() {
                message
            } else {
                format!(" ({message})")
            };
            report.error(
                at,
                "",
                &format!(
                    "variable `{name}` is required{reason}; set it in `.env` or in the environment"
                ),
            );
        }
    }
    for name in scope.unset {
        report.warn(at, "", &format!("variable `{name}` is not set, so it is empty; set it in `.env`, or write `$$` for a dollar sign"));
    }
    report.charge(at, text.len())
}
