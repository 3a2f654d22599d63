//! Translates Mesos' `CommandInfo`.

use std::sync::Arc;

use shoal_api::Command;
use shoal_api::task::Uri;

use crate::proto::v1;
use crate::proto::v1::environment::variable::Type;

/// The command itself.
///
/// # Errors
/// There is nothing to run.
pub fn command(info: &v1::CommandInfo) -> Result<Command, String> {
    let value = info.value().trim();
    if info.shell() {
        if value.is_empty() {
            return Err("Shell command is not specified".to_owned());
        }
        return Ok(Command::Shell(Arc::from(info.value())));
    }
    if value.is_empty() {
        return Err("Executable path is not specified".to_owned());
    }
    Ok(Command::Exec {
        program: Arc::from(info.value()),
        arguments: info
            .arguments
            .iter()
            .map(|a| Arc::from(a.as_str()))
            .collect(),
    })
}

/// The user, if it is set.
pub fn user(info: &v1::CommandInfo) -> Option<Arc<str>> {
    let user = info.user.as_deref().filter(|user| !user.is_empty());
    user.map(Arc::from)
}

/// The environment's plain variables, in order.
pub fn variables(info: &v1::CommandInfo) -> Vec<(Arc<str>, Arc<str>)> {
    let all = info.environment.iter().flat_map(|e| &e.variables);
    all.filter(|v| v.r#type() == Type::Value)
        .map(|v| (Arc::from(v.name()), Arc::from(v.value())))
        .collect()
}

/// Validates the environment.
///
/// # Errors
/// The first inconsistent variable.
pub fn environment(info: &v1::CommandInfo) -> Result<(), String> {
    for variable in info.environment.iter().flat_map(|e| &e.variables) {
        let name = variable.name();
        let fail = |why: &str| Err(format!("Environment variable '{name}' {why}"));
        match variable.r#type() {
            Type::Unknown => {
                return Err("Environment variable of type 'UNKNOWN' is not allowed".to_owned());
            }
            Type::Value if variable.value.is_none() => {
                return fail("of type 'VALUE' must have a value set");
            }
            Type::Value if variable.secret.is_some() => {
                return fail("of type 'VALUE' must not have a secret set");
            }
            Type::Secret if variable.secret.is_none() => {
                return fail("of type 'SECRET' must have a secret set");
            }
            Type::Secret if variable.value.is_some() => {
                return fail("of type 'SECRET' must not have a value set");
            }
            Type::Secret if has_nul(variable) => {
                return fail(
                    "specifies a secret containing null bytes, which is not allowed in the environment",
                );
            }
            Type::Value if name.is_empty() || name.contains(['=', '\0']) => {
                return fail("has an invalid name");
            }
            Type::Value if variable.value().contains('\0') => {
                return fail("contains a null byte, which is not allowed");
            }
            Type::Value | Type::Secret => {}
        }
    }
    Ok(())
}

fn has_nul(variable: &v1::environment::Variable) -> bool {
    let value = variable.secret.as_ref().and_then(|s| s.value.as_ref());
    value.is_some_and(|v| v.data().contains(&0))
}

/// The URIs to fetch.
///
/// # Errors
/// A file name in the sandbox is invalid.
pub fn uris(info: &v1::CommandInfo) -> Result<Vec<Uri>, String> {
    info.uris.iter().map(uri).collect()
}

fn uri(uri: &v1::command_info::Uri) -> Result<Uri, String> {
    let value = uri.value();
    let path = plain(value);
    let path = path.split_once("://").map_or(path, |(_, path)| path);
    let last = path.rsplit_once('/').map_or("", |(_, last)| last);
    let file = uri.output_file.as_deref().unwrap_or(last);
    let inside = |part: &str| !matches!(part, "" | "." | "..");
    if !file.split('/').all(inside) || file.contains('\0') {
        return Err(format!(
            "URI '{value}' cannot be written as '{file}' within the sandbox"
        ));
    }
    Ok(Uri {
        value: Arc::from(value),
        file: Arc::from(file),
        executable: uri.executable(),
        extract: uri.extract(),
    })
}

/// A URI without its digest suffix.
fn plain(value: &str) -> &str {
    value
        .split_once("#sha256=")
        .map_or(value, |(plain, _)| plain)
}

/// The URIs that the agent may cache.
pub fn kept(info: &v1::CommandInfo) -> Vec<Arc<str>> {
    let kept = info.uris.iter().filter(|uri| uri.cache());
    kept.map(|uri| Arc::from(plain(uri.value()))).collect()
}

/// Whether the fetcher supports this URI's scheme.
fn can_be_fetched(uri: &v1::command_info::Uri) -> bool {
    let known = ["http://", "https://", "file:///", "/"];
    known.iter().any(|start| uri.value().starts_with(start))
}

/// The unsupported features that the command requests.
pub fn unsupported(info: &v1::CommandInfo) -> Vec<&'static str> {
    let mut found = Vec::new();
    if !info.uris.iter().all(can_be_fetched) {
        found.push("URIs other than HTTP and local files");
    }
    if has_secrets(info) {
        found.push("secrets");
    }
    found
}

/// Whether a variable of the command is a secret.
pub fn has_secrets(info: &v1::CommandInfo) -> bool {
    let mut all = info.environment.iter().flat_map(|e| &e.variables);
    all.any(|variable| variable.r#type() == Type::Secret)
}
