//! Placement constraints, written as short expressions such as `rack == r1` or `max 2 per zone`.

use std::fmt;

use serde::de::Error;
use serde::{Serialize, Serializer};
use shoal_api::matcher::Pattern;
use shoal_api::service::{self, Field, Rule};

use super::forms::{Forms, by_forms};

/// The characters that end an unquoted field name, apart from white space.
const OPERATOR: [char; 5] = ['=', '!', '~', '<', '>'];

/// A constraint, held as Marathon's field, operator and optional value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Constraint {
    /// The attribute, `hostname`, `@region` or `@zone`.
    pub field: String,
    /// The operator, in upper case.
    pub operator: &'static str,
    /// Its operand.
    pub value: Option<String>,
}

impl Constraint {
    /// Marathon's list of two or three strings.
    pub fn words(&self) -> Vec<String> {
        let words = [self.field.clone(), self.operator.to_owned()];
        words.into_iter().chain(self.value.clone()).collect()
    }

    /// Reads a constraint of Marathon or Chronos.
    pub fn from_words(words: &[String]) -> Option<Constraint> {
        let value = words.get(2).map(String::as_str);
        let (operator, value) = match (words.get(1)?.to_ascii_uppercase().as_str(), value) {
            ("CLUSTER", None | Some("")) => ("CLUSTER", None),
            ("IS" | "EQUALS" | "CLUSTER", Some(_)) => ("IS", value),
            ("LIKE", Some(_)) => ("LIKE", value),
            ("UNLIKE", Some(_)) => ("UNLIKE", value),
            ("UNIQUE", None) => ("UNIQUE", None),
            ("GROUP_BY", None | Some("" | "inf")) => ("GROUP_BY", None),
            ("GROUP_BY", Some(_)) => ("GROUP_BY", value),
            ("MAX_PER", Some(_)) => ("MAX_PER", value),
            _ => return None,
        };
        Some(Constraint::new(&words[0], operator, value))
    }

    /// Whether it looks at one agent only, and not at where other instances run.
    pub fn is_comparison(&self) -> bool {
        matches!(self.operator, "IS" | "LIKE" | "UNLIKE")
    }

    /// The form that the schedulers evaluate.
    pub fn compile(&self) -> service::Constraint {
        let value = self.value.as_deref().unwrap_or_default();
        let rule = match self.operator {
            "UNIQUE" => Rule::Unique,
            "CLUSTER" => Rule::Cluster(None),
            "GROUP_BY" => Rule::GroupBy(value.parse().unwrap_or(1)),
            "MAX_PER" => Rule::MaxPer(value.parse().unwrap_or(0)),
            "LIKE" => Rule::Like(value.into()),
            "UNLIKE" => Rule::Unlike(value.into()),
            _ => Rule::Is(value.into()),
        };
        service::Constraint {
            field: Field::named(&self.field),
            rule,
        }
    }

    fn new(field: &str, operator: &'static str, value: Option<&str>) -> Constraint {
        Constraint {
            field: field.to_owned(),
            operator,
            value: value.map(str::to_owned),
        }
    }

    fn comparison(text: &str) -> Option<Constraint> {
        let (field, rest) = word(text)?;
        let (operator, value) = rest.split_at_checked(2)?;
        let value = match value.trim() {
            "" => return None,
            quoted if quoted.starts_with(['"', '\'']) => {
                word(quoted).filter(|(_, rest)| rest.is_empty())?.0
            }
            plain if plain.starts_with(OPERATOR) => return None,
            plain => plain.to_owned(),
        };
        let (operator, value) = match operator {
            "==" => ("IS", value),
            "!=" => ("UNLIKE", escape(&value)),
            "=~" => ("LIKE", value),
            "!~" => ("UNLIKE", value),
            _ => return None,
        };
        Some(Constraint::new(&field, operator, Some(&value)))
    }

    fn distribution(mut text: &str) -> Option<Constraint> {
        let mut words = Vec::new();
        while !text.is_empty() {
            let (next, rest) = word(text)?;
            words.push(next);
            text = rest;
        }
        let is_count = |text: &str| text.parse::<u32>().is_ok();
        let (field, operator, value) = match words.iter().map(String::as_str).collect::<Vec<_>>()[..]
        {
            ["unique", field] => (field, "UNIQUE", None),
            ["same", field] => (field, "CLUSTER", None),
            ["spread", field] => (field, "GROUP_BY", None),
            ["spread", field, "over", count] if is_count(count) => (field, "GROUP_BY", Some(count)),
            ["max", count, "per", field] if is_count(count) => (field, "MAX_PER", Some(count)),
            _ => return None,
        };
        Some(Constraint::new(field, operator, value))
    }
}

/// Splits off a word, which may be in single or double quotes. Only double quotes have escapes, those of JSON.
fn word(text: &str) -> Option<(String, &str)> {
    let (word, rest) = if let Some(quoted) = text.strip_prefix('\'') {
        let (word, rest) = quoted.split_once('\'')?;
        (word.to_owned(), rest)
    } else if text.starts_with('"') {
        let mut strings = serde_json::Deserializer::from_str(text).into_iter::<String>();
        (strings.next()?.ok()?, &text[strings.byte_offset()..])
    } else {
        let end = text.find(ends_word).unwrap_or(text.len());
        (
            text.get(..end).filter(|word| !word.is_empty())?.to_owned(),
            &text[end..],
        )
    };
    Some((word, rest.trim_start()))
}

fn ends_word(c: char) -> bool {
    c.is_whitespace() || OPERATOR.contains(&c)
}

/// The regular expression that matches only `text`.
fn escape(text: &str) -> String {
    let mut pattern = String::new();
    for c in text.chars() {
        if r"\.+*?()|[]{}^$".contains(c) {
            pattern.push('\\');
        }
        pattern.push(c);
    }
    pattern
}

fn quoted(text: &str) -> String {
    let is_plain = !text.is_empty() && !text.contains(ends_word) && !text.starts_with(['"', '\'']);
    match is_plain {
        true => text.to_owned(),
        false => serde_json::Value::from(text).to_string(),
    }
}

impl Forms for Constraint {
    const EXPECTED: &str = "a constraint: `FIELD == VALUE`, `FIELD != VALUE`, `FIELD =~ REGEX`, `FIELD !~ REGEX`, \
                            `unique FIELD`, `same FIELD`, `spread FIELD` or `max N per FIELD`";

    fn text<E: Error>(text: &str) -> Result<Self, E> {
        let text = text.trim();
        let read = Constraint::comparison(text).or_else(|| Constraint::distribution(text));
        let constraint = read.ok_or_else(|| Self::invalid(text))?;
        if let ("LIKE" | "UNLIKE", Some(pattern)) = (constraint.operator, &constraint.value)
            && Pattern::new(pattern).is_err()
        {
            let why = format!("`{pattern}` is not a valid regular expression");
            return Err(E::custom(why));
        }
        Ok(constraint)
    }
}

by_forms!(Constraint, |_| {
    "description": "`FIELD == VALUE`, `FIELD != VALUE`, `FIELD =~ REGEX`, `FIELD !~ REGEX`, `unique FIELD`, \
                    `same FIELD`, `spread FIELD`, `spread FIELD over N` or `max N per FIELD`. FIELD is `hostname`, \
                    `@region`, `@zone` or an attribute of the agent. A regular expression must match the whole value.",
    "type": "string",
});

impl fmt::Display for Constraint {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let field = quoted(&self.field);
        let Some(value) = self.value.as_deref() else {
            return match self.operator {
                "UNIQUE" => write!(f, "unique {field}"),
                "CLUSTER" => write!(f, "same {field}"),
                _ => write!(f, "spread {field}"),
            };
        };
        let literal = value.replace('\\', "");
        match self.operator {
            "GROUP_BY" => write!(f, "spread {field} over {value}"),
            "MAX_PER" => write!(f, "max {value} per {field}"),
            "LIKE" => write!(f, "{field} =~ {}", quoted(value)),
            "UNLIKE" if escape(&literal) == value => write!(f, "{field} != {}", quoted(&literal)),
            "UNLIKE" => write!(f, "{field} !~ {}", quoted(value)),
            _ => write!(f, "{field} == {}", quoted(value)),
        }
    }
}

impl Serialize for Constraint {
    fn serialize<S: Serializer>(&self, to: S) -> Result<S::Ok, S::Error> {
        to.collect_str(self)
    }
}
