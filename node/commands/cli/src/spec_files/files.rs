//! `shoal init`, `validate` and `schema`: the commands for definition files, which need no cluster.

use std::fs::File;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use serde_json::json;
use shoal_document::Format;
use shoal_host::failure::{Exit, Failure};

use crate::definitions::{Definition, Kind};
use crate::list::confirm;
use crate::output::{OutputForm, print_json, print_text, printable};
use crate::services::{self, FileFlags};

/// The commands for definition files.
#[derive(Clone, Debug, Subcommand)]
pub enum FilesCommand {
    /// Write a commented example of a service and a job.
    Init(InitFlags),
    /// Check files for errors, without a cluster.
    Validate(FileFlags),
    /// Print the JSON Schema of the file format, for editors.
    Schema,
}

/// `shoal init`.
#[derive(Args, Clone, Debug)]
pub struct InitFlags {
    /// The TOML file to create, or - for standard output. An existing file is never overwritten.
    #[arg(value_name = "FILE", default_value = "shoal.toml")]
    pub file: PathBuf,
}

/// Runs a command.
///
/// # Errors
/// A file is invalid, or cannot be read or written.
pub fn run(form: OutputForm, command: &FilesCommand) -> Result<(), Failure> {
    match command {
        FilesCommand::Init(flags) => init(form, &flags.file),
        FilesCommand::Validate(flags) => validate(form, flags),
        FilesCommand::Schema => print_json(&shoal_spec::schema::schema()),
    }
}

fn init(form: OutputForm, path: &Path) -> Result<(), Failure> {
    if path.as_os_str() == "-" {
        return print_text(shoal_spec::EXAMPLE);
    }
    let file = path.display().to_string();
    if Format::of_path(path).is_some_and(|format| format != Format::Toml) {
        let error = format!("cannot create {file}: the example is in TOML");
        let hint = format!("run `shoal init {}`", path.with_extension("toml").display());
        return Err(Failure::new(Exit::Usage, error, hint));
    }
    let written = File::create_new(path);
    let written = written.and_then(|mut new| new.write_all(shoal_spec::EXAMPLE.as_bytes()));
    written.map_err(|error| match error.kind() == io::ErrorKind::AlreadyExists {
        true => Failure::new(
            Exit::Failed,
            format!("{file} already exists"),
            "name another file, or print the example with `shoal init -`",
        ),
        false => Failure::new(Exit::Failed, format!("cannot create {file}: {error}"), ""),
    })?;
    let line = format!("created {file}; deploy it with `shoal apply --wait {file}`\n");
    confirm(form, &json!({ "file": file }), &line)
}

fn validate(form: OutputForm, flags: &FileFlags) -> Result<(), Failure> {
    let definitions = flags.load()?;
    services::check_offline(&definitions)?;
    let kind = |one: &Definition| match one.kind {
        Kind::App | Kind::Pod => "service",
        Kind::Group => "group",
        Kind::Job => "job",
        Kind::Lane => "lane",
    };
    let row =
        |one: &Definition| json!({ "kind": kind(one), "name": one.name, "origin": one.origin });
    let rows: Vec<_> = definitions.iter().map(row).collect();
    let line = |one: &Definition| format!("{} {} is valid\n", kind(one), printable(&one.name));
    let lines: String = definitions.iter().map(line).collect();
    confirm(form, &json!({ "definitions": rows }), &lines)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn init_never_overwrites_a_file() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("a.toml");
        std::fs::write(&path, "mine").unwrap();
        let failure = init(OutputForm::Table, &path).unwrap_err();
        assert!(failure.error.ends_with("a.toml already exists"));
        assert_eq!(std::fs::read_to_string(&path).unwrap(), "mine");
    }
}
