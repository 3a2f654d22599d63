//! Environment files and `${NAME}` references, with the syntax of Docker Compose.

use std::collections::BTreeMap;

use crate::diagnostic::{Diagnostic, Position};
use crate::limits::{ENV_FILE_BYTES, ENV_NESTING};

/// The contents of an environment file.
#[derive(Debug, Default)]
pub struct EnvFile {
    /// The values, by name.
    pub variables: BTreeMap<String, String>,
    /// The assignments in which an unset variable became an empty string.
    pub incomplete: Vec<Position>,
    /// The comment of each `NAME= # comment`, by name. Compose reads it as the value.
    pub comments: BTreeMap<String, (Position, String)>,
}

impl EnvFile {
    /// Reads a file. `lookup` resolves a reference, given its name and the value that the file has set so far.
    ///
    /// # Errors
    /// The first invalid line. The message quotes no value.
    pub fn parse(
        text: &str,
        lookup: impl Fn(&str, Option<String>) -> Option<String>,
    ) -> Result<EnvFile, Diagnostic> {
        let text = text.trim_start_matches('\u{feff}').replace("\r\n", "\n");
        let (mut file, mut rest) = (EnvFile::default(), text.trim_start());
        let (mut line, mut counted, mut bytes) = (1, 0, 0);
        while !rest.is_empty() {
            let offset = text.len() - rest.len();
            line += text[counted..offset].matches('\n').count();
            counted = offset;
            let position = Position { line, column: 1 };
            let fail = |why| Diagnostic::new(position, why);
            let lookup = |name: &str| lookup(name, file.variables.get(name).cloned());
            let mut scope = Scope::new(&lookup);
            let pair = assignment(&mut rest, &mut scope).map_err(fail)?;
            bytes += pair.as_ref().map_or(0, |(_, value)| value.len());
            if bytes > ENV_FILE_BYTES {
                return Err(fail("the values are too large in total"));
            }
            file.incomplete
                .extend(scope.unset.first().map(|_| position));
            if let Some((name, value)) = pair {
                let written = text[offset..text.len() - rest.len()].split_once('=');
                let comment = written.and_then(|it| it.1.trim_start().split(" #").next());
                match comment.filter(|it| value.is_empty() && it.starts_with('#')) {
                    Some(it) => file
                        .comments
                        .insert(name.clone(), (position, it.trim_end().to_owned())),
                    None => file.comments.remove(&name),
                };
                file.variables.insert(name, value);
            }
            rest = rest.trim_start();
        }
        Ok(file)
    }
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
    scope: &mut Scope<'_>,
) -> Result<Option<(String, String)>, &'static str> {
    let is_blank = |c| c == ' ' || c == '\t';
    _ = skip(rest, "export ") || skip(rest, "export\t");
    take(rest, is_blank);
    let name = take(rest, |c| c.is_alphanumeric() || "_.-[]".contains(c));
    take(rest, is_blank);
    let value = if name.is_empty() {
        None
    } else if !skip(rest, "=") && !skip(rest, ":") {
        (scope.lookup)(name)
    } else if let Some(quote @ ('"' | '\'')) = rest.trim_start_matches(is_blank).chars().next() {
        *rest = &rest.trim_start_matches(is_blank)[1..];
        Some(quoted(rest, quote, scope)?)
    } else {
        let line = take(rest, |c| c != '\n');
        let end = [" #", "\t#"].iter().filter_map(|it| line.find(it)).min();
        Some(
            scope
                .interpolate(line[..end.unwrap_or(line.len())].trim())
                .map_err(Invalid::redacted)?,
        )
    };
    match take(rest, |c| c != '\n').trim().chars().next() {
        None | Some('#') => Ok(value.map(|value| (name.to_owned(), value))),
        Some(_) => Err("expected NAME=VALUE, and only a comment after a quoted value"),
    }
}

/// Consumes a value up to its closing quote.
fn quoted(rest: &mut &str, quote: char, scope: &mut Scope<'_>) -> Result<String, &'static str> {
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
        scope.interpolate(&value).map_err(Invalid::redacted)
    } else {
        Ok(value)
    }
}

/// Why a string cannot be interpolated.
#[derive(Debug)]
pub enum Invalid {
    /// A reference is malformed, or nested too deeply.
    Syntax,
    /// The result exceeds [`ENV_FILE_BYTES`].
    TooLong,
    /// The variable in `${NAME:?MESSAGE}` has no value.
    Required {
        /// The variable.
        name: String,
        /// The text after the question mark.
        message: String,
    },
}

impl Invalid {
    /// A message without any part of the value, which may be a password.
    fn redacted(self) -> &'static str {
        match self {
            Invalid::Syntax => "invalid `${...}`; put a literal value in single quotes",
            Invalid::TooLong => "the value is too long for an environment variable",
            Invalid::Required { .. } => UNSET,
        }
    }
}

/// The message for an assignment in [`EnvFile::incomplete`].
pub const UNSET: &str =
    "the value refers to a variable that is not set; put a literal `$` in single quotes";

/// The variables that references can name.
#[expect(missing_debug_implementations, reason = "it holds a closure")]
pub struct Scope<'a> {
    lookup: &'a dyn Fn(&str) -> Option<String>,
    /// The names that had neither a value nor a default, and became empty strings.
    pub unset: Vec<String>,
}

impl<'a> Scope<'a> {
    /// A scope whose values come from `lookup`.
    pub fn new(lookup: &'a dyn Fn(&str) -> Option<String>) -> Scope<'a> {
        Scope {
            lookup,
            unset: Vec::new(),
        }
    }

    /// Replaces `$NAME`, `${NAME}`, and the forms with `-`, `+` and `?`.
    ///
    /// # Errors
    /// The first invalid reference.
    pub fn interpolate(&mut self, text: &str) -> Result<String, Invalid> {
        self.expand(text, 0)
    }

    fn expand(&mut self, mut rest: &str, depth: usize) -> Result<String, Invalid> {
        let mut text = take(&mut rest, |c| c != '$').to_owned();
        while skip(&mut rest, "$") {
            let is_braced = skip(&mut rest, "{");
            if rest.starts_with(|c: char| c.is_ascii_alphabetic() || c == '_') {
                let name = take(&mut rest, |c| c.is_ascii_alphanumeric() || c == '_').to_owned();
                let mut open = i32::from(is_braced);
                let mut modifier = take(&mut rest, |c| {
                    open += i32::from(c == '{') - i32::from(c == '}');
                    is_braced && open > 0
                });
                if depth > ENV_NESTING || (is_braced && !skip(&mut rest, "}")) {
                    return Err(Invalid::Syntax);
                }
                let needs_text = skip(&mut modifier, ":");
                let value = (self.lookup)(&name).filter(|it| !needs_text || !it.is_empty());
                match (modifier.chars().next(), value) {
                    (Some('-'), None) | (Some('+'), Some(_)) => {
                        text += &self.expand(&modifier[1..], depth + 1)?
                    }
                    (None | Some('-' | '?'), Some(value)) => text += &value,
                    (Some('+'), None) => {}
                    (None, None) => self.unset.push(name),
                    (Some('?'), None) => {
                        let message = modifier[1..].to_owned();
                        return Err(Invalid::Required { name, message });
                    }
                    (Some(_), _) => return Err(Invalid::Syntax),
                }
            } else if is_braced {
                return Err(Invalid::Syntax);
            } else {
                skip(&mut rest, "$");
                text.push('$');
            }
            text += take(&mut rest, |c| c != '$');
            if text.len() > ENV_FILE_BYTES {
                return Err(Invalid::TooLong);
            }
        }
        Ok(text)
    }
}
