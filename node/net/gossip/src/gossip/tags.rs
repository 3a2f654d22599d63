//! The tags of this node: its own, which tell others what it is and where, and those that an
//! operator gave it.

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use shoal_api::member::Tags;
use shoal_membership::{NodeTags, TagsError};
use thiserror::Error;

use crate::tags::{ANY_LANE, LANES, OWN};

/// A change of the tags that an operator gave.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct TagChange {
    /// New ones, and new values.
    pub set: BTreeMap<Arc<str>, Arc<str>>,
    /// Those that go; one that is not there is no error.
    pub delete: Vec<Arc<str>>,
}

/// Why a change is refused. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TagRefusal {
    /// The node itself says what that tag is.
    #[error("tag '{0}' is reserved; choose another key")]
    Own(Arc<str>),
    /// All tags together break a bound.
    #[error(transparent)]
    Bound(#[from] TagsError),
}

/// The tags that an operator gave: those of the configuration, and what was changed since.
///
/// For each key the last word counts. A change holds over restarts, until the configuration says
/// something else of that key.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Given {
    configured: Tags,
    /// Other values, and `None` where a key is taken away.
    changed: BTreeMap<Arc<str>, Option<Arc<str>>>,
}

impl Given {
    /// Takes what the configuration says.
    pub fn configure(&mut self, configured: Tags) {
        let old = std::mem::replace(&mut self.configured, configured);
        let same = |key: &Arc<str>| old.get(key) == self.configured.get(key);
        self.changed.retain(|key, _| same(key));
    }

    fn change(&mut self, change: TagChange) {
        let deleted = change.delete.into_iter().map(|key| (key, None));
        let set = (change.set.into_iter()).map(|(key, value)| (key, Some(value)));
        self.changed.extend(deleted.chain(set));
        // What says the same as the configuration is no change.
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

/// Both kinds.
#[derive(Debug)]
pub(super) struct TagBook {
    own: NodeTags,
    given: Given,
    /// The names of the agent's lanes, separated by commas.
    lanes: Option<Arc<str>>,
}

impl TagBook {
    /// Those that the node starts with.
    pub fn new(own: NodeTags, given: Given) -> TagBook {
        let lanes = None;
        TagBook { own, given, lanes }
    }

    /// What an operator gave.
    pub fn given(&self) -> &Given {
        &self.given
    }

    /// All that is told: what was given as far as it fits beside the node's own.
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

    /// Takes other own ones.
    pub fn set_own(&mut self, own: NodeTags) -> NodeTags {
        self.own = own;
        self.advertised()
    }

    /// Takes what the configuration says.
    pub fn configure(&mut self, configured: Tags) -> NodeTags {
        self.given.configure(configured);
        self.advertised()
    }

    /// Changes those that were given.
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

/// Own and given tags together, if they break no bound.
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
