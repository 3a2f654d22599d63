//! Numbers and booleans that are written as text.

use serde_json::{Number, Value};

/// A finite number. A leading zero is refused: `0755` is octal to some readers and decimal to others.
pub(crate) fn number(text: &str) -> Option<Value> {
    for (prefix, radix) in [("0x", 16), ("0o", 8)] {
        if let Some(digits) = text.strip_prefix(prefix) {
            return u64::from_str_radix(digits, radix).ok().map(Value::from);
        }
    }
    if has_leading_zero(text) {
        return None;
    }
    match text.parse::<i64>() {
        Ok(integer) => Some(Value::from(integer)),
        Err(_) => Number::from_f64(text.parse().ok()?).map(Value::Number),
    }
}

/// A number as Go's YAML library reads it: underscores separate digits, and a leading zero means octal.
pub(crate) fn go_number(text: &str) -> Option<Value> {
    let digits = Some(text)
        .filter(|it| !it.starts_with('_'))?
        .replace('_', "");
    if has_leading_zero(&digits) {
        let octal = i64::from_str_radix(&digits, 8).ok().map(Value::from);
        return octal.or_else(|| Number::from_f64(digits.parse().ok()?).map(Value::Number));
    }
    digits
        .parse::<u64>()
        .ok()
        .map(Value::from)
        .or_else(|| number(&digits))
}

pub(crate) fn has_leading_zero(text: &str) -> bool {
    let digits = text.trim_start_matches(['+', '-']);
    matches!(digits.as_bytes(), [b'0', b'0'..=b'9', ..])
}

pub(crate) fn boolean(text: &str) -> Option<bool> {
    match text.to_ascii_lowercase().as_str() {
        "true" | "yes" | "on" | "1" => Some(true),
        "false" | "no" | "off" | "0" => Some(false),
        _ => None,
    }
}
