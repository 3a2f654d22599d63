//! The input and the report of the commands that convert JSON files without a cluster.

use std::io;
use std::path::{Path, PathBuf};

use shoal_host::failure::{Exit, Failure};
use shoal_host::text;
use shoal_import::Report;
use shoal_import::limits::FILE_BYTES;
use shoal_v1::warning::Code;

use crate::limits::DIAGNOSTICS;
use crate::output::warn;

/// The name and the text of each file. A directory stands for its `.json` files by name, and `-` for standard input.
///
/// # Errors
/// A file cannot be read, or a directory has none.
pub fn read(paths: &[PathBuf]) -> Result<Vec<(String, String)>, Failure> {
    let failure = |path: &Path, error: io::Error| {
        Failure::new(Exit::Usage, format!("{}: {error}", path.display()), "")
    };
    let mut files = Vec::new();
    for given in paths {
        for path in expand(given).map_err(|error| failure(given, error))? {
            let (name, text) = match path.as_os_str() == "-" {
                true => ("<stdin>".to_owned(), text::read(io::stdin(), FILE_BYTES)),
                false => (
                    path.display().to_string(),
                    text::read_file(&path, FILE_BYTES),
                ),
            };
            files.push((name, text.map_err(|error| failure(&path, error))?));
        }
    }
    Ok(files)
}

fn expand(path: &Path) -> io::Result<Vec<PathBuf>> {
    if !path.is_dir() {
        return Ok(vec![path.to_owned()]);
    }
    let entries = path.read_dir()?.map(|entry| entry.map(|it| it.path()));
    let mut files = entries.collect::<io::Result<Vec<PathBuf>>>()?;
    files.retain(|it| !it.is_dir() && it.extension().is_some_and(|it| it == "json"));
    files.sort();
    match files.is_empty() {
        true => Err(io::Error::other("the directory has no .json file")),
        false => Ok(files),
    }
}

/// Prints every warning of a conversion that succeeded.
///
/// # Errors
/// The first errors of the report.
pub fn finish(mut report: Report) -> Result<(), Failure> {
    if !report.errors.is_empty() {
        report.errors.truncate(DIAGNOSTICS);
        return Err(Failure::new(
            Exit::Usage,
            report.errors.join("\nshoal: "),
            "",
        ));
    }
    for warning in report.warnings {
        warn(Code::NotConverted, warning);
    }
    Ok(())
}
