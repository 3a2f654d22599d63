//! Reads `.env` files with the syntax of Docker Compose, and replaces the key `env_file` with their variables.

use std::collections::BTreeMap;

use shoal_document::{Content, Diagnostic, Node, Position};
use shoal_workload::limits::ARGUMENT_BYTES;

use crate::limits::{ENV_FILE_BYTES, ENV_NESTING};

type Lookup<'a> = &'a dyn Fn(&str) -> Option<String>;

/// The variables of a file. A name that the file has not set so far is looked up in the environment.
///
/// # Errors
/// The first invalid line. The message quotes no value.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, Diagnostic> {
    let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
    let (mut variables, mut rest, mut bytes) = (BTreeMap::new(), text.trim_start(), 0);
    while !rest.is_empty() {
        let before = &text[..text.len() - rest.len()];
        let fail = |why| {
            let line = before.matches('\n').count() + 1;
            Diagnostic::new(Position { line, column: 1 }, why)
        };
        let lookup = |name: &str| {
            variables
                .get(name)
                .cloned()
                .or_else(|| std::env::var(name).ok())
        };
        let pair = assignment(&mut rest, &lookup).map_err(fail)?;
        bytes += pair.as_ref().map_or(0, |(_, value)| value.len());
        if bytes > ENV_FILE_BYTES {
            return Err(fail("the values are too large in total"));
        }
        variables.extend(pair);
        rest = rest.trim_start();
    }
    Ok(variables)
}

/// Consumes the longest prefix whose characters satisfy `holds`.
fn take<'a>(rest: &mut &'a str, mut holds: impl FnMut(char) -> bool) -> &'a str {
    let (taken, after) = rest.split_at(rest.find(|c| !holds(c)).unwrap_or(rest.len()));
    *rest = after;
    taken
}

/// Consumes `prefix`, if it is next.
fn skip(rest: &mut &str, prefix: &str) -> bool {
    rest.strip_prefix(prefix)
        .inspect(|after| *rest = after)
        .is_some()
}

/// Consumes a comment or an assignment.
fn assignment(
    rest: &mut &str,
    lookup: Lookup<'_>,
) -> Result<Option<(String, String)>, &'static str> {
    let is_blank = |c| c == ' ' || c == '\t';
    skip(rest, "export ");
    take(rest, is_blank);
    let name = take(rest, |c| c.is_alphanumeric() || "_.-[]".contains(c));
    take(rest, is_blank);
    let value = if name.is_empty() {
        None
    } else if !skip(rest, "=") && !skip(rest, ":") {
        lookup(name)
    } else if let Some(quote @ ('"' | '\'')) = rest.trim_start_matches(is_blank).chars().next() {
        *rest = &rest.trim_start_matches(is_blank)[1..];
        Some(quoted(rest, quote, lookup)?)
    } else {
        let line = take(rest, |c| c != '\n');
        let end = [" #", "\t#"].iter().filter_map(|it| line.find(it)).min();
        Some(interpolate(
            line[..end.unwrap_or(line.len())].trim(),
            lookup,
            0,
        )?)
    };
    match take(rest, |c| c != '\n').trim().chars().next() {
        None | Some('#') => Ok(value.map(|value| (name.to_owned(), value))),
        Some(_) => Err("expected NAME=VALUE, and only a comment after a quoted value"),
    }
}

/// Consumes a value up to its closing quote.
fn quoted(rest: &mut &str, quote: char, lookup: Lookup<'_>) -> Result<String, &'static str> {
    let (mut value, mut chars) = (String::new(), rest.chars());
    let mut next = || chars.next().ok_or("the quote is not closed");
    loop {
        match next()? {
            '\\' => match (next()?, quote) {
                ('n', '"') => value.push('\n'),
                ('r', '"') => value.push('\r'),
                ('t', '"') => value.push('\t'),
                ('$', '"') => value.push_str("$$"),
                (c @ ('\\' | '"'), '"') | (c @ '\'', '\'') => value.push(c),
                (c, _) => value.extend(['\\', c]),
            },
            c if c == quote => break,
            c => value.push(c),
        }
    }
    *rest = chars.as_str();
    if quote == '"' {
        interpolate(&value, lookup, 0)
    } else {
        Ok(value)
    }
}

/// Replaces `$NAME`, `${NAME}`, and the forms with `-`, `+` and `?`. An unset name is an error, because an empty string
/// in its place would silently shorten a password that contains a dollar sign.
fn interpolate(mut rest: &str, lookup: Lookup<'_>, depth: usize) -> Result<String, &'static str> {
    const INVALID: &str = "invalid `${...}`; put a literal value in single quotes";
    let mut text = take(&mut rest, |c| c != '$').to_owned();
    while skip(&mut rest, "$") {
        let is_braced = skip(&mut rest, "{");
        if rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
            let value = lookup(take(&mut rest, |c| c.is_ascii_alphanumeric() || c == '_'));
            let mut open = i32::from(is_braced);
            let mut modifier = take(&mut rest, |c| {
                open += i32::from(c == '{') - i32::from(c == '}');
                is_braced && open > 0
            });
            if depth > ENV_NESTING || (is_braced && !skip(&mut rest, "}")) {
                return Err(INVALID);
            }
            let needs_text = skip(&mut modifier, ":");
            let value = value.filter(|it| !needs_text || !it.is_empty());
            text += &match (modifier.chars().next(), value) {
                (Some('-'), None) | (Some('+'), Some(_)) => {
                    interpolate(&modifier[1..], lookup, depth + 1)?
                }
                (None | Some('-' | '?'), Some(value)) => value,
                (Some('+'), None) => String::new(),
                (None | Some('?'), None) => {
                    return Err(
                        "the value refers to a variable that is not set; put a literal `$` in single quotes",
                    );
                }
                (Some(_), _) => return Err(INVALID),
            };
        } else if is_braced {
            return Err(INVALID);
        } else {
            skip(&mut rest, "$");
            text.push('$');
        }
        text += take(&mut rest, |c| c != '$');
        if text.len() > ARGUMENT_BYTES {
            return Err("the value is too long for an environment variable");
        }
    }
    Ok(text)
}

/// Merges the files that a workload and its sidecars name into their `env`.
pub(super) fn inline(
    node: &mut Node,
    source: &dyn Fn(&str) -> Result<String, String>,
) -> Result<(), Diagnostic> {
    let Content::Object(keys) = &mut node.content else {
        return Ok(());
    };
    if let Some(Content::Object(sidecars)) = keys.get_mut("sidecars").map(|it| &mut it.content) {
        sidecars
            .values_mut()
            .try_for_each(|it| inline(it, source))?;
    }
    let files = match keys.remove("env_file") {
        Some(Node {
            content: Content::List(files),
            ..
        }) => files,
        file => Vec::from_iter(file.filter(|it| !it.is_blank())),
    };
    for file in files.iter().rev() {
        let fail = |why: String| Diagnostic::of_key(file.position, "env_file", &why);
        let path = file
            .text()
            .ok_or_else(|| fail(format!("expected a path, found {}", file.describe())))?;
        let variables =
            parse(&source(path).map_err(fail)?).map_err(|why| fail(format!("{path}:{why}")))?;
        let placed = |content| Node {
            position: file.position,
            content,
        };
        let env = keys.remove("env").filter(|it| !it.is_blank());
        let mut env = env.unwrap_or_else(|| placed(Content::Object(BTreeMap::new())));
        if let Content::Object(env) = &mut env.content {
            for (name, value) in variables {
                env.entry(name).or_insert(placed(Content::String(value)));
            }
        }
        keys.insert("env".to_owned(), env);
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn values_are_read_as_compose_reads_them() {
        for (line, value) in [
            ("export V = two words  # comment", "two words"),
            ("V=a#b=1.10", "a#b=1.10"),
            ("V=", ""),
            ("V: é", "é"),
            (r"V='$A \n it\'s' # comment", r"$A \n it's"),
            (r#"V="$A\t\$A \"q\" #""#, "a\t$A \"q\" #"),
            ("V=\"two\r\nlines\"", "two\nlines"),
            ("V=$$A$ $1 ${A}b", "$A$ $1 ab"),
            (
                "V=${EMPTY-x}|${EMPTY:-${NOT_SET:-$A}}|${A:+y}|${NOT_SET+z}",
                "|a|y|",
            ),
        ] {
            let read = parse(&format!("\u{feff}# it's\r\n\nA=a\nEMPTY=\nNOT_SET\n{line}")).unwrap();
            assert_eq!((read.len(), read["V"].as_str()), (3, value), "{line}");
        }
    }

    #[test]
    fn an_error_has_its_line_and_no_value() {
        let deep = format!("V={}{}", "${hunter2:-".repeat(99), "}".repeat(99));
        for line in [
            "V='hunter2",
            "V=a$hunter2",
            "V hunter2",
            "=hunter2",
            "V='a'hunter2",
            "V=${A",
            &deep,
        ] {
            let error = parse(&format!("A=a\n{line}\nB=b")).unwrap_err().to_string();
            assert!(
                error.starts_with("2:1: ") && !error.contains("hunter2"),
                "{error}"
            );
        }
        assert!(parse(&format!("A=a\n{}", "A=$A$A\n".repeat(99))).is_err());
    }
}
