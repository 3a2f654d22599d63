//! Where people are told: a file of a master, since it holds secrets.

use std::path::Path;

use http::Uri;
use serde::Deserialize;
use serde_json::Value;
use shoal_api::job::News;
use shoal_auth::credentials;
use shoal_marathon::ServiceEvent;

use super::chat::Chat;
use super::form::Words;
use super::template::{Shape, Template};
use crate::limits::NOTIFY_CHANNELS;

/// All channels of a master.
#[derive(Clone, Debug, Default)]
pub struct Channels {
    /// In the order of the file.
    pub list: Vec<Channel>,
}

/// One of them.
#[derive(Clone, Debug)]
pub struct Channel {
    /// By which the ledger remembers what was delivered.
    pub name: String,
    /// The names of the events that it receives; all if absent.
    pub events: Option<Vec<&'static str>>,
    /// Messages a minute at most.
    pub per_minute: u32,
    /// How it is reached.
    pub way: Way,
    /// How it is put.
    pub words: Words,
}

/// How a channel is reached.
#[derive(Clone, Debug)]
pub enum Way {
    /// By HTTP.
    Post {
        /// Where.
        url: Uri,
        /// In which form.
        form: PostForm,
    },
    /// By mail.
    Mail(MailWay),
    /// By a program of this machine.
    Command(String),
}

/// What is posted.
#[derive(Clone, Debug)]
pub enum PostForm {
    /// All that is known, as JSON, signed with a secret if there is one.
    Webhook(Option<String>),
    /// A chat message.
    Chat(Chat),
}

/// By which server, from whom, to whom.
#[derive(Clone, Debug, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct MailWay {
    /// `smtp://HOST`, `smtps://USER:PASSWORD@HOST:465` or `smtp://HOST:587?tls=required`.
    pub server: String,
    /// The sender.
    pub from: String,
    /// Who gets what is told of jobs without an owner.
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
    #[serde(default = "usual_rate")]
    per_minute: u32,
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

fn usual_rate() -> u32 {
    30
}

impl Channels {
    /// Reads the file.
    ///
    /// # Errors
    /// What is wrong with it, for people; never a secret.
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
            if list.iter().any(|other| other.name == name) {
                return Err(format!("duplicate channel '{name}'"));
            }
            list.push(channel);
        }
        Ok(Channels { list })
    }
}

/// Its templates, as far as its way has something to put in words.
fn words(entry: &Entry) -> Result<Words, String> {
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
    let body = entry.body.as_ref().map(Shape::parse).transpose();
    Ok(Words {
        subject: read("subject", &entry.subject)?,
        text: read("text", &entry.text)?,
        body: body.map_err(|why| format!("body: {why}"))?,
    })
}

fn channel(entry: Entry) -> Result<Channel, String> {
    let words = words(&entry)?;
    let text = |url: &str, chat: Chat| {
        let form = PostForm::Chat(chat);
        address(url).map(|url| Way::Post { url, form })
    };
    let ways = [
        entry.webhook.map(|url| {
            let form = PostForm::Webhook(entry.secret.clone());
            address(&url).map(|url| Way::Post { url, form })
        }),
        entry.slack.map(|url| text(&url, Chat::Slack)),
        entry.mattermost.map(|url| text(&url, Chat::Mattermost)),
        entry
            .mail
            .map(|mail| super::mail::check(&mail).map(|()| Way::Mail(mail))),
        entry.command.map(|command| Ok(Way::Command(command))),
    ];
    let mut ways = ways.into_iter().flatten();
    let (Some(way), None) = (ways.next(), ways.next()) else {
        return Err("set exactly one of webhook, slack, mattermost, mail and command".to_owned());
    };
    let events = entry
        .events
        .map(|words| words.iter().map(|word| event(word)).collect());
    if entry.name.is_empty() || entry.name.len() > 64 {
        return Err("the name must have 1 to 64 bytes".to_owned());
    }
    if entry.per_minute == 0 {
        return Err("per_minute must be at least 1".to_owned());
    }
    Ok(Channel {
        name: entry.name,
        events: events.transpose()?,
        per_minute: entry.per_minute,
        way: way?,
        words,
    })
}

fn event(name: &str) -> Result<&'static str, String> {
    let mut all = News::ALL.map(News::as_str).to_vec();
    all.extend(ServiceEvent::ALL.map(ServiceEvent::as_str));
    let found = all.iter().copied().find(|known| *known == name);
    found.ok_or_else(|| format!("event '{name}' must be one of {}", all.join(", ")))
}

/// A URL may hold a secret, which no message repeats.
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
    fn channels_have_one_way_each() {
        let good = r#"{"channels": [
            {"name": "a", "webhook": "https://example.org/x", "secret": "s", "events": ["failure", "down"]},
            {"name": "b", "slack": "https://example.org/y"},
            {"name": "c", "mail": {"server": "smtp://localhost:25", "from": "a@example.org"}},
            {"name": "d", "command": "cat", "per_minute": 1, "body": {"title": "{subject}"}},
            {"name": "e", "mattermost": "https://example.org/z", "text": "{job} failed on {host}"}
        ]}"#;
        let channels = Channels::parse(good).unwrap().list;
        assert_eq!(channels.len(), 5);
        assert_eq!(channels[0].events, Some(vec!["failure", "down"]));
        assert_eq!(channels[1].events, None);
        for bad in [
            r#"{"channels": [{"name": "a"}]}"#,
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
