//! The types of queries: requests to all or some members, each of which may answer once.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use prost::Message;
use regex::{Regex, RegexBuilder};
use shoal_api::member::{Member, Tags};
use shoal_api::{Instant, Name, NodeId};
use thiserror::Error;

use super::{EventError, EventName, LamportTime, proto};
use crate::limits;

/// Why the filter of a query, or of a list of members, is refused.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum FilterError {
    /// Too many conditions.
    #[error("the filter has {count} names and tags, at most {limit} are allowed", limit = limits::FILTERS)]
    Count { count: usize },
    /// The regular expression is invalid or too large.
    #[error("the filter for tag '{key}' is not a valid regular expression: {why}")]
    Expression { key: Arc<str>, why: String },
}

/// Why a query or an answer is refused. Nothing was sent.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum QueryError {
    /// The name is invalid.
    #[error(transparent)]
    Name(#[from] EventError),
    /// The filter is invalid.
    #[error(transparent)]
    Filter(#[from] FilterError),
    /// Name, payload and filter are too long together.
    #[error("name, payload and filter take {bytes} bytes, at most {limit} are allowed", limit = limits::QUERY_BYTES)]
    Length { bytes: usize },
    /// The timeout is out of range.
    #[error("timeout {timeout:?} is not between 1 ms and {limit:?}", limit = limits::QUERY_TIMEOUT)]
    Timeout { timeout: Duration },
    /// The relay factor is too high.
    #[error("relay factor {relay} is above {limit}", limit = limits::RELAYS)]
    Relay { relay: u8 },
    /// An answer is too long.
    #[error("answer has {bytes} bytes, at most {limit} are allowed", limit = limits::ANSWER_BYTES)]
    Answer { bytes: usize },
}

/// Selects the members that have one of the names, if any are given, and whose tags match all expressions.
/// An expression must match the whole value. A missing tag counts as empty.
#[derive(Clone, Debug, Default)]
pub struct Filter {
    names: Vec<Name>,
    tags: Vec<(Arc<str>, Regex)>,
}

impl Filter {
    /// Compiles a filter.
    ///
    /// # Errors
    /// [`FilterError`] names the invalid condition.
    pub fn new(names: Vec<Name>, tags: &[(Arc<str>, Arc<str>)]) -> Result<Filter, FilterError> {
        let count = names.len() + tags.len();
        if count > limits::FILTERS {
            return Err(FilterError::Count { count });
        }
        let tags = tags.iter().map(|(key, expression)| {
            let whole = format!("^(?:{expression})$");
            let built = RegexBuilder::new(&whole)
                .size_limit(limits::EXPRESSION_BYTES)
                .nest_limit(limits::EXPRESSION_NESTS)
                .build();
            match built {
                Ok(regex) => Ok((Arc::clone(key), regex)),
                Err(error) => Err(FilterError::Expression {
                    key: Arc::clone(key),
                    why: error.to_string(),
                }),
            }
        });
        Ok(Filter {
            names,
            tags: tags.collect::<Result<_, _>>()?,
        })
    }

    pub fn matches(&self, member: &Member) -> bool {
        let named = self.names.is_empty()
            || (member.name.as_ref()).is_some_and(|name| self.names.contains(name));
        named && self.matches_tags(&member.tags)
    }

    /// Whether the tags match all expressions. A missing tag counts as empty.
    pub fn matches_tags(&self, tags: &Tags) -> bool {
        (self.tags.iter())
            .all(|(key, regex)| regex.is_match(tags.get(key).map_or("", |value| value)))
    }
}

/// The targets and the delivery settings of a query.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct QueryOptions {
    /// Ask only members with these names; all if there are none.
    pub nodes: Vec<Name>,
    /// Ask only members whose tags match these expressions, see [`Filter`].
    pub tags: Vec<(Arc<str>, Arc<str>)>,
    /// Whether each target acknowledges the query on receipt.
    pub acks: bool,
    /// How long replies are accepted: 1 ms to [`limits::QUERY_TIMEOUT`]. The default is 16 gossip rounds
    /// per power of ten members.
    pub timeout: Option<Duration>,
    /// The relay factor: the number of members that also forward each reply, at most [`limits::RELAYS`].
    pub relay: u8,
}

/// A validated query. Name, payload and filter take at most [`limits::QUERY_BYTES`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct QueryRequest {
    pub(crate) name: EventName,
    pub(crate) payload: Bytes,
    pub(crate) options: QueryOptions,
}

impl QueryRequest {
    /// Validates a query.
    ///
    /// # Errors
    /// [`QueryError`] names the exceeded limit.
    pub fn new(
        name: EventName,
        payload: Bytes,
        options: QueryOptions,
    ) -> Result<QueryRequest, QueryError> {
        if options.relay > limits::RELAYS {
            let relay = options.relay;
            return Err(QueryError::Relay { relay });
        }
        if let Some(timeout) = options.timeout
            && !(Duration::from_millis(1)..=limits::QUERY_TIMEOUT).contains(&timeout)
        {
            return Err(QueryError::Timeout { timeout });
        }
        Filter::new(options.nodes.clone(), &options.tags)?;
        let request = QueryRequest {
            name,
            payload,
            options,
        };
        let bytes = proto::Query::of(&request).encoded_len();
        if bytes > limits::QUERY_BYTES {
            return Err(QueryError::Length { bytes });
        }
        Ok(request)
    }
}

/// The shell's own identifier of a local query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueryToken(pub u64);

/// The cluster-wide identifier of a query.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub struct QueryKey {
    /// Later than all queries that the originator had seen.
    pub ltime: LamportTime,
    /// Random.
    pub id: u64,
}

/// A query for this node, which may answer once before the deadline.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Query {
    /// Identifies the query in [`crate::Input::Answer`].
    pub key: QueryKey,
    pub name: EventName,
    pub payload: Bytes,
    /// The originator.
    pub from: NodeId,
    pub deadline: Instant,
}

/// An answer of at most [`limits::ANSWER_BYTES`].
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AnswerBody(Bytes);

impl AnswerBody {
    /// Validates an answer.
    ///
    /// # Errors
    /// [`QueryError::Answer`] if it is too long.
    pub fn new(bytes: Bytes) -> Result<AnswerBody, QueryError> {
        if bytes.len() > limits::ANSWER_BYTES {
            let bytes = bytes.len();
            return Err(QueryError::Answer { bytes });
        }
        Ok(AnswerBody(bytes))
    }

    pub fn into_bytes(self) -> Bytes {
        self.0
    }
}

/// A reply to a query. Each member contributes at most one acknowledgement and one answer.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Reply {
    /// The responder.
    pub node: NodeId,
    /// Its name, if that is known.
    pub name: Option<Name>,
    /// `None` for an acknowledgement.
    pub answer: Option<Bytes>,
}

/// Why a query has ended.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum QueryEnd {
    /// The timeout has expired.
    Deadline,
    /// The query was not sent, because too many are in progress. Retry later.
    TooMany,
    /// This node leaves, or has left.
    Leaving,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> EventName {
        EventName::new(text).expect("a name")
    }

    fn request(payload: usize, options: QueryOptions) -> Result<QueryRequest, QueryError> {
        QueryRequest::new(name("load"), vec![0; payload].into(), options)
    }

    #[test]
    fn queries_are_bounded() {
        let plain = QueryOptions::default;
        assert!(request(limits::QUERY_BYTES - 100, plain()).is_ok());
        let long = request(1 << 20, plain());
        assert!(matches!(long, Err(QueryError::Length { .. })));
        let relay = QueryOptions {
            relay: 99,
            ..plain()
        };
        assert_eq!(request(0, relay), Err(QueryError::Relay { relay: 99 }));
        for timeout in [Duration::ZERO, Duration::MAX] {
            let options = QueryOptions {
                timeout: Some(timeout),
                ..plain()
            };
            assert_eq!(request(0, options), Err(QueryError::Timeout { timeout }));
        }
        let bytes = vec![0; limits::ANSWER_BYTES + 1];
        assert!(AnswerBody::new(bytes.into()).is_err());
    }

    #[test]
    fn expressions_are_bounded_and_match_whole_values() {
        let tag = |expression: &str| [(Arc::from("db"), Arc::from(expression))];
        let matches = |expression: &str, value: &str| {
            let filter = Filter::new(Vec::new(), &tag(expression)).expect("an expression");
            filter.matches_tags(&[(Arc::from("db"), Arc::from(value))].into())
        };
        assert!(matches("mongo", "mongo") && !matches("mongo", "mongodb"));
        assert!(matches("mongo|my.*", "mysql") && matches(".*", ""));
        let missing = Filter::new(Vec::new(), &tag("x?")).expect("an expression");
        assert!(missing.matches_tags(&Tags::new()));
        for bad in ["(", "(((a{99}){99}){99}){99}", &"(".repeat(300)] {
            let error = Filter::new(Vec::new(), &tag(bad)).expect_err("it is refused");
            assert!(matches!(error, FilterError::Expression { .. }), "{bad}");
        }
        let many: Vec<_> = (0..=limits::FILTERS).map(|_| tag("x")[0].clone()).collect();
        assert!(Filter::new(Vec::new(), &many).is_err());
    }
}
