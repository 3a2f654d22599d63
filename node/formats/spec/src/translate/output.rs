//! The definition under construction, and the native key that each of its fields came from.

use std::collections::BTreeMap;

use serde::Serialize;
use serde_json::{Map, Value, json};

use super::KeyError;
use crate::model::Size;

/// One place in both formats.
#[derive(Clone, Debug, Default)]
pub(super) struct At {
    /// A JSON pointer into the definition, without escapes.
    pointer: String,
    key: Vec<String>,
}

impl At {
    /// Descends by a field path with slashes and a key path with dots. Either can be empty.
    pub(super) fn join(&self, field: &str, key: &str) -> At {
        let mut at = self.clone();
        if !field.is_empty() {
            at.pointer = format!("{}/{field}", at.pointer);
        }
        let keys = key.split('.').filter(|key| !key.is_empty());
        at.key.extend(keys.map(str::to_owned));
        at
    }

    /// Descends by one native key that the user chose, or by a list index.
    pub(super) fn item(mut self, name: impl ToString) -> At {
        self.key.push(name.to_string());
        self
    }

    /// The same native key at another pointer.
    pub(super) fn moved(&self, pointer: String) -> At {
        let key = self.key.clone();
        At { pointer, key }
    }
}

/// A definition, and the errors that its translation found.
#[derive(Debug, Default)]
pub(super) struct Output {
    definition: Value,
    /// By pointer.
    keys: BTreeMap<String, Vec<String>>,
    errors: Vec<KeyError>,
}

impl Output {
    /// Sets a field unless the value is `None` or an empty collection, and records its native key in either case.
    pub(super) fn set(&mut self, at: &At, field: &str, key: &str, value: impl Serialize) {
        let value = json!(value);
        match value.is_null() || value == json!([]) || value == json!({}) {
            true => self.name(at, field, key),
            false => self.insert(at, field, key, value),
        }
    }

    /// Sets a field to any value. Objects and lists on the way are created.
    pub(super) fn insert(&mut self, at: &At, field: &str, key: &str, value: Value) {
        self.name(at, field, key);
        let pointer = at.join(field, key).pointer;
        let mut place = &mut self.definition;
        for step in pointer.split('/').skip(1) {
            place = match step.parse::<usize>() {
                Ok(index) => {
                    let mut list = match place.take() {
                        Value::Array(list) => list,
                        _ => Vec::new(),
                    };
                    list.resize(list.len().max(index + 1), Value::Null);
                    *place = Value::Array(list);
                    &mut place[index]
                }
                Err(_) => &mut place[step],
            };
        }
        *place = value;
    }

    /// Records the native key of a field, for the parser's errors.
    pub(super) fn name(&mut self, at: &At, field: &str, key: &str) {
        let At { pointer, key } = at.join(field, key);
        self.keys.insert(pointer, key);
    }

    /// The place of a new last element of the list at `at`.
    pub(super) fn next(&self, at: &At) -> At {
        let list = self.definition.pointer(&at.pointer);
        let length = list.and_then(Value::as_array).map_or(0, Vec::len);
        at.join(&length.to_string(), "")
    }

    pub(super) fn refuse(&mut self, at: &At, key: &str, message: impl Into<String>) {
        self.errors.push(KeyError {
            path: at.join("", key).key,
            message: message.into(),
        });
    }

    /// Refuses each key whose condition holds.
    pub(super) fn refuse_any(&mut self, at: &At, keys: &[(&str, bool)], message: &str) {
        for (key, _) in keys.iter().filter(|(_, is_set)| *is_set) {
            self.refuse(at, key, message);
        }
    }

    /// Declares a secret, and returns the name by which the definition refers to it.
    pub(super) fn secret(&mut self, at: &At, key: &str, source: &str) -> String {
        let name = source.trim_start_matches('/');
        let is_invalid = |part: &str| matches!(part, "" | "." | "..") || part.contains('\0');
        if name.split('/').any(is_invalid) {
            let why =
                format!("`{source}` is not the name of a secret; write one such as \"shop/db\"");
            self.refuse(at, key, why);
        }
        self.definition["secrets"][name] = json!({ "source": name });
        name.to_owned()
    }

    /// Whether the definition refers to a secret.
    pub(super) fn has_secrets(&self) -> bool {
        self.definition.get("secrets").is_some()
    }

    /// Sets a size that must be a whole number of MiB.
    pub(super) fn set_whole(&mut self, at: &At, field: &str, key: &str, size: Option<Size>) {
        if size.is_some_and(|size| size.0.fract() != 0.0 || size.0 == 0.0) {
            self.refuse(at, key, "must be a whole number of MiB, and at least 1MiB");
        }
        self.set(at, field, key, size.map(|size| size.0 as u64));
    }

    /// The native key of a field, or of the nearest field that contains it.
    pub(super) fn key_of(&self, pointer: &str) -> Vec<String> {
        let mut prefix = pointer;
        loop {
            if let Some(key) = self.keys.get(prefix) {
                let is_table = ["env", "labels", "templates", "parameters"]
                    .iter()
                    .any(|table| key.last().is_some_and(|last| last == table));
                let entry = pointer[prefix.len()..].strip_prefix('/');
                let entry = entry.filter(|_| is_table).map(str::to_owned);
                return key.iter().cloned().chain(entry).collect();
            }
            match prefix.rsplit_once('/') {
                Some((parent, _)) => prefix = parent,
                None => return Vec::new(),
            }
        }
    }

    /// The definition, if translation found no error.
    pub(super) fn finish(&mut self) -> Result<Map<String, Value>, Vec<KeyError>> {
        match self.definition.take() {
            Value::Object(definition) if self.errors.is_empty() => Ok(definition),
            _ => Err(std::mem::take(&mut self.errors)),
        }
    }
}

/// A number as Marathon's clients read it: a whole one has no decimal point.
pub(super) fn number(value: f64) -> Value {
    match value.fract() == 0.0 && value.abs() < 9e15 {
        true => json!(value as i64),
        false => json!(value),
    }
}

/// A duration as a number of seconds.
pub(super) fn seconds(duration: crate::model::Duration) -> Value {
    number(duration.seconds())
}
