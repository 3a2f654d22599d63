//! Services that scale themselves, told for people.

use std::collections::BTreeMap;

use serde_json::{Value, json};
use shoal_client::client::Client;
use shoal_host::failure::Failure;

use crate::output::{calendar, printable, text_at};

/// Puts into each row of apps, under `scaling`, how it scales itself; false if none does.
///
/// # Errors
/// What the API says.
pub fn join(client: &Client, apps: &mut Value) -> Result<bool, Failure> {
    let rows = apps["apps"].as_array_mut().map(Vec::as_mut_slice);
    let rows = rows.unwrap_or_default();
    let scales = |row: &Value| row["labels"]["SHOAL_SCALE_MAX"].is_string();
    if !rows.iter().any(scales) {
        return Ok(false);
    }
    let document = client.get("/shoal/v1/scaling")?;
    let known = document["services"].as_array().into_iter().flatten();
    let known = known.map(|one| (text_at(one, "/service"), brief(one)));
    let known: BTreeMap<String, String> = known.collect();
    for row in rows {
        if let Some(brief) = known.get(&text_at(row, "/id")) {
            row["scaling"] = json!(brief);
        }
    }
    Ok(true)
}

/// In a few words.
fn brief(scaling: &Value) -> String {
    let at = |pointer: &str| text_at(scaling, pointer);
    let mut text = format!("{}-{}", at("/min"), at("/max"));
    if scaling["next"].is_object() {
        text += &format!(", {} soon", at("/next/instances"));
    }
    text
}

/// In sentences; empty for a service that does not scale itself.
pub fn tell(scaling: &Value) -> String {
    let at = |pointer: &str| printable(&text_at(scaling, pointer));
    if !scaling.is_object() {
        return String::new();
    }
    let mut text = format!("autoscaling from {} to {}\n", at("/min"), at("/max"));
    for measure in scaling["measures"].as_array().into_iter().flatten() {
        let of = |pointer: &str| printable(&text_at(measure, pointer));
        let each = measure["per_instance"].as_f64().unwrap_or_default();
        let name = match measure["of"].as_str() {
            Some("query") => format!("{} ({each} each)", of("/query")),
            _ => format!("{} ({each} % each)", of("/of")),
        };
        text += &match (measure["needs"].as_f64(), measure["unknown"].as_str()) {
            (Some(needs), _) => format!("  {name} requires {needs:.1} instances\n"),
            (None, Some(why)) => format!("  {name} is unavailable: {}\n", printable(why)),
            (None, None) => format!("  {name} has not been measured yet\n"),
        };
    }
    if let Some(seconds) = scaling["next"]["seconds"].as_f64() {
        let count = at("/next/instances");
        text += &format!("  at this load, it scales to {count} in {seconds:.0} s\n");
    }
    if scaling["changed"].is_object() {
        let time = calendar(scaling["changed"]["time"].as_f64());
        let (from, to) = (at("/changed/from"), at("/changed/to"));
        text += &format!("  the last change, at {time}: from {from} to {to}\n");
    }
    text
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn what_a_service_does_is_told() {
        let scaling = json!({
            "service": "/web", "instances": 4, "min": 2, "max": 20, "measured": 1.0,
            "measures": [
                { "of": "cpu", "query": null, "per_instance": 60.0, "needs": 5.62, "unknown": null },
                { "of": "query", "query": "sum(x)", "per_instance": 5.0, "needs": null, "unknown": "no server" },
            ],
            "next": { "instances": 6, "seconds": 34.2 },
            "changed": { "from": 2, "to": 4, "time": 0.0 },
        });
        assert_eq!(brief(&scaling), "2-20, 6 soon");
        let expected = "autoscaling from 2 to 20\n\
            \x20 cpu (60 % each) requires 5.6 instances\n\
            \x20 sum(x) (5 each) is unavailable: no server\n\
            \x20 at this load, it scales to 6 in 34 s\n\
            \x20 the last change, at 1970-01-01T00:00:00.000Z: from 2 to 4\n";
        assert_eq!(tell(&scaling), expected);
        assert_eq!(tell(&Value::Null), "");
    }
}
