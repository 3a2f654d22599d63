//! The request and the response of `/shoal/v1/audit`, shared by nodes and the CLI.

use serde::{Deserialize, Serialize};

use crate::entry::{Entry, Outcome};
use crate::limits;

/// The route.
pub const PATH: &str = "/shoal/v1/audit";

/// Selects entries.
#[derive(Clone, Debug, PartialEq)]
pub struct Query {
    /// The earliest time, in seconds since 1970.
    pub since: Option<f64>,
    /// The latest time.
    pub until: Option<f64>,
    /// Only the entries of this principal.
    pub principal: Option<String>,
    /// Only refusals.
    pub refused: bool,
    /// Only so many of the newest entries.
    pub limit: usize,
    /// Also verify the hash chains.
    pub verify: bool,
}

impl Default for Query {
    fn default() -> Query {
        Query {
            since: None,
            until: None,
            principal: None,
            refused: false,
            limit: limits::ENTRIES_DEFAULT,
            verify: false,
        }
    }
}

impl Query {
    /// Reads the parameters of a URL through `parameter`.
    ///
    /// # Errors
    /// A message that names the invalid parameter.
    pub fn parse(parameter: impl Fn(&str) -> Option<String>) -> Result<Query, String> {
        let time = |name: &str| {
            let parse = |text: String| text.parse().ok().filter(|time: &f64| time.is_finite());
            let time = parameter(name)
                .map(|text| parse(text).ok_or(format!("`{name}` must be seconds since 1970")));
            time.transpose()
        };
        let switch = |name: &str| match parameter(name).as_deref() {
            None | Some("false") => Ok(false),
            Some("true") => Ok(true),
            Some(_) => Err(format!("`{name}` must be true or false")),
        };
        let limit = parameter("limit").map_or(Ok(limits::ENTRIES_DEFAULT), |text| text.parse());
        let limit = limit.ok().filter(|limit| *limit <= limits::ENTRIES_MOST);
        Ok(Query {
            since: time("since")?,
            until: time("until")?,
            principal: parameter("principal"),
            refused: switch("refused")?,
            limit: limit.ok_or(format!(
                "`limit` must be from 0 to {}",
                limits::ENTRIES_MOST
            ))?,
            verify: switch("verify")?,
        })
    }

    /// Its parameters, not yet percent-encoded.
    pub fn parameters(&self) -> Vec<(&'static str, String)> {
        let all = [
            ("since", self.since.map(|time| time.to_string())),
            ("until", self.until.map(|time| time.to_string())),
            ("principal", self.principal.clone()),
            ("refused", Some(self.refused.to_string())),
            ("limit", Some(self.limit.to_string())),
            ("verify", Some(self.verify.to_string())),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }

    pub(crate) fn matches(&self, entry: &Entry) -> bool {
        self.since.is_none_or(|since| entry.time >= since)
            && self.until.is_none_or(|until| entry.time <= until)
            && (self.principal.is_none() || self.principal == entry.principal)
            && (!self.refused || entry.result == Outcome::Refused)
    }
}

/// The entries of one or more nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize)]
pub struct Report {
    /// Oldest first.
    pub entries: Vec<Entry>,
    /// The names of the nodes that answered.
    pub nodes: Vec<String>,
    /// The nodes whose entries are missing.
    pub unreachable: Vec<Unreachable>,
    /// One result for each log of each node, if the query has `verify`.
    pub verified: Vec<Verified>,
}

impl Report {
    /// Adds another report, and keeps the newest `limit` entries.
    pub fn merge(&mut self, other: Report, limit: usize) {
        self.entries.extend(other.entries);
        self.entries
            .sort_by(|one, other| one.time.total_cmp(&other.time));
        self.entries
            .drain(..self.entries.len().saturating_sub(limit));
        self.nodes.extend(other.nodes);
        self.unreachable.extend(other.unreachable);
        self.verified.extend(other.verified);
    }
}

/// A node that did not return its entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Unreachable {
    /// Its name.
    pub node: String,
    /// The reason.
    pub error: String,
}

/// The result of verifying one log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
pub struct Verified {
    /// The node's name.
    pub node: String,
    /// `changes` or `refusals`.
    pub log: String,
    /// The `seq` of the oldest entry that rotation has kept.
    pub first: u64,
    /// The `seq` of the newest entry; 0 if there is none.
    pub last: u64,
    /// The hash of the newest entry, which covers all earlier ones.
    pub hash: String,
    /// The first break in the chain.
    pub problem: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn parse(parameters: &[(&str, String)]) -> Result<Query, String> {
        Query::parse(|wanted| {
            Some(
                parameters
                    .iter()
                    .find(|(name, _)| *name == wanted)?
                    .1
                    .clone(),
            )
        })
    }

    #[test]
    fn a_query_survives_its_parameters_and_bad_ones_are_named() {
        let query = Query {
            since: Some(1_700_000_000.25),
            principal: Some("a&b".to_owned()),
            refused: true,
            ..Query::default()
        };
        assert_eq!(parse(&query.parameters()), Ok(query));
        for (name, value) in [
            ("since", "NaN"),
            ("limit", "10001"),
            ("limit", "-1"),
            ("verify", "1"),
        ] {
            assert!(
                parse(&[(name, value.to_owned())])
                    .unwrap_err()
                    .contains(name)
            );
        }
    }
}
