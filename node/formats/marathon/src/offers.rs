//! Renders the free resources of agents as Marathon's unused offers. Source: Marathon.

use serde_json::{Value, json};
use shoal_api::resource::Value as Quantity;
use shoal_api::{AgentId, AgentInfo, AttributeValue, Range, Resources, Role, Timestamp};

/// The free resources of an agent, and the reasons why they do not fit an app.
pub fn unused(
    agent: AgentId,
    info: &AgentInfo,
    free: &Resources,
    reason: &str,
    at: Timestamp,
) -> Value {
    let resources = free.iter().map(|resource| {
        let role = resource.terms.as_ref().and_then(|terms| terms.role());
        let (kind, value) = match &resource.value {
            Quantity::Scalar(amount) => ("scalar", json!(amount.as_f64())),
            Quantity::Ranges(all) => ("ranges", ranges(all)),
            Quantity::Set(words) => ("set", words.iter().map(|word| json!(&**word)).collect()),
        };
        json!({ "name": &*resource.name, "role": role.map_or("*", Role::as_str), kind: value })
    });
    let attributes = info.attributes.iter().filter_map(|attribute| {
        let (kind, value) = match &attribute.value {
            AttributeValue::Scalar(amount) => ("scalar", json!(amount.as_f64())),
            AttributeValue::Ranges(all) => ("ranges", ranges(all)),
            AttributeValue::Text(text) => ("text", json!(&**text)),
            AttributeValue::Domain(_) => return None,
        };
        Some(json!({ "name": &*attribute.name, kind: value }))
    });
    json!({
        "offer": {
            // Services answer offers immediately, so there is no real offer id to report.
            "id": format!("{agent}-free"),
            "agentId": agent.to_string(),
            "hostname": &*info.http.host,
            "resources": resources.collect::<Vec<Value>>(),
            "attributes": attributes.collect::<Vec<Value>>(),
        },
        "reason": [reason],
        "timestamp": at.to_string(),
    })
}

fn ranges(all: &[Range]) -> Value {
    let all = all.iter();
    all.map(|range| json!({ "begin": range.begin, "end": range.end }))
        .collect()
}
