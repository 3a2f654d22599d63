//! `--var` and `--var-file`: the values of the variables in native files.

use std::path::{Path, PathBuf};

use clap::Args;
use shoal_document::{Content, Format, nearest};
use shoal_spec::read::{Variables, env_file};
use shoal_v1::warning::{Code, Warning};

use super::report::Report;
use super::sources;

/// The values for `${var.NAME}`.
#[derive(Args, Clone, Debug, Default)]
pub struct VariableFlags {
    /// Set the variable that files refer to as ${var.NAME}. Can be repeated, and overrides --var-file.
    #[arg(long = "var", value_name = "NAME=VALUE", value_parser = assignment)]
    pub values: Vec<(String, String)>,
    /// Read variables from a TOML, YAML, JSON or .env file. Can be repeated; later files override earlier ones.
    #[arg(long = "var-file", value_name = "FILE")]
    pub variable_files: Vec<PathBuf>,
    /// The options for Compose files.
    #[command(flatten)]
    pub compose: super::ComposeFlags,
}

fn assignment(text: &str) -> Result<(String, String), &'static str> {
    let pair = text.split_once('=').filter(|(name, _)| !name.is_empty());
    let (name, value) = pair.ok_or("expected NAME=VALUE")?;
    Ok((name.to_owned(), value.to_owned()))
}

/// Whether a file is named like `.env`, `prod.env` or `.env.local`.
fn is_env_file(path: &Path) -> bool {
    let name = path.file_name().unwrap_or_default().to_string_lossy();
    Format::of_path(path).is_none() && name.split(['.', '-', '_']).any(|part| part == "env")
}

impl VariableFlags {
    pub(super) fn read(&self, report: &mut Report) -> Variables {
        let mut variables = Variables::default();
        for path in &self.variable_files {
            let Some((file, text)) = sources::read(path, report) else {
                continue;
            };
            let format = Format::of_path(path).unwrap_or_else(|| Format::of_text(&text));
            let documents = format.parse(&text);
            // Release 0.2.0 reads a file that is also TOML or YAML as that, whatever its name.
            let has_tables = documents
                .as_ref()
                .is_ok_and(|all| all.iter().all(|it| it.members().is_some()));
            if !has_tables && is_env_file(path) {
                let read =
                    env_file::parse(&text).map_err(|it| report.errors.push(format!("{file}:{it}")));
                for (name, value) in read.unwrap_or_default() {
                    variables.set(&name, Content::String(value));
                }
                continue;
            }
            let documents = documents.map_err(|it| report.errors.push(format!("{file}:{it}")));
            for document in documents.unwrap_or_default() {
                let table = document.get("variables").unwrap_or(&document);
                if table.members().is_none() {
                    let (at, found) = (table.position, table.describe());
                    let error = format!("{file}:{at}: expected names with values, found {found}");
                    report.errors.push(error);
                }
                for (name, node) in table.members().into_iter().flatten() {
                    if node.content != Content::Null && !node.is_blank() {
                        variables.set(name, node.content.clone());
                    }
                }
            }
        }
        for (name, value) in &self.values {
            variables.set(name, Content::String(value.clone()));
        }
        variables
    }

    /// Refuses a `--var` that no file knows: a typo would otherwise deploy the default. Several projects can share a
    /// `--var-file`, so its unused names are accepted unless they resemble a variable that it does not set.
    pub(super) fn check_used(&self, variables: &Variables, report: &mut Report) {
        let (known, unset) = (variables.known(), variables.unset());
        for name in variables.unused() {
            let hint = |names| nearest(name, names).map(|it| format!("; did you mean `{it}`?"));
            let problem = format!("no file declares or uses the variable `{name}`");
            if self.values.iter().any(|(own, _)| own == name) {
                let hint = hint(&known).unwrap_or_default();
                report.errors.push(format!("--var: {problem}{hint}"));
            } else if let Some(hint) = hint(&unset) {
                let message = format!("--var-file: {problem}{hint}");
                report
                    .warnings
                    .push(Warning::new(Code::KeyIgnored, message));
            }
        }
    }
}
