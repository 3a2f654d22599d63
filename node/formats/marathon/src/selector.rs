//! Label selectors: `env==prod, tier in (a, b), canary`. Source: Marathon.

use serde_json::{Map, Value};

/// The condition on one label.
#[derive(Clone, Debug, PartialEq, Eq)]
enum Test {
    Exists,
    Among(Vec<String>),
    NotAmong(Vec<String>),
}

/// Conditions that must all hold. Each also requires its label to exist.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Selector(Vec<(String, Test)>);

impl Selector {
    /// Parses a selector.
    ///
    /// # Errors
    /// Marathon's message for an invalid one.
    pub fn parse(text: &str) -> Result<Selector, String> {
        let parts = split(text);
        let tests = parts.iter().map(|part| test(part.trim()));
        let tests: Option<Vec<_>> = tests.collect();
        let tests = tests.filter(|tests| !tests.is_empty());
        tests
            .map(Selector)
            .ok_or_else(|| format!("Can not parse label selector. '{text}' is invalid"))
    }

    /// Whether these labels satisfy the selector.
    pub fn matches(&self, labels: Option<&Map<String, Value>>) -> bool {
        self.0.iter().all(|(key, test)| {
            let value = labels.and_then(|labels| labels.get(key)?.as_str());
            value.is_some_and(|value| match test {
                Test::Exists => true,
                Test::Among(values) => values.iter().any(|one| one == value),
                Test::NotAmong(values) => values.iter().all(|one| one != value),
            })
        })
    }
}

/// Splits at the commas outside parentheses.
fn split(text: &str) -> Vec<String> {
    let mut parts = vec![String::new()];
    let mut depth = 0;
    for c in text.chars() {
        match c {
            '(' => depth += 1,
            ')' => depth -= 1,
            ',' if depth == 0 => {
                parts.push(String::new());
                continue;
            }
            _ => {}
        }
        if let Some(part) = parts.last_mut() {
            part.push(c);
        }
    }
    parts
}

fn test(part: &str) -> Option<(String, Test)> {
    if let Some((key, value)) = part.split_once("!=") {
        return Some((word(key)?, Test::NotAmong(vec![word(value)?])));
    }
    if let Some((key, value)) = part.split_once("==") {
        return Some((word(key)?, Test::Among(vec![word(value)?])));
    }
    if let Some((head, list)) = part.split_once('(') {
        let list = list.trim().strip_suffix(')')?;
        let values: Option<Vec<String>> = list.split(',').map(word).collect();
        let (key, operator) = head.trim().rsplit_once(char::is_whitespace)?;
        return match operator {
            "in" => Some((word(key)?, Test::Among(values?))),
            "notin" => Some((word(key)?, Test::NotAmong(values?))),
            _ => None,
        };
    }
    Some((word(part)?, Test::Exists))
}

/// Parses a key or a value. A backslash escapes any character.
fn word(text: &str) -> Option<String> {
    let mut word = String::new();
    let mut rest = text.trim().chars();
    while let Some(c) = rest.next() {
        match c {
            '\\' => word.push(rest.next()?),
            c if c.is_ascii_alphanumeric() || "._-".contains(c) => word.push(c),
            _ => return None,
        }
    }
    (!word.is_empty()).then_some(word)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn selectors_select() {
        let labels = serde_json::json!({ "env": "prod", "tier": "a b" });
        let labels = labels.as_object();
        for (text, expected) in [
            ("env", true),
            ("env==prod", true),
            ("env == test", false),
            ("env!=test, tier", true),
            ("env in (test, prod)", true),
            ("env notin (test, prod)", false),
            (r"tier==a\ b", true),
            ("other!=x", false),
        ] {
            let selector = Selector::parse(text).unwrap_or_else(|why| panic!("{why}"));
            assert_eq!(selector.matches(labels), expected, "{text}");
        }
        for bad in ["", "a=b", "a in b", "a,,b", "a==", "a in (b"] {
            assert!(Selector::parse(bad).is_err(), "{bad}");
        }
    }
}
