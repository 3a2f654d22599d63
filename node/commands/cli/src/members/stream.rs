//! `shoal monitor`: streams membership events and the node's log.

use shoal_client::client::Client;
use shoal_host::failure::{Exit, Failure};
use shoal_http::query::encode;
use shoal_v1::member_events::{GossipDetails, GossipEvent};

use crate::members::flags::MonitorFlags;
use crate::output::{OutputForm, calendar, optional, print_line, printable};

/// Prints until the node stops or standard output is closed.
///
/// The API refuses, or the stream breaks.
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
    let Ok(GossipEvent { time, details }) = serde_json::from_str(data) else {
        return format!(" {kind}");
    };
    let mut line = format!("{} {kind}", calendar(time));
    let fields = match details {
        GossipDetails::MemberJoin { member }
        | GossipDetails::MemberAlive { member }
        | GossipDetails::MemberSuspect { member }
        | GossipDetails::MemberLeaving { member }
        | GossipDetails::MemberLeave { member }
        | GossipDetails::MemberFailed { member }
        | GossipDetails::MemberUpdate { member } => vec![
            ("name", optional(member.name)),
            ("addr", member.addr),
            ("id", member.id),
        ],
        GossipDetails::MemberReap { member } => vec![("id", member.id)],
        GossipDetails::User {
            name,
            ltime,
            payload,
            ..
        }
        | GossipDetails::Query {
            name,
            ltime,
            payload,
            ..
        } => vec![
            ("name", name),
            ("ltime", ltime.to_string()),
            ("payload", optional(payload.payload)),
            ("payload_base64", optional(payload.payload_base64)),
        ],
        GossipDetails::Missed { count, of } => vec![("count", count.to_string()), ("of", of)],
        GossipDetails::Log {
            level,
            target,
            message,
            fields,
        } => {
            let (target, message) = (printable(&target), printable(&message));
            line += &format!(" {:>5} {target}: {message}", level.to_uppercase());
            for (name, value) in fields {
                line += &format!(" {}={}", printable(&name), printable(&value.to_string()));
            }
            return line;
        }
        GossipDetails::Unknown => Vec::new(),
    };
    for (key, text) in fields.iter().filter(|(_, text)| !text.is_empty()) {
        line += &format!(" {key}={}", printable(text));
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
        let data = r#"{"ltime":7,"name":"deploy","coalesce":false,"payload":"a\u001bb","time":1.5,"type":"user"}"#;
        assert_eq!(
            line("user", data),
            "1970-01-01T00:00:01.500Z user name=deploy ltime=7 payload=a?b"
        );
        assert_eq!(line("x", "nonsense"), " x");
        let novel = r#"{"type":"novel","time":1.5,"more":1}"#;
        assert_eq!(line("novel", novel), "1970-01-01T00:00:01.500Z novel");
    }
}
