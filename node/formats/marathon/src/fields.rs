//! Reads the fields of a JSON object and collects all errors, so that one response reports them
//! together.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::limits::{DETAIL_BYTES, DETAILS};
use crate::problem::{Detail, Problem};
use crate::schema;

/// The type errors and the validation errors so far.
#[derive(Debug, Default)]
pub struct Mistakes {
    types: Vec<Detail>,
    rules: Vec<Detail>,
}

impl Mistakes {
    /// Records a type error at a path, with the message of Marathon's parser.
    pub fn of_type(&mut self, path: &str, error: &str) {
        push(&mut self.types, path, error);
    }

    /// Records a validation error at a path.
    pub fn of_rule(&mut self, path: &str, error: impl Into<String>) {
        push(&mut self.rules, path, &error.into());
    }

    /// Finishes the parse.
    ///
    /// # Errors
    /// The collected errors. Type errors take precedence, because such values cannot be validated.
    pub fn finish(self) -> Result<(), Problem> {
        if !self.types.is_empty() {
            return Err(Problem::Types(self.types));
        }
        match self.rules.is_empty() {
            true => Ok(()),
            false => Err(Problem::Rules(self.rules)),
        }
    }
}

fn push(list: &mut Vec<Detail>, path: &str, error: &str) {
    if list.len() < DETAILS {
        let path = if path.is_empty() { "/" } else { path };
        list.push(Detail {
            path: path[..path.floor_char_boundary(DETAIL_BYTES)].to_owned(),
            error: error[..error.floor_char_boundary(DETAIL_BYTES)].to_owned(),
        });
    }
}

/// Rejects a string with a NUL byte. It cannot be passed to a process, so every launch would fail.
pub(crate) fn refuse_nul(text: &str, path: impl FnOnce() -> String, mistakes: &mut Mistakes) {
    if text.contains('\0') {
        mistakes.of_rule(&path(), "must not contain a NUL character");
    }
}

/// A JSON number. A whole number has no decimal point, which Go clients would reject.
pub(crate) fn number(value: f64) -> Value {
    /// Every integer up to this is exact in an `f64`.
    const EXACT: f64 = 9e15;
    match value.fract() == 0.0 && value.abs() < EXACT {
        true => json!(value as i64),
        false => json!(value),
    }
}

/// A JSON object, and its path in the document.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a, 'p> {
    object: &'a Map<String, Value>,
    path: &'p str,
}

impl<'a, 'p> Fields<'a, 'p> {
    /// Wraps the object at `path`, which is empty for the whole document.
    pub fn new(object: &'a Map<String, Value>, path: &'p str) -> Fields<'a, 'p> {
        Fields { object, path }
    }

    /// The path of a field.
    pub fn at(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    /// A field that is present and not null.
    pub fn get(&self, name: &str) -> Option<&'a Value> {
        schema::note(self.path, name, "");
        self.object.get(name).filter(|value| !value.is_null())
    }

    /// Like [`Fields::get`], for a key that no file may set and that the schema therefore omits.
    pub fn internal(&self, name: &str) -> Option<&'a Value> {
        self.object.get(name).filter(|value| !value.is_null())
    }

    fn typed<T>(
        &self,
        name: &str,
        kind: &str,
        mistakes: &mut Mistakes,
        read: impl Fn(&'a Value) -> Option<T>,
    ) -> Option<T> {
        schema::note(self.path, name, kind);
        let value = self.get(name)?;
        let found = read(value);
        if found.is_none() {
            mistakes.of_type(&self.at(name), &format!("error.expected.{kind}"));
        }
        found
    }

    /// A string.
    pub fn text(&self, name: &str, mistakes: &mut Mistakes) -> Option<&'a str> {
        let text = self.typed(name, "jsstring", mistakes, Value::as_str)?;
        refuse_nul(text, || self.at(name), mistakes);
        Some(text)
    }

    /// A number.
    pub fn number(&self, name: &str, mistakes: &mut Mistakes) -> Option<f64> {
        self.typed(name, "jsnumber", mistakes, Value::as_f64)
    }

    /// An integer from 0 to `most`.
    pub fn whole(&self, name: &str, most: u64, mistakes: &mut Mistakes) -> Option<u64> {
        let whole = |value: &Value| {
            let number = value.as_f64().filter(|number| number.fract() == 0.0)?;
            Some(number)
        };
        let number = self.typed(name, "jsnumber", mistakes, whole)?;
        if number < 0.0 || number > most as f64 {
            let error = format!("must be between 0 and {most}");
            mistakes.of_rule(&self.at(name), error);
            return None;
        }
        Some(number as u64)
    }

    /// A number of seconds.
    pub fn seconds(&self, name: &str, mistakes: &mut Mistakes) -> Option<Duration> {
        /// A hundred years.
        const MOST: f64 = 3_155_760_000.0;
        let number = self.number(name, mistakes)?;
        if !(0.0..=MOST).contains(&number) {
            mistakes.of_rule(&self.at(name), "must be a number of seconds, 0 or more");
            return None;
        }
        Some(Duration::from_secs_f64(number))
    }

    /// True or false.
    pub fn flag(&self, name: &str, mistakes: &mut Mistakes) -> Option<bool> {
        self.typed(name, "jsboolean", mistakes, Value::as_bool)
    }

    /// A list.
    pub fn list(&self, name: &str, mistakes: &mut Mistakes) -> &'a [Value] {
        let list = self.typed(name, "jsarray", mistakes, Value::as_array);
        list.map(Vec::as_slice).unwrap_or_default()
    }

    /// An object.
    pub fn object(&self, name: &str, mistakes: &mut Mistakes) -> Option<&'a Map<String, Value>> {
        self.typed(name, "jsobject", mistakes, Value::as_object)
    }

    /// The objects of a list, each with its path.
    pub fn objects(
        &self,
        name: &str,
        mistakes: &mut Mistakes,
    ) -> Vec<(&'a Map<String, Value>, String)> {
        schema::note_elements(self.path, name, "jsobject");
        let mut objects = Vec::new();
        for (at, value) in self.list(name, mistakes).iter().enumerate() {
            let path = format!("{}({at})", self.at(name));
            match value.as_object() {
                Some(object) => objects.push((object, path)),
                None => mistakes.of_type(&path, "error.expected.jsobject"),
            }
        }
        objects
    }

    /// The strings of a list.
    pub fn texts(&self, name: &str, mistakes: &mut Mistakes) -> Vec<&'a str> {
        schema::note_elements(self.path, name, "jsstring");
        let mut texts = Vec::new();
        for (at, value) in self.list(name, mistakes).iter().enumerate() {
            let path = || format!("{}({at})", self.at(name));
            match value.as_str() {
                Some(text) => {
                    refuse_nul(text, path, mistakes);
                    texts.push(text);
                }
                None => mistakes.of_type(&path(), "error.expected.jsstring"),
            }
        }
        texts
    }

    /// The string values of an object, by key.
    pub fn table(&self, name: &str, mistakes: &mut Mistakes) -> Vec<(&'a str, &'a str)> {
        schema::note_elements(self.path, name, "jsstring");
        let mut rows = Vec::new();
        for (key, value) in self.object(name, mistakes).into_iter().flatten() {
            let path = || format!("{}/{key}", self.at(name));
            match value.as_str() {
                Some(text) => {
                    refuse_nul(text, path, mistakes);
                    refuse_nul(key, path, mistakes);
                    rows.push((key.as_str(), text));
                }
                None => mistakes.of_type(&path(), "error.expected.jsstring"),
            }
        }
        rows
    }
}
