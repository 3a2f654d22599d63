//! Recognizes commands that need no shell.

/// The words of a shell line of the form `exec 'a' 'b'`, which is how a service stores a check that is a list.
pub fn quoted_words(line: &str) -> Option<Vec<String>> {
    let (mut rest, mut words, mut word) = (line.strip_prefix("exec '")?, Vec::new(), String::new());
    loop {
        let (part, after) = rest.split_once('\'')?;
        word += part;
        if let Some(more) = after.strip_prefix(r"\''") {
            word.push('\'');
            rest = more;
            continue;
        }
        words.push(std::mem::take(&mut word));
        if after.is_empty() {
            return Some(words);
        }
        rest = after.strip_prefix(" '")?;
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_fully_quoted_line_needs_no_shell() {
        assert_eq!(
            quoted_words(r"exec 'a' '' 'it'\''s $X'").unwrap(),
            ["a", "", "it's $X"]
        );
        for line in ["a", "exec 'a' $X", "exec 'a' | 'b'", "exec 'a"] {
            assert_eq!(quoted_words(line), None, "{line}");
        }
    }
}
