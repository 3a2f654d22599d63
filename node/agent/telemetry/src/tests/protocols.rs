//! What is sent, and which answers remove it from the buffer.

use std::time::{Duration, Instant};

use shoal_http::client::Trust;
use tokio::io::{AsyncBufReadExt as _, AsyncReadExt as _, AsyncWriteExt as _, BufReader};
use tokio::net::TcpListener;

use crate::destination::{Destination, Protocol as _};
use crate::otlp::Otlp;
use crate::post::Endpoint;
use crate::record::{Record, Time};
use crate::settings::{ExtraLabels, HttpUrl, SyslogUrl, read_headers};
use crate::syslog::{Syslog, exchange};
use crate::{Labels, Problems, limits};

/// Answers one request, and returns its head.
async fn answer(listener: &TcpListener, status: &str, body: &str) -> String {
    let (mut stream, mut head) = (
        BufReader::new(listener.accept().await.unwrap().0),
        String::new(),
    );
    while stream.read_line(&mut head).await.unwrap() > 2 {}
    let response = format!(
        "HTTP/1.1 {status}\r\ncontent-length: {}\r\n\r\n{body}",
        body.len()
    );
    stream.write_all(response.as_bytes()).await.unwrap();
    stream.read_to_end(&mut Vec::new()).await.unwrap();
    head
}

#[tokio::test]
async fn only_a_success_or_a_rejection_of_the_data_removes_a_batch() {
    let dir = tempfile::tempdir().unwrap();
    let (listener, file) = (
        TcpListener::bind("127.0.0.1:0").await.unwrap(),
        dir.path().join("headers"),
    );
    let url = HttpUrl::parse(&format!("http://{}", listener.local_addr().unwrap())).unwrap();
    let otlp = Otlp(Endpoint::new(&url, "/v1/logs", Some(file.clone()), Trust::default()).unwrap());
    let destination = Destination::new(super::open(dir.path(), 1 << 20), Labels::new());
    let mut backoff = Duration::ZERO;
    let rejects_one = "\x0a\x02\x08\x01";
    for (status, body, seconds, is_removed, dropped) in [
        ("503 x", "", 0..=1, false, 0),
        ("401 x", "", 1..=2, false, 0),
        ("500 x", "", 2..=4, false, 0),
        ("400 x", "too old\n", 3..=3, true, 4),
        ("429 x\r\nretry-after: 77", "", 77..=77, false, 4),
        ("200 x", rejects_one, 3..=3, true, 5),
        ("204 x", "", 3..=3, true, 5),
    ] {
        let header = format!("authorization: Bearer {}", &status[..3]);
        std::fs::write(&file, &header).unwrap();
        destination.push(super::line("a"));
        let (pause, head) = tokio::join!(
            destination.attempt(&otlp, &mut backoff),
            answer(&listener, status, body)
        );
        assert!(
            head.starts_with("POST /v1/logs ") && head.contains(&header),
            "{head}"
        );
        assert!(
            seconds.contains(&pause.unwrap().as_secs()),
            "{status}: {pause:?}"
        );
        let (buffer, mut problems) = (destination.buffer(), Problems::default());
        assert_eq!(
            (buffer.is_empty(), buffer.health.dropped),
            (is_removed, dropped),
            "{status}"
        );
        buffer
            .health
            .report(Instant::now() + limits::FAILING_AFTER, &mut problems);
        assert_eq!(problems.failing.is_empty(), is_removed);
        assert_eq!(
            problems.dropping.ends_with("400 Bad Request: too old"),
            dropped > 0
        );
    }
    // The batch of this failure is gone.
    (destination.buffer().health).fail(Instant::now(), "lost".to_owned());
    assert_eq!(destination.attempt(&otlp, &mut backoff).await, None);
    let mut problems = Problems::default();
    destination
        .buffer()
        .health
        .report(Instant::now() + limits::DROPPING_FOR, &mut problems);
    assert_eq!(problems, Problems::default());
}

#[tokio::test(start_paused = true)]
async fn syslog_is_confirmed_only_by_a_close_that_answers_the_senders() {
    let send = |stream| exchange(stream, b"1 a", limits::SYSLOG_SETTLE);
    let (stream, _silent) = tokio::io::duplex(64);
    assert_eq!(
        send(stream).await.unwrap_err().kind(),
        std::io::ErrorKind::TimedOut
    );
    let (stream, mut overloaded) = tokio::io::duplex(64);
    overloaded.shutdown().await.unwrap();
    assert!(send(stream).await.is_err());
    let (stream, mut reader) = tokio::io::duplex(64);
    tokio::spawn(async move { reader.read_to_end(&mut Vec::new()).await });
    send(stream).await.unwrap();
}

#[test]
fn neither_text_nor_labels_can_forge_a_syslog_message() {
    let labels = [
        ("node", "a1"),
        ("stream", "stderr"),
        ("task", "../x \"]\\\n"),
    ];
    let record = Record {
        labels: labels
            .map(|(name, value)| (name.to_owned(), value.to_owned()))
            .into(),
        lines: vec!["a\r\x009 <0>1 - -".to_owned(), "é\0".repeat(5000)],
        time: Time::default(),
    };
    let header = r#"<11>1 1970-01-01T00:00:00.000000Z a1 - _x_____ stderr [shoal@32473 node="a1" stream="stderr" task="../x \"\]\\#012"] "#;
    let body = String::from_utf8(Syslog::encode(&[record])).unwrap();
    let (mut rest, mut texts) = (body.as_str(), Vec::new());
    while let Some((length, after)) = rest.split_once(' ') {
        let (message, after) = after.split_at(length.parse().unwrap());
        assert!(message.len() <= limits::SYSLOG_BYTES);
        texts.push(message.strip_prefix(header).expect(message));
        rest = after;
    }
    assert_eq!(texts[0], "a#015#0009 <0>1 - -");
    assert_eq!(texts[1..].concat(), "é#000".repeat(5000));
}

#[test]
fn a_step_of_the_clock_corrects_the_records_of_the_same_boot() {
    const SECOND: i64 = 1_000_000_000;
    let time = |wall: i64, since_boot: i64, boot| Time {
        wall: wall * SECOND,
        since_boot: since_boot * SECOND,
        boot,
    };
    let corrected = [(5000, 1), (100, 1), (1061, 1), (5000, 2)].map(|(wall, boot)| {
        let mut stored = time(1000, 10, 1);
        stored.correct(time(wall, 70, boot));
        stored.wall / SECOND
    });
    assert_eq!(corrected, [4940, 40, 1000, 1000]);
}

#[test]
fn bad_settings_are_refused_without_repeating_a_secret() {
    assert_eq!(
        SyslogUrl::parse("tls://[::1]").unwrap().to_string(),
        "tls://[::1]:6514"
    );
    for bad in [
        "",
        "logs:514",
        "udp://logs",
        "tcp://",
        "tcp://a:0",
        "tcp://u@a",
        "tcp://a/b",
    ] {
        assert!(SyslogUrl::parse(bad).is_err(), "{bad}");
    }
    for bad in ["a", "a=", "=b", "__name__=b", "a b=c"] {
        assert!(ExtraLabels::parse(&[bad.to_owned()]).is_err(), "{bad}");
    }
    assert!(
        !HttpUrl::parse("https://u:hunter2@a")
            .unwrap_err()
            .contains("hunter2")
    );
    let file = tempfile::NamedTempFile::new().unwrap();
    std::fs::write(&file, "# comment\nhunter2\n").unwrap();
    assert!(
        read_headers(Some(file.path()))
            .unwrap_err()
            .ends_with(":2: expected `Name: value`")
    );
}
