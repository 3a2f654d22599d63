//! A serde deserializer over a [`Node`], whose errors record the path of the value.

use std::fmt;

use serde::de::value::StrDeserializer;
use serde::de::{self, DeserializeSeed, MapAccess, SeqAccess, Visitor};
use serde_json::Value;
use shoal_document::{Content, Node};

use super::path::Step;

/// Why a value was refused.
#[derive(Debug)]
pub(super) struct Error {
    /// The path from the deserialized node to the value.
    pub(super) path: Vec<Step>,
    pub(super) problem: Problem,
}

#[derive(Debug)]
pub(super) enum Problem {
    /// The last step of the path is not one of these keys.
    UnknownKey(&'static [&'static str]),
    /// The string is not one of these.
    UnknownValue(&'static [&'static str]),
    /// The value is not what this text describes.
    Expected(String),
    Other(String),
}

impl Error {
    fn expected(what: impl fmt::Display) -> Error {
        Problem::Expected(what.to_string()).into()
    }

    fn below(mut self, step: Step) -> Error {
        self.path.insert(0, step);
        self
    }
}

impl From<Problem> for Error {
    fn from(problem: Problem) -> Error {
        let path = Vec::new();
        Error { path, problem }
    }
}

impl fmt::Display for Error {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match &self.problem {
            Problem::UnknownKey(_) => f.write_str("unknown key"),
            Problem::UnknownValue(known) => write!(f, "expected \"{}\"", known.join("\" or \"")),
            Problem::Expected(what) => write!(f, "expected {what}"),
            Problem::Other(message) => f.write_str(message),
        }
    }
}

impl std::error::Error for Error {}

impl de::Error for Error {
    fn custom<T: fmt::Display>(message: T) -> Error {
        Problem::Other(message.to_string()).into()
    }

    fn invalid_type(_: de::Unexpected<'_>, expected: &dyn de::Expected) -> Error {
        Error::expected(expected)
    }

    fn invalid_value(_: de::Unexpected<'_>, expected: &dyn de::Expected) -> Error {
        Error::expected(expected)
    }

    fn unknown_variant(_: &str, known: &'static [&'static str]) -> Error {
        Problem::UnknownValue(known).into()
    }

    fn unknown_field(_: &str, known: &'static [&'static str]) -> Error {
        Problem::UnknownKey(known).into()
    }
}

/// Deserializes one node. Where a string is expected, a number or a boolean is read as it was spelled.
pub(super) struct Reader<'a>(pub(super) &'a Node);

impl Reader<'_> {
    fn literal(&self) -> &Value {
        match &self.0.content {
            Content::Literal { value, .. } => value,
            Content::Null | Content::String(_) | Content::List(_) | Content::Object(_) => {
                &Value::Null
            }
        }
    }

    fn text(&self) -> Option<&str> {
        self.0.text().filter(|_| !self.0.is_blank())
    }

    /// Visits the members that `keep` selects. A YAML key without a value is an empty table.
    fn table<'de, V: Visitor<'de>>(
        &self,
        visitor: V,
        keep: fn(&Node) -> bool,
    ) -> Result<V::Value, Error> {
        if self.0.members().is_none() && !self.0.is_blank() {
            return Err(Error::expected("a table"));
        }
        let members = self.0.members().into_iter().flatten();
        let rest = members.filter(|(_, node)| keep(node));
        visitor.visit_map(Members { rest, next: None })
    }
}

macro_rules! integers {
    ($($method:ident $visit:ident $type:ty,)*) => {$(
        fn $method<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
            let number = self.literal().as_i64().and_then(|number| <$type>::try_from(number).ok());
            let (min, max) = (<$type>::MIN, <$type>::MAX);
            visitor.$visit(number.ok_or_else(|| match self.literal().is_i64() {
                true => Error::expected(format_args!("a whole number from {min} to {max}")),
                false => Error::expected("a whole number"),
            })?)
        }
    )*};
}

impl<'de> de::Deserializer<'de> for Reader<'_> {
    type Error = Error;

    fn deserialize_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match &self.0.content {
            Content::Null => visitor.visit_unit(),
            Content::String(text) => visitor.visit_str(text),
            Content::List(_) => self.deserialize_seq(visitor),
            Content::Object(_) => self.table(visitor, |node| node.content != Content::Null),
            Content::Literal { .. } if self.0.is_blank() => visitor.visit_unit(),
            // Any other spelling stays a string, so that `1.10` in `env` does not become `1.1`.
            Content::Literal { value, text } => match (value.as_bool(), value.as_i64()) {
                (Some(flag), _) if flag.to_string() == *text => visitor.visit_bool(flag),
                (_, Some(number)) if number.to_string() == *text => visitor.visit_i64(number),
                _ => visitor.visit_str(text),
            },
        }
    }

    fn deserialize_bool<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let flag = self.literal().as_bool();
        visitor.visit_bool(flag.ok_or_else(|| Error::expected("true or false"))?)
    }

    integers! {
        deserialize_u8 visit_u8 u8,
        deserialize_u16 visit_u16 u16,
        deserialize_u32 visit_u32 u32,
        deserialize_u64 visit_u64 u64,
        deserialize_i32 visit_i32 i32,
    }

    fn deserialize_f64<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        let number = self.literal().as_f64();
        visitor.visit_f64(number.ok_or_else(|| Error::expected("a number"))?)
    }

    fn deserialize_str<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.text() {
            Some(text) => visitor.visit_str(text),
            None => Err(Error::expected(&visitor as &dyn de::Expected)),
        }
    }

    fn deserialize_string<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.deserialize_str(visitor)
    }

    fn deserialize_option<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        match self.0.content == Content::Null {
            true => visitor.visit_none(),
            false => visitor.visit_some(self),
        }
    }

    fn deserialize_newtype_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        visitor: V,
    ) -> Result<V::Value, Error> {
        visitor.visit_newtype_struct(self)
    }

    fn deserialize_seq<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        if self.0.elements().is_none() && !self.0.is_blank() {
            return Err(Error::expected("a list"));
        }
        let elements = self.0.elements().unwrap_or_default();
        visitor.visit_seq(Elements(elements.iter().enumerate()))
    }

    fn deserialize_map<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, Error> {
        self.table(visitor, |_| true)
    }

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        _: &'static str,
        _: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.table(visitor, |node| node.content != Content::Null)
    }

    fn deserialize_enum<V: Visitor<'de>>(
        self,
        _: &'static str,
        known: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, Error> {
        let text = self.text().ok_or(Problem::UnknownValue(known))?;
        visitor.visit_enum(StrDeserializer::new(text))
    }

    serde::forward_to_deserialize_any! {
        i8 i16 i64 f32 char bytes byte_buf unit unit_struct tuple tuple_struct identifier ignored_any
    }
}

struct Members<'a, I> {
    rest: I,
    /// The member whose key was read last.
    next: Option<(&'a String, &'a Node)>,
}

impl<'de, 'a, I: Iterator<Item = (&'a String, &'a Node)>> MapAccess<'de> for Members<'a, I> {
    type Error = Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        self.next = self.rest.next();
        let key = self.next.map(|(key, _)| {
            let read = seed.deserialize(StrDeserializer::<Error>::new(key));
            read.map_err(|error| error.below(Step::Key(key.clone())))
        });
        key.transpose()
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, Error> {
        let (key, node) = self.next.take().expect("serde reads the key first");
        let read = seed.deserialize(Reader(node));
        read.map_err(|error| error.below(Step::Key(key.clone())))
    }
}

struct Elements<I>(I);

impl<'de, 'a, I: Iterator<Item = (usize, &'a Node)>> SeqAccess<'de> for Elements<I> {
    type Error = Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(
        &mut self,
        seed: S,
    ) -> Result<Option<S::Value>, Error> {
        let element = self.0.next().map(|(index, node)| {
            let read = seed.deserialize(Reader(node));
            read.map_err(|error| error.below(Step::Index(index)))
        });
        element.transpose()
    }
}
