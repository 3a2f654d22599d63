//! Collects errors under the keys that cause them.

use std::cell::RefCell;
use std::ops::RangeInclusive;
use std::rc::Rc;
use std::{fmt, time};

use serde_json::Value;
use shoal_api::Role;
use shoal_builtin::extension::Invalid;

use crate::limits::{ERRORS, LONGEST_TIME, SIZE};
use crate::model::{Duration, Size};

/// A problem with one key of a workload.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyError {
    /// The keys that lead to it from the workload, with list indexes in decimal. It is empty for the workload itself and
    /// its name. The last keys can be absent from the file, so report the nearest one that is present.
    pub path: Vec<String>,
    /// The problem and its fix. It does not repeat the path.
    pub message: String,
}

impl KeyError {
    /// Joins errors into one line.
    pub fn join(errors: &[KeyError]) -> String {
        Vec::from_iter(errors.iter().map(KeyError::to_string)).join("; ")
    }
}

impl fmt::Display for KeyError {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self.path.is_empty() {
            true => f.write_str(&self.message),
            false => write!(f, "`{}`: {}", self.path.join("."), self.message),
        }
    }
}

/// A position in a workload. Positions that descend from one root share its errors. Methods take a dotted path below
/// the position, which can be empty.
#[derive(Clone, Default)]
pub(super) struct Key {
    path: Vec<String>,
    errors: Rc<RefCell<Vec<KeyError>>>,
}

impl Key {
    /// The root of a workload, with the errors that every kind of workload can have.
    pub fn root(workload: &Value) -> Key {
        let root = Key::default();
        for (name, value) in workload.as_object().into_iter().flatten() {
            match name.as_str() {
                "sites" => root.refuse(
                    name,
                    "send a definition for many sites to `POST /shoal/v1/apply-sites`",
                ),
                "templates" => {}
                _ => root.item(name).refuse_nul(value),
            }
        }
        root
    }

    /// No process can receive a string with a NUL.
    fn refuse_nul(&self, value: &Value) {
        let mut texts = value
            .as_str()
            .into_iter()
            .chain(self.path.last().map(String::as_str));
        self.refuse_if(
            texts.any(|it| it.contains('\0')),
            "",
            "must not contain a NUL character",
        );
        for (index, inner) in value.as_array().into_iter().flatten().enumerate() {
            self.item(index).refuse_nul(inner);
        }
        for (name, inner) in value.as_object().into_iter().flatten() {
            self.item(name).refuse_nul(inner);
        }
    }

    pub fn at(&self, path: &str) -> Key {
        path.split_terminator('.')
            .fold(self.clone(), |key, name| key.item(name))
    }

    /// Descends by a name that the user chose, or by a list index.
    pub fn item(&self, name: impl ToString) -> Key {
        let mut key = self.clone();
        key.path.push(name.to_string());
        key
    }

    pub fn refuse(&self, path: &str, message: impl Into<String>) {
        let (path, message) = (self.at(path).path, message.into());
        let mut errors = self.errors.borrow_mut();
        // A second error of one key usually follows from the first.
        if errors.len() < ERRORS && (path.is_empty() || errors.iter().all(|it| it.path != path)) {
            errors.push(KeyError { path, message });
        }
    }

    pub fn refuse_if(&self, condition: bool, path: &str, message: &str) {
        if condition {
            self.refuse(path, message);
        }
    }

    pub fn accept<T>(&self, path: &str, result: Result<T, impl ToString>) -> Option<T> {
        result
            .map_err(|why| self.refuse(path, why.to_string()))
            .ok()
    }

    /// Records the errors of templates, hooks, parameters and sites.
    pub fn include(&self, result: Result<(), Vec<Invalid>>) {
        for Invalid { key, message } in result.err().into_iter().flatten() {
            // The name of a template is a path.
            let parts = key.splitn(if key.starts_with("ports/") { 3 } else { 2 }, '/');
            let parts = parts.filter(|part| !part.is_empty());
            parts
                .fold(self.clone(), |key, part| key.item(part))
                .refuse("", message);
        }
    }

    pub fn within<T: PartialOrd + fmt::Display>(
        &self,
        path: &str,
        value: T,
        range: RangeInclusive<T>,
    ) -> T {
        if !range.contains(&value) {
            self.refuse(
                path,
                format!("must be between {} and {}", range.start(), range.end()),
            );
        }
        value
    }

    pub fn at_most(&self, path: &str, count: usize, limit: usize) {
        if count > limit {
            self.refuse(path, format!("must have at most {limit} entries"));
        }
    }

    pub fn time(&self, path: &str, value: Duration) -> time::Duration {
        self.refuse_if(
            value.to_std() > LONGEST_TIME,
            path,
            "is too long; the limit is 100 years",
        );
        value.to_std()
    }

    pub fn whole_mebibytes(&self, path: &str, Size(size): Size) -> u64 {
        let why = "must be a whole number of MiB, and at least 1MiB";
        self.refuse_if(size.fract() != 0.0 || size == 0.0, path, why);
        self.refuse_if(size > SIZE as f64, path, "is too large");
        SIZE.min(size as u64)
    }

    pub fn role(&self, name: &str) -> Role {
        let role = Role::new(name).map_err(|why| format!("is not a valid role: {why}"));
        self.accept("role", role).unwrap_or_else(Role::any)
    }

    /// Checks the name of a container, a port or a volume of a service with sidecars.
    pub fn label(&self, path: &str, name: &str) {
        let is_plain = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit() || c == '-';
        let is_valid = (1..=63).contains(&name.len())
            && name.chars().all(is_plain)
            && name.trim_matches('-') == name;
        let why =
            "invalid name: in a pod, a name has at most 63 lower-case letters, digits and hyphens";
        self.refuse_if(!is_valid, path, why);
    }

    /// The value, if there is no error. Only an error excuses a missing value.
    pub fn finish<T>(self, value: Option<T>) -> Result<T, Vec<KeyError>> {
        let errors = self.errors.take();
        value.filter(|_| errors.is_empty()).ok_or(errors)
    }
}
