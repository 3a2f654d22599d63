//! The tags of a node, validated so that its metadata fits in one datagram.

use std::sync::Arc;

use shoal_api::member::Tags;
use thiserror::Error;

use crate::limits;

/// Why tags are refused. Nothing changed; the caller must send fewer or shorter ones.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum TagsError {
    /// There are too many tags.
    #[error("node has {count} tags, at most {limit} are allowed", limit = limits::TAGS)]
    Count { count: usize },
    /// A key is empty or too long.
    #[error("tag key '{key}' has {bytes} bytes, 1 to {limit} are allowed", limit = limits::TAG_KEY_BYTES)]
    Key { key: Arc<str>, bytes: usize },
    /// A value is too long.
    #[error("value of tag '{key}' has {bytes} bytes, at most {limit} are allowed", limit = limits::TAG_VALUE_BYTES)]
    Value { key: Arc<str>, bytes: usize },
    /// A key or a value has a control character, which would corrupt terminal output.
    #[error("tag '{key}' has a control character", key = key.escape_default())]
    Character { key: Arc<str> },
    /// The total size is too large.
    #[error("tags take {bytes} bytes, at most {limit} are allowed", limit = limits::TAGS_BYTES)]
    Total { bytes: usize },
}

/// Validated tags: at most [`limits::TAGS`], with a total size of at most [`limits::TAGS_BYTES`].
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct NodeTags(Tags);

impl NodeTags {
    /// Validates tags.
    ///
    /// # Errors
    /// [`TagsError`] names the exceeded limit.
    pub fn new(tags: Tags) -> Result<NodeTags, TagsError> {
        if tags.len() > limits::TAGS {
            return Err(TagsError::Count { count: tags.len() });
        }
        let mut total = 0;
        for (key, value) in &tags {
            if key.is_empty() || key.len() > limits::TAG_KEY_BYTES {
                return Err(TagsError::Key {
                    key: key.clone(),
                    bytes: key.len(),
                });
            }
            if key.chars().chain(value.chars()).any(char::is_control) {
                return Err(TagsError::Character { key: key.clone() });
            }
            if value.len() > limits::TAG_VALUE_BYTES {
                return Err(TagsError::Value {
                    key: key.clone(),
                    bytes: value.len(),
                });
            }
            total += key.len() + value.len() + limits::TAG_OVERHEAD_BYTES;
        }
        if total > limits::TAGS_BYTES {
            return Err(TagsError::Total { bytes: total });
        }
        Ok(NodeTags(tags))
    }

    pub fn get(&self) -> &Tags {
        &self.0
    }

    pub fn into_tags(self) -> Tags {
        self.0
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn tags(pairs: &[(&str, usize)]) -> Tags {
        pairs
            .iter()
            .map(|(key, bytes)| (Arc::from(*key), Arc::from("x".repeat(*bytes))))
            .collect()
    }

    #[test]
    fn tags_are_bounded() {
        assert!(NodeTags::new(tags(&[("a", 512), ("b", 400)])).is_ok());
        assert!(matches!(
            NodeTags::new(tags(&[("a", 513)])),
            Err(TagsError::Value { .. })
        ));
        assert!(matches!(
            NodeTags::new(tags(&[("a\n", 1)])),
            Err(TagsError::Character { .. })
        ));
        assert!(matches!(
            NodeTags::new(tags(&[("", 1)])),
            Err(TagsError::Key { .. })
        ));
        assert!(matches!(
            NodeTags::new(tags(&[("a", 512), ("b", 512)])),
            Err(TagsError::Total { .. })
        ));
        let many = (0..65).map(|i| (Arc::from(format!("{i}")), Arc::from("")));
        assert!(matches!(
            NodeTags::new(many.collect()),
            Err(TagsError::Count { count: 65 })
        ));
    }
}
