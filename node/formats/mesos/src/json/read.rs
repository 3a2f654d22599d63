//! The JSON reader. One visitor handles all values, and [`super::element`] converts them by field
//! type.
//!
//! The parser limits the depth to 128 levels. The caller limits the size.

use std::collections::BTreeMap;
use std::fmt;
use std::marker::PhantomData;

use serde::Deserializer;
use serde::de::{
    DeserializeSeed, Error, Expected, IgnoredAny, MapAccess, SeqAccess, Unexpected, Visitor,
};

use super::Message;

pub use super::element::{Base64, Boolean, Double, Integer, Named, Object, Text};

/// Bytes of a key that an error repeats. Ours.
const KEY_SHOWN: usize = 128;

/// The field that a value belongs to.
#[derive(Clone, Copy, Debug)]
pub struct Place {
    /// The name of the field.
    pub field: &'static str,
    /// Whether a message without it is refused.
    pub required: bool,
}

/// Converts each kind of JSON value to a field's value. An unsupported kind is rejected with Mesos'
/// message. `None` means unset.
pub trait Element {
    /// The value of the field.
    type Out;

    /// From `true` or `false`.
    fn boolean<E: Error>(place: Place, _value: bool) -> Result<Option<Self::Out>, E> {
        Err(unexpected(place, "boolean"))
    }

    /// From a number.
    fn number<E: Error>(place: Place, _value: Number) -> Result<Option<Self::Out>, E> {
        Err(unexpected(place, "number"))
    }

    /// From a string.
    fn text<E: Error>(place: Place, _value: &str) -> Result<Option<Self::Out>, E> {
        Err(unexpected(place, "string"))
    }

    /// From an object.
    fn object<'de, A: MapAccess<'de>>(
        place: Place,
        _map: A,
    ) -> Result<Option<Self::Out>, A::Error> {
        Err(unexpected(place, "object"))
    }
}

/// A JSON number.
#[derive(Clone, Copy, Debug)]
pub enum Number {
    /// Not negative.
    Unsigned(u64),
    /// Negative.
    Signed(i64),
    /// With a point, an exponent, or too large for the others.
    Double(f64),
}

pub(super) fn unexpected<E: Error>(place: Place, kind: &str) -> E {
    let field = place.field;
    E::custom(format_args!(
        "Not expecting a JSON {kind} for field '{field}'"
    ))
}

/// Reads and discards one value.
///
/// # Errors
/// It is not JSON, or is nested too deeply.
pub fn skip<'de, A: MapAccess<'de>>(map: &mut A) -> Result<(), A::Error> {
    map.next_value_seed(Skipped)
}

/// Any value. The parser counts its levels, which it does not for [`IgnoredAny`].
struct Skipped;

impl<'de> DeserializeSeed<'de> for Skipped {
    type Value = ();

    fn deserialize<D: serde::Deserializer<'de>>(self, parser: D) -> Result<(), D::Error> {
        parser.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for Skipped {
    type Value = ();

    fn expecting(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str("any value")
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, _: bool) -> Result<(), E> {
        Ok(())
    }

    fn visit_i64<E: Error>(self, _: i64) -> Result<(), E> {
        Ok(())
    }

    fn visit_u64<E: Error>(self, _: u64) -> Result<(), E> {
        Ok(())
    }

    fn visit_f64<E: Error>(self, _: f64) -> Result<(), E> {
        Ok(())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<(), E> {
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut list: A) -> Result<(), A::Error> {
        while list.next_element_seed(Skipped)?.is_some() {}
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<(), A::Error> {
        while map.next_key::<IgnoredAny>()?.is_some() {
            skip(&mut map)?;
        }
        Ok(())
    }
}

/// Reads an optional field. An unknown enum name counts as absent.
///
/// # Errors
/// The value does not fit.
pub fn optional<'de, T: Element, A: MapAccess<'de>>(
    map: &mut A,
    field: &'static str,
) -> Result<Option<T::Out>, A::Error> {
    map.next_value_seed(One::<T>::new(field, false))
}

/// Reads a required field. An unknown enum name is rejected.
///
/// # Errors
/// The value does not fit.
pub fn required<'de, T: Element, A: MapAccess<'de>>(
    map: &mut A,
    field: &'static str,
) -> Result<Option<T::Out>, A::Error> {
    map.next_value_seed(One::<T>::new(field, true))
}

/// Reads a repeated field. As in Mesos, a single value is a list of one, nested arrays are
/// flattened, and nulls are skipped.
///
/// # Errors
/// An item does not fit.
pub fn list<'de, T: Element, A: MapAccess<'de>>(
    map: &mut A,
    field: &'static str,
) -> Result<Vec<T::Out>, A::Error> {
    let mut items = Vec::new();
    map.next_value_seed(List::<T>(One::new(field, false), &mut items))?;
    Ok(items)
}

/// Reads an object as a map, and skips null entries.
///
/// # Errors
/// It is not an object, a value does not fit, or a key is duplicated.
pub fn map<'de, T: Element, A: MapAccess<'de>>(
    map: &mut A,
    field: &'static str,
) -> Result<BTreeMap<String, T::Out>, A::Error> {
    map.next_value_seed(Entries::<T>(One::new(field, false)))
}

/// Reads a whole message, which must be an object.
///
/// # Errors
/// It is not JSON, or a value does not fit.
pub fn message<'de, M: Message, D: Deserializer<'de>>(from: D) -> Result<M, D::Error> {
    from.deserialize_any(Whole::<M>(PhantomData))
}

/// A value that may be null.
struct One<T> {
    place: Place,
    element: PhantomData<T>,
}

impl<T> One<T> {
    fn new(field: &'static str, required: bool) -> One<T> {
        One {
            place: Place { field, required },
            element: PhantomData,
        }
    }
}

impl<T> Clone for One<T> {
    fn clone(&self) -> One<T> {
        One::new(self.place.field, self.place.required)
    }
}

impl<'de, T: Element> DeserializeSeed<'de> for One<T> {
    type Value = Option<T::Out>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Option<T::Out>, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de, T: Element> Visitor<'de> for One<T> {
    type Value = Option<T::Out>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a value for field '{}'", self.place.field)
    }

    fn visit_unit<E: Error>(self) -> Result<Option<T::Out>, E> {
        Ok(None)
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<Option<T::Out>, E> {
        T::boolean(self.place, value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<Option<T::Out>, E> {
        T::number(self.place, Number::Unsigned(value))
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<Option<T::Out>, E> {
        T::number(self.place, Number::Signed(value))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<Option<T::Out>, E> {
        T::number(self.place, Number::Double(value))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<Option<T::Out>, E> {
        T::text(self.place, value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, _seq: A) -> Result<Option<T::Out>, A::Error> {
        Err(unexpected(self.place, "array"))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<Option<T::Out>, A::Error> {
        T::object(self.place, map)
    }
}

/// Appends a value, or the values of an array, to a list.
struct List<'a, T: Element>(One<T>, &'a mut Vec<T::Out>);

impl<'de, T: Element> DeserializeSeed<'de> for List<'_, T> {
    type Value = ();

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<(), D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de, T: Element> Visitor<'de> for List<'_, T> {
    type Value = ();

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "values for field '{}'", self.0.place.field)
    }

    fn visit_unit<E: Error>(self) -> Result<(), E> {
        Ok(())
    }

    fn visit_bool<E: Error>(self, value: bool) -> Result<(), E> {
        self.1.extend(self.0.visit_bool::<E>(value)?);
        Ok(())
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<(), E> {
        self.1.extend(self.0.visit_u64::<E>(value)?);
        Ok(())
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<(), E> {
        self.1.extend(self.0.visit_i64::<E>(value)?);
        Ok(())
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<(), E> {
        self.1.extend(self.0.visit_f64::<E>(value)?);
        Ok(())
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<(), E> {
        self.1.extend(self.0.visit_str::<E>(value)?);
        Ok(())
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<(), A::Error> {
        self.1.extend(self.0.visit_map(map)?);
        Ok(())
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<(), A::Error> {
        let List(one, items) = self;
        while seq.next_element_seed(List(one.clone(), items))?.is_some() {}
        Ok(())
    }
}

/// An object whose keys are data, or null.
struct Entries<T>(One<T>);

impl<'de, T: Element> DeserializeSeed<'de> for Entries<T> {
    type Value = BTreeMap<String, T::Out>;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<Self::Value, D::Error> {
        from.deserialize_any(self)
    }
}

impl<'de, T: Element> Visitor<'de> for Entries<T> {
    type Value = BTreeMap<String, T::Out>;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "a JSON object for field '{}'", self.0.place.field)
    }

    fn visit_unit<E: Error>(self) -> Result<Self::Value, E> {
        Ok(BTreeMap::new())
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Self::Value, E> {
        Err(not_a_string(&self))
    }

    /// A map is a repeated field, so Mesos also takes an array of such objects. An empty table of Lua or PHP is `[]`.
    fn visit_seq<A: SeqAccess<'de>>(self, mut seq: A) -> Result<Self::Value, A::Error> {
        let mut entries = BTreeMap::new();
        while let Some(more) = seq.next_element_seed(Entries(self.0.clone()))? {
            for (key, value) in more {
                if entries.contains_key(&key) {
                    return Err(twice(&key));
                }
                entries.insert(key, value);
            }
        }
        Ok(entries)
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<Self::Value, A::Error> {
        let mut entries = BTreeMap::new();
        while let Some(key) = map.next_key::<String>()? {
            if entries.contains_key(&key) {
                return Err(twice(&key));
            }
            entries.insert(key, map.next_value_seed(self.0.clone())?);
        }
        let entries = entries.into_iter();
        let given = entries.filter_map(|(key, value)| Some((key, value?)));
        Ok(given.collect())
    }
}

/// A whole body.
struct Whole<M>(PhantomData<M>);

impl<'de, M: Message> Visitor<'de> for Whole<M> {
    type Value = M;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a JSON object")
    }

    fn visit_str<E: Error>(self, _: &str) -> Result<Self::Value, E> {
        Err(not_a_string(&self))
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<M, A::Error> {
        fields(map)
    }
}

/// Reads the fields of an object.
///
/// # Errors
/// A value does not fit, or a field is duplicated.
pub fn fields<'de, M: Message, A: MapAccess<'de>>(mut map: A) -> Result<M, A::Error> {
    let mut message = M::default();
    let mut seen = Seen::default();
    while let Some(field) = map.next_key_seed(Key::<M>(&mut seen, PhantomData))? {
        message.read(field, &mut map)?;
    }
    Ok(message)
}

/// Rejects a duplicate key. Mesos uses the last one, but a proxy that checks the call may have used
/// the first.
fn twice<E: Error>(key: &str) -> E {
    let key = &key[..key.floor_char_boundary(KEY_SHOWN)];
    E::custom(format_args!(
        "The key '{key}' appears twice in one object; remove one"
    ))
}

/// Serde's own error would quote the whole string, at up to six times its length.
fn not_a_string<E: Error>(expected: &dyn Expected) -> E {
    E::invalid_type(Unexpected::Other("string"), expected)
}

/// The numbers of the fields that an object has had so far.
#[derive(Default)]
struct Seen {
    low: u64,
    /// The numbers beyond the bit set. Few messages have any.
    high: Vec<u32>,
}

impl Seen {
    /// Records a field. Returns false for a duplicate.
    fn add(&mut self, field: u32) -> bool {
        let Some(bit) = 1_u64.checked_shl(field) else {
            let is_new = !self.high.contains(&field);
            self.high.push(field);
            return is_new;
        };
        let is_new = self.low & bit == 0;
        self.low |= bit;
        is_new
    }
}

/// Reads a key as its field number, without copying the string.
struct Key<'a, M>(&'a mut Seen, PhantomData<M>);

impl<'de, M: Message> DeserializeSeed<'de> for Key<'_, M> {
    type Value = u32;

    fn deserialize<D: Deserializer<'de>>(self, from: D) -> Result<u32, D::Error> {
        from.deserialize_identifier(self)
    }
}

impl<M: Message> Visitor<'_> for Key<'_, M> {
    type Value = u32;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("the name of a field")
    }

    fn visit_str<E: Error>(self, name: &str) -> Result<u32, E> {
        match M::field(name) {
            // Unknown keys are skipped, even if they are repeated.
            field if field == 0 || self.0.add(field) => Ok(field),
            _ => Err(twice(name)),
        }
    }
}
