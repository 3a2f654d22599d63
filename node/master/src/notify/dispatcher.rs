//! Takes what waits in the ledger to the channels, while this master leads.
//!
//! What was delivered is written into the ledger, so that the next leader goes on there. A master that dies between the
//! two has it told twice, and none has it lost.

use std::collections::{BTreeMap, BTreeSet};
use std::process::Stdio;
use std::sync::Arc;
use std::time::Duration;

use ring::hmac;
use serde_json::Value;
use shoal_api::Timestamp;
use shoal_host::clock;
use shoal_host::scripts::{self, Group};
use shoal_host::stop::Stop;
use shoal_master::{Answer, Request};
use tokio::io::AsyncWriteExt as _;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use super::channels::{Channel, Channels, PostForm, Way};
use super::queue::{self, Delivery, Key, Queued};
use super::{mail, post};
use crate::drive::mailbox::Mailbox;
use crate::limits::{NOTIFY_AT_ONCE, NOTIFY_KEEP, NOTIFY_LOOK, NOTIFY_TRY, NOTIFY_WAIT_MOST};
use crate::status_cache::Board;

/// How a channel does at the moment.
#[derive(Clone, Copy, Debug)]
struct Health {
    /// How long it is let be after the next failure.
    wait: Duration,
    /// Not before then.
    next: Instant,
    /// Messages that it may get at once.
    room: f64,
    /// When that was so.
    since: Instant,
    /// The letter that failed last. Those of other jobs behind it go first, as it may fail for ever.
    failed_at: Key,
}

impl Health {
    fn new(channel: &Channel) -> Health {
        let now = Instant::now();
        Health {
            wait: NOTIFY_LOOK,
            next: now,
            room: f64::from(channel.per_minute),
            since: now,
            failed_at: Key::Service(0),
        }
    }

    /// Whether one more message may be sent; takes its place.
    fn admits(&mut self, channel: &Channel) -> bool {
        let rate = f64::from(channel.per_minute);
        let more = self.since.elapsed().as_secs_f64() * rate / 60.0;
        (self.room, self.since) = ((self.room + more).min(rate), Instant::now());
        let admits = self.room >= 1.0;
        self.room -= if admits { 1.0 } else { 0.0 };
        admits
    }

    /// The next letters that a channel has not heard of, as it gets them. Of one job none comes before an older one.
    fn turn<'a>(&self, channel: &Channel, letters: &'a [Queued]) -> Vec<&'a Queued> {
        let open = letters.iter().filter(|row| is_open(channel, row));
        let (before, behind): (Vec<_>, Vec<_>) = open.partition(|row| row.key <= self.failed_at);
        let held: BTreeSet<&str> = before.iter().map(|row| row.object.as_str()).collect();
        let (last, first): (Vec<_>, Vec<_>) = behind
            .into_iter()
            .partition(|row| held.contains(row.object.as_str()));
        let all = first.into_iter().chain(before).chain(last);
        all.take(NOTIFY_AT_ONCE).collect()
    }

    fn failed(&mut self, letter: Key) {
        self.failed_at = letter;
        self.next = Instant::now() + self.wait;
        self.wait = (self.wait * 2).min(NOTIFY_WAIT_MOST);
    }
}

/// Whether a channel should hear of a letter, and has not.
fn is_open(channel: &Channel, letter: &Queued) -> bool {
    channel.wants(&letter.event) && !letter.delivered.contains(&channel.name)
}

/// Whether it was tried for long enough.
fn is_old(letter: &Queued, now: Timestamp) -> bool {
    now.as_seconds() - letter.at.as_seconds() > NOTIFY_KEEP.as_secs_f64()
}

/// What one round is about: of each channel that is not let be the next letters that it has not heard of, so that none
/// waits for another; and what is over. With it the numbers of those that each channel gets, in its order.
fn due<'a>(
    channels: &[Arc<Channel>],
    health: &[Health],
    letters: &'a [Queued],
    now: Timestamp,
) -> (BTreeMap<Key, &'a Queued>, Vec<Vec<Key>>) {
    let (mut due, mut turns) = (BTreeMap::new(), Vec::new());
    for (channel, health) in channels.iter().zip(health) {
        let next = match health.next > Instant::now() {
            true => Vec::new(),
            false => health.turn(channel, letters),
        };
        turns.push(next.iter().map(|row| row.key).collect());
        due.extend(next.into_iter().map(|row| (row.key, row)));
    }
    let over = letters.iter().filter(|row| {
        let has_reader = channels.iter().any(|channel| is_open(channel, row));
        !has_reader || is_old(row, now)
    });
    due.extend(over.take(NOTIFY_AT_ONCE).map(|row| (row.key, row)));
    (due, turns)
}

/// Serves until the node stops.
pub async fn run(channels: Channels, board: Arc<Board>, master: Mailbox, mut stop: Stop) {
    let health = channels.list.iter().map(Health::new).collect();
    let mut courier = Courier {
        channels: channels.list.into_iter().map(Arc::new).collect(),
        health,
        board,
        master,
    };
    loop {
        tokio::select! {
            () = sleep(NOTIFY_LOOK) => {}
            () = stop.wanted() => return,
        }
        let leads = courier
            .board
            .leadership()
            .is_some_and(|known| known.leading);
        if leads {
            courier.go().await;
        }
    }
}

struct Courier {
    channels: Vec<Arc<Channel>>,
    health: Vec<Health>,
    board: Arc<Board>,
    master: Mailbox,
}

impl Courier {
    /// One round.
    async fn go(&mut self) {
        let Answer::State(view) = self.master.ask(Request::ReadStale).await else {
            return;
        };
        let letters = queue::ready(&view.state, clock::calendar());
        let (due, turns) = due(&self.channels, &self.health, &letters, clock::calendar());
        if due.is_empty() {
            return;
        }
        let documents = queue::documents(&view.state, |key| due.contains_key(&key));
        drop(view);
        let documents = Arc::new(BTreeMap::from_iter(documents));
        let mut arrived = self.take_round(&documents, turns).await;
        let now = clock::calendar();
        let deliveries = due.into_iter().filter_map(|(key, row)| {
            let channels = arrived.remove(&key).unwrap_or_default();
            let is_over = self.is_over(row, &channels, now);
            (is_over || !channels.is_empty()).then_some(Delivery {
                key,
                channels,
                is_over,
            })
        });
        let deliveries = deliveries.collect();
        queue::record(&self.master, deliveries).await;
    }

    /// Whether nobody is left who should hear of it, or has not heard of it for too long.
    fn is_over(&self, row: &Queued, arrived: &BTreeSet<String>, now: Timestamp) -> bool {
        let mut open = self.channels.iter();
        let open = open.find(|channel| is_open(channel, row) && !arrived.contains(&channel.name));
        let Some(channel) = open else { return true };
        let is_old = is_old(row, now);
        if is_old {
            let (name, channel, event) = (&row.object, &channel.name, &row.event);
            tracing::warn!(
                name,
                channel,
                event,
                "a notification expired before it was delivered"
            );
        }
        is_old
    }

    /// Takes letters to all channels at once, to each in its order and for some time, as the others wait for who is
    /// slow; returns which arrived where.
    async fn take_round(
        &mut self,
        documents: &Arc<BTreeMap<Key, Value>>,
        turns: Vec<Vec<Key>>,
    ) -> BTreeMap<Key, BTreeSet<String>> {
        let mut rounds = JoinSet::new();
        for (at, (channel, turn)) in self.channels.iter().zip(turns).enumerate() {
            let mut health = self.health[at];
            if turn.is_empty() {
                continue;
            }
            let (channel, documents) = (Arc::clone(channel), Arc::clone(documents));
            rounds.spawn(async move {
                let (mut arrived, until) = (Vec::new(), Instant::now() + NOTIFY_TRY);
                for number in turn {
                    let Some(document) = documents.get(&number) else {
                        continue;
                    };
                    if Instant::now() >= until || !health.admits(&channel) {
                        break;
                    }
                    let sent = timeout(NOTIFY_TRY, send(&channel, document)).await;
                    match sent.unwrap_or_else(|_| Err("timed out".to_owned())) {
                        Ok(()) => {
                            health.wait = NOTIFY_LOOK;
                            arrived.push(number);
                        }
                        Err(why) => {
                            let (channel, name) = (&channel.name, document["name"].as_str());
                            tracing::warn!(
                                channel,
                                name,
                                why,
                                "cannot send a notification; retrying"
                            );
                            health.failed(number);
                            break;
                        }
                    }
                }
                (at, health, arrived)
            });
        }
        let mut all: BTreeMap<Key, BTreeSet<String>> = BTreeMap::new();
        while let Some(round) = rounds.join_next().await {
            let Ok((at, health, arrived)) = round else {
                continue;
            };
            self.health[at] = health;
            for number in arrived {
                let names = all.entry(number).or_default();
                names.insert(self.channels[at].name.clone());
            }
        }
        all
    }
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

    use super::super::form::Words;
    use super::*;

    fn channel(name: &str, line: &str) -> Channel {
        Channel {
            name: name.to_owned(),
            events: None,
            per_minute: 3,
            way: Way::Command(line.to_owned()),
            words: Words::default(),
        }
    }

    fn letter(number: u64, job: &str, delivered: &[&str]) -> Queued {
        Queued {
            key: Key::Job(number),
            object: job.to_owned(),
            event: "failure".to_owned(),
            at: Timestamp::from_nanos(0),
            delivered: delivered.iter().map(ToString::to_string).collect(),
        }
    }

    #[test]
    fn bodies_are_signed_as_others_check_them() {
        // RFC 4231, the second case.
        let signed = sign("Jefe", b"what do ya want for nothing?");
        let expected = "sha256=5bdcc146bf60754e6a042426089575c75a003f089d2739839dec58b964ec3843";
        assert_eq!(signed, expected);
    }

    #[tokio::test(start_paused = true)]
    async fn a_channel_gets_no_more_than_it_may() {
        let channel = channel("a", "true");
        let mut health = Health::new(&channel);
        let admitted = |health: &mut Health| (0..9).filter(|_| health.admits(&channel)).count();
        assert_eq!(admitted(&mut health), 3);
        tokio::time::advance(Duration::from_secs(20)).await;
        assert_eq!(admitted(&mut health), 1);
        health.failed(Key::Job(1));
        health.failed(Key::Job(1));
        assert_eq!(health.next - Instant::now(), NOTIFY_LOOK * 2);
    }

    #[tokio::test(start_paused = true)]
    async fn a_letter_that_nobody_takes_holds_up_no_other() {
        let channels = ["good", "dead"].map(|name| Arc::new(channel(name, "true")));
        let mut health = channels.each_ref().map(|channel| Health::new(channel));
        let sent = |number: u64| letter(number, &format!("job{number}"), &["good"]);
        let mut letters: Vec<Queued> = (1..=150).map(sent).collect();
        letters.push(letter(151, "backup", &[]));
        let numbers = |health: &[Health]| {
            let (due, _) = due(&channels, health, &letters, letters[0].at);
            let number = |(Key::Job(number) | Key::Service(number))| number;
            due.into_keys().map(number).collect::<Vec<u64>>()
        };
        let most = NOTIFY_AT_ONCE as u64;
        health[1].failed(Key::Job(7));
        assert_eq!(numbers(&health), [151]);
        tokio::time::advance(NOTIFY_LOOK).await;
        let mut expected: Vec<u64> = (8..8 + most).collect();
        expected.push(151);
        assert_eq!(numbers(&health), expected);
        health[1].failed_at = Key::Job(150);
        let mut expected: Vec<u64> = (1..most).collect();
        expected.push(151);
        tokio::time::advance(NOTIFY_LOOK).await;
        assert_eq!(numbers(&health), expected);
    }

    #[tokio::test(start_paused = true)]
    async fn letters_of_one_job_keep_their_order() {
        let channels = [Arc::new(channel("ops", "true"))];
        let mut health = [Health::new(&channels[0])];
        let jobs = (1..).zip(["a", "b", "a", "b", "c"]);
        let letters: Vec<Queued> = jobs.map(|(number, job)| letter(number, job, &[])).collect();
        health[0].failed(Key::Job(1));
        tokio::time::advance(NOTIFY_LOOK).await;
        let (_, turns) = due(&channels, &health, &letters, letters[0].at);
        assert_eq!(turns[0], [2, 4, 5, 1, 3].map(Key::Job));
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
