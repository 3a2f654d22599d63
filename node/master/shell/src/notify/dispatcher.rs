//! Sends the batches of the controller [`Notifications`].

use std::process::Stdio;

use ring::hmac;
use serde_json::Value;
use shoal_controllers::notifications::{self, Content, Effect, Notification, Notifications, Sent};
use shoal_host::scripts::{self, Group};
use tokio::io::AsyncWriteExt as _;
use tokio::time::{Instant, timeout};

use super::channels::{Channel, Channels, PostForm, Way};
use super::{form, mail, post, services};
use crate::controllers::Driver;
use crate::limits::NOTIFY_TRY;

/// Runs the controller.
pub async fn run(driver: Driver, channels: Channels) {
    let policy = |it: &Channel| {
        notifications::Channel::new(it.name.clone(), it.events.clone(), it.per_minute)
    };
    let new = || Notifications::new(channels.list.iter().map(policy).collect());
    let running = driver.run(new, |effect, tasks| match effect {
        Effect::Send(position, batch) => {
            tasks.spawn(send_batch(position, channels.list[position].clone(), batch));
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

/// Stops early on a slow channel, so that the ledger records the deliveries soon.
async fn send_batch(position: usize, channel: Channel, batch: Vec<Notification>) -> Sent {
    let began = Instant::now();
    let mut sent = Sent {
        channel: position,
        ..Sent::default()
    };
    for Notification { key, id, content } in batch {
        let document = match content {
            Content::Service(record) => services::document(&id, &record),
            Content::Job(row, output) => form::document(&id, &row, output.as_ref()),
        };
        let result = timeout(NOTIFY_TRY, send(&channel, &document)).await;
        if let Err(why) = result.unwrap_or_else(|_| Err("timed out".to_owned())) {
            let (channel, name) = (&channel.name, document["name"].as_str());
            tracing::warn!(channel, name, why, "cannot send a notification; retrying");
            sent.failed = Some(key);
            break;
        }
        sent.delivered.push(key);
        if began.elapsed() >= NOTIFY_TRY {
            break;
        }
    }
    sent
}

async fn send(channel: &Channel, known: &Value) -> Result<(), String> {
    let words = &channel.words;
    match &channel.way {
        Way::Mail(way) => {
            let (subject, text) = (words.subject(known), words.text(known));
            mail::send(way, known, &subject, &text).await
        }
        Way::Command(line) => command(line, &words.body(known)).await,
        Way::Post {
            url,
            form: PostForm::Chat(chat),
        } => post::post(url, &[], chat.body(words, known)).await,
        Way::Post {
            url,
            form: PostForm::Webhook(secret),
        } => {
            let body = words.body(known);
            let signed = secret
                .as_ref()
                .map(|secret| ("shoal-signature", sign(secret, &body)));
            post::post(url, signed.as_slice(), body).await
        }
    }
}

/// As `sha256=HEX`: HMAC-SHA256 of the body, by the secret.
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

/// Runs a program of this machine, which gets the document on its standard input.
async fn command(line: &str, document: &[u8]) -> Result<(), String> {
    let mut child = scripts::shell(line)
        .stdout(Stdio::null())
        .stderr(Stdio::null())
        .kill_on_drop(true)
        .spawn()
        .map_err(|error| format!("cannot run the command: {error}"))?;
    // Whatever it started ends with it if it takes too long: this goes before the child, which has its number till then.
    let group = Group::of(&child);
    if let Some(mut input) = child.stdin.take() {
        // A program need not read what it is given.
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
        // A pipe ends when nobody has it open any more.
        let read = timeout(Duration::from_secs(30), reader).await;
        assert_eq!(read.unwrap().unwrap(), "begun\n");
    }
}
