//! `shoal config`: validates a file, shows the effective settings and their sources, and prints the
//! reference.

use std::path::{Path, PathBuf};
use std::process::ExitCode;

use clap::{Args, Subcommand};
use serde_json::{Value, json};
use shoal_cli::output::{
    Column, OutputForm, print_json, print_list, print_text, say, text_at, warn,
};
use shoal_config::key::{Key, Reload, Standard};
use shoal_config::problem::{Origin, Problem, Problems};
use shoal_config::settings::KEYS;
use shoal_config::settings::flags::NodeFlags;
use shoal_config::settings::layers::{self, DEFAULT_FILE};
use shoal_config::{Loaded, reference, warnings};
use shoal_host::failure::{Exit, Failure};
use shoal_v1::warning::Code;

/// Runs a subcommand of `shoal config`.
///
/// # Errors
/// The configuration is invalid.
pub fn run(form: OutputForm, command: &ConfigCommand) -> Result<ExitCode, Failure> {
    match command {
        ConfigCommand::Check { file, config } => {
            return check(form, file.as_deref().or(config.as_deref()));
        }
        ConfigCommand::Show(flags) => {
            let variables = std::env::vars_os().filter_map(|(name, _)| name.into_string().ok());
            for (name, near) in layers::misspelt(variables) {
                say(format_args!(
                    "shoal: unknown environment variable {name}; did you mean {near}?"
                ));
            }
            show(form, &shoal_config::load(&flags.node())?)?;
        }
        ConfigCommand::Reference => print_text(&reference::page())?,
    }
    Ok(ExitCode::SUCCESS)
}

fn check(form: OutputForm, file: Option<&Path>) -> Result<ExitCode, Failure> {
    let file = match file {
        Some(file) => file.to_owned(),
        None => standard_file()?,
    };
    // The unit runs this before the node, and the file may have keys of the upgraded binary.
    let layers = layers::Layers::of_file(&file);
    if let Some(code) = crate::upgrade::launcher::check(&layers) {
        return Ok(code);
    }
    let mut warnings = Vec::new();
    let problems = match shoal_config::provisional(layers) {
        Ok(loaded) => {
            warnings.extend(warnings::advertised_loopback(&loaded));
            warnings.extend(warnings::join_file(&loaded));
            let is_root = rustix::process::getuid().is_root();
            warnings.extend(warnings::root_by_default(&loaded, is_root));
            warnings.extend(loaded.absent_address());
            shoal_config::files(&loaded)
        }
        Err(Problems(problems)) => problems,
    };
    let code = match problems.is_empty() {
        true => ExitCode::SUCCESS,
        false => ExitCode::from(Exit::Usage.code()),
    };
    match form {
        OutputForm::Json => {
            let rows: Vec<Value> = problems.iter().map(problem_row).collect();
            let valid = problems.is_empty();
            let warnings: Vec<Value> = warnings.iter().map(problem_row).collect();
            print_json(
                &json!({ "file": file, "valid": valid, "problems": rows, "warnings": warnings }),
            )?;
        }
        OutputForm::Table if problems.is_empty() => {
            for mut warning in warnings {
                let hint = std::mem::take(&mut warning.hint);
                warn(Code::NodeSettings, warning.to_string());
                if !hint.is_empty() {
                    say(format_args!("hint: {hint}"));
                }
            }
            print_text(&format!("{} is valid\n", file.display()))?;
        }
        OutputForm::Table => return Err(Problems(problems).into()),
    }
    Ok(code)
}

/// The file that a node reads by default.
fn standard_file() -> Result<PathBuf, Failure> {
    let named = std::env::var_os(layers::FILE_VARIABLE).filter(|name| !name.is_empty());
    let file = named.map_or_else(|| PathBuf::from(DEFAULT_FILE), PathBuf::from);
    match file.exists() {
        true => Ok(file),
        false => Err(Failure::new(
            Exit::Usage,
            format!("{} does not exist", file.display()),
            "pass the file to check",
        )),
    }
}

fn problem_row(problem: &Problem) -> Value {
    json!({
        "key": problem.key,
        "origin": problem.origin.kind(),
        "from": from(&problem.origin),
        "error": problem.error,
        "hint": problem.hint,
    })
}

/// The flag, environment variable or file position that set a value. It is null for a default.
fn from(origin: &Origin) -> Value {
    match origin {
        Origin::Default => Value::Null,
        Origin::Flag(_) | Origin::Variable(_) | Origin::File(_) => Value::from(origin.to_string()),
    }
}

fn show(form: OutputForm, loaded: &Loaded) -> Result<(), Failure> {
    let keys = KEYS.iter().zip(loaded.settings.texts());
    let rows: Vec<Value> = keys.map(|(key, texts)| row(loaded, key, &texts)).collect();
    let document = json!({ "file": loaded.layers.file, "keys": rows });
    let columns = [
        Column {
            heading: "KEY",
            cell: |row| text_at(row, "/key"),
        },
        Column {
            heading: "VALUE",
            cell: |row| match row["value"].as_array() {
                _ if row["unset"].is_string() => format!("({})", text_at(row, "/unset")),
                Some(items) => {
                    let texts = items.iter().filter_map(Value::as_str);
                    texts.collect::<Vec<_>>().join(",")
                }
                None => text_at(row, "/value"),
            },
        },
        Column {
            heading: "FROM",
            cell: |row| match text_at(row, "/from") {
                from if from.is_empty() => text_at(row, "/origin"),
                from => from,
            },
        },
    ];
    print_list(form, &document, "keys", &columns)
}

fn row(loaded: &Loaded, key: &Key, texts: &[String]) -> Value {
    let origin = loaded.layers.origin(key.name);
    let mut row = json!({
        "key": key.name,
        "value": shoal_config::key::json(key.shape, texts),
        "origin": origin.kind(),
        "from": from(&origin),
        "flag": format!("--{}", key.flag()),
        "variable": key.variable(),
        "reload": key.reload == Reload::Live,
    });
    if let (true, Standard::Unset(meaning)) = (texts.is_empty(), key.default) {
        row["unset"] = Value::from(meaning.replace('`', ""));
    }
    row
}

/// `shoal config`.
#[derive(Clone, Debug, Subcommand)]
pub enum ConfigCommand {
    /// Validate a configuration file, and report all problems.
    Check {
        /// The file to check; by default, the one that `shoal node` reads.
        file: Option<PathBuf>,
        /// The file to check, given as for `shoal node`.
        #[arg(long, value_name = "FILE", conflicts_with = "file")]
        config: Option<PathBuf>,
    },
    /// Print every setting and its source. Accepts the flags of `shoal node`.
    Show(ShowFlags),
    /// Print the reference of all configuration keys.
    Reference,
}

/// `shoal config show`.
#[derive(Args, Clone, Debug)]
pub struct ShowFlags {
    /// The file to read; the same as --config.
    #[arg(conflicts_with = "config")]
    file: Option<PathBuf>,
    /// The flags of `shoal node`.
    #[command(flatten)]
    node: Box<NodeFlags>,
}

impl ShowFlags {
    /// The equivalent flags of `shoal node`.
    pub fn node(&self) -> NodeFlags {
        let mut node = NodeFlags::clone(&self.node);
        node.config = self.file.clone().or(node.config);
        node
    }
}
