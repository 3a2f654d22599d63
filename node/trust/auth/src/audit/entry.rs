//! What is recorded, and the entry that it becomes.

use std::net::IpAddr;

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::limits;

/// The prefixes of API tokens, join tokens and recovery keys.
const SECRET_PREFIXES: [&str; 3] = ["shoal_api_", "shoal_join_", "shoal_recovery_"];
/// No token is shorter. A name such as `shoal_api_gateway` is.
const SECRET_BYTES_LEAST: usize = 48;

/// How an action ended.
#[derive(
    Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema,
)]
#[serde(rename_all = "lowercase")]
#[schemars(rename = "AuditResult")]
pub enum Outcome {
    /// It was carried out.
    Ok,
    /// The caller was not authenticated, not authorized or over its rate limit.
    Refused,
    /// It was invalid or in conflict, and changed nothing.
    Failed,
    /// It may have been carried out: the server failed, or the caller disconnected.
    Unknown,
}

impl Outcome {
    /// Its name in entries and metrics.
    pub fn as_str(self) -> &'static str {
        match self {
            Outcome::Ok => "ok",
            Outcome::Refused => "refused",
            Outcome::Failed => "failed",
            Outcome::Unknown => "unknown",
        }
    }
}

/// One line of the log, without its hashes.
#[derive(Clone, Debug, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AuditEntry")]
pub struct Entry {
    /// Its position in its node's log of changes or of refusals, from 1.
    pub seq: u64,
    /// Seconds since 1970, by the node's clock.
    pub time: f64,
    /// The name of the node that recorded it.
    pub node: String,
    /// The authenticated caller.
    pub principal: Option<String>,
    /// The caller's address.
    pub source: Option<IpAddr>,
    /// The method and path of a request, or the name of a call.
    pub action: String,
    /// What the action names. Several names are separated by commas.
    pub object: String,
    /// How it ended.
    pub result: Outcome,
    /// The HTTP status.
    pub status: Option<u16>,
    /// The reason for a refusal, where the status does not give it.
    pub detail: String,
    /// How many events it stands for. More than 1 for aggregated refusals.
    pub count: u64,
}

impl Entry {
    /// An entry from another node, within this node's limits.
    pub(crate) fn received_from(self, node: &str) -> Entry {
        Entry {
            node: node.to_owned(),
            principal: self.principal.map(|it| clean(&it, limits::TEXT_BYTES)),
            action: clean(&self.action, limits::TEXT_BYTES),
            object: clean(&self.object, limits::OBJECT_BYTES),
            detail: clean(&self.detail, limits::TEXT_BYTES),
            ..self
        }
    }

    /// Whether it belongs in the log of changes. A caller without credentials can cause an unknown outcome by
    /// disconnecting, and must not be able to fill that log.
    pub(crate) fn is_change(&self) -> bool {
        match self.result {
            Outcome::Ok => true,
            Outcome::Unknown => self.principal.is_some(),
            Outcome::Refused | Outcome::Failed => false,
        }
    }
}

/// Something to record. Never pass a request body, a token or a secret's value.
#[derive(Debug)]
#[must_use = "call `record`"]
pub struct Event(pub(crate) Entry);

impl Event {
    /// An action that has just ended.
    pub fn new(action: &str, result: Outcome) -> Event {
        Event(Entry {
            seq: 0,
            time: shoal_host::clock::calendar().as_seconds(),
            node: String::new(),
            principal: None,
            source: None,
            action: clean(action, limits::TEXT_BYTES),
            object: String::new(),
            result,
            status: None,
            detail: String::new(),
            count: 1,
        })
    }

    /// Sets the caller. It must be authenticated: a claimed name belongs in the object.
    pub fn principal(mut self, principal: &str) -> Event {
        self.0.principal = Some(clean(principal, limits::TEXT_BYTES));
        self
    }

    /// Sets the caller's address.
    pub fn source(mut self, source: IpAddr) -> Event {
        self.0.source = Some(source.to_canonical());
        self
    }

    /// Sets what the action names.
    pub fn object(mut self, object: &str) -> Event {
        self.0.object = clean(object, limits::OBJECT_BYTES);
        self
    }

    /// Sets the reason for the outcome.
    pub fn detail(mut self, detail: &str) -> Event {
        self.0.detail = clean(detail, limits::DETAIL_BYTES);
        self
    }
}

/// Cuts a string to `limit` bytes, and removes tokens that a caller typed in the place of a name.
fn clean(text: &str, limit: usize) -> String {
    let start = &text[..text.floor_char_boundary(limit + SECRET_BYTES_LEAST)];
    let is_separator = |c: char| !c.is_ascii_alphanumeric() && !"-_".contains(c);
    let mut cleaned = String::new();
    for word in start.split_inclusive(is_separator) {
        let end = word.trim_end_matches(is_separator).len();
        let found = SECRET_PREFIXES
            .iter()
            .filter_map(|prefix| word.find(prefix));
        match found.min().filter(|at| end - at >= SECRET_BYTES_LEAST) {
            Some(at) => cleaned.extend([&word[..at], "[redacted]", &word[end..]]),
            None => cleaned.push_str(word),
        }
    }
    if start.len() < text.len() {
        // The input was cut, so its last word may be an unrecognized part of a token.
        cleaned.truncate(
            cleaned.floor_char_boundary(cleaned.len().saturating_sub(SECRET_BYTES_LEAST)),
        );
    } else if cleaned.len() <= limit {
        return cleaned;
    }
    cleaned.truncate(cleaned.floor_char_boundary(limit));
    cleaned + "…"
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn long_strings_are_cut_and_tokens_are_removed() {
        assert_eq!(clean("añb", 2), "a…");
        assert_eq!(clean("a\nb", 3), "a\nb");
        for prefix in SECRET_PREFIXES {
            let path = format!("/tokens/{prefix}1f_{}/revoke", "Ab-9".repeat(11));
            assert_eq!(clean(&path, 100), "/tokens/[redacted]/revoke");
            assert!(!clean(&path, 30).contains("Ab"));
            assert_eq!(
                clean(&format!("/{prefix}web"), 100),
                format!("/{prefix}web")
            );
        }
    }
}
