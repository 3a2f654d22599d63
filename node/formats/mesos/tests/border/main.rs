//! Tests the API from a client's side: exchanges recorded with a real Mesos, its rules, and bad
//! input.

mod agents;
mod exchanges;
mod executors;
mod formats;
mod golden;
mod hostile;
mod launches;
mod listings;
mod nested;
mod networks;
mod operations;
mod orders;
mod recorded;
mod refusals;
mod roles;
mod rules;
mod subscriptions;
mod validations;
mod written;

use serde::Deserialize;
use serde_json::Value;
use shoal_mesos::call::{Admitted, Head, Request, Standing, receive};
use shoal_mesos::refusal::Refusal;

/// One recorded request and what Mesos answered.
#[derive(Clone, Debug, Deserialize)]
pub struct Exchange {
    /// The name of the recording.
    pub name: String,
    /// `POST`, mostly.
    pub method: String,
    /// The `Content-Type` header.
    pub content_type: Option<String>,
    /// The `Accept` header.
    pub accept: Option<String>,
    /// The header `Mesos-Stream-Id`.
    pub stream: Option<String>,
    /// The request body.
    pub body: String,
    /// The status of the response.
    pub status: u16,
    /// The body of the answer, or the message of the ERROR event that is all of its stream.
    pub text: String,
}

/// All recorded exchanges of the scheduler API, in their order.
pub fn exchanges() -> Vec<Exchange> {
    let lines = include_str!("../golden/calls.jsonl").lines();
    lines
        .map(|line| serde_json::from_str(line).expect("the file holds exchanges"))
        .collect()
}

/// Recorded events of the scheduler API, one a line.
pub fn events() -> impl Iterator<Item = &'static str> {
    include_str!("../golden/events.jsonl").lines()
}

/// Sends a framework's call on its own stream through `receive` and `admit`.
pub fn admitted(call: &Value) -> Result<Admitted, Refusal> {
    let stream = "7614c3a2-da41-4979-87ec-46ae20290c56";
    let head = Head {
        method: "POST",
        content_type: Some("application/json"),
        stream: Some(stream),
        ..Head::default()
    };
    let Request::Call(received) = receive(&head, call.to_string().as_bytes())? else {
        panic!("{call} is a call");
    };
    let standing = Standing {
        principal: None,
        stream: stream.parse().ok(),
    };
    received.admit(Some(&standing), None)
}

/// JSON with every number as a double, so that `4` and `4.0` are the same.
pub fn comparable(text: &str) -> Value {
    let mut value: Value = serde_json::from_str(text).unwrap_or_else(|e| panic!("{e} in {text}"));
    make_doubles(&mut value);
    value
}

fn make_doubles(value: &mut Value) {
    match value {
        Value::Number(number) => {
            *value = Value::from(number.as_f64().expect("a number is a double"));
        }
        Value::Array(items) => items.iter_mut().for_each(make_doubles),
        Value::Object(fields) => fields.values_mut().for_each(make_doubles),
        Value::Null | Value::Bool(_) | Value::String(_) => {}
    }
}
