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

/// The files that a directory stands for. The other files beside a Compose file belong to its application.
pub(super) fn definitions_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if let Some(file) = super::compose::file_in(directory) {
        return Ok(vec![file]);
    }
    let mut files = visible(directory)?;
    files.retain(|it| !it.is_dir() && Format::of_path(it).is_some());
    Ok(files)
}

fn visible(directory: &Path) -> io::Result<Vec<PathBuf>> {
    let mut entries = directory.read_dir()?.collect::<io::Result<Vec<_>>>()?;
    entries.retain(|it| !it.file_name().as_encoded_bytes().starts_with(b"."));
    entries.sort_by_key(|it| it.file_name());
    Ok(entries.iter().map(|it| it.path()).collect())
}

/// As [`definitions_in`], with a note on what it skips.
fn files_in(directory: &Path) -> io::Result<Vec<PathBuf>> {
    if let Some(file) = super::compose::file_in(directory) {
        let file = file.display();
        let message =
            format!("using the Compose file {file}, and no other definition in its directory");
        note(Code::InputIgnored, message);
    } else {
        for path in visible(directory)?.iter().filter(|it| it.is_dir()) {
            note(
                Code::InputIgnored,
                format!("skipping the subdirectory {}", path.display()),
            );
        }
    }
    let files = definitions_in(directory)?;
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
