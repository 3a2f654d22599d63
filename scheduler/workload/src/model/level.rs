//! Finds the keys of a workload that a format level lacks.

use serde_json::Value;
use shoal_api::FormatLevel;

use super::KEY_LEVELS;

/// The entries of [`KEY_LEVELS`] above `level` that occur in the keys of a service, a job or a lane.
pub fn keys_above(level: FormatLevel, keys: &Value) -> Vec<(&'static str, FormatLevel)> {
    let all = KEY_LEVELS.iter().map(|(path, own)| (*path, own.level()));
    all.filter(|(path, own)| {
        *own > level && (has(keys, path) || has(keys, &format!("sidecars.*.{path}")))
    })
    .collect()
}

fn has(value: &Value, path: &str) -> bool {
    let (key, rest) = path.split_at(path.find(['.', '=']).unwrap_or(path.len()));
    let rest = rest.trim_start_matches('.');
    match value {
        _ if path.is_empty() => true,
        Value::Array(all) => all.iter().any(|it| has(it, path)),
        Value::Object(all) if key == "*" => all.values().any(|it| has(it, rest)),
        Value::Object(all) => all.get(key).is_some_and(|it| has(it, rest)),
        Value::String(word) => path.strip_prefix('=') == Some(word),
        Value::Null | Value::Bool(_) | Value::Number(_) => false,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_path_passes_through_lists_and_names() {
        let keys = serde_json::json!({ "a": [{}, { "b": { "x": { "c": "word" } } }] });
        for path in ["a", "a.b", "a.b.*.c", "a.b.*.c=word"] {
            assert!(has(&keys, path), "{path}");
        }
        for path in ["b", "a.c", "a.b.*.c=other", "a.b=word"] {
            assert!(!has(&keys, path), "{path}");
        }
    }
}
