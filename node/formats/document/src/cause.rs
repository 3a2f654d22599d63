//! Names the causes of syntax errors that the parsers' own messages do not reveal.

use crate::diagnostic::Diagnostic;

/// Adds the likely cause to a syntax error in `text`.
pub(crate) fn explain(text: &str, is_json: bool, mut error: Diagnostic) -> Diagnostic {
    let index = error.position.line.saturating_sub(1);
    let line = text.lines().nth(index).unwrap_or_default();
    let cause = if line.trim_start().starts_with("```") {
        Some("remove the Markdown code fence".to_owned())
    } else if is_json && let Some(cause) = json_extension(text, index, error.position.column) {
        Some(cause.to_owned())
    } else {
        unusual_space(text, index)
    };
    if let Some(cause) = cause {
        error.message = format!("{}; {cause}", error.message);
    }
    error
}

/// Recognizes a comment or a trailing comma at a position.
fn json_extension(text: &str, index: usize, column: usize) -> Option<&'static str> {
    let start: usize = text.split_inclusive('\n').take(index).map(str::len).sum();
    let (before, rest) = text.split_at_checked(start + column.saturating_sub(1))?;
    if ["//", "/*", "#"].iter().any(|mark| rest.starts_with(mark)) {
        return Some("JSON has no comments: remove it, or use TOML or YAML");
    }
    let is_trailing = rest.starts_with(['}', ']']) && before.trim_end().ends_with(',');
    is_trailing.then_some("remove the comma after the last item")
}

/// Finds a space other than ASCII's. YAML reports the error one line after it.
fn unusual_space(text: &str, index: usize) -> Option<String> {
    let lines = text.lines().enumerate().take(index + 1);
    lines.skip(index.saturating_sub(1)).find_map(|(at, line)| {
        let space = line.chars().find(|c| c.is_whitespace() && !c.is_ascii())?;
        let (number, code) = (at + 1, u32::from(space));
        Some(format!(
            "line {number} has the Unicode space U+{code:04X}: replace it with a plain space"
        ))
    })
}

#[cfg(test)]
mod tests {
    use crate::format::Format::{Json, Toml, Yaml};

    #[test]
    fn syntax_errors_name_their_cause() {
        let space = "line 2 has the Unicode space U+00A0: replace it with a plain space";
        let comment = "JSON has no comments: remove it, or use TOML or YAML";
        let comma = "remove the comma after the last item";
        for (format, text, cause) in [
            (Toml, "[a]\nb =\u{a0}\"c\"", Some(space)),
            (Yaml, "a:\n  b:\u{a0}c\n  d: 1", Some(space)),
            (Json, "{\n\"a\":\u{a0}1}", Some(space)),
            (Json, "// a\n{}", Some(comment)),
            (Json, "{\"é\": 1 /* a */}", Some(comment)),
            (Json, "{\r\n\"a\": 1,\r\n}", Some(comma)),
            (Json, "[1, ]", Some(comma)),
            (Toml, "```toml\n", Some("remove the Markdown code fence")),
            (Json, "{\"a\": }", None),
            (Toml, "a = '\u{a0}'\n\nb = c", None),
        ] {
            let message = format.parse(text).unwrap_err().message;
            let found = message.split_once("; ").map(|(_, cause)| cause);
            assert_eq!(found, cause, "{message}");
        }
    }
}
