//! The routes and documents of `/shoal/v1/secrets`, and the types for the name and the value of a secret.

use std::fmt;
use std::str::FromStr;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use schemars::JsonSchema;
use serde::{Deserialize, Deserializer, Serialize, Serializer, de};
use shoal_document::warning::Warning;
use shoal_http::query::encode;
use zeroize::Zeroizing;

use crate::limits::SECRET_NAME_BYTES;

/// `GET` returns a [`Listing`]. The parameter `prefix` filters it.
pub const PATH: &str = "/shoal/v1/secrets";

/// The name of a cluster secret in its only stored spelling: `/shop/db`.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize, JsonSchema)]
#[serde(try_from = "String")]
pub struct SecretName(String);

/// A string that is not a [`SecretName`]. It is not quoted, because it may be a value typed in the wrong place.
#[derive(Clone, Copy, Debug, PartialEq, Eq, thiserror::Error)]
#[error(
    "a secret name is a path such as /shop/db, of at most {SECRET_NAME_BYTES} bytes; \
     its parts consist of letters, digits, '.', '_' and '-', and are not empty, '.' or '..'"
)]
pub struct InvalidName;

impl SecretName {
    /// The name with its leading slash.
    pub fn as_str(&self) -> &str {
        &self.0
    }

    /// Whether the name equals `prefix` or is below it. `/shopping` is not below `/shop`.
    pub fn is_under(&self, prefix: &SecretName) -> bool {
        let rest = self.0.strip_prefix(&prefix.0);
        rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
    }

    /// The route of this secret. `GET` returns a [`Revealed`].
    pub fn route(&self) -> String {
        format!("{PATH}/{}", encode(&self.0))
    }
}

impl FromStr for SecretName {
    type Err = InvalidName;

    /// The leading slash is optional. Every other alternative spelling is rejected.
    fn from_str(text: &str) -> Result<SecretName, InvalidName> {
        let path = text.strip_prefix('/').unwrap_or(text);
        let is_allowed = |byte: u8| byte.is_ascii_alphanumeric() || b"._-".contains(&byte);
        let is_part = |part: &str| !matches!(part, "" | "." | "..") && part.bytes().all(is_allowed);
        match path.len() < SECRET_NAME_BYTES && path.split('/').all(is_part) {
            true => Ok(SecretName(format!("/{path}"))),
            false => Err(InvalidName),
        }
    }
}

impl TryFrom<String> for SecretName {
    type Error = InvalidName;

    fn try_from(text: String) -> Result<SecretName, InvalidName> {
        text.parse()
    }
}

impl fmt::Display for SecretName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// The plaintext of a secret. It is redacted in debug output, erased on drop, and base64 in JSON.
#[derive(Clone, Default, PartialEq, Eq)]
pub struct SecretValue(Zeroizing<Vec<u8>>);

impl SecretValue {
    /// Takes ownership of the plaintext.
    pub fn new(bytes: Vec<u8>) -> SecretValue {
        SecretValue(Zeroizing::new(bytes))
    }

    /// The plaintext. Never log it.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for SecretValue {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("SecretValue(redacted)")
    }
}

impl Serialize for SecretValue {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        serializer.serialize_str(&Zeroizing::new(STANDARD.encode(self.expose())))
    }
}

impl<'de> Deserialize<'de> for SecretValue {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<SecretValue, D::Error> {
        let text = Zeroizing::new(String::deserialize(deserializer)?);
        let bytes = STANDARD.decode(text.as_bytes());
        let bytes = bytes.map_err(|_| de::Error::custom("the value is not base64"))?;
        Ok(SecretValue::new(bytes))
    }
}

/// A new version of a secret.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
#[schemars(rename = "NewSecretValue")]
pub struct NewValue {
    /// The value in base64, of 1 byte to 64 KiB.
    #[schemars(with = "String")]
    pub value: SecretValue,
}

/// One version of a secret. No other document contains a value.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "RevealedSecret")]
pub struct Revealed {
    /// The name of the secret.
    pub name: SecretName,
    /// The version that the parameter `version` selected, or the latest one.
    pub version: u64,
    /// The value of that version, in base64.
    #[schemars(with = "String")]
    pub value: SecretValue,
}

/// A secret without its values.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SecretSummary")]
pub struct Summary {
    /// The name of the secret.
    pub name: SecretName,
    /// The latest version. Versions count from 1.
    pub version: u64,
    /// The oldest version that is still stored.
    pub oldest_version: u64,
    /// When the latest version was set, in seconds since 1970.
    pub updated: u64,
}

/// A secret that was stored or deleted.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "StoredSecret")]
pub struct Stored {
    /// The secret.
    #[serde(flatten)]
    pub summary: Summary,
    /// Problems of the change, such as a route that cannot use the new version.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub warnings: Vec<String>,
    /// The same as `warnings`, with codes and objects.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub findings: Vec<Warning>,
}

/// The secrets that the caller may see.
#[derive(Clone, Debug, Default, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[schemars(rename = "SecretList")]
pub struct Listing {
    /// Sorted by name.
    pub secrets: Vec<Summary>,
    /// The number of matching secrets.
    #[serde(default)]
    pub total: usize,
}

/// An element of `secrets` in the body of `POST /shoal/v1/runs`. It sets either `variable` or `file`.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct RunSecret {
    /// The name of a cluster secret, or of a file in `secrets_dir`.
    pub source: SecretName,
    /// The environment variable that receives the value.
    pub variable: Option<String>,
    /// The path at which the task finds the value.
    pub file: Option<String>,
}

#[cfg(test)]
mod tests {
    use super::*;

    fn name(text: &str) -> SecretName {
        text.parse().unwrap()
    }

    #[test]
    fn a_name_has_one_stored_spelling() {
        assert_eq!(name("shop/db.key").as_str(), "/shop/db.key");
        assert_eq!(name("shop/db.key"), name("/shop/db.key"));
        let longest = "a".repeat(SECRET_NAME_BYTES - 1);
        assert_eq!(name(&longest).as_str().len(), SECRET_NAME_BYTES);
        let invalid =
            "|/|//shop|/shop/|/shop//db|/shop/../bank|/shop/./db|/a b|/a%2Fb|/a\\b|/é|/a@1|/a\0";
        for text in invalid.split('|').chain([&*format!("{longest}a")]) {
            assert_eq!(text.parse::<SecretName>(), Err(InvalidName), "{text:?}");
        }
    }

    #[test]
    fn a_prefix_matches_whole_parts() {
        let under = ["/shop", "/shop/db", "/shopping", "/Shop/db", "/bank/shop"]
            .map(|text| name(text).is_under(&name("/shop")));
        assert_eq!(under, [true, true, false, false, false]);
    }

    #[test]
    fn a_value_is_base64_in_json_and_redacted_in_debug_output() {
        let value = SecretValue::new(vec![0, 255, b'x']);
        let body = NewValue { value };
        assert_eq!(
            format!("{body:?}"),
            "NewValue { value: SecretValue(redacted) }"
        );
        let text = serde_json::to_string(&body).unwrap();
        assert_eq!(text, r#"{"value":"AP94"}"#);
        let read: NewValue = serde_json::from_str(&text).unwrap();
        assert_eq!(read.value, body.value);
    }
}
