//! The ports of a job, their announcement, and the bindings by which commands refer to them.

use std::collections::{BTreeMap, BTreeSet};

use serde_json::{Value, json};

use super::{Kind, non_empty, references, string};
use crate::field::Field;
use crate::limits::TASK_ENTRIES;

/// Aurora declares no ports: a task has those that its commands and its port map mention.
pub(super) struct Ports<'a> {
    kind: Kind,
    primary: &'a str,
    aliases: BTreeMap<&'a str, &'a str>,
    /// The ports by name, each with its number if that is fixed.
    used: BTreeMap<&'a str, Option<u16>>,
}

impl<'a> Ports<'a> {
    pub(super) fn new(job: &Field<'a>, kind: Kind) -> Ports<'a> {
        let announce = job.get("announce");
        let (primary, map) = (
            non_empty(&announce.get("primary_port")).unwrap_or("http"),
            announce.get("portmap"),
        );
        let mut ports = Ports {
            kind,
            primary,
            aliases: BTreeMap::new(),
            used: BTreeMap::new(),
        };
        let mut entries = Vec::from_iter(
            map.members()
                .iter()
                .map(|(name, it)| (*name, it.required())),
        );
        if entries.len() > TASK_ENTRIES {
            map.error(&format!("more than {TASK_ENTRIES} entries"));
            return ports;
        }
        if announce.is_set() && !map.is_set() {
            entries.push(("aurora", primary));
        }
        let mut fixed = BTreeMap::new();
        for (name, target) in entries {
            let target = match target.parse::<u16>() {
                Ok(number) => *fixed.entry(number).or_insert(name),
                Err(_) if target == "{{primary_port}}" => primary,
                Err(_) => target,
            };
            ports
                .aliases
                .extend((name != target).then_some((name, target)));
        }
        ports
            .used
            .extend(fixed.into_iter().map(|(number, name)| (name, Some(number))));
        for name in ports.aliases.keys() {
            let target = ports.resolve(name);
            if ports.aliases.contains_key(target) {
                map.error("the aliases form a cycle");
            }
            ports.used.entry(target).or_default();
        }
        ports
    }

    /// The name of the port behind a name or an alias, if the task has it.
    pub(super) fn find(&self, name: &'a str) -> Option<&'a str> {
        Some(self.resolve(name)).filter(|it| self.used.contains_key(it))
    }

    /// Quotes a command line as one shell word, in which only the bindings expand.
    ///
    /// Thermos replaces bindings before Bash parses the line, so they also work in single quotes.
    pub(super) fn command(&mut self, field: &Field<'a>) -> String {
        let mut text = string(field).unwrap_or_else(|| field.required());
        let mut quoted = String::new();
        while let Some((before, reference, after)) = references::split(text) {
            quoted += &escape(before);
            if before.contains("{{thermos.ports[") {
                field.error("the name of a port cannot contain a binding");
            }
            let port = reference
                .strip_prefix("thermos.ports[")
                .and_then(|it| it.strip_suffix(']'));
            quoted += &match (reference, port) {
                (_, Some(name)) => self.number(name),
                ("mesos.instance", _) if self.kind == Kind::Cron => "0".to_owned(),
                ("mesos.instance", _) => "${SHOAL_INSTANCE_INDEX}".to_owned(),
                ("mesos.hostname", _) => "${HOST}".to_owned(),
                ("thermos.task_id", _) => "${MESOS_TASK_ID}".to_owned(),
                _ => {
                    let literal = ["{{", reference.trim_matches('&'), "}}"].concat();
                    if !reference.starts_with('&') {
                        field.warn(&format!(
                            "{literal} is not bound, and stays in the command as text"
                        ));
                    }
                    escape(&literal)
                }
            };
            text = after;
        }
        format!("\"{quoted}{}\"", escape(text))
    }

    /// Requests a port, and returns the shell's expression for its number.
    pub(super) fn number(&mut self, name: &'a str) -> String {
        let name = self.resolve(name);
        match *self.used.entry(name).or_default() {
            Some(number) => number.to_string(),
            None if self.kind == Kind::Cron => "0".to_owned(),
            None => format!("${{{}}}", variable(name)),
        }
    }

    /// Adds `ports` to the definition.
    pub(super) fn declare(&self, job: &Field<'_>, native: &mut Value) {
        let announce = job.get("announce");
        if self.kind == Kind::Cron {
            for (name, _) in self.used.iter().filter(|(_, number)| number.is_none()) {
                job.get("task").warn(&format!(
                    "not converted: a scheduled job gets no ports, so the port `{name}` is 0"
                ));
            }
            if announce.is_set() {
                announce.warn("not converted: only services have a serverset");
            }
            return announce.skip();
        }
        announce
            .get("zk_path")
            .unsupported("the path is `zookeeper_serversets`, followed by the service's name");
        let primary = self.find(self.primary);
        if announce.is_set() && primary.is_none() {
            announce
                .get("primary_port")
                .warn("not converted: the task has no such port");
        }
        for name in self.aliases.keys() {
            announce.get("portmap").warn(&format!(
                "not converted: the serverset omits the alias `{name}`"
            ));
        }
        let mut variables = BTreeSet::new();
        for (&name, number) in &self.used {
            if word(name) != name {
                job.get("task").error(&format!(
                    "invalid port name {name:?}: use letters, digits, `-` and `_`"
                ));
            }
            if !variables.insert(variable(name)) {
                job.get("task").error(&format!(
                    "two ports would both be ${}; rename `{name}`",
                    variable(name)
                ));
            }
            // A serverset member's `serviceEndpoint` is its port `http`, or else its first by name.
            let displaces = primary.is_some_and(|it| (name != "http", name) < (it != "http", it));
            if announce.is_set() && displaces {
                announce.warn(&format!("not converted: the serverset omits the port `{name}`, which would replace the primary port"));
            }
            if let Some(number) = number {
                announce.get("portmap").warn(&format!(
                    "only agents whose `resources` include the port {number} can run the service"
                ));
            }
            let port = json!({ "host": number, "serverset": announce.is_set() && !displaces });
            native["ports"][name] = shoal_document::sparse::pruned(port).into();
        }
    }

    fn resolve(&self, name: &'a str) -> &'a str {
        let chain = std::iter::successors(Some(name), |it| self.aliases.get(it).copied());
        chain.take(self.aliases.len() + 1).last().unwrap_or(name)
    }
}

fn variable(port: &str) -> String {
    format!(
        "PORT_{}",
        port.to_ascii_uppercase()
            .replace(|it: char| !it.is_ascii_alphanumeric(), "_")
    )
}

/// Quotes a string as one shell word, if it needs quotes.
pub(super) fn word(text: &str) -> String {
    match text
        .chars()
        .all(|it| it.is_ascii_alphanumeric() || "-_./".contains(it))
    {
        true => text.to_owned(),
        false => format!("\"{}\"", escape(text)),
    }
}

/// Escapes a string for the shell's double quotes.
fn escape(text: &str) -> String {
    escape_each(text, "\\\"$`")
}

/// Puts a backslash before each of the `special` characters.
pub(super) fn escape_each(text: &str, special: &str) -> String {
    text.chars()
        .flat_map(|it| special.contains(it).then_some('\\').into_iter().chain([it]))
        .collect()
}
