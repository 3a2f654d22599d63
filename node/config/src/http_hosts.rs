//! The host names under which browsers may call a node.

use crate::key::{Setting, Shape};

/// Host names in lower case. `*.DOMAIN` matches all names below a domain, and `*` matches every name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct HttpHosts(pub Vec<String>);

impl Setting for HttpHosts {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "host names without a port, `*.DOMAIN`, or `*` for all";
    const PLACEHOLDER: &'static str = "NAME";

    fn read(texts: &[String]) -> Result<Self, String> {
        let read = |text: &String| {
            let name = text.trim_end_matches('.').to_ascii_lowercase();
            let is_label = |label: &str| {
                let is_part = |c: char| c.is_ascii_alphanumeric() || "-_".contains(c);
                !label.is_empty() && label.chars().all(is_part)
            };
            let mut labels = name.strip_prefix("*.").unwrap_or(&name).split('.');
            match name == "*" || labels.all(is_label) {
                true => Ok(name),
                false => Err(format!(
                    "'{text}' is not a host name: omit the scheme and the port"
                )),
            }
        };
        texts
            .iter()
            .map(read)
            .collect::<Result<_, _>>()
            .map(HttpHosts)
    }

    fn texts(&self) -> Vec<String> {
        self.0.clone()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn names_are_normalized_and_urls_are_refused() {
        let read =
            |text: &str| HttpHosts::read(&[text.to_owned()]).map(|hosts| hosts.texts().concat());
        assert_eq!(read("*.Corp.Example.").as_deref(), Ok("*.corp.example"));
        for bad in ["", "m1:5050", "http://m1", "a*.example", "a..b"] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
