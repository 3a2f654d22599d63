//! Texts and other shared parts of words, read with one allocation, or with none where everybody says
//! the same.
//!
//! For `#[serde(deserialize_with)]`: an `Arc<str>` by itself is read by way of a `String`, and any other
//! `Arc` by way of a `Box`, which costs a second allocation and a copy on a path where most of the work
//! is allocation. Of ids only those of frameworks are here, which are long: the others keep short texts in place.

use std::cell::RefCell;
use std::fmt;
use std::sync::{Arc, LazyLock};
use std::thread::LocalKey;

use serde::Deserialize;
use serde::de::{Deserializer, Error, Visitor};
use smol_str::SmolStr;

use crate::resource::{Resource, Resources, Value};

/// How many texts are kept in case that they are read again, and how many lists of resources: primes, so that they
/// spread whatever they have in common.
const KEPT: (usize, usize) = (251, 61);
/// Texts with more bytes are not kept: most of them are said once.
const KEPT_BYTES: usize = 64;
/// Nor are resources with more amounts, ranges and words: a list may have tens of thousands.
const KEPT_PARTS: usize = 16;

/// Names of resources that nearly every task uses, each allocated once.
static RESOURCES: LazyLock<[Arc<str>; 5]> =
    LazyLock::new(|| ["cpus", "mem", "disk", "gpus", "ports"].map(Arc::from));

thread_local! {
    /// The name of the last resource that is not a usual one: the next one mostly has it, too.
    static RESOURCE: RefCell<Arc<str>> = RefCell::new(Arc::from(""));
    /// The last command, which is that of the next task if both are of one service.
    static COMMAND: RefCell<Arc<str>> = RefCell::new(Arc::from(""));
    /// The last id of a framework.
    static FRAMEWORK: RefCell<SmolStr> = const { RefCell::new(SmolStr::new_static("")) };
    /// Texts that were read not long ago, each where its letters say.
    static TEXTS: RefCell<[Arc<str>; KEPT.0]> =
        RefCell::new(std::array::from_fn(|_| Arc::default()));
    /// What tasks use, each list where its amounts say.
    static USED: RefCell<[Resources; KEPT.1]> =
        RefCell::new(std::array::from_fn(|_| Resources::new()));
}

/// Reads a part that is shared from here on.
///
/// # Errors
/// Those of the format and of the part itself.
pub fn part<'de, D: Deserializer<'de>, T: Deserialize<'de>>(
    deserializer: D,
) -> Result<Arc<T>, D::Error> {
    T::deserialize(deserializer).map(Arc::new)
}

/// Reads a command; one that is repeated shares its memory.
///
/// # Errors
/// Those of the format: what is there is no text.
pub fn command<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserializer.deserialize_str(Text(|text: &str| again(&COMMAND, text)))
}

/// Reads a text that others say, too, such as the name of a variable; one that was read not long ago shares its memory.
///
/// # Errors
/// Those of the format: what is there is no text.
pub fn repeated<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserializer.deserialize_str(Text(recent))
}

/// The same, of a text that may be absent.
///
/// # Errors
/// Those of the format: what is there is no text.
pub fn repeated_if_any<'de, D: Deserializer<'de>>(
    deserializer: D,
) -> Result<Option<Arc<str>>, D::Error> {
    let text = Option::<Repeated>::deserialize(deserializer)?;
    Ok(text.map(|text| text.0))
}

/// Reads what a task uses; most tasks use the same as others, and share its memory.
///
/// # Errors
/// Those of the format and of [`Resources`].
pub fn resources<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Resources, D::Error> {
    let list = Vec::<Resource>::deserialize(deserializer)?;
    let parts = |resource: &Resource| match &resource.value {
        Value::Scalar(_) => 1,
        Value::Ranges(ranges) => ranges.len(),
        Value::Set(words) => words.len(),
    };
    if list.iter().map(parts).sum::<usize>() > KEPT_PARTS {
        return Resources::try_from(list).map_err(D::Error::custom);
    }
    let amount = |resource: &Resource| match &resource.value {
        Value::Scalar(amount) => amount.0 as usize,
        Value::Ranges(_) | Value::Set(_) => 0,
    };
    let place = place_of(list.iter().map(amount), KEPT.1);
    USED.with_borrow_mut(|used| {
        if !used[place].iter().eq(&list) {
            used[place] = Resources::try_from(list).map_err(D::Error::custom)?;
        }
        Ok(used[place].clone())
    })
}

/// Reads the id of a framework; one that is repeated shares its memory.
///
/// # Errors
/// Those of the format: what is there is no text.
pub fn framework<'de, D: Deserializer<'de>>(deserializer: D) -> Result<SmolStr, D::Error> {
    deserializer.deserialize_str(Framework)
}

/// Reads the name of a resource; the usual ones share their memory, and so do those that are repeated.
///
/// # Errors
/// Those of the format: what is there is no text.
pub fn resource<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Arc<str>, D::Error> {
    deserializer.deserialize_str(Text(|text: &str| {
        let known = RESOURCES.iter().find(|name| ***name == *text);
        known.map_or_else(|| again(&RESOURCE, text), Arc::clone)
    }))
}

/// The last text, if it is this one; else this one is the last.
fn again(last: &'static LocalKey<RefCell<Arc<str>>>, text: &str) -> Arc<str> {
    last.with_borrow_mut(|last| {
        if **last != *text {
            *last = Arc::from(text);
        }
        Arc::clone(last)
    })
}

/// The text, if it was read not long ago; else it is from now on.
pub(crate) fn recent(text: &str) -> Arc<str> {
    if text.len() > KEPT_BYTES {
        return Arc::from(text);
    }
    let place = place_of(text.bytes().map(usize::from), KEPT.0);
    TEXTS.with_borrow_mut(|texts| {
        let kept = &mut texts[place];
        if **kept != *text {
            *kept = Arc::from(text);
        }
        Arc::clone(kept)
    })
}

/// One of so many places, by numbers.
pub(crate) fn place_of(numbers: impl Iterator<Item = usize>, places: usize) -> usize {
    let mix = |sum: usize, number| sum.wrapping_mul(31).wrapping_add(number);
    numbers.fold(0, mix) % places
}

/// A text as [`repeated`] reads it.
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
    fn usual_and_repeated_texts_share_their_memory() {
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
    fn what_tasks_say_alike_shares_its_memory() {
        let texts = ["PORT", "STAGE", "PORT"];
        let [a, other, b] = texts.map(|text| repeated(read(text)).unwrap());
        assert!(Arc::ptr_eq(&a, &b) && (&*b, &*other) == ("PORT", "STAGE"));
        let long = "x".repeat(KEPT_BYTES + 1);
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
