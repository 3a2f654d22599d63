//! Merges an image's process defaults with a task's settings.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::image::Rules;

/// The execution parameters in an image's configuration. Source: the OCI image specification.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "PascalCase", default)]
pub struct Process {
    /// `USER[:GROUP]`, by name or number; root where it is empty.
    pub user: Option<String>,
    /// `NAME=VALUE` each.
    pub env: Option<Vec<String>>,
    /// The program, and the first of its arguments.
    pub entrypoint: Option<Vec<String>>,
    /// The other arguments, or the program with all of them if there is no entrypoint.
    pub cmd: Option<Vec<String>>,
    pub working_dir: Option<String>,
    /// The name or number of the signal that stops it gracefully.
    pub stop_signal: Option<String>,
    /// The directories in which it keeps data.
    pub volumes: Option<BTreeMap<String, Option<Empty>>>,
}

/// The value of a JSON object that is used as a set.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Empty {}

impl Process {
    /// The argument vector of a task that names no program.
    ///
    /// # Errors
    /// There is no program to run.
    pub fn words(&self, rules: Rules, arguments: &[Arc<str>]) -> Result<Vec<String>, String> {
        let entrypoint = self.entrypoint.clone().unwrap_or_default();
        let own = self.cmd.clone().unwrap_or_default();
        let given = arguments.iter().map(ToString::to_string);
        let words: Vec<String> = match (entrypoint.is_empty(), rules) {
            (_, _) if arguments.is_empty() => entrypoint.into_iter().chain(own).collect(),
            (false, _) => entrypoint.into_iter().chain(given).collect(),
            (true, Rules::Mesos) => own.into_iter().take(1).chain(given).collect(),
            (true, Rules::Docker) => given.collect(),
        };
        let nothing = || "the image has no default command: specify one".to_owned();
        // An empty name counts as no program.
        let has_name = words.first().is_some_and(|program| !program.is_empty());
        match (has_name, rules, self.has_program()) {
            (true, Rules::Docker, _) | (true, Rules::Mesos, true) => Ok(words),
            (_, _, _) => Err(nothing()),
        }
    }

    fn has_program(&self) -> bool {
        let some = |words: &Option<Vec<String>>| words.as_ref().is_some_and(|all| !all.is_empty());
        some(&self.entrypoint) || some(&self.cmd)
    }

    /// Adds its environment to that of a task, whose own variables stay as they are.
    pub fn join(&self, environment: &mut Vec<(String, String)>, own: &shoal_api::Environment) {
        let variables = self.env.iter().flatten();
        // An entry without `=` is skipped. Source: Mesos.
        for (name, value) in variables.filter_map(|variable| variable.split_once('=')) {
            let is_good = !name.is_empty() && !name.contains('\0') && !value.contains('\0');
            if is_good && own.get(name).is_none() {
                environment.retain(|(known, _)| known != name);
                environment.push((name.to_owned(), value.to_owned()));
            }
        }
    }

    /// The usable paths of its volumes, relative to the root.
    pub fn volume_paths(&self) -> impl Iterator<Item = &str> {
        let paths = self.volumes.iter().flatten();
        let paths = paths.map(|(path, _)| path.trim_matches('/'));
        let is_plain =
            |path: &str| !path.contains('\0') && path.split('/').all(|name| name != "..");
        paths.filter(move |path| !matches!(*path, "" | ".") && is_plain(path))
    }

    /// Whether the image has a `VOLUME` at, above or below a path.
    pub fn overlaps_volume(&self, path: &str) -> bool {
        let names = path.trim_matches('/').split('/');
        self.volume_paths()
            .any(|it| it.split('/').zip(names.clone()).all(|(a, b)| a == b))
    }

    /// The working directory, if the image names a valid one.
    pub fn folder(&self) -> Option<&str> {
        let folder = self.working_dir.as_deref();
        folder.filter(|folder| folder.starts_with('/') && !folder.contains('\0'))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn words(entrypoint: &str, cmd: &str, rules: Rules, arguments: &str) -> String {
        let list = |text: &str| Some(text.split_whitespace().map(str::to_owned).collect());
        let process = Process {
            entrypoint: list(entrypoint),
            cmd: list(cmd),
            ..Process::default()
        };
        let arguments: Vec<Arc<str>> = arguments.split_whitespace().map(Arc::from).collect();
        let words = process.words(rules, &arguments);
        words.map_or_else(|_| "nothing".to_owned(), |words| words.join(" "))
    }

    /// Source: the table in the documentation of Mesos' isolator `docker/runtime`, rows 1 and 2.
    #[test]
    fn arguments_follow_the_table_of_mesos() {
        for (entrypoint, cmd, arguments, expected) in [
            ("", "", "", "nothing"),
            ("", "c d", "", "c d"),
            ("e f", "", "", "e f"),
            ("e f", "c d", "", "e f c d"),
            ("", "", "x y", "nothing"),
            ("", "c d", "x y", "c x y"),
            ("e f", "", "x y", "e f x y"),
            ("e f", "c d", "x y", "e f x y"),
        ] {
            assert_eq!(words(entrypoint, cmd, Rules::Mesos, arguments), expected);
        }
    }

    #[test]
    fn docker_takes_the_first_argument_for_the_program() {
        for (entrypoint, cmd, arguments, expected) in [
            ("", "", "", "nothing"),
            ("", "", "x y", "x y"),
            ("", "c d", "x y", "x y"),
            ("e f", "c d", "", "e f c d"),
            ("e f", "c d", "x y", "e f x y"),
        ] {
            assert_eq!(words(entrypoint, cmd, Rules::Docker, arguments), expected);
        }
    }

    #[test]
    fn a_tasks_own_variables_win() {
        let process = Process {
            env: Some(
                ["PATH=/image", "A=image=x", "none", "=x"]
                    .map(str::to_owned)
                    .to_vec(),
            ),
            ..Process::default()
        };
        let pair = |name: &str, value: &str| (name.to_owned(), value.to_owned());
        let mut all = vec![
            pair("PATH", "/agent"),
            pair("A", "task"),
            pair("B", "agent"),
        ];
        process.join(&mut all, &vec![("A".into(), "task".into())].into());
        let expected = [
            pair("A", "task"),
            pair("B", "agent"),
            pair("PATH", "/image"),
        ];
        assert_eq!(all, expected);
    }
}
