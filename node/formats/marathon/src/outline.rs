//! Reads a group or a list of apps one level at a time.
//!
//! A parsed app takes about 30 times its length, so the apps of a request stay text until each is needed.

use std::collections::BTreeMap;
use std::fmt;

use serde::de::{Deserializer as _, Error as _, MapAccess, SeqAccess, Visitor};
use serde_json::Deserializer;
use serde_json::value::RawValue;

use crate::limits::ITEMS_PER_REQUEST;
use crate::problem::{Problem, parse_as};

/// The keys that an [`Outline`] keeps.
const KEYS: [&str; 8] = [
    "apps",
    "dependencies",
    "groups",
    "id",
    "pods",
    "scaleBy",
    "spec",
    "version",
];

/// The text of one JSON value with valid syntax.
#[derive(Clone, Copy, Debug)]
pub struct Unparsed<'a>(&'a str);

impl<'a> Unparsed<'a> {
    /// Checks the syntax of a body.
    ///
    /// # Errors
    /// [`Problem::Syntax`], or [`Problem::Shape`] if the body is empty.
    pub fn new(body: &'a [u8]) -> Result<Unparsed<'a>, Problem> {
        parse_as::<&RawValue>(body).map(|raw| Unparsed(raw.get()))
    }

    /// The text.
    pub fn as_bytes(self) -> &'a [u8] {
        self.0.as_bytes()
    }

    /// The value, if it is a string.
    pub fn string(self) -> Option<String> {
        serde_json::from_str(self.0).ok()
    }

    /// The value, if it is a number.
    pub fn number(self) -> Option<f64> {
        self.0.parse().ok()
    }

    /// The outline, if it is an object.
    pub fn object(self) -> Option<Outline<'a>> {
        let mut parser = Deserializer::from_str(self.0);
        let is_object = self.0.starts_with('{');
        is_object.then(|| parser.deserialize_map(Members).ok())?
    }

    /// The elements, if it is an array.
    ///
    /// # Errors
    /// [`Problem::TooManyItems`].
    pub fn array(self) -> Result<Option<Vec<Unparsed<'a>>>, Problem> {
        let mut parser = Deserializer::from_str(self.0);
        let is_array = self.0.starts_with('[');
        let elements = is_array.then(|| parser.deserialize_seq(Elements));
        elements.transpose().map_err(|_| Problem::TooManyItems)
    }
}

/// The members of an object that describe the structure of a group. Of duplicate keys the last counts.
#[derive(Clone, Debug, Default)]
pub struct Outline<'a> {
    members: BTreeMap<&'static str, Unparsed<'a>>,
    has_other_keys: bool,
}

impl<'a> Outline<'a> {
    /// A member that is present and not null.
    pub fn get(&self, key: &str) -> Option<Unparsed<'a>> {
        debug_assert!(KEYS.contains(&key));
        let value = self.members.get(key).copied();
        value.filter(|value| value.0 != "null")
    }

    /// A member that is a string.
    pub fn string(&self, key: &str) -> Option<String> {
        self.get(key)?.string()
    }

    /// Whether the object has no keys but these.
    pub fn has_only(&self, keys: &[&str]) -> bool {
        !self.has_other_keys && self.members.keys().all(|key| keys.contains(key))
    }
}

struct Members;

impl<'a> Visitor<'a> for Members {
    type Value = Outline<'a>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an object")
    }

    fn visit_map<A: MapAccess<'a>>(self, mut map: A) -> Result<Outline<'a>, A::Error> {
        let mut outline = Outline::default();
        while let Some((key, value)) = map.next_entry::<String, &RawValue>()? {
            match KEYS.into_iter().find(|known| *known == key) {
                Some(key) => _ = outline.members.insert(key, Unparsed(value.get())),
                None => outline.has_other_keys = true,
            }
        }
        Ok(outline)
    }
}

struct Elements;

impl<'a> Visitor<'a> for Elements {
    type Value = Vec<Unparsed<'a>>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("an array")
    }

    fn visit_seq<A: SeqAccess<'a>>(self, mut list: A) -> Result<Self::Value, A::Error> {
        let mut elements = Vec::new();
        while let Some(element) = list.next_element::<&RawValue>()? {
            if elements.len() == ITEMS_PER_REQUEST {
                return Err(A::Error::custom("too many elements"));
            }
            elements.push(Unparsed(element.get()));
        }
        Ok(elements)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_outline_reads_like_a_parsed_object() {
        let text = br#" {"id":"x", "i\u0064":"\u0061", "version":null, "scaleBy": 1.5, "apps":[ {"id":1} , 2]} "#;
        let outline = Unparsed::new(text).unwrap().object().unwrap();
        assert_eq!(outline.string("id").as_deref(), Some("a"));
        assert!(outline.get("version").is_none());
        assert_eq!(outline.get("scaleBy").unwrap().number(), Some(1.5));
        assert!(outline.has_only(&["id", "version", "scaleBy", "apps"]));
        assert!(!outline.has_only(&["id", "scaleBy", "apps"]));
        let apps = outline.get("apps").unwrap().array().unwrap().unwrap();
        assert_eq!(apps[0].as_bytes(), br#"{"id":1}"#);
        assert!(apps[1].object().is_none());
        let other = Unparsed::new(br#"{"id":"a","cmd":"x"}"#).unwrap();
        assert!(!other.object().unwrap().has_only(&["id"]));
    }
}
