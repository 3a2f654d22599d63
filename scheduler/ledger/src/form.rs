//! The encoding in which values are hashed. Numbers have their full width, because it is never
//! decoded.
//!
//! Storage and messages use [`crate::hash::append_postcard`], which is shorter but slower to write.

use std::fmt::Display;

use serde::{Serialize, Serializer, ser};
use thiserror::Error;

/// Appends the hash input of a value. Distinct values of one type have distinct encodings.
///
/// Rows are plain data, so a value that cannot be encoded is a bug in its type.
pub fn append_hashed<T: Serialize + ?Sized>(value: &T, out: &mut Vec<u8>) {
    let written = value.serialize(&mut Form(out));
    written.expect("plain data has a form");
}

struct Form<'a>(&'a mut Vec<u8>);

/// Why a value cannot be encoded.
#[derive(Debug, Error)]
#[error("{0}")]
struct Formless(String);

impl ser::Error for Formless {
    fn custom<T: Display>(why: T) -> Formless {
        Formless(why.to_string())
    }
}

impl Form<'_> {
    /// Writes a length or a variant index in a prefix-free encoding. A small one takes one byte.
    #[inline]
    fn count(&mut self, count: u64) {
        match u8::try_from(count) {
            Ok(few) if few < u8::MAX => self.0.push(few),
            Ok(_) | Err(_) => {
                self.0.push(u8::MAX);
                self.0.extend_from_slice(&count.to_le_bytes());
            }
        }
    }

    fn known(&mut self, length: Option<usize>) -> Result<(), Formless> {
        let unknown = || Formless("a list does not know its length".to_owned());
        let length = length.ok_or_else(unknown)?;
        self.count(length as u64);
        Ok(())
    }
}

macro_rules! numbers {
    ($($method:ident: $number:ty,)*) => {
        $(
            #[inline]
            fn $method(self, number: $number) -> Result<(), Formless> {
                self.0.extend_from_slice(&number.to_le_bytes());
                Ok(())
            }
        )*
    };
}

impl Serializer for &mut Form<'_> {
    type Ok = ();
    type Error = Formless;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers! {
        serialize_i8: i8,
        serialize_i16: i16,
        serialize_i32: i32,
        serialize_i64: i64,
        serialize_i128: i128,
        serialize_u8: u8,
        serialize_u16: u16,
        serialize_u32: u32,
        serialize_u64: u64,
        serialize_u128: u128,
        serialize_f32: f32,
        serialize_f64: f64,
    }

    #[inline]
    fn serialize_bool(self, value: bool) -> Result<(), Formless> {
        self.serialize_u8(value.into())
    }

    fn serialize_char(self, value: char) -> Result<(), Formless> {
        self.serialize_u32(value.into())
    }

    #[inline]
    fn serialize_str(self, text: &str) -> Result<(), Formless> {
        self.serialize_bytes(text.as_bytes())
    }

    #[inline]
    fn serialize_bytes(self, bytes: &[u8]) -> Result<(), Formless> {
        self.count(bytes.len() as u64);
        self.0.extend_from_slice(bytes);
        Ok(())
    }

    #[inline]
    fn serialize_none(self) -> Result<(), Formless> {
        self.serialize_u8(0)
    }

    #[inline]
    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> Result<(), Formless> {
        self.0.push(1);
        value.serialize(self)
    }

    #[inline]
    fn serialize_unit(self) -> Result<(), Formless> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_struct(self, _: &'static str) -> Result<(), Formless> {
        Ok(())
    }

    #[inline]
    fn serialize_unit_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
    ) -> Result<(), Formless> {
        self.count(index.into());
        Ok(())
    }

    #[inline]
    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        value: &T,
    ) -> Result<(), Formless> {
        value.serialize(self)
    }

    #[inline]
    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        value: &T,
    ) -> Result<(), Formless> {
        self.count(index.into());
        value.serialize(self)
    }

    #[inline]
    fn serialize_seq(self, length: Option<usize>) -> Result<Self, Formless> {
        self.known(length)?;
        Ok(self)
    }

    #[inline]
    fn serialize_tuple(self, _: usize) -> Result<Self, Formless> {
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_struct(self, _: &'static str, _: usize) -> Result<Self, Formless> {
        Ok(self)
    }

    #[inline]
    fn serialize_tuple_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Formless> {
        self.count(index.into());
        Ok(self)
    }

    #[inline]
    fn serialize_map(self, length: Option<usize>) -> Result<Self, Formless> {
        self.known(length)?;
        Ok(self)
    }

    #[inline]
    fn serialize_struct(self, _: &'static str, _: usize) -> Result<Self, Formless> {
        Ok(self)
    }

    #[inline]
    fn serialize_struct_variant(
        self,
        _: &'static str,
        index: u32,
        _: &'static str,
        _: usize,
    ) -> Result<Self, Formless> {
        self.count(index.into());
        Ok(self)
    }

    /// IP addresses are then encoded as numbers, as in storage.
    fn is_human_readable(&self) -> bool {
        false
    }
}

macro_rules! parts {
    ($($list:ident: $add:ident($($name:ty)?),)*) => {
        $(
            impl ser::$list for &mut Form<'_> {
                type Ok = ();
                type Error = Formless;

                #[inline]
                fn $add<T: Serialize + ?Sized>(
                    &mut self,
                    $(_: $name,)?
                    value: &T,
                ) -> Result<(), Formless> {
                    value.serialize(&mut **self)
                }

                #[inline]
                fn end(self) -> Result<(), Formless> {
                    Ok(())
                }
            }
        )*
    };
}

parts! {
    SerializeSeq: serialize_element(),
    SerializeTuple: serialize_element(),
    SerializeTupleStruct: serialize_field(),
    SerializeTupleVariant: serialize_field(),
    SerializeStruct: serialize_field(&'static str),
    SerializeStructVariant: serialize_field(&'static str),
}

impl ser::SerializeMap for &mut Form<'_> {
    type Ok = ();
    type Error = Formless;

    fn serialize_key<T: Serialize + ?Sized>(&mut self, key: &T) -> Result<(), Formless> {
        key.serialize(&mut **self)
    }

    fn serialize_value<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), Formless> {
        value.serialize(&mut **self)
    }

    fn end(self) -> Result<(), Formless> {
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use std::collections::{BTreeMap, BTreeSet};

    use super::*;

    #[derive(Serialize)]
    enum Sample {
        Nothing,
        Number(u64),
        Two(u8, u8),
        Named { text: Option<String> },
        List(Vec<String>),
        Map(BTreeMap<String, bool>),
        Large(u128, char),
    }

    fn form<T: Serialize>(value: &T) -> Vec<u8> {
        let mut out = Vec::new();
        append_hashed(value, &mut out);
        out
    }

    #[test]
    fn no_two_values_have_one_form() {
        let long = |length| "x".repeat(length);
        let list =
            |texts: &[&str]| Sample::List(texts.iter().map(|text| text.to_string()).collect());
        let named = |text: Option<&str>| Sample::Named {
            text: text.map(str::to_owned),
        };
        let map = |pairs: &[(&str, bool)]| {
            let pairs = pairs.iter().map(|(key, value)| (key.to_string(), *value));
            Sample::Map(pairs.collect())
        };
        let mut all = vec![
            Sample::Nothing,
            Sample::Number(0),
            Sample::Number(1 << 56),
            Sample::Two(0, 1),
            Sample::Two(1, 0),
            named(None),
            named(Some("")),
            list(&[]),
            list(&[""]),
            list(&["", ""]),
            list(&["ab", "c"]),
            list(&["a", "bc"]),
            map(&[]),
            map(&[("a", true)]),
            map(&[("a", false)]),
            Sample::Large(1, 'a'),
            Sample::Large(1 << 127, 'a'),
        ];
        // Lengths around the boundary of the one-byte encoding.
        all.extend([253, 254, 255, 256, 257].map(|length| Sample::List(vec![long(length)])));
        let forms: BTreeSet<Vec<u8>> = all.iter().map(form).collect();
        assert_eq!(forms.len(), all.len());
        let starts = |(one, next): (&Vec<u8>, &Vec<u8>)| next.starts_with(one);
        let begun = forms.iter().zip(forms.iter().skip(1)).any(starts);
        assert!(!begun, "none is the beginning of another one");
    }

    #[test]
    fn numbers_have_their_width() {
        assert_eq!(form(&(1_u16, -1_i8, true)), [1, 0, 255, 1]);
        assert_eq!(form(&Some(7_u64)).len(), 9);
        assert_eq!(form(&[9_u128; 2]).len(), 32);
    }
}
