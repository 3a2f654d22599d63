//! The syntax of templates: text with placeholders in double braces. It has no conditions, loops or functions.

/// A part of a template.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Piece<'a> {
    /// Plain text, or the string in `{{ "text" }}`.
    Text(&'a str),
    /// `{{ port.NAME }}`: the port on which the task should listen.
    Port(&'a str),
    /// `{{ index }}`: the index of the instance.
    Index,
    /// `{{ host }}`: the address of the agent.
    Host,
    /// `{{ env.NAME }}`: an environment variable of the task.
    Env(&'a str),
    /// `{{ secret "path" }}`: a secret, by its path without the leading slash.
    Secret(&'a str),
    /// `{{ kv "path" }}`: a value of the key-value store, by its path without the leading slash.
    Kv(&'a str),
}

/// A piece, and where it is written.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Token<'a> {
    /// Its meaning.
    pub piece: Piece<'a>,
    /// Its text in the template, braces included.
    pub source: &'a str,
    /// The line on which it starts, from 1.
    pub line: usize,
}

const USAGE: &str = r#"use port.NAME, index, host, env.NAME, secret "PATH" or kv "PATH"; write {{ "{{" }} for literal braces"#;
/// Bytes of an invalid placeholder that an error quotes.
const QUOTED_BYTES: usize = 60;

/// Splits a template into tokens.
///
/// # Errors
/// Describes the first invalid placeholder, with its line.
pub fn parse(content: &str) -> Result<Vec<Token<'_>>, String> {
    let (mut tokens, mut rest, mut line) = (Vec::new(), content, 1);
    while !rest.is_empty() {
        let (piece, length) = match rest.find("{{") {
            Some(0) => placeholder(rest).map_err(|why| format!("line {line}: {why}"))?,
            Some(length) => (Piece::Text(&rest[..length]), length),
            None => (Piece::Text(rest), rest.len()),
        };
        let source;
        (source, rest) = rest.split_at(length);
        tokens.push(Token {
            piece,
            source,
            line,
        });
        line += source.matches('\n').count();
    }
    Ok(tokens)
}

/// Reads the placeholder at the start of `text`, and returns its length too.
fn placeholder(text: &str) -> Result<(Piece<'_>, usize), String> {
    // In `{{{ index }}}`, the outer braces are text.
    if text.starts_with("{{{") {
        return Ok((Piece::Text("{"), 1));
    }
    let mut is_quoted = false;
    let end = text.bytes().enumerate().position(|(at, byte)| {
        is_quoted ^= byte == b'"';
        !is_quoted && text.as_bytes()[at..].starts_with(b"}}")
    });
    let end = end.ok_or_else(|| format!("`{{{{` is not closed; {USAGE}"))?;
    let inner = text[2..end].trim();
    let piece = expression(inner).ok_or_else(|| {
        let shown = &inner[..inner.floor_char_boundary(QUOTED_BYTES)];
        format!("unknown placeholder `{{{{ {shown} }}}}`; {USAGE}")
    })?;
    Ok((piece, end + 2))
}

fn expression(text: &str) -> Option<Piece<'_>> {
    let is_name = |name: &&str| {
        let is_plain = |c: char| c.is_ascii_alphanumeric() || "_-.".contains(c);
        !name.is_empty() && name.chars().all(is_plain)
    };
    if let Some(path) = text.strip_prefix("secret") {
        let path = string(path.trim_start())?;
        return Some(Piece::Secret(path.trim_start_matches('/')));
    }
    if let Some(path) = text.strip_prefix("kv") {
        return Some(Piece::Kv(
            string(path.trim_start())?.trim_start_matches('/'),
        ));
    }
    let port = text.strip_prefix("port.").filter(is_name).map(Piece::Port);
    let env = text.strip_prefix("env.").filter(is_name).map(Piece::Env);
    match text {
        "index" => Some(Piece::Index),
        "host" => Some(Piece::Host),
        _ => port.or(env).or_else(|| string(text).map(Piece::Text)),
    }
}

fn string(text: &str) -> Option<&str> {
    let inner = text.strip_prefix('"')?.strip_suffix('"')?;
    (!inner.contains('"')).then_some(inner)
}

#[cfg(test)]
mod tests {
    use super::Piece::{Env, Host, Index, Port, Secret, Text};
    use super::*;

    fn pieces(content: &str) -> Vec<Piece<'_>> {
        let tokens = parse(content).unwrap();
        let sources: String = tokens.iter().map(|token| token.source).collect();
        assert_eq!(sources, content);
        tokens.iter().map(|token| token.piece).collect()
    }

    #[test]
    fn every_placeholder_is_read_with_or_without_spaces() {
        let content = r#"é={{port.http}}{{ index }}{{ host }} {{ env.A_B }}{{ secret "/a/b" }}"#;
        let rest = [Text(" "), Env("A_B"), Secret("a/b")];
        let expected = [[Text("é="), Port("http"), Index, Host].as_slice(), &rest];
        assert_eq!(pieces(content), expected.concat());
        assert_eq!(pieces(r#"{{kv "/a/b"}}"#), [Piece::Kv("a/b")]);
    }

    #[test]
    fn braces_can_be_text() {
        assert_eq!(pieces(r#"{{ "{{ .x }}" }}"#), [Text("{{ .x }}")]);
        assert_eq!(pieces("{a:{b:1}}"), [Text("{a:{b:1}}")]);
        assert_eq!(pieces("{{{ index }}}"), [Text("{"), Index, Text("}")]);
    }

    #[test]
    fn an_error_names_the_line_and_the_placeholder() {
        for (content, expected) in [
            ("a\n{{ idx }}", "line 2: unknown placeholder `{{ idx }}`"),
            ("{{ port. }}", "line 1: unknown placeholder `{{ port. }}`"),
            ("{{ secret db }}", "line 1: unknown placeholder"),
            ("{{}}", "line 1: unknown placeholder"),
            ("\n\n{{ index", "line 3: `{{` is not closed"),
        ] {
            let error = parse(content).unwrap_err();
            assert!(error.starts_with(expected), "{error}");
        }
    }
}
