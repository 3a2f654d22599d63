//! The definitions of channels, which hold credentials: in a master's file, or encrypted in the ledger.

use std::path::Path;

use http::Uri;
use serde::Deserialize;
use serde_json::Value;
use shoal_api::job::News;
use shoal_auth::credentials;
use shoal_controllers::notifications::ChannelRecord;
use shoal_marathon::ServiceEvent;
use shoal_pki::ClusterKey;

use super::chat::Chat;
use super::form::Templates;
use super::template::{JsonTemplate, Template};
use crate::limits::{HEARTBEAT_EVERY_MOST, NOTIFY_CHANNELS, NOTIFY_DEFINITION_BYTES};

/// The keys that name a destination.
pub const KINDS: [&str; 6] = [
    "webhook",
    "slack",
    "mattermost",
    "mail",
    "command",
    "heartbeat",
];
const DEFAULT_PER_MINUTE: u32 = 30;
const DEFAULT_EVERY_SECONDS: u32 = 60;

/// The channels in a master's file.
#[derive(Clone, Debug, Default)]
pub struct Channels {
    /// In the order of the file.
    pub list: Vec<Channel>,
}

/// A channel with its credentials.
#[derive(Clone)]
pub struct Channel {
    /// The channel's name, and the notifications that it receives.
    pub record: ChannelRecord,
    /// Where its messages are delivered.
    pub destination: Destination,
    /// Its message templates.
    pub templates: Templates,
}

impl std::fmt::Debug for Channel {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.record.name)
    }
}

/// Where and how a channel delivers its messages.
#[derive(Clone, Debug)]
pub enum Destination {
    /// An HTTP POST request.
    Post {
        /// The request's URL.
        url: Uri,
        /// The format of the body.
        form: PostForm,
    },
    /// An email.
    Mail(MailWay),
    /// A shell command on this machine.
    Command(String),
    /// An HTTP GET request without a body.
    Heartbeat(Uri),
}

/// The format of a POST request's body.
#[derive(Clone, Debug)]
pub enum PostForm {
    /// The notification as JSON, signed with the secret if there is one.
    Webhook(Option<String>),
    /// A chat message.
    Chat(Chat),
}

/// The SMTP server, sender and default recipients of a mail channel.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MailWay {
    /// `smtp://HOST`, `smtps://USER:PASSWORD@HOST:465` or `smtp://HOST:587?tls=required`.
    pub server: String,
    /// The sender.
    pub from: String,
    /// The recipients of notifications that have no owner.
    #[serde(default)]
    pub to: Vec<String>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Document {
    channels: Vec<Entry>,
}

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Entry {
    name: String,
    #[serde(default)]
    events: Option<Vec<String>>,
    #[serde(default)]
    problems: Vec<String>,
    #[serde(default)]
    per_minute: Option<u32>,
    #[serde(default)]
    heartbeat: Option<String>,
    #[serde(default)]
    every_seconds: Option<u32>,
    #[serde(default)]
    webhook: Option<String>,
    #[serde(default)]
    secret: Option<String>,
    #[serde(default)]
    slack: Option<String>,
    #[serde(default)]
    mattermost: Option<String>,
    #[serde(default)]
    mail: Option<MailWay>,
    #[serde(default)]
    command: Option<String>,
    #[serde(default)]
    subject: Option<String>,
    #[serde(default)]
    text: Option<String>,
    #[serde(default)]
    body: Option<Value>,
}

impl Channels {
    /// The channels' records, for the controllers.
    pub fn records(&self) -> Vec<ChannelRecord> {
        self.list.iter().map(|it| it.record.clone()).collect()
    }

    /// Returns the channel of `record`: from this master's channel file if it is there, and
    /// otherwise by decrypting the ledger's record with the cluster key.
    ///
    /// # Errors
    /// The cluster key is missing or does not decrypt the record, or the definition is invalid.
    pub fn open(
        &self,
        record: &ChannelRecord,
        key: Option<&ClusterKey>,
    ) -> Result<Channel, String> {
        if let Some(own) = self.list.iter().find(|it| it.record == *record) {
            return Ok(own.clone());
        }
        let json = key.and_then(|key| key.open(&context(&record.name), &record.encrypted).ok());
        stored(&json.ok_or("this master has no cluster key that decrypts the channel")?)
    }

    /// Reads the file.
    ///
    /// # Errors
    /// The file is unreadable or invalid. The message contains no credentials.
    pub fn read(file: &Path) -> Result<Channels, String> {
        Channels::parse(&credentials::read(file)?)
            .map_err(|why| format!("{}: {why}", file.display()))
    }

    fn parse(text: &str) -> Result<Channels, String> {
        let document: Document = serde_json::from_str(text).map_err(|error| {
            let form = r#"{"channels": [{"name": "ops", "webhook": "https://…"}]}"#;
            format!("expected {form}: {}", credentials::place(&error))
        })?;
        if document.channels.len() > NOTIFY_CHANNELS {
            return Err(format!("there are more than {NOTIFY_CHANNELS} channels"));
        }
        let mut list: Vec<Channel> = Vec::new();
        for entry in document.channels {
            let name = entry.name.clone();
            let channel = channel(entry).map_err(|why| format!("channel '{name}': {why}"))?;
            if list.iter().any(|other| other.record.name == name) {
                return Err(format!("duplicate channel '{name}'"));
            }
            list.push(channel);
        }
        Ok(Channels { list })
    }
}

/// Validates a definition in JSON, and returns its record without a revision.
///
/// # Errors
/// The definition is invalid. The message contains no credentials.
pub fn encrypt(json: &[u8], key: &ClusterKey) -> Result<ChannelRecord, String> {
    if json.len() > NOTIFY_DEFINITION_BYTES {
        return Err(format!(
            "the definition has more than {NOTIFY_DEFINITION_BYTES} bytes"
        ));
    }
    let mut record = stored(json)?.record;
    record.encrypted = key.seal(&context(&record.name), json);
    Ok(record)
}

/// The associated data, which binds a ciphertext to its name.
fn context(name: &str) -> String {
    format!("channel {name}")
}

/// Reads a channel of the ledger. The rules also hold after decryption, so the ledger can make no master run a command.
fn stored(json: &[u8]) -> Result<Channel, String> {
    let entry: Entry = serde_json::from_slice(json).map_err(|error| {
        format!(
            "the definition is invalid at {}",
            credentials::place(&error)
        )
    })?;
    if entry.command.is_some() {
        return Err(
            "a channel that runs a command belongs in the `notify` file of each master".to_owned(),
        );
    }
    if entry.secret.is_some() && entry.webhook.is_none() {
        return Err("secret is not allowed here: only webhook supports it".to_owned());
    }
    let is_plain = |c: char| c.is_ascii_alphanumeric() || "-_.".contains(c);
    if !entry.name.starts_with(char::is_alphanumeric) || !entry.name.chars().all(is_plain) {
        return Err(
            "the name must start with a letter or a digit, and contain only those and -_."
                .to_owned(),
        );
    }
    channel(entry)
}

/// Parses a channel's templates, and rejects those that its destination does not support.
fn templates(entry: &Entry) -> Result<Templates, String> {
    let is_for_people = entry.slack.is_some() || entry.mattermost.is_some() || entry.mail.is_some();
    let out_of_place = [
        (
            entry.subject.is_some() && entry.mail.is_none(),
            "subject",
            "mail supports it",
        ),
        (
            entry.text.is_some() && !is_for_people,
            "text",
            "slack, mattermost and mail support it; webhook and command use `body`",
        ),
        (
            entry.body.is_some() && is_for_people,
            "body",
            "webhook and command support it; slack, mattermost and mail use `text`",
        ),
    ];
    if let Some((_, key, who)) = out_of_place.iter().find(|(is_wrong, ..)| *is_wrong) {
        return Err(format!("{key} is not allowed here: only {who}"));
    }
    let read = |key: &str, text: &Option<String>| {
        let read = text.as_deref().map(Template::parse).transpose();
        read.map_err(|why| format!("{key}: {why}"))
    };
    let body = entry.body.as_ref().map(JsonTemplate::parse).transpose();
    Ok(Templates {
        subject: read("subject", &entry.subject)?,
        text: read("text", &entry.text)?,
        body: body.map_err(|why| format!("body: {why}"))?,
    })
}

fn channel(entry: Entry) -> Result<Channel, String> {
    let (templates, mut record) = (templates(&entry)?, record(&entry)?);
    let post =
        |url: String, form: PostForm| address(&url).map(|url| Destination::Post { url, form });
    let mail = |mail| super::mail::check(&mail).map(|()| Destination::Mail(mail));
    let (slack, mattermost) = (
        PostForm::Chat(Chat::Slack),
        PostForm::Chat(Chat::Mattermost),
    );
    let webhook = PostForm::Webhook(entry.secret);
    let destinations: [_; KINDS.len()] = [
        entry.webhook.map(|url| post(url, webhook)),
        entry.slack.map(|url| post(url, slack)),
        entry.mattermost.map(|url| post(url, mattermost)),
        entry.mail.map(mail),
        entry.command.map(|line| Ok(Destination::Command(line))),
        entry
            .heartbeat
            .map(|url| address(&url).map(Destination::Heartbeat)),
    ];
    let mut destinations = std::iter::zip(KINDS, destinations)
        .filter_map(|(kind, destination)| Some((kind, destination?)));
    let (Some((kind, destination)), None) = (destinations.next(), destinations.next()) else {
        return Err(format!("set exactly one of {}", KINDS.join(", ")));
    };
    kind.clone_into(&mut record.kind);
    Ok(Channel {
        record,
        destination: destination?,
        templates,
    })
}

/// Builds the record that says which notifications the channel receives, and when.
fn record(entry: &Entry) -> Result<ChannelRecord, String> {
    let (is_heartbeat, has_problems) = (entry.heartbeat.is_some(), !entry.problems.is_empty());
    let names = entry.events.iter().flatten();
    let events = names.map(|name| event(name).map(str::to_owned));
    let events: Vec<String> = events.collect::<Result<_, _>>()?;
    let has_messages =
        has_problems || !events.is_empty() || entry.per_minute.is_some() || entry.body.is_some();
    let every = entry.every_seconds.unwrap_or(DEFAULT_EVERY_SECONDS);
    let longest = HEARTBEAT_EVERY_MOST.as_secs();
    let mistakes = [
        (
            entry.name.is_empty() || entry.name.len() > 64,
            "the name must have 1 to 64 bytes",
        ),
        (entry.per_minute == Some(0), "per_minute must be at least 1"),
        (
            entry
                .problems
                .iter()
                .any(|it| it != "error" && it != "warning"),
            "problems may contain only error and warning",
        ),
        (
            has_problems && entry.mail.as_ref().is_some_and(|it| it.to.is_empty()),
            "problems have no owner, so mail needs an address in `to`",
        ),
        (
            is_heartbeat && has_messages,
            "a heartbeat receives no messages; remove events, problems, per_minute and body",
        ),
        (
            !is_heartbeat && entry.every_seconds.is_some(),
            "every_seconds is not allowed here: only heartbeat supports it",
        ),
        (
            !(1..=longest).contains(&every.into()),
            &format!("every_seconds must be between 1 and {longest}"),
        ),
    ];
    if let Some((_, why)) = mistakes.iter().find(|(is_wrong, _)| *is_wrong) {
        return Err((*why).to_owned());
    }
    Ok(ChannelRecord {
        name: entry.name.clone(),
        all_events: entry.events.is_none() && !is_heartbeat,
        events,
        errors: entry.problems.iter().any(|it| it == "error"),
        warnings: entry.problems.iter().any(|it| it == "warning"),
        per_minute: entry.per_minute.unwrap_or(DEFAULT_PER_MINUTE),
        every_seconds: is_heartbeat.then_some(every),
        ..ChannelRecord::default()
    })
}

fn event(name: &str) -> Result<&'static str, String> {
    let mut all = News::ALL.map(News::as_str).to_vec();
    all.extend(ServiceEvent::ALL.map(ServiceEvent::as_str));
    let found = all.iter().copied().find(|known| *known == name);
    found.ok_or_else(|| format!("event '{name}' must be one of {}", all.join(", ")))
}

/// Parses an HTTP URL. Errors omit it, because it may contain a secret.
fn address(url: &str) -> Result<Uri, String> {
    let uri: Uri = url.parse().map_err(|_| "the URL is invalid".to_owned())?;
    match (uri.scheme_str(), uri.host()) {
        (Some("http" | "https"), Some(_)) => Ok(uri),
        _ => Err("the URL must start with http:// or https://".to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_stored_channel_opens_only_under_its_name_and_key() {
        let (key, file) = (ClusterKey::generate(), Channels::default());
        let json = br#"{"name": "pulse", "heartbeat": "http://x/hunter2"}"#;
        let mut record = encrypt(json, &key).unwrap();
        assert!(!record.encrypted.windows(7).any(|it| it == b"hunter2"));
        assert_eq!((record.every_seconds, record.all_events), (Some(60), false));
        let opened = file.open(&record, Some(&key)).unwrap();
        assert!(!format!("{opened:?}").contains("hunter2"));
        assert!(
            matches!(opened.destination, Destination::Heartbeat(url) if url.path() == "/hunter2")
        );
        assert!(file.open(&record, Some(&ClusterKey::generate())).is_err());
        record.name = "other".to_owned();
        assert!(file.open(&record, Some(&key)).is_err());
    }

    #[test]
    fn a_stored_channel_runs_no_command_and_has_a_plain_name() {
        for bad in [
            r#"{"name": "a", "command": "true"}"#,
            r#"{"name": "a/b", "slack": "http://x"}"#,
            r#"{"name": "..", "slack": "http://x"}"#,
        ] {
            let file = format!(r#"{{"channels": [{bad}]}}"#);
            assert!(Channels::parse(&file).is_ok(), "{bad}");
            assert!(encrypt(bad.as_bytes(), &ClusterKey::generate()).is_err());
        }
    }

    #[test]
    fn a_channel_has_exactly_one_destination() {
        let good = r#"{"channels": [
            {"name": "a", "webhook": "https://example.org/x", "secret": "s", "events": ["failure", "down"]},
            {"name": "b", "slack": "https://example.org/y"},
            {"name": "c", "mail": {"server": "smtp://localhost:25", "from": "a@example.org"}},
            {"name": "d", "command": "cat", "per_minute": 1, "body": {"title": "{subject}"}},
            {"name": "e", "mattermost": "https://example.org/z", "text": "{job} failed on {host}"}
        ]}"#;
        let channels = Channels::parse(good).unwrap().list;
        assert_eq!(channels.len(), 5);
        let [a, b] = [0, 1].map(|it| &channels[it].record);
        assert_eq!(a.events, ["failure", "down"]);
        assert!(!a.all_events && b.all_events && !b.errors && !b.warnings);
        for bad in [
            r#"{"channels": [{"name": "a"}]}"#,
            r#"{"channels": [{"name": "a", "slack": "http://x", "problems": ["all"]}]}"#,
            r#"{"channels": [{"name": "a", "slack": "http://x", "every_seconds": 5}]}"#,
            r#"{"channels": [{"name": "a", "heartbeat": "http://x", "every_seconds": 0}]}"#,
            r#"{"channels": [{"name": "a", "heartbeat": "http://x", "problems": ["error"]}]}"#,
            r#"{"channels": [{"name": "a", "mail": {"server": "smtp://x", "from": "a@b.c"}, "problems": ["error"]}]}"#,
            r#"{"channels": [{"name": "a", "slack": "ftp://x"}]}"#,
            r#"{"channels": [{"name": "a", "slack": "http://x", "command": "y"}]}"#,
            r#"{"channels": [{"name": "a", "command": "y", "events": ["rain"]}]}"#,
            r#"{"channels": [{"name": "a", "command": "y"}, {"name": "a", "command": "y"}]}"#,
            r#"{"channels": [{"name": "a", "mail": {"server": "x", "from": "y"}}]}"#,
            r#"{"channels": [{"name": "a", "slack": "http://x", "subject": "{job}"}]}"#,
            r#"{"channels": [{"name": "a", "slack": "http://x", "body": {}}]}"#,
            r#"{"channels": [{"name": "a", "webhook": "http://x", "text": "{job}"}]}"#,
        ] {
            let why = Channels::parse(bad).unwrap_err();
            assert!(!why.contains("://x"), "{why}");
        }
        let typo = r#"{"channels": [{"name": "ops", "slack": "http://x", "text": "{jbo}"}]}"#;
        let why = Channels::parse(typo).unwrap_err();
        let expected = "channel 'ops': text: unknown placeholder {jbo}; expected one of ";
        assert!(why.starts_with(expected), "{why}");
    }
}
