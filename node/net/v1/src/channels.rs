//! The requests and responses below `/shoal/v1/channels`. No response contains a URL, a secret or a password.

use schemars::JsonSchema;
use serde::{Deserialize, Serialize};
use serde_json::Value;

use crate::status::Severity;

/// A notification channel, in the same form as in a master's `notify` file. It has exactly one of `webhook`,
/// `slack`, `mattermost`, `mail` and `heartbeat`.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct ChannelDefinition {
    /// Up to 64 letters, digits, `-`, `_` and `.`, starting with a letter or a digit.
    pub name: String,
    /// The events of jobs and services that it receives. Null means all.
    pub events: Option<Vec<String>>,
    /// The severities of the problems of `shoal status` that it receives. By default it receives none.
    #[serde(default)]
    pub problems: Vec<Severity>,
    /// The most messages in a minute. The default is 30.
    pub per_minute: Option<u32>,
    /// The URL that receives the JSON document.
    pub webhook: Option<String>,
    /// The key that signs the body of a webhook.
    pub secret: Option<String>,
    /// The URL of a Slack webhook.
    pub slack: Option<String>,
    /// The URL of a Mattermost webhook.
    pub mattermost: Option<String>,
    /// The mail server and the addresses.
    pub mail: Option<MailSettings>,
    /// The URL that the leader gets at an interval while it has a quorum. A heartbeat receives no notifications.
    pub heartbeat: Option<String>,
    /// The interval of a heartbeat. The default is 60.
    pub every_seconds: Option<u32>,
    /// A shell command. Only the file may set it.
    #[schemars(skip)]
    pub command: Option<String>,
    /// The template of a mail's subject.
    pub subject: Option<String>,
    /// The template of a mail or a chat message.
    pub text: Option<String>,
    /// The template of a webhook's body: any JSON.
    pub body: Option<Value>,
}

impl std::fmt::Debug for ChannelDefinition {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.name)
    }
}

/// How a channel sends mail.
#[derive(Clone, Serialize, Deserialize, JsonSchema)]
#[serde(deny_unknown_fields)]
pub struct MailSettings {
    /// `smtp://HOST`, `smtps://USER:PASSWORD@HOST:465` or `smtp://HOST:587?tls=required`.
    pub server: String,
    /// The sender.
    pub from: String,
    /// The recipients of problems, and of the events of jobs and services without an owner.
    #[serde(default)]
    pub to: Vec<String>,
}

impl std::fmt::Debug for MailSettings {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(&self.from)
    }
}

/// The notification channels.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelList {
    /// Those in the file of the master that answers, then the stored ones by name.
    pub channels: Vec<ChannelSummary>,
}

/// A channel without its destination.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelSummary {
    /// Its name.
    pub name: String,
    /// Where it is defined.
    pub source: ChannelSource,
    /// `webhook`, `slack`, `mattermost`, `mail`, `command` or `heartbeat`.
    pub kind: String,
    /// The events of jobs and services that it receives. Null means all.
    pub events: Option<Vec<String>>,
    /// The severities of the problems that it receives.
    pub problems: Vec<Severity>,
    /// The most messages in a minute.
    pub per_minute: u32,
    /// The interval of a heartbeat, or null.
    pub every_seconds: Option<u32>,
    /// Whether it is stored but unused, because a channel in the file has the same name.
    pub shadowed: bool,
    /// The queued notifications that it has not received.
    pub pending: usize,
    /// Null unless it keeps failing.
    pub failure: Option<ChannelFailure>,
}

/// Where a channel is defined.
#[derive(Clone, Copy, Debug, PartialEq, Eq, Serialize, Deserialize, JsonSchema)]
#[serde(rename_all = "snake_case")]
pub enum ChannelSource {
    /// In the `notify` file. The API cannot change it.
    File,
    /// In the ledger.
    Stored,
}

/// The state of a channel that keeps failing. A delivery or a successful test ends it.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelFailure {
    /// When the leader recorded it.
    pub since: f64,
    /// Why an attempt failed.
    pub error: String,
}

/// The result of sending a test message, or of calling a heartbeat URL once.
#[derive(Clone, Debug, Serialize, Deserialize, JsonSchema)]
pub struct ChannelTest {
    /// Whether the destination accepted it.
    pub delivered: bool,
    /// Why it did not, or null.
    pub error: Option<String>,
}
