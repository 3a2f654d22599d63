//! Sends the batches and the heartbeats of the controller [`Notifications`].

use std::process::Stdio;
use std::sync::Arc;

use ring::hmac;
use serde_json::Value;
use shoal_controllers::notifications::{
    ChannelRecord, Content, Effect, Notification, Notifications, Sent, ServiceNotification,
};
use shoal_host::clock;
use shoal_host::scripts::{self, Group};
use shoal_host::telemetry::metrics::{catalogue, counter};
use shoal_pki::ClusterKey;
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, timeout};

use super::channels::{Channel, Channels, Destination, KINDS, PostForm};
use super::{form, mail, post, services};
use crate::controllers::Driver;
use crate::limits::NOTIFY_TRY;
use crate::status_cache::StatusCache;

/// Runs the controller. `key` decrypts the stored channels.
pub async fn run(driver: Driver, of_file: Channels, key: Option<ClusterKey>) {
    let new = || Notifications::new(of_file.records());
    let running = driver.run(new, |effect, tasks| match effect {
        Effect::Send(record, batch) => {
            let (channel, board) = (of_file.open(&record, key.as_ref()), driver.board.clone());
            tasks.spawn(send_batch(board, record, channel, batch));
        }
        Effect::Beat(record) => {
            let channel = of_file.open(&record, key.as_ref());
            tasks.spawn(async move {
                let error = attempt(&record, &channel, &Value::Null).await.err();
                Sent {
                    channel: record,
                    error,
                    ..Sent::default()
                }
            });
        }
        Effect::Expired(row, channel) => {
            let (name, event) = (row.object, row.event);
            tracing::warn!(
                name,
                channel,
                event,
                "a notification expired before it was delivered"
            );
        }
    });
    running.await;
}

/// Sends a test message to a channel, or calls its heartbeat URL.
///
/// # Errors
/// Why it failed. The message contains no credentials.
pub async fn test(channel: &Channel) -> Result<(), String> {
    if matches!(&channel.destination, Destination::Mail(destination) if destination.to.is_empty()) {
        return Err("a test has no owner, so mail needs an address in `to`".to_owned());
    }
    let (name, time) = (&channel.record.name, clock::calendar().as_nanos());
    let record = ServiceNotification {
        event: "test".to_owned(),
        time,
        subject: format!("test of channel {name}"),
        message: format!("channel {name} works"),
        ..ServiceNotification::default()
    };
    send(
        channel,
        &services::document(&format!("test-{time}"), &record),
    )
    .await
}

/// Stops early on a slow channel, so that the ledger records the deliveries soon, and when the channel is removed.
async fn send_batch(
    board: Arc<StatusCache>,
    record: ChannelRecord,
    channel: Result<Channel, String>,
    batch: Vec<Notification>,
) -> Sent {
    let (began, applied) = (Instant::now(), board.watch_records());
    let mut sent = Sent {
        channel: record.clone(),
        ..Sent::default()
    };
    for Notification { key, id, content } in batch {
        let document = match content {
            Content::Service(record) => services::document(&id, &record),
            Content::Job(row, output) => form::document(&id, &row, output.as_ref()),
        };
        if let Err(why) = attempt(&record, &channel, &document).await {
            (sent.failed, sent.error) = (Some(key), Some(why));
            break;
        }
        sent.delivered.push(key);
        let current: Option<ChannelRecord> = applied.borrow().records.get(&record.name);
        if began.elapsed() >= NOTIFY_TRY
            || (record.is_stored() && current.as_ref() != Some(&record))
        {
            break;
        }
    }
    sent
}

/// Sends one notification or heartbeat, and counts the result.
async fn attempt(
    record: &ChannelRecord,
    channel: &Result<Channel, String>,
    document: &Value,
) -> Result<(), String> {
    let result = match channel {
        Ok(channel) => send(channel, document).await,
        Err(why) => Err(why.clone()),
    };
    let kind = KINDS.into_iter().find(|it| *it == record.kind);
    for (label, happened) in [("ok", result.is_ok()), ("failed", result.is_err())] {
        let labels = [kind.unwrap_or("unknown"), label];
        counter(&catalogue::CHANNEL_SENDS, &labels).increment(happened.into());
    }
    if let Err(why) = &result {
        let (channel, name) = (&record.name, document["name"].as_str());
        match record.every_seconds {
            Some(_) => tracing::warn!(channel, why, "cannot send a heartbeat; retrying"),
            None => tracing::warn!(channel, name, why, "cannot send a notification; retrying"),
        }
    }
    result
}

async fn send(channel: &Channel, known: &Value) -> Result<(), String> {
    let result = timeout(NOTIFY_TRY, deliver(channel, known)).await;
    result.unwrap_or_else(|_| Err("timed out".to_owned()))
}

async fn deliver(channel: &Channel, known: &Value) -> Result<(), String> {
    let templates = &channel.templates;
    match &channel.destination {
        Destination::Heartbeat(url) => post::get(url).await,
        Destination::Mail(destination) => {
            let (subject, text) = (templates.subject(known), templates.text(known));
            mail::send(destination, known, &subject, &text).await
        }
        Destination::Command(line) => command(line, &templates.body(known)).await,
        Destination::Post {
            url,
            form: PostForm::Chat(chat),
        } => post::post(url, &[], chat.body(templates, known)).await,
        Destination::Post {
            url,
            form: PostForm::Webhook(secret),
        } => {
            let body = templates.body(known);
            let signed = secret
                .as_ref()
                .map(|secret| ("shoal-signature", sign(secret, &body)));
            post::post(url, signed.as_slice(), body).await
        }
    }
}

/// The HMAC-SHA256 of the body under the secret, as `sha256=HEX`.
fn sign(secret: &str, body: &[u8]) -> String {
    let key = hmac::Key::new(hmac::HMAC_SHA256, secret.as_bytes());
    let digits = hmac::sign(&key, body);
    let digits: String = digits
        .as_ref()
        .iter()
        .map(|byte| format!("{byte:02x}"))
        .collect();
    format!("sha256={digits}")
}

/// Runs a shell command with the document on its standard input.
async fn command(line: &str, document: &[u8]) -> Result<(), String> {
    let mut child = scripts::shell(line)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot run the command: {error}"))?;
    // Kills the whole process group on a timeout. It is dropped before `child`, so the pid cannot
    // have been reused.
    let group = Group::of(&child);
    if let Some(mut input) = child.stdin.take() {
        // The command need not read its input.
        let _unread = input.write_all(document).await;
    }
    let status = child.wait().await;
    group.release();
    let status = status.map_err(|error| error.to_string())?;
    match status.success() {
        true => Ok(()),
        false => Err(format!("the command failed with {status}")),
    }
}

#[cfg(test)]
mod tests {
    use std::fs::File;
    use std::io::{BufRead as _, BufReader, Read as _};
    use std::time::Duration;

    use super::*;

    #[test]
    fn bodies_are_signed_as_others_check_them() {
        // RFC 4231, the second case.
        let signed = sign("Jefe", b"what do ya want for nothing?");
        let expected = "sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(signed, expected);
    }

    #[tokio::test]
    async fn a_program_that_takes_too_long_ends_with_all_that_it_started() {
        let folder = tempfile::tempdir().unwrap();
        let path = folder.path().join("pipe");
        let mode = rustix::fs::Mode::from_raw_mode(0o600);
        let kind = rustix::fs::FileType::Fifo;
        rustix::fs::mknodat(rustix::fs::CWD, &path, kind, mode, 0).unwrap();
        let line = format!(
            "exec > {}; echo begun; sleep 1000 | sleep 1000",
            path.display()
        );
        let (told, begun) = tokio::sync::oneshot::channel();
        let reader = tokio::task::spawn_blocking(move || {
            let (mut pipe, mut text) = (BufReader::new(File::open(path).unwrap()), String::new());
            pipe.read_line(&mut text).unwrap();
            told.send(()).unwrap();
            pipe.read_to_string(&mut text).unwrap();
            text
        });
        tokio::select! {
            ended = command(&line, b"") => panic!("{ended:?}"),
            begun = begun => begun.unwrap(),
        }
        // The pipe reaches EOF only when all its writers have exited.
        let read = timeout(Duration::from_secs(30), reader).await;
        assert_eq!(read.unwrap().unwrap(), "begun\n");
    }
}
