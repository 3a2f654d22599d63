//! Accepts the departures from YAML 1.2 that Compose's parser accepts, by repairing the text. No line moves.

use shoal_document::{Diagnostic, Node, parse_compose};

use crate::limits::{REPAIRS, SOURCE_BYTES};

/// If the repairs do not succeed, the error is that of the original text.
pub(super) fn parse(text: &str) -> Result<Vec<Node>, Diagnostic> {
    parse_compose(text).or_else(|first| {
        let (mut text, mut error, mut parsed) = (text.to_owned(), first.clone(), 0);
        for _ in 0..REPAIRS {
            parsed += text.len();
            if parsed > SOURCE_BYTES || repair(&mut text, &error).is_none() {
                break;
            }
            match parse_compose(&text) {
                Ok(documents) => return Ok(documents),
                Err(next) => error = next,
            }
        }
        Err(first)
    })
}

fn repair(text: &mut String, error: &Diagnostic) -> Option<()> {
    const INDENT: &str = "        ";
    let before = text
        .split_inclusive('\n')
        .take(error.position.line.checked_sub(1)?);
    let line: usize = before.map(str::len).sum();
    let at = line
        + text[line..]
            .char_indices()
            .nth(error.position.column - 1)?
            .0;
    let says = |words| error.message.contains(words);
    if says("invalid indentation in quoted scalar") {
        let end = at + closing_quote(&text[at..])?;
        let indented = text[at..end].replace('\n', &format!("\n{INDENT}"));
        text.replace_range(at..end, &indented);
    } else if says("invalid indentation") {
        // The line is inside brackets, where indentation has no meaning.
        text.insert_str(line, INDENT);
    } else if says("comments must be separated") {
        text.insert(at, ' ');
    } else if says("cannot start with '-'") && text[at..].starts_with('-') {
        text.replace_range(at..=at, "'-'");
    } else {
        return None;
    }
    Some(())
}

/// The offset of the quote that closes the one at the start.
fn closing_quote(text: &str) -> Option<usize> {
    let mut chars = text.char_indices();
    let (_, quote) = chars.next()?;
    loop {
        match (chars.next()?, quote) {
            ((_, '\\'), '"') => _ = chars.next(),
            ((_, '\''), '\'') if chars.as_str().starts_with('\'') => _ = chars.next(),
            ((offset, c), _) if c == quote => return Some(offset),
            _ => {}
        }
    }
}
