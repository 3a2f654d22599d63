//! Estimates the memory of a document's tree before it is parsed.
//!
//! A tree can be several hundred times larger than its text, and the parsers have no limit of their own. The estimate
//! omits the contents of strings, which the size of the text bounds. Syntax errors are left to the parsers.

use std::cell::Cell;

use saphyr_parser::{Event, Parser};
use toml_parser::lexer::TokenKind;

use crate::diagnostic::{Diagnostic, Position};
use crate::format::Format;

/// A key, a scalar or a list.
const VALUE_BYTES: usize = 100;
/// The memory of a table without its members. A B-tree allocates room for eleven members at a time.
pub const TABLE_BYTES: usize = 11 * VALUE_BYTES;
/// A line, or a token that the TOML parser keeps.
const TOKEN_BYTES: usize = 25;

/// Refuses a document whose tree needs more than `limit` bytes.
pub(crate) fn check(format: Format, text: &str, limit: usize) -> Result<(), Diagnostic> {
    let fits = text.len() < limit / (2 * TABLE_BYTES)
        || match format {
            Format::Json => is_within(json(text), limit),
            Format::Toml => is_within(toml(text), limit),
            Format::Yaml => yaml_fits(text, limit),
        };
    fits.then_some(()).ok_or_else(|| {
        let message = format!(
            "the file has too many keys and values: they need more than {} MiB of memory; split the file",
            limit >> 20
        );
        Diagnostic::new(Position { line: 1, column: 1 }, message)
    })
}

fn is_within(mut costs: impl Iterator<Item = usize>, limit: usize) -> bool {
    costs.try_fold(limit, usize::checked_sub).is_some()
}

fn json(text: &str) -> impl Iterator<Item = usize> {
    let (mut bytes, mut is_in_word) = (text.bytes(), false);
    std::iter::from_fn(move || {
        let was_in_word = std::mem::take(&mut is_in_word);
        Some(match bytes.next()? {
            b'"' => {
                while bytes.find(|it| matches!(it, b'"' | b'\\' | b'\n'))? == b'\\' {
                    bytes.next();
                }
                VALUE_BYTES
            }
            b'{' => TABLE_BYTES,
            b'[' => VALUE_BYTES,
            b'\n' => TOKEN_BYTES,
            b' ' | b'\t' | b'\r' | b',' | b':' | b']' | b'}' => 0,
            _ => {
                is_in_word = true;
                usize::from(!was_in_word) * VALUE_BYTES
            }
        })
    })
}

fn toml(text: &str) -> impl Iterator<Item = usize> {
    let tokens = toml_parser::Source::new(text)
        .lex()
        .map(|token| match token.kind() {
            TokenKind::Dot | TokenKind::LeftSquareBracket | TokenKind::LeftCurlyBracket => {
                TABLE_BYTES
            }
            TokenKind::Whitespace
            | TokenKind::Newline
            | TokenKind::Comment
            | TokenKind::Equals
            | TokenKind::Comma => TOKEN_BYTES,
            _ => VALUE_BYTES,
        });
    tokens.chain(text.lines().map(|_| TOKEN_BYTES))
}

/// The scanner buffers all tokens between brackets that could be a key, before it emits the first event. Its input
/// therefore ends early if too much punctuation passes without an event.
fn yaml_fits(text: &str, limit: usize) -> bool {
    let (buffered, is_cut) = (Cell::new(0), Cell::new(false));
    let input = text.chars().take_while(|it| {
        let cost = match it {
            ',' | ':' | '?' | '[' | '{' | '&' | '*' | '!' => 2 * VALUE_BYTES,
            '"' | '\'' | ']' | '}' | '#' => VALUE_BYTES / 2,
            _ => return true,
        };
        buffered.set(buffered.get() + cost);
        is_cut.set(buffered.get() > limit);
        !is_cut.get()
    });
    let events = Parser::new_from_iter(input).map_while(Result::ok);
    let costs = events.map(|(event, _)| {
        buffered.set(0);
        match event {
            Event::MappingStart(..) => TABLE_BYTES,
            // A tag of Compose wraps its value in a table.
            Event::Scalar(.., Some(_)) | Event::SequenceStart(_, Some(_)) => TABLE_BYTES,
            // A list starts with room for four elements.
            Event::SequenceStart(..) => 3 * VALUE_BYTES,
            Event::Scalar(..) | Event::Alias(_) => VALUE_BYTES,
            _ => 0,
        }
    });
    is_within(costs, limit) && !is_cut.get()
}

#[cfg(test)]
mod tests {
    use crate::format::Format::{Json, Toml, Yaml};

    const LIMIT: usize = 1 << 20;

    #[test]
    fn too_many_values_are_refused_in_every_format() {
        for (format, start, item, end, count) in [
            (Json, "[", "1,", "1]", 11_000),
            (Json, r#"["\\","#, r#"{"a":1},"#, "1]", 1_000),
            (Json, "", "1 ", "", 11_000),
            (Toml, "a = [", "1,", "]", 11_000),
            (Toml, "", "[[a]]\nb.c.d = 1\n", "", 300),
            (Yaml, "a: [", "1,", "]", 11_000),
            (Yaml, "[[", "1,", "]]", 6_000),
            (Yaml, "", "- a: 1\n", "", 1_000),
            (Yaml, "- &a {a: {a: 1}}\n", "- *a\n", "", 500),
        ] {
            let parse =
                |count| format.parse_within(&[start, &item.repeat(count), end].concat(), LIMIT);
            assert!(parse(count / 2).is_ok(), "{start}{item}");
            let error = parse(count).map(drop).unwrap_err();
            assert!(
                error.message.contains("more than"),
                "{start}{item}: {error}"
            );
        }
    }

    #[test]
    fn embedded_files_count_as_one_value_each() {
        let list = vec![format!("{:?}", r#"{"a":[1.5]},"#.repeat(500)); 20].join(",");
        for (format, key) in [(Json, ""), (Toml, "a = "), (Yaml, "a: ")] {
            format
                .parse_within(&format!("{key}[{list}]"), LIMIT)
                .unwrap();
        }
    }
}
