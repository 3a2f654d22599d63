//! The name of a remote site, as the value of a key.

use std::fmt;
use std::sync::Arc;

use shoal_api::{Amount, AttributeValue};
use shoal_pki::certificate::is_site;

use crate::key::{Setting, Shape};

/// The name of a remote site.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SiteName(Arc<str>);

impl SiteName {
    /// Validates a name.
    ///
    /// # Errors
    /// The rule that it breaks.
    pub fn parse(text: &str) -> Result<SiteName, String> {
        match is_site(text) {
            true => Ok(SiteName(Arc::from(text))),
            false => Err(format!("expected {}", SiteName::RANGE)),
        }
    }

    /// Whether an attribute has this name as its value.
    pub(crate) fn is(&self, value: &AttributeValue) -> bool {
        match value {
            AttributeValue::Text(text) => *text == self.0,
            AttributeValue::Scalar(number) => {
                self.0.parse().ok().and_then(Amount::from_f64) == Some(*number)
            }
            AttributeValue::Ranges(_) | AttributeValue::Domain(_) => false,
        }
    }
}

impl fmt::Display for SiteName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

impl Setting for SiteName {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str =
        "1 to 63 letters, digits, `-`, `_` and `.`, starting with a letter or a digit";
    const PLACEHOLDER: &'static str = "NAME";

    fn read(texts: &[String]) -> Result<Self, String> {
        match texts {
            [text] => SiteName::parse(text),
            [] | [_, _, ..] => Err("expected one site".to_owned()),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.to_string()]
    }
}
