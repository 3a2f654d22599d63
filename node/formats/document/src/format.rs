//! The file formats, and how to recognize each.

use std::path::Path;

use crate::diagnostic::Diagnostic;
use crate::node::Node;
use crate::{cause, json, toml, yaml};

/// The syntax of a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    /// One JSON value, or several in a row.
    Json,
    /// One TOML table.
    Toml,
    /// YAML 1.2 with merge keys; one document or several.
    Yaml,
}

impl Format {
    /// The format that the extension of a file name indicates, in any letter case.
    pub fn of_path(path: &Path) -> Option<Format> {
        match path.extension()?.to_str()?.to_ascii_lowercase().as_str() {
            "json" => Some(Format::Json),
            "toml" => Some(Format::Toml),
            "yaml" | "yml" => Some(Format::Yaml),
            _ => None,
        }
    }

    /// The format that the first line other than a comment indicates.
    pub fn of_text(text: &str) -> Format {
        let mut lines = text.lines().map(str::trim);
        let first = lines.find(|line| !line.is_empty() && !line.starts_with('#'));
        let first = first.unwrap_or_default();
        let inside = first.trim_start_matches(['[', ' ', '\t']);
        let separator = first.chars().find(|c| matches!(c, ':' | '='));
        match first.starts_with('[') {
            true if inside.starts_with(char::is_alphabetic) => Format::Toml,
            true => Format::Json,
            false if first.starts_with('{') => Format::Json,
            false if separator == Some('=') => Format::Toml,
            false => Format::Yaml,
        }
    }

    /// Reads the documents of a file, omitting empty ones.
    ///
    /// # Errors
    /// The first syntax error, duplicate key or exceeded limit.
    pub fn parse(self, text: &str) -> Result<Vec<Node>, Diagnostic> {
        self.parse_within(text, crate::limits::TREE_BYTES)
    }

    /// The same, with a limit on the estimated bytes of memory for the keys and values.
    ///
    /// # Errors
    /// The first syntax error, duplicate key or exceeded limit.
    pub fn parse_within(self, text: &str, limit: usize) -> Result<Vec<Node>, Diagnostic> {
        crate::footprint::check(self, text, limit)?;
        let documents = match self {
            Format::Json => json::parse(text),
            Format::Toml => toml::parse(text),
            Format::Yaml => yaml::parse(text, limit),
        };
        documents.map_err(|error| cause::explain(text, self == Format::Json, error))
    }
}

#[cfg(test)]
mod tests {
    use serde_json::json;

    use super::*;

    const SAME: [(Format, &str); 3] = [
        (Format::Json, "{\n\"a\": [\n{\"b\": 1.10}]}"),
        (Format::Toml, "# x: y\n[[a]]\n b = 1.10"),
        (Format::Yaml, "# x = y\na:\n- b: 1.10"),
    ];

    #[test]
    fn all_formats_give_the_same_tree_with_positions() {
        for (format, text) in SAME {
            assert_eq!(Format::of_text(text), format);
            let root = format.parse(text).unwrap().remove(0);
            assert_eq!(root.to_value(), json!({ "a": [{ "b": 1.1 }] }));
            let inner = root.get("a").unwrap().elements().unwrap()[0].get("b");
            let inner = inner.unwrap();
            assert_eq!((inner.position.line, inner.text()), (3, Some("1.10")));
        }
        assert_eq!(Format::of_path(Path::new("A.YML")), Some(Format::Yaml));
        assert_eq!(Format::of_text("[\n{}]"), Format::Json);
    }

    #[test]
    fn a_key_cannot_have_two_values() {
        for (format, text) in [
            (Format::Json, "{\"mem\": 1,\n\"mem\": 2}"),
            (Format::Toml, "mem = 1\nmem = 2"),
            (Format::Yaml, "mem: 1\nmem: 2"),
        ] {
            let error = format.parse(text).unwrap_err().to_string();
            assert!(error.starts_with("2:1: "), "{error}");
            assert!(error.contains("duplicate key `mem`"), "{error}");
        }
        assert!(Format::Json.parse(r#"{"mem": 1, "mem": 1}"#).is_ok());
    }

    #[test]
    fn deep_nesting_is_refused() {
        let deep = format!("{}{}", "[".repeat(50_000), "]".repeat(50_000));
        assert!(Format::Json.parse(&deep).is_err());
        assert!(Format::Yaml.parse(&deep).is_err());
        assert!(Format::Yaml.parse(&"- ".repeat(50_000)).is_err());
        assert!(Format::Toml.parse(&format!("a = {deep}")).is_err());
    }

    #[test]
    fn json_and_yaml_files_can_hold_several_documents() {
        assert_eq!(Format::Json.parse("{}\n{} []").unwrap().len(), 3);
        let documents = Format::Yaml.parse("---\na: 1\n---\n# none\n---\na: 2\n");
        assert_eq!(documents.unwrap().len(), 2);
    }
}
