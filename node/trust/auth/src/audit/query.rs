//! The request and the response of `/shoal/v1/audit`, shared by nodes and the CLI.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};

use crate::audit::entry::{Entry, Outcome};
use crate::audit::limits;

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
    /// Only entries that contain each of these words, which are in lower case.
    pub words: Vec<String>,
    /// The number of the newest matching entries to skip.
    pub offset: usize,
    /// The maximum number of entries.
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
            words: Vec::new(),
            offset: 0,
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
        let count = |name: &str, default| {
            let count = parameter(name).map_or(Ok(default), |text| text.parse());
            let count = count.ok().filter(|count| *count <= limits::ENTRIES_MOST);
            count.ok_or(format!(
                "`{name}` must be from 0 to {}",
                limits::ENTRIES_MOST
            ))
        };
        let search = parameter("q").unwrap_or_default().to_lowercase();
        if search.len() > limits::TEXT_BYTES {
            return Err(format!("`q` is longer than {} bytes", limits::TEXT_BYTES));
        }
        Ok(Query {
            since: time("since")?,
            until: time("until")?,
            principal: parameter("principal"),
            refused: switch("refused")?,
            words: search.split_whitespace().map(str::to_owned).collect(),
            offset: count("offset", 0)?,
            limit: count("limit", limits::ENTRIES_DEFAULT)?,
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
            ("q", Some(self.words.join(" ")).filter(|q| !q.is_empty())),
            ("offset", Some(self.offset.to_string())),
            ("limit", Some(self.limit.to_string())),
            ("verify", Some(self.verify.to_string())),
        ];
        all.into_iter()
            .filter_map(|(name, value)| Some((name, value?)))
            .collect()
    }

    /// The number of the newest matching entries that it skips or returns.
    pub fn depth(&self) -> usize {
        (self.offset + self.limit).min(limits::ENTRIES_MOST)
    }

    /// The query for one of several logs. Their entries are skipped only after they are merged.
    #[must_use]
    pub fn of_one_log(&self) -> Query {
        Query {
            offset: 0,
            limit: self.depth(),
            ..self.clone()
        }
    }

    pub(crate) fn matches(&self, entry: &Entry) -> bool {
        self.since.is_none_or(|since| entry.time >= since)
            && self.until.is_none_or(|until| entry.time <= until)
            && (self.principal.is_none() || self.principal == entry.principal)
            && (!self.refused || entry.result == Outcome::Refused)
            && (self.words.is_empty() || self.matches_words(entry))
    }

    fn matches_words(&self, entry: &Entry) -> bool {
        let source = entry.source.map(|source| source.to_string());
        let fields = [
            &entry.node,
            entry.principal.as_deref().unwrap_or_default(),
            source.as_deref().unwrap_or_default(),
            &entry.action,
            &entry.object,
            entry.result.as_str(),
            &entry.detail,
        ];
        let text = fields.join(" ").to_lowercase();
        self.words.iter().all(|word| text.contains(word))
    }
}

/// The entries of one or more nodes.
#[derive(Clone, Debug, Default, PartialEq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "AuditReport")]
pub struct Report {
    /// Oldest first.
    pub entries: Vec<Entry>,
    /// The number of matching entries. Counting stops at 10,000.
    #[serde(default)]
    pub total: usize,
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
        let with_repeats = self.entries.len();
        self.entries
            .dedup_by(|one, other| one.is_reported() && one.repeats(other));
        let added = other
            .total
            .saturating_sub(with_repeats - self.entries.len());
        self.entries
            .drain(..self.entries.len().saturating_sub(limit));
        self.total = (self.total.saturating_add(added)).min(limits::ENTRIES_MOST);
        self.nodes.extend(other.nodes);
        self.unreachable.extend(other.unreachable);
        self.verified.extend(other.verified);
    }

    /// Removes the newest `offset` entries.
    pub fn skip(&mut self, offset: usize) {
        self.entries
            .truncate(self.entries.len().saturating_sub(offset));
    }
}

/// A node that did not return its entries.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "UnreachableAuditLog")]
pub struct Unreachable {
    /// Its name.
    pub node: String,
    /// The reason.
    pub error: String,
}

/// The result of verifying one log.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "VerifiedAuditLog")]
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
    use crate::audit::Event;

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
    fn a_page_is_cut_from_the_merged_logs() {
        let log = |times: &[f64]| {
            let entry = |time: &f64| Entry {
                time: *time,
                ..Event::new("a", Outcome::Ok).0
            };
            Report {
                entries: times.iter().map(entry).collect(),
                total: times.len(),
                ..Report::default()
            }
        };
        let page = |offset| {
            let query = Query {
                offset,
                limit: 2,
                ..Query::default()
            };
            let mut report = log(&[1.0, 4.0]);
            report.merge(log(&[2.0, 3.0, 5.0]), query.depth());
            report.skip(query.offset);
            assert_eq!(report.total, 5);
            Vec::from_iter(report.entries.iter().map(|entry| entry.time))
        };
        assert_eq!(
            [0, 2, 4, 6].map(page),
            [vec![4.0, 5.0], vec![2.0, 3.0], vec![1.0], vec![]]
        );
    }

    #[test]
    fn each_word_must_occur_in_some_field() {
        let event = Event::new("POST /v2/apps", Outcome::Refused).principal("token:CI");
        let entry = event.object("/shop/web").source([10, 0, 0, 7].into()).0;
        let matches = |q: &str| parse(&[("q", q.to_owned())]).unwrap().matches(&entry);
        assert!(matches("") && matches("post ci SHOP refused 10.0.0.7"));
        assert!(!matches("post db"));
    }

    #[test]
    fn a_query_survives_its_parameters_and_bad_ones_are_named() {
        let query = Query {
            since: Some(1_700_000_000.25),
            principal: Some("a&b".to_owned()),
            refused: true,
            words: vec!["post".to_owned(), "/web".to_owned()],
            offset: 50,
            ..Query::default()
        };
        assert_eq!(parse(&query.parameters()), Ok(query));
        for (name, value) in [
            ("since", "NaN"),
            ("limit", "10001"),
            ("limit", "-1"),
            ("offset", "10001"),
            ("q", &"a".repeat(limits::TEXT_BYTES + 1)),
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
