//! Checks a tree against the keys and types that its reader expects, and converts values to those types.

use std::collections::BTreeMap;

use serde_json::{Map, Value};

use crate::diagnostic::{Diagnostic, Position};
use crate::node::{Content, Node};
use crate::{scalar, suggest};

/// What a reader expects at a path. All numeric types are finite and not negative.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Type {
    /// Any value, unchanged.
    Any,
    /// A known key that has no effect in this document, for the given reason.
    Ignored(&'static str),
    /// A string. A number or a boolean becomes its spelling.
    String,
    /// A string, number or boolean. A number becomes a string only if JSON would change its spelling.
    Scalar,
    /// A boolean, also spelled `yes`, `no`, `on`, `off`, `1` or `0`.
    Boolean,
    /// A number, with or without quotes.
    Number,
    /// A whole number of at most 32 bits.
    Count,
    /// A number of CPUs, or of thousandths such as `500m`.
    Cpus,
    /// A number of MiB, or a size such as `2GB`.
    Megabytes,
    /// [`Type::Cpus`], or `unlimited`.
    CpuLimit,
    /// [`Type::Megabytes`], or `unlimited`.
    MemoryLimit,
    /// A number of seconds, or a duration such as `10m` or `PT10M`.
    Seconds,
    /// A list. The path `*` below it describes the elements.
    List,
    /// An object. If the schema has no path below it, its members are not checked.
    Object,
}

impl Type {
    fn expected(self) -> &'static str {
        match self {
            Type::Any | Type::Ignored(_) => "a value",
            Type::String | Type::Scalar => "a string",
            Type::Boolean => "true or false",
            Type::Number => "a number that is 0 or more",
            Type::Count => "a whole number that is 0 or more",
            Type::Cpus => "a number of CPUs such as 0.5",
            Type::Megabytes => "a number of MiB or a size such as \"2GB\"",
            Type::CpuLimit => "a number of CPUs or \"unlimited\"",
            Type::MemoryLimit => "a number of MiB, a size such as \"2GB\" or \"unlimited\"",
            Type::Seconds => "a number of seconds or a duration such as \"10m\"",
            Type::List => "a list",
            Type::Object => "an object",
        }
    }

    /// Converts a string, number or boolean.
    fn convert(self, node: &Node) -> Option<Value> {
        let (text, value) = (node.text()?, node.to_value());
        let number = |with_unit: fn(&str) -> Option<f64>| {
            let number = match value.is_number() {
                true => value.clone(),
                false => {
                    scalar::number(text.trim()).or_else(|| with_unit(text.trim()).map(shortest))?
                }
            };
            (number.as_f64()? >= 0.0).then_some(number)
        };
        match self {
            Type::Any | Type::Ignored(_) => Some(value),
            _ if node.is_blank() => None,
            Type::Scalar if value.to_string().as_str() == text => Some(value),
            Type::String | Type::Scalar => Some(Value::from(text)),
            Type::Boolean => scalar::boolean(text.trim()).map(Value::Bool),
            Type::Number => number(|_| None),
            Type::Count => {
                let count = shortest(number(|_| None)?.as_f64()?);
                count.is_u64().then_some(count)
            }
            Type::CpuLimit | Type::MemoryLimit if text.eq_ignore_ascii_case("unlimited") => {
                Some(Value::from("unlimited"))
            }
            Type::Cpus | Type::CpuLimit => number(shoal_api::units::cpus),
            Type::Megabytes | Type::MemoryLimit => number(shoal_api::units::megabytes),
            Type::Seconds => number(shoal_api::units::seconds),
            Type::List | Type::Object => None,
        }
    }
}

/// A number as an integer, if it is a whole number of at most 32 bits.
fn shortest(number: f64) -> Value {
    match f64::from(number as u32) == number {
        true => Value::from(number as u32),
        false => Value::from(number),
    }
}

/// The types of a document by path, such as `/ports/*/name`. A `*` stands for every element or every key.
#[derive(Clone, Debug, Default)]
pub struct Schema(BTreeMap<String, Type>);

/// A key that the schema does not have.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct UnknownKey {
    /// Where it is.
    pub position: Position,
    /// Its path, such as `ports[0].nmae`.
    pub key: String,
    /// Whether it is a member of the checked object itself.
    pub is_top_level: bool,
    /// The known key that it probably stands for.
    pub suggestion: Option<String>,
    /// Whether the suggestion is for the top level, although the key is nested.
    pub is_misplaced: bool,
}

impl UnknownKey {
    /// Names the key and the suggestion.
    pub fn diagnostic(&self) -> Diagnostic {
        let hint = match &self.suggestion {
            Some(key) if self.is_misplaced => format!("; did you mean `{key}` at the top level?"),
            Some(key) => format!("; did you mean `{key}`?"),
            None => String::new(),
        };
        Diagnostic::new(self.position, format!("unknown key `{}`{hint}", self.key))
    }
}

/// The result of [`Schema::check`].
#[derive(Clone, Debug, Default)]
pub struct Checked {
    /// The document with converted values. Unknown keys and invalid values are unchanged.
    pub object: Map<String, Value>,
    /// Values that do not have the expected type.
    pub invalid: Vec<Diagnostic>,
    /// Values of [`Type::Ignored`] that are not empty.
    pub ignored: Vec<Diagnostic>,
    /// Unknown keys, except those that start with `x-`.
    pub unknown: Vec<UnknownKey>,
}

impl<P: Into<String>> Extend<(P, Type)> for Schema {
    /// Later types replace earlier ones, but [`Type::Any`] and [`Type::Ignored`] replace nothing.
    fn extend<I: IntoIterator<Item = (P, Type)>>(&mut self, paths: I) {
        for (path, new) in paths {
            let known = self.0.entry(path.into()).or_insert(new);
            if !matches!(new, Type::Any | Type::Ignored(_)) {
                *known = new;
            }
        }
    }
}

impl<P: Into<String>> FromIterator<(P, Type)> for Schema {
    fn from_iter<I: IntoIterator<Item = (P, Type)>>(paths: I) -> Schema {
        let mut schema = Schema::default();
        schema.extend(paths);
        schema
    }
}

impl Schema {
    /// Whether the top level has this key.
    pub fn has_key(&self, key: &str) -> bool {
        !key.contains('/') && self.0.contains_key(&format!("/{key}"))
    }

    /// Checks and converts the members of an object.
    pub fn check(&self, members: &BTreeMap<String, Node>) -> Checked {
        let mut checked = Checked::default();
        checked.object = self.object(members, "", "", &mut checked);
        checked
    }

    /// The keys directly below a path. A longer path does not imply the paths above it.
    fn keys(&self, path: &str) -> impl Iterator<Item = &str> {
        let prefix = format!("{path}/");
        let later = self.0.range(prefix.clone()..);
        let below = later.map_while(move |(path, _)| path.strip_prefix(&prefix));
        below.filter(|rest| !rest.contains('/'))
    }

    fn object(
        &self,
        members: &BTreeMap<String, Node>,
        path: &str,
        key: &str,
        checked: &mut Checked,
    ) -> Map<String, Value> {
        let known: Vec<&str> = self.keys(path).collect();
        let mut object = Map::new();
        for (name, node) in members {
            let key = match key {
                "" => name.clone(),
                key => format!("{key}.{name}"),
            };
            let mut steps = [name.as_str(), "*"].into_iter();
            let value = match steps.find(|step| known.contains(step)) {
                Some(step) => self.value(node, &format!("{path}/{step}"), &key, checked),
                None if known.is_empty() || name.starts_with("x-") => node.to_value(),
                None => {
                    let own = suggest::nearest(name, &known);
                    let top = || suggest::nearest(name, &Vec::from_iter(self.keys("")));
                    let suggestion = own.or_else(top).map(str::to_owned);
                    checked.unknown.push(UnknownKey {
                        position: node.position,
                        key,
                        is_top_level: path.is_empty(),
                        is_misplaced: own.is_none() && suggestion.is_some(),
                        suggestion,
                    });
                    node.to_value()
                }
            };
            object.insert(name.clone(), value);
        }
        object
    }

    fn value(&self, node: &Node, path: &str, key: &str, checked: &mut Checked) -> Value {
        let expected = self.0.get(path).copied().unwrap_or(Type::Any);
        let is_empty = node.is_blank()
            || node.elements().is_some_and(<[Node]>::is_empty)
            || node.members().is_some_and(BTreeMap::is_empty);
        // A null stands for an absent key, but not for an element or for a value in a map.
        if is_empty && matches!(expected, Type::List | Type::Object | Type::Ignored(_))
            || node.content == Content::Null && !path.ends_with('*')
        {
            return node.to_value();
        }
        if let Type::Ignored(reason) = expected {
            let message = format!("`{key}` has no effect: {reason}");
            checked
                .ignored
                .push(Diagnostic::new(node.position, message));
            return node.to_value();
        }
        // A string with paths below it can also be written as an object.
        let takes_object = matches!(expected, Type::Any | Type::Object)
            || expected == Type::String && self.keys(path).next().is_some();
        let converted = match &node.content {
            Content::Object(members) if takes_object => {
                Some(Value::Object(self.object(members, path, key, checked)))
            }
            Content::List(elements) if matches!(expected, Type::Any | Type::List) => {
                let path = format!("{path}/*");
                let elements = elements.iter().enumerate().map(|(index, element)| {
                    self.value(element, &path, &format!("{key}[{index}]"), checked)
                });
                Some(elements.collect())
            }
            Content::Null => (expected == Type::Any).then_some(Value::Null),
            Content::Object(_) | Content::List(_) => None,
            Content::String(_) | Content::Literal { .. } => expected.convert(node),
        };
        converted.unwrap_or_else(|| {
            let (expected, found) = (self.expected(path), node.describe());
            let hint = match node.text().is_some_and(scalar::has_leading_zero) {
                true => ", whose leading zero could mean octal",
                false => "",
            };
            let problem = format!("expected {expected}, found {found}{hint}");
            let problem = Diagnostic::of_key(node.position, key, &problem);
            checked.invalid.push(problem);
            node.to_value()
        })
    }

    /// Describes the type at a path, with the elements of a list.
    fn expected(&self, path: &str) -> String {
        let expected = self.0.get(path).copied().unwrap_or(Type::Any);
        let keys: Vec<&str> = self.keys(path).collect();
        match (expected, &keys[..]) {
            (Type::List, ["*"]) => {
                let element = self.expected(&format!("{path}/*"));
                format!("a list in which each element is {element}")
            }
            (expected, _) => expected.expected().to_owned(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;
    use crate::Format;

    fn check(yaml: &str) -> Checked {
        let schema = Schema::from_iter([
            ("/mem", Type::Megabytes),
            ("/count", Type::Count),
            ("/on", Type::Boolean),
            ("/env", Type::Object),
            ("/env/*", Type::String),
            ("/ports", Type::List),
            ("/ports/*", Type::Object),
            ("/ports/*/name", Type::String),
            ("/old", Type::Ignored("it is obsolete")),
        ]);
        schema.check(Format::Yaml.parse(yaml).unwrap()[0].members().unwrap())
    }

    #[test]
    fn the_expected_type_decides_what_a_scalar_means() {
        let checked =
            check("mem: 2GB\ncount: '3'\non: no\nenv: {A: no, B: 0755, C: 1e3, D: 1.10, E: True}");
        let env = json!({ "A": "no", "B": "0755", "C": "1e3", "D": "1.10", "E": "True" });
        let expected = json!({ "mem": 2048, "count": 3, "on": false, "env": env });
        assert_eq!(Value::Object(checked.object), expected);
        assert_eq!(checked.invalid, []);
    }

    #[test]
    fn a_value_that_cannot_be_converted_is_invalid() {
        for (yaml, key) in [
            ("mem: lots", "mem"),
            ("mem: -1", "mem"),
            ("mem: []", "mem"),
            ("mem: ''", "mem"),
            ("mem:", "mem"),
            ("count: 0755", "count"),
            ("count: 1.5", "count"),
            ("on: 2", "on"),
            ("env: {A: }", "env.A"),
            ("env: [A=b]", "env"),
            ("ports: {name: a}", "ports"),
            ("ports: [{name: [a]}]", "ports[0].name"),
        ] {
            let invalid = check(yaml).invalid;
            let start = format!("`{key}`: expected ");
            assert!(invalid[0].message.starts_with(&start), "{invalid:?}");
        }
    }

    #[test]
    fn unknown_keys_are_found_at_any_depth() {
        let checked = check("x-base: 1\nold: 1\nports:\n- nmae: a\n  mem: 1\nteam: b");
        let unknown = checked.unknown.iter();
        let unknown: Vec<String> = unknown.map(|key| key.diagnostic().to_string()).collect();
        let expected = [
            "5:3: unknown key `ports[0].mem`; did you mean `mem` at the top level?",
            "4:3: unknown key `ports[0].nmae`; did you mean `name`?",
            "6:1: unknown key `team`",
        ];
        assert_eq!(unknown, expected);
        let ignored = checked.ignored[0].to_string();
        assert_eq!(ignored, "2:1: `old` has no effect: it is obsolete");
    }
}
