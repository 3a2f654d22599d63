//! The text forms of gossip keys and policies.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use shoal_host::entropy;
use shoal_membership::{KEY_BYTES, Key, KeyId, Policy};

/// Parses a key.
///
/// # Errors
/// The text is not a key. The message never quotes it.
pub fn parse(text: &str) -> Result<Key, String> {
    let bytes = STANDARD.decode(text.trim()).map_err(|_| {
        format!(
            "the key is not valid base64; expected {KEY_BYTES} bytes in base64, as `shoal keyring \
             generate` prints"
        )
    })?;
    let count = bytes.len();
    let bytes = <[u8; KEY_BYTES]>::try_from(bytes).map_err(|_| {
        format!(
            "the key has {count} bytes; expected {KEY_BYTES}, as `shoal keyring generate` prints"
        )
    })?;
    if bytes.iter().all(|byte| *byte == bytes[0]) {
        return Err("the key repeats a single byte, so it is easy to guess".to_owned());
    }
    Ok(Key::new(bytes))
}

/// The text of a key. It is secret, because it allows joining the cluster.
pub fn secret(key: &Key) -> String {
    STANDARD.encode(key.bytes())
}

/// Generates a random key.
pub fn generate() -> Key {
    let mut bytes = [0; KEY_BYTES];
    bytes[..16].copy_from_slice(&entropy::bits().to_be_bytes());
    bytes[16..].copy_from_slice(&entropy::bits().to_be_bytes());
    Key::new(bytes)
}

/// Parses a key id: eight hexadecimal digits.
///
/// # Errors
/// The text is not a key id.
pub fn parse_id(text: &str) -> Result<KeyId, String> {
    let digits = text.len() == 8 && text.bytes().all(|byte| byte.is_ascii_hexdigit());
    match u32::from_str_radix(text, 16) {
        Ok(id) if digits => Ok(KeyId(id)),
        Ok(_) | Err(_) => {
            Err("a key's id is eight hexadecimal digits, as `shoal keyring list` shows".to_owned())
        }
    }
}

/// All policies, each with its name.
const POLICIES: [(Policy, &str); 4] = [
    (Policy::Required, "required"),
    (Policy::Outgoing, "outgoing"),
    (Policy::Incoming, "incoming"),
    (Policy::Off, "off"),
];

/// The name of a policy.
pub fn policy(policy: Policy) -> &'static str {
    let found = POLICIES.iter().find(|(known, _)| *known == policy);
    found.expect("all policies are listed").1
}

/// Parses the name of a policy.
///
/// # Errors
/// The name is unknown.
pub fn parse_policy(text: &str) -> Result<Policy, String> {
    let found = POLICIES.iter().find(|(_, word)| *word == text);
    let found = found.map(|(policy, _)| *policy);
    found.ok_or_else(|| format!("'{text}' is not one of required, outgoing, incoming or off"))
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_key_survives_its_text_and_a_wrong_one_is_not_repeated() {
        let key = generate();
        assert_eq!(parse(&format!(" {}\n", secret(&key))), Ok(key.clone()));
        assert_ne!(generate(), key);
        for wrong in ["", "c2hvcnQ=", "no-base-64-at-all!", &"A".repeat(44)] {
            let error = parse(wrong).unwrap_err();
            assert!(wrong.is_empty() || !error.contains(wrong), "{error}");
        }
        assert_eq!(parse_id(&key.id().to_string()), Ok(key.id()));
        assert!(parse_id("+1234567").is_err() && parse_id("12").is_err());
    }

    #[test]
    fn every_policy_has_its_word() {
        for (one, word) in POLICIES {
            assert_eq!((policy(one), parse_policy(word)), (word, Ok(one)));
        }
        assert!(parse_policy("on").is_err());
    }
}
