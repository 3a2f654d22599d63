//! Finds and reads the files that the command line names.

use std::io;
use std::path::{Path, PathBuf};

use shoal_document::Format;
use shoal_host::text;
use shoal_v1::warning::Code;

use super::report::Report;
use crate::limits::DEFINITION_FILE_BYTES;
use crate::output::note;

const STDIN: &str = "-";

/// Replaces each directory with its JSON, TOML and YAML files, by name. Hidden files, subdirectories and the files in
/// `skipped` are left out.
pub(super) fn expand(paths: &[PathBuf], skipped: &[PathBuf], report: &mut Report) -> Vec<PathBuf> {
    let skipped: Vec<PathBuf> = skipped.iter().flat_map(|it| it.canonicalize()).collect();
    let is_kept = |path: &PathBuf| !path.canonicalize().is_ok_and(|it| skipped.contains(&it));
    let mut files = Vec::new();
    for path in paths {
        if path.as_os_str() == STDIN || !path.is_dir() {
            files.push(path.clone());
            continue;
        }
        match files_in(path) {
            Ok(found) => files.extend(found.into_iter().filter(is_kept)),
            Err(error) => report.errors.push(format!("{}: {error}", path.display())),
        }
    }
    files
}

fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    // The other files beside a Compose file belong to its application.
    if let Some(file) = super::compose::file_in(directory) {
        note(
            Code::InputIgnored,
            format!(
                "using the Compose file {}, and no other definition in its directory",
                file.display()
            ),
        );
        return Ok(vec![file]);
    }
    let mut files = Vec::new();
    for entry in directory.read_dir()? {
        let entry = entry?;
        let path = entry.path();
        if entry.file_name().as_encoded_bytes().starts_with(b".") {
            continue;
        }
        if path.is_dir() {
            note(
                Code::InputIgnored,
                format!("skipping the subdirectory {}", path.display()),
            );
        } else if Format::of_path(&path).is_some() {
            files.push(path);
        }
    }
    files.sort();
    match files.is_empty() {
        true => Err(io::Error::other(
            "the directory has no .json, .toml, .yaml or .yml file",
        )),
        false => Ok(files),
    }
}

/// The name of a file for messages, and its text.
pub(super) fn read(path: &Path, report: &mut Report) -> Option<(String, String)> {
    let (name, text) = match path.as_os_str() == STDIN {
        true => (
            "<stdin>".to_owned(),
            text::read(io::stdin(), DEFINITION_FILE_BYTES),
        ),
        false => (
            path.display().to_string(),
            text::read_file(path, DEFINITION_FILE_BYTES),
        ),
    };
    let text = text.map_err(|error| report.errors.push(format!("{name}: {error}")));
    let text = text.ok()?;
    if let Some(error) = shoal_import::aurora::python_error(&name, &text) {
        report.errors.push(error);
        return None;
    }
    Some((name, text))
}
