//! Generates the reference page from the table of keys. A test compares it with
//! `docs/configuration.md`.

use shoal_host::telemetry::log::PARTS;

use crate::key::{Reload, Shape, Standard};
use crate::settings::KEYS;

/// The page, in Markdown.
pub fn page() -> String {
    let mut page = String::from(include_str!("reference.md"));
    page.push_str("| Key | Value | Default | Description |\n| --- | --- | --- | --- |\n");
    for key in KEYS {
        let default = match key.default {
            Standard::Value(value) => format!("`{value}`"),
            Standard::Unset(meaning) => meaning.to_owned(),
        };
        let reload = match key.reload {
            Reload::Live => " (*reloadable*)",
            Reload::Restart => "",
        };
        let value = match key.shape {
            Shape::Switch | Shape::Text | Shape::Duration => key.range.to_owned(),
            Shape::Number | Shape::List | Shape::OneOrMore => {
                format!("{}: {}", key.shape, key.range)
            }
        };
        page.push_str(&format!(
            "| `{}`{reload} | {value} | {default} | {} |\n",
            key.name, key.help
        ));
    }
    let parts: Vec<String> = PARTS.iter().map(|short| format!("`{short}`")).collect();
    page.push_str(&include_str!("reference_end.md").replace("{parts}", &parts.join(", ")));
    page
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_page_for_people_is_this_one() {
        let file =
            std::path::Path::new(env!("CARGO_MANIFEST_DIR")).join("../../docs/configuration.md");
        if std::env::var_os("SHOAL_WRITE_REFERENCE").is_some() {
            std::fs::write(&file, page()).unwrap();
        }
        let written = std::fs::read_to_string(&file).unwrap_or_default();
        assert!(
            written == page(),
            "docs/configuration.md is out of date: run this test with SHOAL_WRITE_REFERENCE=1"
        );
    }

    #[test]
    fn the_example_of_the_page_is_a_good_file() {
        let page = page();
        let example = page
            .split("```toml\n")
            .nth(1)
            .and_then(|rest| rest.split("```").next());
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("shoal.toml");
        std::fs::write(&file, example.expect("there is an example")).unwrap();
        crate::load_file(&file).unwrap();
    }
}
