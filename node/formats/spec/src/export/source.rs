//! A stored definition from which fields are taken as they are converted.

use std::collections::BTreeMap;

use serde::de::DeserializeOwned;
use serde_json::{Map, Value};

use crate::model::{Duration, Size};

/// The fields that have not been converted yet. Methods take JSON pointers.
pub(super) struct Source {
    rest: Value,
    /// The source of each secret, by its name in the definition.
    secrets: BTreeMap<String, String>,
    warnings: Vec<String>,
}

impl Source {
    pub(super) fn new(definition: Map<String, Value>) -> Source {
        let rest = Value::Object(definition);
        let secrets = rest["secrets"].as_object().into_iter().flatten();
        let secrets = secrets.map(|(name, secret)| {
            let source = secret["source"].as_str().unwrap_or_default();
            (name.clone(), source.trim_start_matches('/').to_owned())
        });
        Source {
            secrets: secrets.collect(),
            rest,
            warnings: Vec::new(),
        }
    }

    /// Takes a field. One of another type stays, and is reported at the end.
    pub(super) fn take<T: DeserializeOwned>(&mut self, at: &str, field: &str) -> Option<T> {
        let place = self.rest.pointer_mut(&format!("{at}/{field}"))?;
        let value = T::deserialize(&*place).ok()?;
        *place = Value::Null;
        Some(value)
    }

    /// Takes a string that is not empty.
    pub(super) fn text(&mut self, at: &str, field: &str) -> Option<String> {
        self.take(at, field)
            .filter(|text: &String| !text.is_empty())
    }

    pub(super) fn flag(&mut self, at: &str, field: &str) -> bool {
        self.take(at, field).unwrap_or(false)
    }

    /// Takes a port number other than 0.
    pub(super) fn port(&mut self, at: &str, field: &str) -> Option<u16> {
        let number = self.take(at, field).map(|number: f64| number as u16);
        number.filter(|number| *number != 0)
    }

    pub(super) fn size(&mut self, at: &str, field: &str) -> Option<Size> {
        self.take(at, field).map(Size)
    }

    /// Takes the entries of an object that `convert` accepts.
    pub(super) fn entries<T>(
        &mut self,
        at: &str,
        field: &str,
        mut convert: impl FnMut(&mut Source, &Value) -> Option<T>,
    ) -> BTreeMap<String, T> {
        let mut all: Map<String, Value> = self.take(at, field).unwrap_or_default();
        let mut converted = BTreeMap::new();
        all.retain(|key, value| {
            let value = convert(self, value);
            value.is_none_or(|value| converted.insert(key.clone(), value).is_some())
        });
        if !all.is_empty()
            && let Some(place) = self.rest.pointer_mut(&format!("{at}/{field}"))
        {
            *place = Value::Object(all);
        }
        converted
    }

    /// Takes an object of labels.
    pub(super) fn labels(&mut self, at: &str) -> BTreeMap<String, String> {
        self.entries(at, "labels", |_, value| match value {
            Value::String(text) => Some(text.clone()),
            Value::Number(_) | Value::Bool(_) => Some(value.to_string()),
            Value::Null | Value::Array(_) | Value::Object(_) => None,
        })
    }

    /// Takes the name of a secret, and returns its source.
    pub(super) fn secret(&mut self, at: &str, field: &str) -> Option<String> {
        let name = self.text(at, field)?;
        self.source_of(&name)
    }

    /// The source of a secret, whose declaration then counts as converted.
    pub(super) fn source_of(&mut self, name: &str) -> Option<String> {
        let declared = self.rest.get_mut("secrets")?.get_mut(name)?;
        *declared = Value::Null;
        self.secrets.get(name).cloned()
    }

    /// Takes fields, separated by spaces, whose meaning is read from the parsed definition.
    pub(super) fn skip(&mut self, at: &str, fields: &str) {
        for field in fields.split_whitespace() {
            self.take::<Value>(at, field);
        }
    }

    /// Takes a field if it has the value that translation gives it.
    pub(super) fn skip_default(&mut self, at: &str, field: &str, default: impl Into<Value>) {
        if self.rest.pointer(&format!("{at}/{field}")) == Some(&default.into()) {
            self.skip(at, field);
        }
    }

    /// The pointers to the elements of a list.
    pub(super) fn elements(&self, at: &str, field: &str) -> Vec<String> {
        let list = self.rest.pointer(&format!("{at}/{field}"));
        let indexes = 0..list.and_then(Value::as_array).map_or(0, Vec::len);
        indexes
            .map(|index| format!("{at}/{field}/{index}"))
            .collect()
    }

    pub(super) fn warn(&mut self, warning: String) {
        self.warnings.push(warning);
    }

    /// The warnings, with one for each field that is left.
    pub(super) fn finish(mut self) -> Vec<String> {
        report("", &self.rest, &mut self.warnings);
        self.warnings
    }
}

fn report(path: &str, value: &Value, warnings: &mut Vec<String>) {
    match value {
        Value::Null | Value::Bool(false) => {}
        Value::String(text) if text.is_empty() => {}
        Value::Array(list) => {
            for (index, value) in list.iter().enumerate() {
                report(&format!("{path}[{index}]"), value, warnings);
            }
        }
        Value::Object(object) => {
            for (key, value) in object {
                report(&format!("{path}.{key}"), value, warnings);
            }
        }
        Value::Bool(true) | Value::Number(_) | Value::String(_) => warnings.push(format!(
            "`{}` = {value} has no native key and is omitted",
            path.trim_start_matches('.')
        )),
    }
}

/// `None` if the value is the default.
pub(super) fn unless<T: PartialEq>(value: T, default: T) -> Option<T> {
    (value != default).then_some(value)
}

pub(super) fn duration(time: std::time::Duration) -> Duration {
    Duration::from_seconds(time.as_secs_f64())
}
