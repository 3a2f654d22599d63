//! `shoal import aurora`: prints the native equivalent of Aurora jobs.

use std::path::PathBuf;

use clap::Args;
use shoal_host::failure::Failure;
use shoal_import::Report;
use shoal_spec::export::Specs;

use super::files;
use crate::output::{OutputForm, print_text};

/// `shoal import aurora`.
#[derive(Clone, Debug, Args)]
pub struct AuroraFlags {
    /// The output of `aurora job inspect --write-json`, a directory of such .json files, or `-` for standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

pub(super) fn import(form: OutputForm, flags: &AuroraFlags) -> Result<(), Failure> {
    let (mut specs, mut report) = (Specs::default(), Report::default());
    for (name, text) in files::read(&flags.files)? {
        shoal_import::aurora::convert(&name, &text, &mut specs, &mut report);
    }
    files::finish(report)?;
    print_text(&match form {
        OutputForm::Table => specs.to_toml(),
        OutputForm::Json => specs.to_json(),
    })
}
