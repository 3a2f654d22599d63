//! A copy-on-write list.

use std::fmt;
use std::hash::{Hash, Hasher};
use std::ops::Deref;
use std::sync::Arc;

use serde::{Serialize, Serializer};

/// Clones share one allocation until they are modified. A new empty list allocates nothing.
pub(crate) struct List<T>(Option<Arc<Vec<T>>>);

impl<T> List<T> {
    pub(crate) const fn new() -> List<T> {
        List(None)
    }
}

impl<T: Clone> List<T> {
    /// Mutable access, which first copies the items if they are shared.
    pub(crate) fn edit(&mut self) -> &mut Vec<T> {
        Arc::make_mut(self.0.get_or_insert_default())
    }
}

impl<T> From<Vec<T>> for List<T> {
    fn from(items: Vec<T>) -> List<T> {
        List((!items.is_empty()).then(|| Arc::new(items)))
    }
}

impl<T> Deref for List<T> {
    type Target = [T];

    fn deref(&self) -> &[T] {
        match &self.0 {
            Some(items) => items,
            None => &[],
        }
    }
}

impl<T> Clone for List<T> {
    fn clone(&self) -> List<T> {
        List(self.0.clone())
    }
}

impl<T> Default for List<T> {
    fn default() -> List<T> {
        List::new()
    }
}

impl<T: Eq> PartialEq for List<T> {
    fn eq(&self, other: &List<T>) -> bool {
        std::ptr::eq(&**self, &**other) || **self == **other
    }
}

impl<T: Eq> Eq for List<T> {}

impl<T: Hash> Hash for List<T> {
    fn hash<H: Hasher>(&self, state: &mut H) {
        (**self).hash(state);
    }
}

impl<T: fmt::Debug> fmt::Debug for List<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        (**self).fmt(f)
    }
}

impl<T: Serialize> Serialize for List<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        (**self).serialize(serializer)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn clones_share_memory_until_modified() {
        let mut list = List::from(vec![1, 2]);
        let before = list.clone();
        assert!(std::ptr::eq(&*list, &*before) && list == before);
        list.edit().push(3);
        assert_eq!((&*list, &*before), (&[1, 2, 3][..], &[1, 2][..]));
        list.edit().clear();
        assert_eq!(list, List::new());
        assert_eq!(List::from(Vec::<u8>::new()), List::new());
    }
}
