//! The keys that may sign a node's next binary.

use crate::key::{Setting, Shape};

/// Public keys of minisign, in Base64.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct UpgradeKeys(pub Vec<String>);

/// Validates one key.
///
/// # Errors
/// It is not a public key.
pub fn parse(text: &str) -> Result<String, String> {
    match minisign_verify::PublicKey::from_base64(text) {
        Ok(_) => Ok(text.to_owned()),
        Err(_) => Err(
            "expected the last line of a minisign public key file, which starts with RW".to_owned(),
        ),
    }
}

impl Setting for UpgradeKeys {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "minisign public keys";
    const PLACEHOLDER: &'static str = "KEY";

    fn read(texts: &[String]) -> Result<Self, String> {
        texts
            .iter()
            .map(|it| parse(it))
            .collect::<Result<_, _>>()
            .map(UpgradeKeys)
    }

    fn texts(&self) -> Vec<String> {
        self.0.clone()
    }
}
