//! Reads fields of an object and gathers all that is wrong with them, so that a client hears it at once.

use std::time::Duration;

use serde_json::{Map, Value, json};

use crate::limits::{DETAIL_BYTES, DETAILS};
use crate::problem::{Detail, Problem};
use crate::schema;

/// What is wrong so far: with types, and with rules.
#[derive(Debug, Default)]
pub struct Mistakes {
    types: Vec<Detail>,
    rules: Vec<Detail>,
}

impl Mistakes {
    /// A value of a wrong type at a path; the errors are those of Marathon's parser.
    pub fn of_type(&mut self, path: &str, error: &str) {
        push(&mut self.types, path, error);
    }

    /// A rule that is broken at a path.
    pub fn of_rule(&mut self, path: &str, error: impl Into<String>) {
        push(&mut self.rules, path, &error.into());
    }

    /// Ends the reading.
    ///
    /// # Errors
    /// Everything that is wrong; types come first, as nothing can be said of what has none.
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

/// No process can be given a text with a NUL in it, so that an app with one would fail for ever.
pub(crate) fn refuse_nul(text: &str, path: impl FnOnce() -> String, mistakes: &mut Mistakes) {
    if text.contains('\0') {
        mistakes.of_rule(&path(), "must not contain a NUL character");
    }
}

/// A number as clients read it: those in Go take no decimals for a whole one.
pub(crate) fn number(value: f64) -> Value {
    /// Up to there each whole number is exact.
    const EXACT: f64 = 9e15;
    match value.fract() == 0.0 && value.abs() < EXACT {
        true => json!(value as i64),
        false => json!(value),
    }
}

/// An object and where it stands.
#[derive(Clone, Copy, Debug)]
pub struct Fields<'a, 'p> {
    object: &'a Map<String, Value>,
    path: &'p str,
}

impl<'a, 'p> Fields<'a, 'p> {
    /// The object at a path; the document itself has an empty one.
    pub fn new(object: &'a Map<String, Value>, path: &'p str) -> Fields<'a, 'p> {
        Fields { object, path }
    }

    /// Where a field stands.
    pub fn at(&self, name: &str) -> String {
        format!("{}/{name}", self.path)
    }

    /// A value that is there and not null.
    pub fn get(&self, name: &str) -> Option<&'a Value> {
        schema::note(self.path, name, "");
        self.object.get(name).filter(|value| !value.is_null())
    }

    /// The same for a key that no file may set, which therefore stays out of the schema.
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

    /// A text.
    pub fn text(&self, name: &str, mistakes: &mut Mistakes) -> Option<&'a str> {
        let text = self.typed(name, "jsstring", mistakes, Value::as_str)?;
        refuse_nul(text, || self.at(name), mistakes);
        Some(text)
    }

    /// A number.
    pub fn number(&self, name: &str, mistakes: &mut Mistakes) -> Option<f64> {
        self.typed(name, "jsnumber", mistakes, Value::as_f64)
    }

    /// A number without decimals, in a range.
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

    /// The texts of a list.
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

    /// The texts of an object, by name.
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
