//! Deserializers that intern repeated strings and resources, for `#[serde(deserialize_with)]`. The released schemas pin
//! their paths.
//!
//! By default, serde decodes an `Arc<str>` through a `String` and any other `Arc` through a `Box`. That costs a second
//! allocation and a copy, on a path that allocation dominates. Among ids, only those of frameworks are interned: the
//! others are usually stored inline.

use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::thread::LocalKey;

use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};
use smol_str::SmolStr;

use crate::resource::{Resource, Resources, Value};

/// The slots of the string cache and of the resources cache. Primes, which spread similar keys.
const CACHE_SLOTS: (usize, usize) = (251, 61);
/// Longer strings rarely repeat, and are not cached.
const MAX_CACHED_BYTES: usize = 64;
/// Resources with more scalars, ranges and items are not cached. A list can have tens of thousands.
const MAX_CACHED_PARTS: usize = 16;

/// Names of resources that nearly every task uses, each allocated once.
static RESOURCES: LazyLock<[Arc<str>; 5]> =
    LazyLock::new(|| ["cpus", "mem", "disk", "gpus", "ports"].map(Arc::from));

thread_local! {
    /// The last custom resource name, which the next one usually repeats.
    static RESOURCE: RefCell<Arc<str>> = RefCell::new(Arc::from(""));
    /// The last command. Consecutive tasks of a service repeat it.
    static COMMAND: RefCell<Arc<str>> = RefCell::new(Arc::from(""));
    /// The last id of a framework.
    static FRAMEWORK: RefCell<SmolStr> = const { RefCell::new(SmolStr::new_static("")) };
    /// A direct-mapped cache of recent strings.
    static STRINGS: RefCell<[Arc<str>; CACHE_SLOTS.0]> =
        RefCell::new(std::array::from_fn(|_| Arc::default()));
    /// A direct-mapped cache of recent task resources, hashed by their amounts.
    static TASK_RESOURCES: RefCell<[Resources; CACHE_SLOTS.1]> =
        RefCell::new(std::array::from_fn(|_| Resources::new()));
}

/// Decodes a value directly into an `Arc`.
///
/// # Errors
/// The input is not a valid `T`.
pub fn part<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Arc<T>, D::Error> {
    T::deserialize(deserializer).map(Arc::new)
}

/// Decodes a command, and shares it with the previous one if they are equal.
///
/// # Errors
/// The input is not a string.
pub fn command<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserializer.deserialize_str(Text(|text: &str| intern_last(&COMMAND, text)))
}

/// Decodes and interns a string that often repeats, such as the name of a variable.
///
/// # Errors
/// The input is not a string.
pub fn repeated<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserializer.deserialize_str(Text(intern))
}

/// As [`repeated`], for an optional string.
///
/// # Errors
/// The input is not a string.
pub fn repeated_if_any<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Arc<str>>, D::Error> {
    let text = Option::<Repeated>::deserialize(deserializer)?;
    Ok(text.map(|text| text.0))
}

/// Decodes and interns the resources of a task.
///
/// # Errors
/// The input is not a valid [`Resources`].
pub fn resources<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Resources, D::Error> {
    let list = Vec::<Resource>::deserialize(deserializer)?;
    let parts = |resource: &Resource| match &resource.value {
        Value::Scalar(_) => 1,
        Value::Ranges(ranges) => ranges.len(),
        Value::Set(words) => words.len(),
    };
    if list.iter().map(parts).sum::<usize>() > MAX_CACHED_PARTS {
        return Resources::try_from(list).map_err(D::Error::custom);
    }
    let amount = |resource: &Resource| match &resource.value {
        Value::Scalar(amount) => amount.0 as usize,
        Value::Ranges(_) | Value::Set(_) => 0,
    };
    let slot = slot_of(list.iter().map(amount), CACHE_SLOTS.1);
    TASK_RESOURCES.with_borrow_mut(|used| {
        if !used[slot].iter().eq(&list) {
            used[slot] = Resources::try_from(list).map_err(D::Error::custom)?;
        }
        Ok(used[slot].clone())
    })
}

/// Decodes a framework id, and shares it with the previous one if they are equal.
///
/// # Errors
/// The input is not a string.
pub fn framework<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SmolStr, D::Error> {
    deserializer.deserialize_str(Framework)
}

/// Decodes and interns a resource name.
///
/// # Errors
/// The input is not a string.
pub fn resource<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserializer.deserialize_str(Text(|text: &str| {
        let known = RESOURCES.iter().find(|name| ***name == *text);
        known.map_or_else(|| intern_last(&RESOURCE, text), Arc::clone)
    }))
}

/// Interns a string in a cache with one slot.
fn intern_last(last: &'static LocalKey<RefCell<Arc<str>>>, text: &str) -> Arc<str> {
    last.with_borrow_mut(|last| {
        if **last != *text {
            *last = Arc::from(text);
        }
        Arc::clone(last)
    })
}

/// Interns a short string in this thread's cache.
pub(crate) fn intern(text: &str) -> Arc<str> {
    if text.len() > MAX_CACHED_BYTES {
        return Arc::from(text);
    }
    let slot = slot_of(text.bytes().map(usize::from), CACHE_SLOTS.0);
    STRINGS.with_borrow_mut(|texts| {
        let cached = &mut texts[slot];
        if **cached != *text {
            *cached = Arc::from(text);
        }
        Arc::clone(cached)
    })
}

/// Hashes `numbers` to a cache slot.
pub(crate) fn slot_of(numbers: impl Iterator<Item = usize>, slots: usize) -> usize {
    let mix = |sum: usize, number| sum.wrapping_mul(31).wrapping_add(number);
    numbers.fold(0, mix) % slots
}

/// A string that [`repeated`] decodes.
struct Repeated(Arc<str>);

impl<'de> Deserialize<'de> for Repeated {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Repeated, D::Error> {
        repeated(deserializer).map(Repeated)
    }
}

struct Text<F>(F);

impl<F: Fn(&str) -> Arc<str>> Visitor<'_> for Text<F> {
    type Value = Arc<str>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<Arc<str>, E> {
        Ok((self.0)(text))
    }
}

struct Framework;

impl Visitor<'_> for Framework {
    type Value = SmolStr;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a text")
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<SmolStr, E> {
        Ok(FRAMEWORK.with_borrow_mut(|last| {
            if last.as_str() != text {
                *last = SmolStr::new(text);
            }
            last.clone()
        }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use serde::de::value::{Error as ValueError, StrDeserializer};

    fn read(text: &str) -> StrDeserializer<'_, ValueError> {
        StrDeserializer::new(text)
    }

    #[test]
    fn resource_names_and_commands_are_interned() {
        let name = |text| resource(read(text)).unwrap();
        let (a, b) = (name("mem"), name("mem"));
        assert!(Arc::ptr_eq(&a, &b) && &*a == "mem");
        let (a, b) = (name("x"), name("x"));
        assert!(Arc::ptr_eq(&a, &b) && &*a == "x");
        let (other, c) = (name("y"), name("x"));
        assert!(&*other == "y" && a == c && !Arc::ptr_eq(&a, &c));
        let (a, b) = (command(read("x")).unwrap(), command(read("x")).unwrap());
        assert!(Arc::ptr_eq(&a, &b) && a == c);
    }

    #[test]
    fn only_short_strings_are_interned() {
        let texts = ["PORT", "STAGE", "PORT"];
        let [a, other, b] = texts.map(|text| repeated(read(text)).unwrap());
        assert!(Arc::ptr_eq(&a, &b) && (&*b, &*other) == ("PORT", "STAGE"));
        let long = "x".repeat(MAX_CACHED_BYTES + 1);
        let [a, b] = [(); 2].map(|()| repeated(read(&long)).unwrap());
        assert!(a == b && !Arc::ptr_eq(&a, &b));
    }

    #[test]
    fn repeated_ids_of_frameworks_share_their_memory() {
        let long = |letter: &str| letter.repeat(40);
        let id = |text: &str| framework(read(text)).unwrap();
        let (a, b, other) = (id(&long("a")), id(&long("a")), id(&long("b")));
        assert!(std::ptr::eq(a.as_str(), b.as_str()) && a == long("a"));
        assert_eq!(other, long("b"));
    }
}
