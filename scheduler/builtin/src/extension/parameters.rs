//! The named parameters of a job. A run receives each as an environment variable.

use std::collections::BTreeMap;

use shoal_api::extension::Extension;

use super::{Invalid, Subject};
use crate::limits::{PARAMETER_BYTES, PARAMETERS};

/// The environment variable of a parameter: `PARAM_DRY_RUN` for `dry-run`.
pub fn variable(name: &str) -> String {
    format!("PARAM_{}", name.to_ascii_uppercase().replace('-', "_"))
}

/// Validates the values of one run against the parameters of its job.
///
/// # Errors
/// A parameter is unknown, is required and missing, or has a value that no process can receive.
pub fn check_run(extension: &Extension, given: &BTreeMap<String, String>) -> Result<(), String> {
    let declared = &extension.parameters;
    if let Some(name) = given.keys().find(|name| !declared.contains_key(*name)) {
        let name = &name[..name.floor_char_boundary(shoal_api::limits::NAME_BYTES)];
        let names: Vec<&str> = declared.keys().map(String::as_str).collect();
        return Err(match names.join(", ").as_str() {
            "" => format!("unknown parameter `{name}`; the job has no parameters"),
            names => format!("unknown parameter `{name}`; the job's parameters are: {names}"),
        });
    }
    if let Some(name) = required(extension).find(|name| !given.contains_key(*name)) {
        return Err(format!(
            "parameter `{name}` is required; pass it with `shoal job run --param {name}=VALUE`"
        ));
    }
    check_values(given.values())
}

/// The parameters without a default.
pub fn required(extension: &Extension) -> impl Iterator<Item = &str> {
    let all = extension.parameters.iter();
    all.filter_map(|(name, default)| default.is_none().then_some(name.as_str()))
}

fn check_values<'a>(values: impl Iterator<Item = &'a String> + Clone) -> Result<(), String> {
    if values.clone().any(|value| value.contains('\0')) {
        return Err("a parameter must not contain a NUL character".to_owned());
    }
    match values.map(String::len).sum::<usize>() > PARAMETER_BYTES {
        true => Err(format!("the parameters exceed {PARAMETER_BYTES} bytes")),
        false => Ok(()),
    }
}

/// Validates the declarations.
pub(super) fn check(extension: &Extension, subject: Subject<'_>) -> Vec<Invalid> {
    let declared = &extension.parameters;
    let whole = match declared.len() {
        1.. if subject.ports.is_some() => Err("only a job has parameters".to_owned()),
        count if count > PARAMETERS => Err(format!("a job has at most {PARAMETERS} parameters")),
        _ => check_values(declared.values().flatten()),
    };
    if let Err(why) = whole {
        return vec![Invalid::new("parameters", why)];
    }
    let (mut problems, mut variables) = (Vec::new(), BTreeMap::new());
    for name in declared.keys() {
        let key = format!("parameters/{name}");
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-".contains(c);
        if name.is_empty() || !name.chars().all(is_plain) {
            let why = "a parameter's name consists of letters, digits, `_` and `-`";
            problems.push(Invalid::new(key, why));
        } else if let Some(other) = variables.insert(variable(name), name) {
            let why = format!("`{other}` also sets {}; rename one", variable(name));
            problems.push(Invalid::new(key, why));
        }
    }
    problems
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_run_sets_only_known_parameters_and_all_required_ones() {
        let declared = [("db", Some("main".to_owned())), ("target", None)];
        let extension = Extension {
            parameters: declared.map(|(name, value)| (name.into(), value)).into(),
            ..Extension::default()
        };
        let check = |given: &[(&str, &str)]| {
            let given = given.iter().map(|&(name, to)| (name.into(), to.into()));
            check_run(&extension, &given.collect())
        };
        assert_eq!(check(&[("target", "")]), Ok(()));
        assert!(check(&[]).unwrap_err().contains("`target` is required"));
        let unknown = check(&[("target", "a"), ("bd", "b")]).unwrap_err();
        assert!(unknown.contains("`bd`") && unknown.ends_with("db, target"));
        assert!(check(&[("target", "\0")]).unwrap_err().contains("NUL"));
        assert_eq!(variable("dry-run"), "PARAM_DRY_RUN");
    }
}
