//! The incremental hash of a state, and large immutable values that are hashed once.

use std::cell::Cell;
use std::convert::Infallible;
use std::fmt;
use std::ops::Deref;
use std::sync::Arc;

use postcard::ser_flavors::Flavor;
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use xxhash_rust::xxh3::{xxh3_128, xxh3_128_with_seed};

use crate::form::append_hashed;

/// The hash of rows, tables, modules or a whole state. It is a wrapping sum of row hashes, so a
/// change rehashes only its row, and the order of changes does not matter.
///
/// It detects replicas that diverge by a fault. It does not resist an attacker who chooses rows.
#[derive(Clone, Copy, Default, PartialEq, Eq, PartialOrd, Ord, Hash, Serialize, Deserialize)]
// Every row has one, and the alignment of `u128` would add padding.
#[repr(C, packed(8))]
pub struct StateHash(pub u128);

impl StateHash {
    /// The hash of no rows.
    pub const EMPTY: StateHash = StateHash(0);

    /// The hash of a row's bytes, seeded with its table's number.
    pub fn of_row(table: u64, bytes: &[u8]) -> StateHash {
        StateHash(xxh3_128_with_seed(bytes, table))
    }

    /// Adds another hash.
    #[must_use]
    pub fn with(self, other: StateHash) -> StateHash {
        StateHash(self.0.wrapping_add(other.0))
    }

    /// Subtracts a hash that was added before.
    #[must_use]
    pub fn without(self, other: StateHash) -> StateHash {
        StateHash(self.0.wrapping_sub(other.0))
    }
}

impl fmt::Display for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let StateHash(bits) = *self;
        write!(f, "{bits:032x}")
    }
}

impl fmt::Debug for StateHash {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "StateHash({self})")
    }
}

/// A large immutable part of a row. It is shared, and hashed once at its creation, so a change to
/// the row rehashes only the other fields. It is encoded as its content.
pub struct Sealed<T> {
    digest: StateHash,
    content: Arc<T>,
}

/// The size of the hashing buffer that a thread retains. Ours: most contents are smaller.
const SCRATCH_BYTES: usize = 4_096;

thread_local! {
    /// A reusable buffer for hashing. Every task creates a `Sealed`, and an allocation would cost
    /// as much as its hash.
    static SCRATCH: Cell<Vec<u8>> = const { Cell::new(Vec::new()) };
}

impl<T: Serialize> Sealed<T> {
    /// Wraps and hashes the content.
    pub fn new(content: Arc<T>) -> Sealed<T> {
        let mut bytes = SCRATCH.take();
        append_hashed(&*content, &mut bytes);
        let digest = StateHash(xxh3_128(&bytes));
        bytes.clear();
        bytes.shrink_to(SCRATCH_BYTES);
        SCRATCH.set(bytes);
        Sealed { digest, content }
    }
}

impl<T> Sealed<T> {
    /// The hash of the content.
    pub fn digest(&self) -> u128 {
        self.digest.0
    }

    /// The content.
    pub fn content(&self) -> &Arc<T> {
        &self.content
    }
}

impl<T> Deref for Sealed<T> {
    type Target = T;

    fn deref(&self) -> &T {
        &self.content
    }
}

impl<T> Clone for Sealed<T> {
    fn clone(&self) -> Sealed<T> {
        Sealed {
            digest: self.digest,
            content: Arc::clone(&self.content),
        }
    }
}

impl<T: fmt::Debug> fmt::Debug for Sealed<T> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.content.fmt(f)
    }
}

impl<T: PartialEq> PartialEq for Sealed<T> {
    fn eq(&self, other: &Sealed<T>) -> bool {
        self.digest == other.digest && self.content == other.content
    }
}

impl<T: Eq> Eq for Sealed<T> {}

impl<T: Serialize> Serialize for Sealed<T> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.content.serialize(serializer)
    }
}

impl<'de, T: Serialize + Deserialize<'de>> Deserialize<'de> for Sealed<T> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Sealed<T>, D::Error> {
        Ok(Sealed::new(Arc::new(T::deserialize(deserializer)?)))
    }
}

/// Appends the postcard form of a value.
///
/// Rows and headers are plain data; one that cannot be encoded is a bug of its type.
pub fn append_postcard<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) {
    postcard::serialize_with_flavor(value, Append(out)).expect("plain data has an encoding");
}

struct Append<'a>(&'a mut Vec<u8>);

impl Flavor for Append<'_> {
    type Output = ();
    type PushError = Infallible;
    type FinalizeError = Infallible;

    fn try_push(&mut self, byte: u8) -> Result<(), Infallible> {
        self.0.push(byte);
        Ok(())
    }

    fn try_extend(&mut self, bytes: &[u8]) -> Result<(), Infallible> {
        // Most numbers take one byte, and `push` avoids a call to `memcpy`.
        match bytes {
            [byte] => self.0.push(*byte),
            _ => self.0.extend_from_slice(bytes),
        }
        Ok(())
    }

    fn finalize(self) -> Result<(), Infallible> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sums_forget_order_and_undo() {
        let (a, b) = (StateHash::of_row(1, b"a"), StateHash::of_row(1, b"b"));
        assert_eq!(a.with(b), b.with(a));
        assert_eq!(a.with(b).without(a), b);
        assert_ne!(StateHash::of_row(2, b"a"), a);
    }

    #[test]
    fn a_sealed_part_is_encoded_as_its_content() {
        let sealed = Sealed::new(Arc::new((7_u32, "x".to_owned())));
        let mut bytes = Vec::new();
        append_postcard(&sealed, &mut bytes);
        let mut plain = Vec::new();
        append_postcard(&(7_u32, "x"), &mut plain);
        assert_eq!(bytes, plain);
        let back: Sealed<(u32, String)> = postcard::from_bytes(&bytes).unwrap();
        assert_eq!(back, sealed);
    }
}
