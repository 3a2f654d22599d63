//! The domain that a node's DNS server serves.

use shoal_api::zone::Zone;

use crate::key::{Setting, Shape};

impl Setting for Zone {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a domain of at most 59 bytes, such as `shoal.example.org`";
    const PLACEHOLDER: &'static str = "DOMAIN";

    fn read(texts: &[String]) -> Result<Self, String> {
        let [text] = texts else {
            return Err("expected one domain".to_owned());
        };
        let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
        let is_label = |label: &str| {
            (1..64).contains(&label.len())
                && label.chars().all(plain)
                && !label.starts_with('-')
                && !label.ends_with('-')
        };
        match text.len() <= Zone::BYTES && text.split('.').all(is_label) {
            true => {
                let labels = text.split('.').map(str::to_ascii_lowercase);
                Ok(Zone(labels.collect()))
            }
            false => Err("expected dot-separated labels of letters, digits and '-'".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.0.join(".")]
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_domain_has_labels() {
        let read = |text: &str| Zone::read(&[text.to_owned()]);
        assert_eq!(
            read("Shoal.example").unwrap().labels(),
            ["shoal", "example"]
        );
        for bad in ["", ".", "a.", "a..b", "a_b", "-a", &"a".repeat(60)] {
            assert!(read(bad).is_err(), "{bad}");
        }
    }
}
