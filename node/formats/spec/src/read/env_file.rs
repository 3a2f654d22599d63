//! Reads `.env` files with the syntax of Docker Compose, and replaces the key `env_file` with their variables.

use std::collections::BTreeMap;

use shoal_document::env_file::{EnvFile, UNSET};
use shoal_document::{Content, Diagnostic, Node};

/// The variables of a file. A name that the file has not set so far is looked up in the environment.
///
/// # Errors
/// The first invalid line. The message quotes no value.
pub fn parse(text: &str) -> Result<BTreeMap<String, String>, Diagnostic> {
    let file = EnvFile::parse(text, |name, own| own.or_else(|| std::env::var(name).ok()))?;
    // An empty string in place of an unset variable would silently shorten a password that contains a dollar sign.
    match file.incomplete.first() {
        Some(position) => Err(Diagnostic::new(*position, UNSET)),
        None => Ok(file.variables),
    }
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
