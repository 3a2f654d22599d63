//! This node's tags: the built-in ones, which advertise its roles and addresses, and those that an
//! operator sets.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::member::Tags;
use shoal_membership::{NodeTags, TagsError};
use thiserror::Error;

use crate::tags::{ANY_LANE, LANES, OWN};

/// A change to the operator's tags.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TagChange {
    /// The tags to add or overwrite.
    pub set: BTreeMap<Arc<str>, Arc<str>>,
    /// The keys to remove. A missing key is not an error.
    pub delete: Vec<Arc<str>>,
}

/// Why a change is refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TagRefusal {
    /// The key is reserved for a built-in tag.
    #[error("tag '{0}' is reserved; choose another key")]
    Own(Arc<str>),
    /// The combined tags exceed a limit.
    #[error(transparent)]
    Bound(#[from] TagsError),
}

/// The operator's tags: those in the configuration, and later changes.
///
/// For each key, the latest write wins. A change survives restarts until the configured value of
/// its key changes.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    configured: Tags,
    /// Overrides of the configured tags. `None` deletes a key.
    changed: BTreeMap<Arc<str>, Option<Arc<str>>>,
}

impl Given {
    /// Replaces the configured tags, and drops the overrides of keys whose value has changed.
    pub fn configure(&mut self, configured: Tags) {
        let old = std::mem::replace(&mut self.configured, configured);
        let same = |key: &Arc<str>| old.get(key) == self.configured.get(key);
        self.changed.retain(|key, _| same(key));
    }

    fn change(&mut self, change: TagChange) {
        let deleted = change.delete.into_iter().map(|key| (key, None));
        let set = (change.set.into_iter()).map(|(key, value)| (key, Some(value)));
        self.changed.extend(deleted.chain(set));
        // Drop the overrides that equal the configured value.
        let configured = &self.configured;
        self.changed
            .retain(|key, value| configured.get(key) != value.as_ref());
    }

    fn all(&self) -> Tags {
        let mut all = self.configured.clone();
        for (key, value) in &self.changed {
            match value {
                Some(value) => drop(all.insert(Arc::clone(key), Arc::clone(value))),
                None => drop(all.remove(key)),
            }
        }
        all
    }
}

/// The built-in tags and the operator's tags.
#[derive(Debug)]
pub(super) struct TagBook {
    own: NodeTags,
    given: Given,
    /// The names of the agent's lanes, separated by commas.
    lanes: Option<Arc<str>>,
}

impl TagBook {
    pub fn new(own: NodeTags, given: Given) -> TagBook {
        let lanes = None;
        TagBook { own, given, lanes }
    }

    /// The operator's tags.
    pub fn given(&self) -> &Given {
        &self.given
    }

    /// The tags to advertise. If the operator's tags do not fit with the built-in ones, it falls
    /// back to the configured tags, and then to none.
    pub fn advertised(&self) -> NodeTags {
        let given = [self.given.all(), self.given.configured.clone()];
        let fitting = given
            .into_iter()
            .find_map(|given| merge(&self.own, given).ok());
        self.with_lanes(fitting.unwrap_or_else(|| self.own.clone()))
    }

    /// Adds the lanes without displacing any other tag.
    fn with_lanes(&self, tags: NodeTags) -> NodeTags {
        let Some(names) = &self.lanes else {
            return tags;
        };
        let fits = |value: &str| merge(&tags, Tags::from([(LANES.into(), value.into())])).ok();
        fits(names).or_else(|| fits(ANY_LANE)).unwrap_or(tags)
    }

    /// Replaces the names of the agent's lanes.
    pub fn set_lanes(&mut self, names: &[Arc<str>]) -> NodeTags {
        self.lanes = (!names.is_empty()).then(|| names.join(",").into());
        self.advertised()
    }

    pub fn set_own(&mut self, own: NodeTags) -> NodeTags {
        self.own = own;
        self.advertised()
    }

    pub fn configure(&mut self, configured: Tags) -> NodeTags {
        self.given.configure(configured);
        self.advertised()
    }

    /// Changes the operator's tags, and returns the tags to advertise.
    pub fn change(&mut self, change: TagChange) -> Result<NodeTags, TagRefusal> {
        let mut keys = change.set.keys().chain(&change.delete);
        if let Some(own) = keys.find(|key| OWN.contains(&&***key)) {
            return Err(TagRefusal::Own(Arc::clone(own)));
        }
        let mut given = self.given.clone();
        given.change(change);
        let tags = merge(&self.own, given.all())?;
        self.given = given;
        Ok(self.with_lanes(tags))
    }
}

/// Merges built-in and operator tags. Fails if the result exceeds a limit.
pub(super) fn merge(own: &NodeTags, given: Tags) -> Result<NodeTags, TagsError> {
    let own = own.get().iter();
    let own = own.map(|(key, value)| (Arc::clone(key), Arc::clone(value)));
    NodeTags::new(given.into_iter().chain(own).collect())
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, &str)]) -> Tags {
        let pairs = pairs.iter();
        pairs
            .map(|(key, value)| (Arc::from(*key), Arc::from(*value)))
            .collect()
    }

    fn own(pairs: &[(&str, &str)]) -> NodeTags {
        NodeTags::new(tags(pairs)).expect("it fits")
    }

    fn given(pairs: &[(&str, &str)]) -> Given {
        Given {
            configured: tags(pairs),
            ..Given::default()
        }
    }

    #[test]
    fn own_and_given_tags_do_not_mix() {
        let mut book = TagBook::new(own(&[("roles", "agent")]), given(&[("db", "mongo")]));
        let change = TagChange {
            set: tags(&[("rack", "a")]),
            delete: vec!["db".into(), "none".into()],
        };
        let all = book.change(change).expect("it fits");
        assert_eq!(*all.get(), tags(&[("rack", "a"), ("roles", "agent")]));
        let all = book.set_own(own(&[("roles", "master")]));
        assert_eq!(*all.get(), tags(&[("rack", "a"), ("roles", "master")]));
        let steal = TagChange {
            set: tags(&[("raft_id", "7")]),
            ..TagChange::default()
        };
        assert_eq!(book.change(steal), Err(TagRefusal::Own("raft_id".into())));
        let long = TagChange {
            set: tags(&[("a", &"x".repeat(600))]),
            ..TagChange::default()
        };
        assert!(matches!(book.change(long), Err(TagRefusal::Bound(_))));
        let control = TagChange {
            set: tags(&[("a", "x\u{1b}[31m")]),
            ..TagChange::default()
        };
        assert!(matches!(book.change(control), Err(TagRefusal::Bound(_))));
    }

    #[test]
    fn the_latest_change_of_a_key_wins() {
        let mut given = given(&[("db", "mongo"), ("rack", "a"), ("zone", "x")]);
        given.change(TagChange {
            set: tags(&[("rack", "b"), ("new", "1")]),
            delete: vec!["db".into(), "none".into()],
        });
        let changed = tags(&[("new", "1"), ("rack", "b"), ("zone", "x")]);
        assert_eq!(given.all(), changed);
        given.configure(tags(&[("db", "mongo"), ("rack", "a"), ("zone", "x")]));
        assert_eq!(given.all(), changed, "it says what it said");
        given.configure(tags(&[("db", "maria"), ("rack", "a")]));
        let all = tags(&[("db", "maria"), ("new", "1"), ("rack", "b")]);
        assert_eq!(given.all(), all);
        let text = serde_json::to_string(&given).expect("it is plain data");
        assert_eq!(serde_json::from_str::<Given>(&text).ok(), Some(given));
    }
}
