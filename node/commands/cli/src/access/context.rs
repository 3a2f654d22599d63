//! `shoal context`: manages the user's contexts. No command here prints a token or opens a connection.

use std::path::{Path, PathBuf};

use clap::Subcommand;
use serde::Serialize;
use serde_json::{Value, json};
use shoal_client::context::{self, Context};
use shoal_client::contexts::{Contexts, Located};
use shoal_client::limits::CONTEXT_BYTES;
use shoal_client::target::Target;
use shoal_host::failure::{Exit, Failure};

use crate::list::confirm;
use crate::output::{Column, OutputForm, escaped, print_list, print_text, text_at};

/// `shoal context`.
#[derive(Clone, Debug, Subcommand)]
pub enum ContextCommand {
    /// List the contexts, and mark the one that commands use.
    List,
    /// Show a context, without its token.
    Show {
        /// Print only its CA certificates, in PEM.
        #[arg(long)]
        ca: bool,
        /// A name or a file; by default, the context that commands use.
        #[arg(value_name = "NAME|FILE")]
        name: Option<String>,
    },
    /// Store a context, from a file or from --addr, --ca-file and --token-file.
    Add {
        /// Replace a context of this name.
        #[arg(long)]
        force: bool,
        /// The context's name.
        name: String,
        /// A context file such as admin.toml, or `-` for standard input. The flags override its values.
        file: Option<PathBuf>,
    },
    /// Make a context the default.
    Use {
        /// Clear the default.
        #[arg(long, conflicts_with = "name")]
        none: bool,
        /// A name or a file.
        #[arg(value_name = "NAME|FILE", required_unless_present = "none")]
        name: Option<String>,
    },
    /// Delete a stored context. Its token stays valid.
    Remove {
        /// The context's name.
        name: String,
    },
}

/// A context without its secret.
#[derive(Default, Serialize)]
struct Summary {
    name: String,
    file: String,
    current: bool,
    addresses: Vec<String>,
    discovered: Vec<String>,
    has_ca: bool,
    has_token: bool,
    /// Why the file cannot be used.
    error: Option<String>,
}

impl Summary {
    fn of(located: &Located, current: Option<&Located>) -> Summary {
        let (context, error) = match Context::load(&located.path) {
            Ok(context) => (context, None),
            Err(failure) => (Context::default(), Some(failure.error)),
        };
        Summary {
            name: located.label.clone(),
            file: located.path.display().to_string(),
            current: current == Some(located),
            addresses: context.addresses,
            discovered: context.discovered,
            has_ca: context.ca.is_some(),
            has_token: context.token.is_some(),
            error,
        }
    }
}

/// Runs it. `typed` is the part of `target` that is on the command line, without the environment.
///
/// # Errors
/// A context is missing or invalid, or a file cannot be written.
pub fn run(
    target: &Target,
    typed: &Target,
    form: OutputForm,
    command: &ContextCommand,
) -> Result<(), Failure> {
    let contexts = Contexts::of_user();
    match command {
        ContextCommand::List => list(&contexts, target, form),
        ContextCommand::Show { ca, name } => {
            let located = match name {
                Some(name) => contexts.find(name)?,
                None => target.located()?.ok_or_else(|| {
                    let hint = "name one, or choose a default with `shoal context use NAME`";
                    Failure::new(Exit::NotFound, "no context is in use", hint)
                })?,
            };
            match ca {
                true => show_ca(&located),
                false => show(&located, target, form),
            }
        }
        ContextCommand::Add { force, name, file } => {
            if !force && contexts.list().iter().any(|it| it.label == *name) {
                let why = format!("context {name} exists");
                return Err(Failure::new(
                    Exit::Failed,
                    why,
                    "pass --force to replace it",
                ));
            }
            let context = match file {
                Some(file) => completed(read(file)?, typed, name)?,
                None => completed(Context::default(), target, name)?,
            };
            let file = contexts.add(name, &context)?.display().to_string();
            let line =
                format!("added context {name}; `shoal context use {name}` makes it the default\n");
            confirm(form, &json!({ "name": name, "file": file }), &line)
        }
        ContextCommand::Use { name, none: _ } => {
            let located = name.as_ref().map(|name| contexts.find(name)).transpose()?;
            if let Some(located) = &located {
                Context::load(&located.path)?;
            }
            contexts.choose(located.as_ref())?;
            let default = contexts.default_context()?.map(|it| it.label);
            let mut text = match &default {
                Some(label) => format!("the default context is {label}\n"),
                None => "there is no default context\n".to_owned(),
            };
            if target.addresses.is_some() || target.context.is_some() {
                text += "SHOAL_ADDR and SHOAL_CONTEXT override the default while they are set\n";
            }
            confirm(form, &json!({ "default": default }), &escaped(&text))
        }
        ContextCommand::Remove { name } => {
            contexts.remove(name)?;
            confirm(
                form,
                &json!({ "name": name }),
                &format!("removed context {name}\n"),
            )
        }
    }
}

fn list(contexts: &Contexts, target: &Target, form: OutputForm) -> Result<(), Failure> {
    // The list is how a user repairs a default that no longer exists.
    let current = target.located().unwrap_or_default();
    let mut all = contexts.list();
    all.extend(current.clone().filter(|it| !all.contains(it)));
    let rows = all.iter().map(|it| Summary::of(it, current.as_ref()));
    let columns = [
        Column {
            heading: "CURRENT",
            cell: |row| if row["current"] == true { "*" } else { " " }.to_owned(),
        },
        Column {
            heading: "NAME",
            cell: |row| text_at(row, "/name"),
        },
        Column {
            heading: "TOKEN",
            cell: |row| {
                if row["has_token"] == true {
                    "yes"
                } else {
                    "no"
                }
                .to_owned()
            },
        },
        Column {
            heading: "ADDRESSES",
            cell: |row| {
                let addresses = row["addresses"].as_array().into_iter().flatten();
                let all = addresses.chain([&row["error"]]).filter_map(Value::as_str);
                all.collect::<Vec<_>>().join(",")
            },
        },
    ];
    let document = json!({ "contexts": rows.collect::<Vec<_>>() });
    print_list(form, &document, "contexts", &columns)
}

fn show(located: &Located, target: &Target, form: OutputForm) -> Result<(), Failure> {
    Context::load(&located.path)?;
    let summary = Summary::of(located, target.located().unwrap_or_default().as_ref());
    let choose = |is_set, yes: &str, no: &str| if is_set { yes } else { no }.to_owned();
    let lines = [
        ("name", summary.name.clone()),
        ("file", summary.file.clone()),
        ("addresses", summary.addresses.join(", ")),
        ("discovered", summary.discovered.join(", ")),
        (
            "ca",
            choose(summary.has_ca, "set", "this machine's CA certificates"),
        ),
        ("token", choose(summary.has_token, "set", "none")),
    ];
    let lines = lines.iter().filter(|(_, value)| !value.is_empty());
    let text: String = lines
        .map(|(key, value)| format!("{key:<12}{value}\n"))
        .collect();
    confirm(form, &json!(summary), &escaped(&text))
}

fn show_ca(located: &Located) -> Result<(), Failure> {
    let ca = Context::load(&located.path)?.ca.ok_or_else(|| {
        let why = format!("context {} has no CA", located.label);
        Failure::new(Exit::NotFound, why, "")
    })?;
    let lines = ca.trim().lines().map(|line| format!("{}\n", line.trim()));
    print_text(&escaped(&lines.collect::<String>()))
}

fn read(file: &Path) -> Result<Context, Failure> {
    if file.as_os_str() != "-" {
        return Context::load(file);
    }
    let text = shoal_host::text::read(std::io::stdin(), CONTEXT_BYTES);
    let parsed = text.map_err(|error| error.to_string());
    let parsed = parsed.and_then(|text| Context::parse(&text));
    parsed.map_err(|why| context::invalid(&"on standard input", &why))
}

/// Overrides a context's values with those of the global flags.
fn completed(mut context: Context, flags: &Target, name: &str) -> Result<Context, Failure> {
    if let Some(list) = &flags.addresses {
        let addresses = list.split(',').map(str::trim).filter(|it| !it.is_empty());
        context.addresses = addresses.map(str::to_owned).collect();
        (context.discovered, context.preferred) = (Vec::new(), None);
    }
    context.ca = flags.ca()?.or(context.ca);
    context.token = flags.token()?.map(|(token, _)| token).or(context.token);
    context.validate().map_err(|why| {
        let hint =
            "pass a context file, or --addr https://HOST:PORT with --ca-file and --token-file";
        Failure::new(
            Exit::Usage,
            format!("cannot add context {name}: {why}"),
            hint,
        )
    })?;
    Ok(context)
}
