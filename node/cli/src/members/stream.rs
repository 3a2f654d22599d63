//! `shoal monitor`: what happens among the members and what the node logs, line by line.

use serde_json::Value;
use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;

use crate::members_flags::MonitorFlags;
use crate::output::{OutputForm, calendar, print_line, printable, text_at};

/// Prints until the node ends, or the reader goes away.
///
/// # Errors
/// What the API says, or that the stream broke off.
pub fn monitor(client: &Client, form: OutputForm, flags: &MonitorFlags) -> Result<(), Failure> {
    let path = format!("/shoal/v1/members/stream?log={}", encode(&flags.log_level));
    let mut stream = client.follow(&path, None)?;
    loop {
        let sent = match stream.next_event() {
            Ok(Some(sent)) => sent,
            Ok(None) => return Ok(()),
            Err(error) => {
                let error = format!("the stream was interrupted: {error}");
                let hint = "`shoal monitor --addr HOST:PORT` follows another node";
                return Err(Failure::new(Exit::Failed, error, hint));
            }
        };
        let goes_on = match form {
            OutputForm::Json => print_line(&sent.data)?,
            OutputForm::Table => print_line(&line(&sent.kind, &sent.data))?,
        };
        if !goes_on {
            return Ok(());
        }
    }
}

fn line(kind: &str, data: &str) -> String {
    let event: Value = serde_json::from_str(data).unwrap_or_default();
    if kind == "log" {
        return log_line(&event);
    }
    let mut line = format!("{} {kind}", calendar(event["time"].as_f64()));
    for (key, pointer) in [
        ("name", "/member/name"),
        ("addr", "/member/addr"),
        ("id", "/member/id"),
        ("name", "/name"),
        ("ltime", "/ltime"),
        ("payload", "/payload"),
        ("payload_base64", "/payload_base64"),
        ("count", "/count"),
        ("of", "/of"),
    ] {
        let text = text_at(&event, pointer);
        if !text.is_empty() {
            line += &format!(" {key}={}", printable(&text));
        }
    }
    line
}

/// A line of the log, as the node writes it.
fn log_line(event: &Value) -> String {
    let mut line = format!(
        "{} log {:>5} {}: {}",
        calendar(event["time"].as_f64()),
        text_at(event, "/level").to_uppercase(),
        printable(&text_at(event, "/target")),
        printable(&text_at(event, "/message"))
    );
    for (name, value) in event["fields"].as_object().into_iter().flatten() {
        let value = match value {
            Value::String(text) => text.clone(),
            other => other.to_string(),
        };
        line += &format!(" {}={}", printable(name), printable(&value));
    }
    line
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_line_of_the_log_looks_like_one() {
        let data = r#"{"type":"log","time":1.5,"level":"warn","target":"shoal_node::gossip",
            "message":"a\u001bb","fields":{"id":"7","count":3}}"#;
        assert_eq!(
            line("log", data),
            "1970-01-01T00:00:01.500Z log  WARN shoal_node::gossip: a?b count=3 id=7"
        );
    }

    #[test]
    fn a_line_is_safe_for_a_terminal() {
        let data = r#"{"ltime":7,"name":"deploy","payload":"a\u001bb","time":1.5,"type":"user"}"#;
        assert_eq!(
            line("user", data),
            "1970-01-01T00:00:01.500Z user name=deploy ltime=7 payload=a?b"
        );
        assert_eq!(line("x", "nonsense"), " x");
    }
}
