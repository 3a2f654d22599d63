//! A cache for the decoded form of a stored definition.

use std::any::Any;
use std::fmt;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;

/// Holds one value that is derived from some bytes. The crate that knows their format chooses its type.
///
/// It is not part of its owner's state: it is never stored or hashed, all memos are equal, and a clone starts empty.
#[derive(Default)]
pub struct Memo(OnceLock<Box<Entry>>);

struct Entry {
    /// Keeps the bytes allocated, so that their address identifies them.
    source: Bytes,
    value: Arc<dyn Any + Send + Sync>,
}

impl Memo {
    /// Returns `derive(source)`. It is computed once for the first `source`, and on each call for any other.
    pub fn get<T: Any + Send + Sync>(&self, source: &Bytes, derive: fn(&[u8]) -> T) -> Arc<T> {
        let entry = self.0.get_or_init(|| {
            Box::new(Entry {
                source: source.clone(),
                value: Arc::new(derive(source)),
            })
        });
        match Arc::clone(&entry.value).downcast::<T>() {
            Ok(value) if entry.source.as_ptr_range() == source.as_ptr_range() => value,
            Ok(_) | Err(_) => Arc::new(derive(source)),
        }
    }
}

impl Clone for Memo {
    fn clone(&self) -> Memo {
        Memo::default()
    }
}

impl PartialEq for Memo {
    fn eq(&self, _: &Memo) -> bool {
        true
    }
}

impl Eq for Memo {}

impl fmt::Debug for Memo {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Memo")
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_value_is_derived_once_and_never_outlives_its_source() {
        let (memo, source) = (Memo::default(), Bytes::from(vec![1, 2]));
        let first = memo.get(&source, <[u8]>::to_vec);
        assert!(Arc::ptr_eq(&first, &memo.get(&source, <[u8]>::to_vec)));
        assert_eq!(*memo.get(&Bytes::from(vec![3, 4]), <[u8]>::to_vec), [3, 4]);
        assert_eq!(*memo.get(&source.slice(..1), <[u8]>::to_vec), [1]);
    }
}
