//! Extra arguments of a run that a user starts.
//!
//! A run stores them as one string. Usually that is text: it is appended to a shell command, and split at whitespace
//! for any other command. From format level 2 it can be a list instead, in which a NUL precedes each argument.
//! The parameters of a run come first, as a JSON object that a NUL terminates.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::sync::Arc;

use shoal_api::Command;

const LIST_MARK: char = '\0';

/// Whether a POSIX shell reads `word` as one argument, unchanged.
pub fn is_plain(word: &str) -> bool {
    let is_safe = |c: char| c.is_ascii_alphanumeric() || "/._-:,+@%=".contains(c);
    !word.is_empty() && word.chars().all(is_safe)
}

/// Quotes `word` for a POSIX shell if it needs quotes.
pub fn quote(word: &str) -> Cow<'_, str> {
    match is_plain(word) {
        true => Cow::Borrowed(word),
        false => Cow::Owned(format!("'{}'", word.replace('\'', r"'\''"))),
    }
}

/// The string with which `command` receives exactly `words`. No word may contain a NUL.
pub fn encode(command: &Command, words: &[String]) -> String {
    let is_one_field = |word: &String| !word.is_empty() && !word.contains(char::is_whitespace);
    match command {
        Command::Shell(_) => {
            let quoted: Vec<Cow<'_, str>> = words.iter().map(|word| quote(word)).collect();
            quoted.join(" ")
        }
        Command::Exec { .. } | Command::Image { .. } if words.iter().all(is_one_field) => {
            words.join(" ")
        }
        Command::Exec { .. } | Command::Image { .. } => {
            let marked = words.iter().map(|word| format!("{LIST_MARK}{word}"));
            marked.collect()
        }
    }
}

/// Whether `stored` is a list, which release 0.1 cannot run.
pub fn is_list(stored: &str) -> bool {
    stored.starts_with(LIST_MARK)
}

/// Whether release 0.1 cannot run `stored`.
pub fn needs_level_2(stored: &str) -> bool {
    is_list(stored) || !split(Some(stored)).0.is_empty()
}

/// Adds the values of parameters to the stored arguments of a run.
pub fn with_parameters(parameters: &BTreeMap<String, String>, stored: String) -> String {
    match parameters.is_empty() {
        true => stored,
        false => format!("{}{LIST_MARK}{stored}", serde_json::json!(parameters)),
    }
}

/// Separates the parameters of a run from its arguments.
pub(super) fn split(stored: Option<&str>) -> (BTreeMap<String, String>, Option<&str>) {
    let parts = stored.and_then(|stored| stored.split_once(LIST_MARK));
    let parsed = parts.and_then(|(json, rest)| Some((serde_json::from_str(json).ok()?, rest)));
    match parsed {
        Some((parameters, rest)) => (parameters, Some(rest).filter(|rest| !rest.is_empty())),
        None => (BTreeMap::new(), stored),
    }
}

/// `command` with the stored arguments of a run.
pub(super) fn append(command: &Command, stored: Option<&str>) -> Command {
    let Some(stored) = stored else {
        return command.clone();
    };
    let words: Vec<String> = match is_list(stored) {
        true => stored.split(LIST_MARK).skip(1).map(Into::into).collect(),
        false => stored.split_whitespace().map(Into::into).collect(),
    };
    let extended = |own: &[Arc<str>]| {
        let more = words.iter().map(|word| Arc::from(word.as_str()));
        own.iter().cloned().chain(more).collect()
    };
    match command {
        Command::Shell(line) => {
            let text = match is_list(stored) {
                true => encode(command, &words),
                false => stored.to_owned(),
            };
            // After a final newline, the shell would run the arguments as a command.
            let line = line.trim_end_matches(['\n', '\r', ' ', '\t']);
            Command::Shell(Arc::from(format!("{line} {text}")))
        }
        Command::Exec { program, arguments } => Command::Exec {
            program: Arc::clone(program),
            arguments: extended(arguments),
        },
        Command::Image { arguments } => Command::Image {
            arguments: extended(arguments),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn with(command: &Command, words: &[&str]) -> Command {
        let words: Vec<String> = words.iter().map(|word| (*word).to_owned()).collect();
        append(command, Some(&encode(command, &words)))
    }

    fn image(arguments: &[&str]) -> Command {
        let arguments = arguments.iter().map(|word| Arc::from(*word)).collect();
        Command::Image { arguments }
    }

    #[test]
    fn a_shell_command_receives_quoted_arguments() {
        let command = Command::Shell(Arc::from("convert\n"));
        let found = with(&command, &["--size=2", "it's $HOME", "", "a;b"]);
        let expected = r"convert --size=2 'it'\''s $HOME' '' 'a;b'";
        assert_eq!(found, Command::Shell(Arc::from(expected)));
    }

    #[test]
    fn a_command_without_a_shell_receives_each_argument_whole() {
        for words in [&["two words", "", "'"][..], &["*", "$x"]] {
            let expected = image(&[&["own"], words].concat());
            assert_eq!(with(&image(&["own"]), words), expected);
        }
        assert!(!is_list(&encode(&image(&[]), &["*".to_owned()])));
    }

    #[test]
    fn parameters_are_stored_beside_any_arguments() {
        let parameters = BTreeMap::from([("a".to_owned(), "\"$x\n".to_owned())]);
        for arguments in [None, Some(r#"{"a":"b"}"#), Some("\0\0two words")] {
            let stored = with_parameters(&parameters, arguments.unwrap_or_default().to_owned());
            assert_eq!(split(Some(&stored)), (parameters.clone(), arguments));
            assert!(needs_level_2(&stored));
            assert_eq!(split(arguments), (BTreeMap::new(), arguments));
        }
    }

    #[test]
    fn text_is_appended_unquoted() {
        let shell = |line: &str| Command::Shell(Arc::from(line));
        assert_eq!(append(&shell("ls"), Some("* | wc")), shell("ls * | wc"));
        assert_eq!(append(&image(&[]), Some("'a b'")), image(&["'a", "b'"]));
    }
}
