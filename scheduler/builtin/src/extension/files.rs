//! Validates the templates of a task: their paths, modes and placeholders.

use std::collections::BTreeSet;
use std::sync::Arc;

use shoal_api::extension::{Extension, TemplateText};
use shoal_api::lifecycle::Template;
use shoal_api::secret::{Secret, SecretPlace};

use super::template::{Piece, parse};
use super::{Invalid, Subject};
use crate::limits::{TEMPLATE_BYTES, TEMPLATES};

const DEFAULT_MODE: u32 = 0o644;
/// The agent's own files in a sandbox.
const RESERVED: [&str; 3] = ["stdout", "stderr", ".private"];
/// How the names of the variables that Shoal sets begin.
const PROVIDED: [&str; 8] = [
    "CHRONOS_",
    "ENDPOINT_",
    "EP_",
    "MARATHON_",
    "MESOS_",
    "PARAM_",
    "PORT",
    "SHOAL_",
];

/// The templates as agents receive them, and the secrets that they refer to.
pub(super) fn read(
    extension: &Extension,
    subject: Subject<'_>,
    problems: &mut Vec<Invalid>,
) -> (Vec<Template>, Vec<Secret>) {
    let all = &extension.templates;
    let bytes: usize = all.values().map(|text| text.content.len()).sum();
    if all.len() > TEMPLATES || bytes > TEMPLATE_BYTES {
        let why = format!(
            "a task has at most {TEMPLATES} templates, of {TEMPLATE_BYTES} bytes in all; use `fetch` for large files"
        );
        problems.push(Invalid::new("templates", why));
        return (Vec::new(), Vec::new());
    }
    let (mut templates, mut names) = (Vec::new(), References::default());
    for (path, text) in all {
        let checked = check_path(path, extension, subject);
        match checked.and_then(|()| content(text, subject, &mut names)) {
            Ok(content) => templates.push(Template {
                path: Arc::from(path.as_str()),
                content: Arc::from(content),
                mode: text.mode.unwrap_or(DEFAULT_MODE),
            }),
            Err(why) => problems.push(Invalid::new(format!("templates/{path}"), why)),
        }
    }
    let secrets = (names.secrets.iter()).map(|name| reference(name, SecretPlace::Template));
    let values = (names.kv.iter()).map(|name| reference(name, SecretPlace::KvValue));
    (templates, secrets.chain(values).collect())
}

/// The paths that templates refer to.
#[derive(Default)]
struct References<'a> {
    secrets: BTreeSet<&'a str>,
    kv: BTreeSet<&'a str>,
}

fn reference(name: &str, place: SecretPlace) -> Secret {
    let name = Arc::from(name);
    Secret { name, place }
}

fn check_path(path: &str, extension: &Extension, subject: Subject<'_>) -> Result<(), String> {
    let is_plain = |part: &str| !matches!(part, "" | "." | "..") && !part.contains('\0');
    let mut parts = path.strip_prefix('/').unwrap_or(path).split('/');
    if !parts.all(is_plain) {
        return Err("the path must not contain empty parts, `.` or `..`".to_owned());
    }
    let first = path.split('/').next().unwrap_or_default();
    if RESERVED.contains(&first) {
        return Err(format!("the agent uses `{first}`; choose another path"));
    }
    let is_directory = |other: &&String| {
        let rest = path.strip_prefix(other.as_str());
        rest.is_some_and(|rest| rest.starts_with('/'))
    };
    if let Some(other) = extension.templates.keys().find(is_directory) {
        return Err(format!("`{other}` is a template, not a directory"));
    }
    match subject.has_secret_at(&SecretPlace::File(Arc::from(path))) {
        true => Err("a secret is mounted at this path; choose another path".to_owned()),
        false => Ok(()),
    }
}

/// The content for the agent. It adds the paths that it refers to to `names`.
fn content<'a>(
    text: &'a TemplateText,
    subject: Subject<'_>,
    names: &mut References<'a>,
) -> Result<String, String> {
    let (mut content, mut is_secret) = (String::new(), false);
    for token in parse(&text.content)? {
        let at_line = |why: String| format!("line {}: {why}", token.line);
        match token.piece {
            Piece::Port(name) => {
                let mapping = subject.port(name).map_err(at_line)?.mapping.as_ref();
                // An app has no variable for its container port.
                if let Some(mapping) = mapping.filter(|mapping| mapping.inside != 0) {
                    content.push_str(&mapping.inside.to_string());
                    continue;
                }
            }
            Piece::Index if subject.ports.is_none() => {
                return Err(at_line("a job has no `index`".to_owned()));
            }
            Piece::Env(name) if subject.has_secret_at(&SecretPlace::Variable(name.into())) => {
                is_secret = true;
            }
            Piece::Env(name) if !subject.has_variable(name) => {
                let why = format!("the environment variable {name} is not set; add it to `env`");
                return Err(at_line(why));
            }
            Piece::Secret(name) => {
                reference(name, SecretPlace::Template)
                    .check()
                    .map_err(at_line)?;
                names.secrets.insert(name);
                is_secret = true;
            }
            Piece::Kv(name) => {
                let why =
                    || at_line("a `kv` path must not contain empty parts, `.` or `..`".to_owned());
                reference(name, SecretPlace::KvValue)
                    .check()
                    .map_err(|_| why())?;
                names.kv.insert(name);
            }
            Piece::Text(_) | Piece::Index | Piece::Host | Piece::Env(_) => {}
        }
        content.push_str(token.source);
    }
    match text.mode {
        Some(mode) if mode > 0o777 => Err("`mode` must be at most 0777".to_owned()),
        Some(mode) if is_secret && mode & 0o177 != 0 => {
            Err("a template with a secret always has mode 0400; remove `mode`".to_owned())
        }
        Some(_) | None => Ok(content),
    }
}

impl Subject<'_> {
    fn has_secret_at(self, place: &SecretPlace) -> bool {
        self.secrets.iter().any(|secret| secret.place == *place)
    }

    fn has_variable(self, name: &str) -> bool {
        name == "HOST"
            || PROVIDED.iter().any(|start| name.starts_with(start))
            || self.environment.iter().any(|(own, _)| **own == *name)
    }
}
