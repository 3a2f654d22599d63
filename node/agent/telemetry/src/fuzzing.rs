//! The entry point for fuzzing what tasks and receivers control.

use crate::destination::Protocol as _;
use crate::record::Record;
use crate::syslog::Syslog;
use crate::{limits, otlp, tail};

/// Treats the bytes as a task's output, as its id and as an OTLP response. Returns whether they contain a line.
///
/// # Panics
/// A syslog message is too long, is framed wrongly or contains a line break.
pub fn output(bytes: &[u8]) -> bool {
    assert!(!otlp::receipt(bytes).reason.contains(char::is_control));
    let record = Record {
        lines: tail::split(bytes, true).0,
        labels: [(
            "task".to_owned(),
            String::from_utf8_lossy(bytes).into_owned(),
        )]
        .into(),
        ..Record::default()
    };
    let body = String::from_utf8(Syslog::encode(&[record])).expect("messages are UTF-8");
    let mut rest = body.as_str();
    while let Some((length, after)) = rest.split_once(' ') {
        let (message, after) =
            after.split_at(length.parse().expect("a frame starts with its length"));
        assert!(message.starts_with("<14>1 ") && message.len() <= limits::SYSLOG_BYTES);
        assert!(!message.contains(['\n', '\r', '\0']));
        rest = after;
    }
    assert!(rest.is_empty());
    !body.is_empty()
}
