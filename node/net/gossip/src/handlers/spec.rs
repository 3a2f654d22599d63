//! Parses a handler's specification: `[TYPE[:NAME][,TYPE…]=]SCRIPT`.

use std::sync::Arc;

use super::Dialect;
use super::job::Trigger;

/// Serf's event types.
const WORDS: &[&str] = &[
    "*",
    "member-join",
    "member-leave",
    "member-failed",
    "member-update",
    "member-reap",
    "user",
    "query",
];

/// A script, and the events that trigger it.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct HandlerSpec {
    /// The event filters, such as `user:deploy`. Empty matches all events.
    pub on: Vec<Arc<str>>,
    /// The command line for `/bin/sh -c`.
    pub script: Arc<str>,
}

impl HandlerSpec {
    /// Parses a specification.
    ///
    /// # Errors
    /// The script is missing, or an event type is unknown.
    pub fn parse(text: &str) -> Result<HandlerSpec, String> {
        let (filter, script) = match text.split_once('=') {
            Some((filter, script)) if filter.split(',').all(looks_like_type) => {
                (Some(filter), script)
            }
            // The script itself may contain `=`.
            Some(_) | None => (None, text),
        };
        if script.trim().is_empty() {
            return Err(format!(
                "'{text}' has no script, expected [TYPE[:NAME]=]SCRIPT"
            ));
        }
        let mut on = Vec::new();
        for kind in filter.into_iter().flat_map(|filter| filter.split(',')) {
            if !is_type(kind) {
                return Err(format!(
                    "'{kind}' is not an event type, expected one of {}, user:NAME, query:NAME",
                    WORDS.join(", ")
                ));
            }
            on.push(Arc::from(kind));
        }
        Ok(HandlerSpec {
            on,
            script: Arc::from(script),
        })
    }

    /// How often the script runs for an event. Serf runs it once for each type that matches.
    pub fn runs(&self, trigger: &Trigger, dialect: Dialect) -> usize {
        if self.on.is_empty() {
            return 1;
        }
        let matches = self.on.iter().filter(|kind| selects(kind, trigger)).count();
        match dialect {
            Dialect::Native => matches.min(1),
            Dialect::Serf(_) => matches,
        }
    }
}

/// Whether an event type, such as `user:deploy`, matches an event.
pub fn selects(kind: &str, trigger: &Trigger) -> bool {
    match kind.split_once(':') {
        Some((kind, name)) => kind == trigger.word() && Some(name) == trigger.name(),
        None => kind == "*" || kind == trigger.word(),
    }
}

/// Whether a string looks like an event type, even a misspelled one.
fn looks_like_type(text: &str) -> bool {
    let kind = text.split(':').next().unwrap_or_default();
    is_type(text) || (!kind.is_empty() && kind.bytes().all(|b| b.is_ascii_lowercase() || b == b'-'))
}

pub fn is_type(text: &str) -> bool {
    match text.split_once(':') {
        Some((kind, name)) => {
            matches!(kind, "user" | "query") && !name.is_empty() && !name.contains('=')
        }
        None => WORDS.contains(&text),
    }
}
