//! Operator-defined message templates with placeholders: `job {job} ended with {exit_code}`.

use serde_json::{Map, Value};

/// The placeholders, which are the keys of the document that webhooks receive.
pub const PLACEHOLDERS: [&str; 23] = [
    "id",
    "event",
    "job",
    "service",
    "name",
    "owner",
    "time",
    "subject",
    "message",
    "text",
    "due",
    "attempt",
    "state",
    "host",
    "started",
    "ended",
    "exit_code",
    "task",
    "stdout",
    "stderr",
    "healthy",
    "desired",
    "deployment",
];

/// The further keys in the document of a problem.
pub const PROBLEM_PLACEHOLDERS: [&str; 5] = ["severity", "condition", "objects", "effects", "next"];

/// A string with placeholders.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Template(Vec<Part>);

#[derive(Clone, Debug, PartialEq, Eq)]
enum Part {
    Text(String),
    Placeholder(&'static str),
}

impl Template {
    /// Parses a template. A literal brace is written twice.
    ///
    /// # Errors
    /// A brace is unmatched, or a placeholder is unknown.
    pub fn parse(text: &str) -> Result<Template, String> {
        let (mut parts, mut plain, mut rest) = (Vec::new(), String::new(), text);
        while let Some(at) = rest.find(['{', '}']) {
            let (before, behind) = rest.split_at(at);
            plain.push_str(before);
            let twice = ["{{", "}}"];
            if let Some(behind) = twice.into_iter().find_map(|two| behind.strip_prefix(two)) {
                plain.push_str(&rest[at..=at]);
                rest = behind;
                continue;
            }
            let inside = behind
                .strip_prefix('{')
                .and_then(|text| text.split_once('}'));
            let Some((name, behind)) = inside else {
                let brace = &rest[at..=at];
                return Err(format!(
                    "unmatched '{brace}'; write a placeholder such as {{job}}, or {brace}{brace} for a literal brace"
                ));
            };
            let all = [&PLACEHOLDERS[..], &PROBLEM_PLACEHOLDERS].concat();
            let place = all.iter().copied().find(|place| *place == name);
            let place = place.ok_or_else(|| {
                let name: String = name.chars().take(40).collect();
                format!(
                    "unknown placeholder {{{name}}}; expected one of {}",
                    all.join(", ")
                )
            })?;
            parts.push(Part::Text(std::mem::take(&mut plain)));
            parts.push(Part::Placeholder(place));
            rest = behind;
        }
        plain.push_str(rest);
        parts.push(Part::Text(plain));
        Ok(Template(parts))
    }

    /// Renders the template with the values of a document.
    pub fn fill(&self, known: &Value) -> String {
        let parts = self.0.iter().map(|part| match part {
            Part::Text(text) => text.clone(),
            Part::Placeholder(place) => written(&known[*place]),
        });
        parts.collect()
    }

    /// The placeholder, if the template consists of exactly one.
    fn only(&self) -> Option<&'static str> {
        match &self.0[..] {
            [
                Part::Text(before),
                Part::Placeholder(place),
                Part::Text(behind),
            ] if before.is_empty() && behind.is_empty() => Some(*place),
            _ => None,
        }
    }
}

/// Formats a value for substitution. Null becomes the empty string.
fn written(value: &Value) -> String {
    match value {
        Value::Null => String::new(),
        Value::String(text) => text.clone(),
        Value::Bool(_) | Value::Number(_) | Value::Array(_) | Value::Object(_) => value.to_string(),
    }
}

/// A JSON value whose strings are templates. Substituted values cannot break its syntax.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum JsonTemplate {
    /// A string, parsed as a template.
    Text(Template),
    /// A list.
    List(Vec<JsonTemplate>),
    /// An object.
    Object(Vec<(String, JsonTemplate)>),
    /// A null, boolean or number, which is copied unchanged.
    Plain(Value),
}

impl JsonTemplate {
    /// Parses every string in a JSON value as a template.
    ///
    /// # Errors
    /// One of the templates is invalid.
    pub fn parse(document: &Value) -> Result<JsonTemplate, String> {
        Ok(match document {
            Value::String(text) => JsonTemplate::Text(Template::parse(text)?),
            Value::Array(list) => JsonTemplate::List(
                list.iter()
                    .map(JsonTemplate::parse)
                    .collect::<Result<_, _>>()?,
            ),
            Value::Object(fields) => {
                let fields = fields.iter().map(|(key, value)| {
                    let shape =
                        JsonTemplate::parse(value).map_err(|why| format!("{key}: {why}"))?;
                    Ok((key.clone(), shape))
                });
                JsonTemplate::Object(fields.collect::<Result<_, String>>()?)
            }
            Value::Null | Value::Bool(_) | Value::Number(_) => {
                JsonTemplate::Plain(document.clone())
            }
        })
    }

    /// Renders the JSON value. A string that is exactly one placeholder takes that value with its
    /// type, such as a number.
    pub fn fill(&self, known: &Value) -> Value {
        match self {
            JsonTemplate::Text(template) => match template.only() {
                Some(place) => known[place].clone(),
                None => Value::String(template.fill(known)),
            },
            JsonTemplate::List(list) => list.iter().map(|shape| shape.fill(known)).collect(),
            JsonTemplate::Object(fields) => {
                let fields = fields
                    .iter()
                    .map(|(key, shape)| (key.clone(), shape.fill(known)));
                Value::Object(fields.collect::<Map<String, Value>>())
            }
            JsonTemplate::Plain(value) => value.clone(),
        }
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    #[test]
    fn placeholders_are_filled_and_errors_are_reported() {
        let known = json!({ "job": "backup", "exit_code": 3, "host": null });
        for (text, expected) in [
            ("{job} ended with {exit_code}", "backup ended with 3"),
            ("on '{host}'", "on ''"),
            ("{{job}} is {job}", "{job} is backup"),
            ("", ""),
        ] {
            assert_eq!(Template::parse(text).unwrap().fill(&known), expected);
        }
        for (text, why) in [
            ("{jbo} failed", "{jbo}; expected one of id, event, job"),
            ("{job failed", "unmatched '{'"),
            ("job} failed", "unmatched '}'"),
            ("{}", "unknown placeholder {}"),
        ] {
            let told = Template::parse(text).unwrap_err();
            assert!(told.contains(why), "{text}: {told}");
        }
    }

    #[test]
    fn substituted_values_cannot_break_the_json() {
        let shape =
            json!({ "text": "{job}: {message}", "code": "{exit_code}", "tags": ["{job}", 1] });
        let shape = JsonTemplate::parse(&shape).unwrap();
        let known = json!({ "job": "a", "message": "\"}, {", "exit_code": 3 });
        let expected = json!({ "text": "a: \"}, {", "code": 3, "tags": ["a", 1] });
        assert_eq!(shape.fill(&known), expected);
        let wrong = json!({ "embeds": [{ "title": "{tilte}" }] });
        let why = JsonTemplate::parse(&wrong).unwrap_err();
        assert!(
            why.starts_with("embeds: title: unknown placeholder {tilte}"),
            "{why}"
        );
    }
}
