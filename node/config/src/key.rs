//! The definition of a configuration key, and the types of its values.

use std::fmt;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::PathBuf;
use std::time::Duration;

use http::Uri;
use shoal_agent::Share;
use shoal_agent_shell::settings::storage::Span;
use shoal_api::agent::HostPort;
use shoal_api::{FaultDomain, Name};
use shoal_auth::acls::Acls;
use shoal_auth::credentials::Realm;
use shoal_auth::rate_limits::RateLimits;
use shoal_auth::{document, key_text};
use shoal_gossip_shell::domain;
use shoal_host::address::parse_host_port;
use shoal_host::roles::NodeRole;
use shoal_host::telemetry::log::{LogFilter, LogFormat};
use shoal_master::RemovalRate;
use shoal_membership::{Key as Secret, Label, Policy};
use shoal_telemetry::settings::{HttpUrl, SyslogUrl};

use crate::attributes::Attributes;
use crate::gossip::{Few, GossipProfile, Millis};
use crate::limits;
use crate::resources::ConfiguredResources;

mod bind;
mod forwarding;

pub use bind::Bind;
pub use forwarding::FilePath;

/// One key: the properties that its flag, its environment variable and its file entry share.
#[derive(Clone, Copy, Debug)]
pub struct Key {
    /// The name in a file, with words joined by `_`.
    pub name: &'static str,
    /// The syntax of its value.
    pub shape: Shape,
    /// The unit and the valid range, for the documentation.
    pub range: &'static str,
    /// The name of the value in a usage line.
    pub placeholder: &'static str,
    /// The default.
    pub default: Standard,
    /// Whether a running node applies a new value.
    pub reload: Reload,
    /// Whether its value must never be printed.
    pub secret: bool,
    /// Its description: a sentence without the final period.
    pub help: &'static str,
}

impl Key {
    /// Its flag, without the leading dashes.
    pub fn flag(&self) -> String {
        self.name.replace('_', "-")
    }

    /// Its environment variable.
    pub fn variable(&self) -> String {
        format!("SHOAL_{}", self.name.to_uppercase())
    }
}

/// The default of a key.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Standard {
    /// This value.
    Value(&'static str),
    /// No value. The string describes the resulting behaviour.
    Unset(&'static str),
}

/// When a running node applies a new value.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Reload {
    /// On reload.
    Live,
    /// At its next start.
    Restart,
}

/// How a value is written in a file.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Shape {
    /// A quoted string.
    Text,
    /// A whole number.
    Number,
    /// A whole number in the key's own unit, or a string with units.
    Duration,
    /// `true` or `false`.
    Switch,
    /// A list of strings, or one comma-separated string.
    List,
    /// Like a list, but a single value is a string in JSON, and each flag takes one argument.
    OneOrMore,
}

impl fmt::Display for Shape {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(match self {
            Shape::Text => "a string",
            Shape::Number => "a whole number",
            Shape::Duration => "a duration or a whole number",
            Shape::Switch => "true or false",
            Shape::List => "a list of strings",
            Shape::OneOrMore => "a string or a list of strings",
        })
    }
}

/// The type of a configuration value.
pub trait Setting: Sized {
    /// How it is written in a file.
    const SHAPE: Shape;
    /// The unit and the valid range, for the documentation.
    const RANGE: &'static str;
    /// The name of the value in a usage line.
    const PLACEHOLDER: &'static str;
    /// Whether the value must never be printed.
    const SECRET: bool = false;

    /// Parses one string, or the items of a list.
    ///
    /// # Errors
    /// The reason why the value is invalid.
    fn read(texts: &[String]) -> Result<Self, String>;

    /// The strings from which [`Setting::read`] parses this value. The list is empty if it is
    /// unset.
    fn texts(&self) -> Vec<String>;
}

/// Converts a value's strings to JSON: an array for a list, and `null` if it is unset.
pub fn json(shape: Shape, texts: &[String]) -> serde_json::Value {
    match (shape, texts) {
        (Shape::OneOrMore, [text]) => text.as_str().into(),
        (Shape::List | Shape::OneOrMore, texts) => texts.into(),
        (Shape::Text | Shape::Number | Shape::Duration | Shape::Switch, []) => {
            serde_json::Value::Null
        }
        (Shape::Text, texts) => texts.join(",").into(),
        (Shape::Number | Shape::Duration, texts) => texts[0]
            .parse::<u64>()
            .map_or(serde_json::Value::Null, Into::into),
        (Shape::Switch, texts) => (texts[0] == "true").into(),
    }
}

/// The only string of a value that is not a list.
fn single(texts: &[String]) -> Result<&str, String> {
    match texts {
        [text] => Ok(text),
        [] => Err("the value is missing".to_owned()),
        [_, _, ..] => Err("there is more than one value".to_owned()),
    }
}

impl<T: Setting> Setting for Option<T> {
    const SHAPE: Shape = T::SHAPE;
    const RANGE: &'static str = T::RANGE;
    const PLACEHOLDER: &'static str = T::PLACEHOLDER;
    const SECRET: bool = T::SECRET;

    fn read(texts: &[String]) -> Result<Self, String> {
        match texts {
            [] => Ok(None),
            texts => T::read(texts).map(Some),
        }
    }

    fn texts(&self) -> Vec<String> {
        self.as_ref().map(T::texts).unwrap_or_default()
    }
}

/// Implements `Setting` for types whose value is a single string.
macro_rules! texts {
    ($($type:ty: $shape:ident, $placeholder:literal, $range:literal, $read:expr;)*) => {$(
        impl Setting for $type {
            const SHAPE: Shape = Shape::$shape;
            const RANGE: &'static str = $range;
            const PLACEHOLDER: &'static str = $placeholder;

            fn read(texts: &[String]) -> Result<Self, String> {
                let read: fn(&str) -> Result<$type, String> = $read;
                read(single(texts)?)
            }

            fn texts(&self) -> Vec<String> {
                vec![self.to_string()]
            }
        }
    )*};
}

/// Validates this node's name. Other members may have names that only other versions allow.
///
/// # Errors
/// The reason why the name is invalid.
pub fn node_name(text: &str) -> Result<Name, String> {
    let name = Name::new(text).map_err(|error| error.to_string())?;
    let good = |c: char| c.is_ascii_alphanumeric() || matches!(c, '-' | '_' | '.');
    match text.chars().find(|c| !good(*c)) {
        None => Ok(name),
        Some(bad) => Err(format!(
            "a node's name cannot contain {bad:?}, only letters from a to z, digits, -, _ and ."
        )),
    }
}

fn host_address(text: &str) -> Result<Ipv4Addr, String> {
    let is_special = |it: &Ipv4Addr| {
        it.is_unspecified() || it.is_loopback() || it.is_multicast() || it.is_broadcast()
    };
    let address = text.parse().ok().filter(|it| !is_special(it));
    address.ok_or_else(|| format!("{text:?} is not the IPv4 address of a host on a LAN"))
}

texts! {
    Name: Text, "NAME", "1 to 128 letters, digits, `-`, `_` and `.`",
        node_name;
    SocketAddr: Text, "IP:PORT", "IP:PORT or [IPv6]:PORT",
        socket_address;
    IpAddr: Text, "IP", "an IPv4 or IPv6 address",
        |text| text.parse().map_err(|_| format!("{text:?} is not an IP address"));
    Ipv4Addr: Text, "IP", "the IPv4 address of a host",
        host_address;
    Bind: Text, "ADDRESS|INTERFACE", "an IPv4 or IPv6 address, or an interface to follow, such as `eth0` or `eth0 in 10.0.0.0/24`; `0.0.0.0` and `::` listen on every address and advertise the detected one",
        Bind::parse;
    HostPort: Text, "HOST:PORT", "HOST:PORT, a name or an address",
        parse_host_port;
    QuorumSize: Number, "N", "1, 3 or 5 masters",
        QuorumSize::parse;
    Percent: Number, "PERCENT", "percent, 1 to 100",
        Percent::parse;
    Seconds: Duration, "SECONDS", "seconds, 1 to 31536000, or with units as in `1h30m`",
        Seconds::parse;
    RemovalLimit: Text, "AGENTS/TIME", "a number of agents, `/`, and a duration: `1/10m`, `2/1h30m`, `1/10mins`",
        RemovalLimit::parse;
    ConfiguredResources: Text, "RESOURCES", "`cpus:N;mem:MB;disk:MB;ports:[BEGIN-END]`, three decimals; `NAME(ROLE):…` is reserved for a role; or a JSON list of Mesos' Resource messages",
        ConfiguredResources::parse;
    Attributes: Text, "NAME:VALUE;…", "`name:value;…`, a value is a number, `[BEGIN-END]` or a word",
        Attributes::parse;
    FaultDomain: Text, "REGION/ZONE", "`region/zone`, or Mesos' JSON: `{\"fault_domain\": {\"region\": {\"name\": \"west\"}, \"zone\": {\"name\": \"w1\"}}}`",
        domain::parse;
    bool: Switch, "BOOL", "true or false",
        switch;
    GossipProfile: Text, "PROFILE", "`lan`, `wan` or `local`",
        GossipProfile::parse;
    Millis: Duration, "MILLISECONDS", "milliseconds, 10 to 600000, or with units as in `1m30s`",
        Millis::parse;
    Few: Number, "N", "1 to 20",
        Few::parse;
    LogFilter: Text, "FILTER", "a level, then comma-separated `TARGET=LEVEL` pairs; levels are off, error, warn, info, debug, trace",
        LogFilter::parse;
    Encryption: Text, "MODE", "`required`, `outgoing` (also accepts plaintext), `incoming` (sends plaintext, accepts both) or `off`",
        |text| key_text::parse_policy(text).map(Encryption);
    FilePath: Text, "FILE", "a path", |text| KeyFile::parse(text).map(|file| FilePath(file.0));
    HttpUrl: Text, "URL", "an HTTP or HTTPS URL without credentials", HttpUrl::parse;
    SyslogUrl: Text, "URL", "`tcp://HOST:PORT` or `tls://HOST:PORT`", SyslogUrl::parse;
    KeyFile: Text, "FILE", "a path; the file has a key in base64 on each line",
        KeyFile::parse;
    JoinFile: Text, "FILE", "a path; the file has an address HOST:PORT on each line, and comments after `#`",
        JoinFile::parse;
    LimitsSource: Text, "JSON", "Mesos' JSON (`{\"limits\": [{\"principal\": \"p\", \"qps\": 10, \"capacity\": 1000}]}`), or the path of a file that has it",
        LimitsSource::parse;
    CredentialsFile: Text, "FILE", "a path; the file is Mesos' JSON: `{\"credentials\": [{\"principal\": \"ops\", \"secret\": \"…\"}]}`",
        CredentialsFile::parse;
    AclsSource: Text, "JSON", "Mesos' JSON (`{\"run_tasks\": [{\"principals\": {\"values\": [\"p\"]}, \"users\": {\"type\": \"ANY\"}}]}`), or the path of a file that has it",
        AclsSource::parse;
    NotifyFile: Text, "FILE", "a path; the file is JSON: `{\"channels\": [{\"name\": \"ops\", \"webhook\": \"https://…\"}]}`",
        NotifyFile::parse;
    ServerUrl: Text, "URL", "`http://HOST:PORT` or `https://HOST`, with an optional path",
        ServerUrl::parse;
    LogFormat: Text, "FORMAT", "`text` or `json`",
        LogFormat::parse;
}

/// The policy for gossip encryption.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Encryption(pub Policy);

impl fmt::Display for Encryption {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(key_text::policy(self.0))
    }
}

/// A file with keys.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct KeyFile(pub PathBuf);

impl KeyFile {
    fn parse(text: &str) -> Result<KeyFile, String> {
        match text.is_empty() || text.contains('\0') {
            true => Err("expected a file name".to_owned()),
            false => Ok(KeyFile(PathBuf::from(text))),
        }
    }
}

impl fmt::Display for KeyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

/// Rate limits, or the file that has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LimitsSource(pub String);

impl LimitsSource {
    fn parse(text: &str) -> Result<LimitsSource, String> {
        if document::is_inline(text) {
            RateLimits::parse(text)?;
        } else {
            KeyFile::parse(text)?;
        }
        Ok(LimitsSource(text.to_owned()))
    }
}

impl fmt::Display for LimitsSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// Access control lists, or the file that has them.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct AclsSource(pub String);

impl AclsSource {
    fn parse(text: &str) -> Result<AclsSource, String> {
        if document::is_inline(text) {
            Acls::parse(text)?;
        } else {
            KeyFile::parse(text)?;
        }
        Ok(AclsSource(text.to_owned()))
    }
}

impl fmt::Display for AclsSource {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.0)
    }
}

/// A file with principals and their secrets.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct CredentialsFile(pub PathBuf);

impl CredentialsFile {
    fn parse(text: &str) -> Result<CredentialsFile, String> {
        KeyFile::parse(text).map(|KeyFile(file)| CredentialsFile(file))
    }
}

impl fmt::Display for CredentialsFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

/// A file with the notification channels for jobs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct NotifyFile(pub PathBuf);

impl NotifyFile {
    fn parse(text: &str) -> Result<NotifyFile, String> {
        KeyFile::parse(text).map(|KeyFile(file)| NotifyFile(file))
    }
}

impl fmt::Display for NotifyFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

/// The URL of an HTTP server.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ServerUrl(pub Uri);

impl ServerUrl {
    /// Parses the URL.
    ///
    /// # Errors
    /// The reason why it is invalid.
    pub fn parse(text: &str) -> Result<ServerUrl, String> {
        let uri: Uri = text
            .parse()
            .map_err(|_| "expected a URL such as http://HOST:PORT".to_owned())?;
        let authority = uri.authority().map_or("", |whole| whole.as_str());
        if authority.contains('@') {
            // The password would be visible to anyone who can see the configuration.
            return Err("the URL must not contain a user or a password".to_owned());
        }
        match uri.scheme_str() {
            Some("http" | "https") if uri.query().is_none() => Ok(ServerUrl(uri)),
            _ => Err("expected a URL such as http://HOST:PORT".to_owned()),
        }
    }
}

impl fmt::Display for ServerUrl {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.0, f)
    }
}

impl Setting for Vec<Realm> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "some of `frameworks`, `readonly`, `readwrite` and `executors`";
    const PLACEHOLDER: &'static str = "REALM";

    fn read(texts: &[String]) -> Result<Self, String> {
        let realm = |text: &String| {
            let named = Realm::ALL.into_iter().find(|realm| realm.as_str() == text);
            named.ok_or_else(|| {
                format!("'{text}' is not one of frameworks, readonly, readwrite and executors")
            })
        };
        texts.iter().map(realm).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(|realm| realm.as_str().to_owned()).collect()
    }
}

/// A file with addresses of members.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct JoinFile(pub PathBuf);

impl JoinFile {
    fn parse(text: &str) -> Result<JoinFile, String> {
        KeyFile::parse(text).map(|KeyFile(file)| JoinFile(file))
    }
}

impl fmt::Display for JoinFile {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.display().fmt(f)
    }
}

/// Interfaces of the machine, by name.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Interfaces(pub Vec<String>);

impl Setting for Interfaces {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "up to 16 interface names, such as `eth0`";
    const PLACEHOLDER: &'static str = "INTERFACE";

    fn read(texts: &[String]) -> Result<Self, String> {
        if texts.len() > limits::INTERFACES {
            let (count, limit) = (texts.len(), limits::INTERFACES);
            return Err(format!("{count} interfaces exceed the limit of {limit}"));
        }
        let fits = |text: &String| {
            let plain = |c: char| c.is_ascii_graphic() && c != '/';
            (1..=15).contains(&text.len()) && text.chars().all(plain)
        };
        match texts.iter().find(|text| !fits(text)) {
            Some(wrong) => Err(format!(
                "'{}' is not an interface name",
                wrong.escape_debug()
            )),
            None => Ok(Interfaces(texts.to_vec())),
        }
    }

    fn texts(&self) -> Vec<String> {
        self.0.clone()
    }
}

/// A gossip key. It is never printed.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct GossipKey(pub Secret);

impl Setting for GossipKey {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "32 bytes in base64, as `shoal keyring generate` prints";
    const PLACEHOLDER: &'static str = "KEY";
    const SECRET: bool = true;

    fn read(texts: &[String]) -> Result<Self, String> {
        key_text::parse(single(texts)?).map(GossipKey)
    }

    /// Returns only the key's id. A child process receives the key itself in a file.
    fn texts(&self) -> Vec<String> {
        vec![format!("(key {})", self.0.id())]
    }
}

impl Setting for PathBuf {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "a path, absolute or relative to the working directory";
    const PLACEHOLDER: &'static str = "PATH";

    fn read(texts: &[String]) -> Result<Self, String> {
        match single(texts)? {
            "" => Err("the path is empty".to_owned()),
            text if text.contains('\0') => Err("a path cannot contain NUL".to_owned()),
            text => Ok(PathBuf::from(text)),
        }
    }

    fn texts(&self) -> Vec<String> {
        vec![self.display().to_string()]
    }
}

impl Setting for Label {
    const SHAPE: Shape = Shape::Text;
    const RANGE: &'static str = "at most 64 bytes";
    const PLACEHOLDER: &'static str = "LABEL";

    fn read(texts: &[String]) -> Result<Self, String> {
        Label::new(single(texts)?).map_err(|error| error.to_string())
    }

    fn texts(&self) -> Vec<String> {
        vec![self.as_str().to_owned()]
    }
}

impl Setting for Vec<HostPort> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "up to 64 HOST:PORT entries, with names or addresses";
    const PLACEHOLDER: &'static str = "HOST:PORT";

    fn read(texts: &[String]) -> Result<Self, String> {
        let limit = shoal_membership::limits::SEEDS;
        if texts.len() > limit {
            return Err(format!(
                "{} addresses exceed the limit of {limit}",
                texts.len()
            ));
        }
        texts.iter().map(|text| parse_host_port(text)).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(HostPort::to_string).collect()
    }
}

impl Setting for Vec<NodeRole> {
    const SHAPE: Shape = Shape::List;
    const RANGE: &'static str = "`master`, `agent`, both, or `member` for neither";
    const PLACEHOLDER: &'static str = "ROLE";

    fn read(texts: &[String]) -> Result<Self, String> {
        let role = |text: &String| match text.as_str() {
            "master" => Ok(NodeRole::Master),
            "agent" => Ok(NodeRole::Agent),
            "member" => Ok(NodeRole::Member),
            other => Err(format!(
                "'{other}' is not a role, expected master, agent or member"
            )),
        };
        texts.iter().map(role).collect()
    }

    fn texts(&self) -> Vec<String> {
        self.iter().map(|role| role.as_str().to_owned()).collect()
    }
}

/// How many masters a quorum has: 1, 3 or 5.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct QuorumSize(pub u8);

impl QuorumSize {
    /// Parses the size.
    ///
    /// # Errors
    /// It is not 1, 3 or 5.
    pub fn parse(text: &str) -> Result<QuorumSize, String> {
        match text {
            "1" => Ok(QuorumSize(1)),
            "3" => Ok(QuorumSize(3)),
            "5" => Ok(QuorumSize(5)),
            _ => Err(format!("a quorum has 1, 3 or 5 masters, not '{text}'")),
        }
    }
}

impl fmt::Display for QuorumSize {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A timeout in whole seconds, from one second to one year.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Seconds(pub u32);

impl Seconds {
    const MOST: u32 = 365 * 24 * 3600;

    /// Parses the timeout.
    ///
    /// # Errors
    /// It is not a whole number, or is out of range.
    pub fn parse(text: &str) -> Result<Seconds, String> {
        match shoal_api::units::count_of(Duration::from_secs(1), text) {
            Some(number) if (1..=Seconds::MOST).contains(&number) => Ok(Seconds(number)),
            Some(_) | None => Err(format!(
                "'{text}' is not a whole number of seconds from 1 to {}",
                Seconds::MOST
            )),
        }
    }

    /// Converts it to a `Duration`.
    pub fn duration(self) -> Duration {
        Duration::from_secs(u64::from(self.0))
    }
}

impl fmt::Display for Seconds {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.fmt(f)
    }
}

/// A percentage from 1 to 100.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct Percent(pub Share);

impl Percent {
    fn parse(text: &str) -> Result<Percent, String> {
        let share = text.parse().ok().and_then(Share::new);
        let share = share.ok_or_else(|| format!("'{text}' is not a whole number from 1 to 100"));
        share.map(Percent)
    }
}

impl fmt::Display for Percent {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.0.hundredths().fmt(f)
    }
}

/// The maximum rate at which agents are marked unreachable, with its original text.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct RemovalLimit {
    text: String,
    /// The parsed rate.
    pub rate: RemovalRate,
}

impl RemovalLimit {
    /// Parses the limit.
    ///
    /// # Errors
    /// The reason why it is invalid.
    pub fn parse(text: &str) -> Result<RemovalLimit, String> {
        let (agents, per) = text.split_once('/').ok_or_else(|| {
            format!("'{text}' is not a rate: expected AGENTS/TIME, such as 1/10mins")
        })?;
        let agents = agents
            .parse()
            .ok()
            .filter(|agents| *agents > 0)
            .ok_or_else(|| format!("'{agents}' is not a positive number of agents"))?;
        let per = Span::parse(per)?.time;
        if per.is_zero() {
            return Err(format!(
                "the duration in '{text}' must be greater than zero"
            ));
        }
        Ok(RemovalLimit {
            text: text.to_owned(),
            rate: RemovalRate { agents, per },
        })
    }
}

impl fmt::Display for RemovalLimit {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn switch(text: &str) -> Result<bool, String> {
    match text {
        "true" | "1" => Ok(true),
        "false" | "0" => Ok(false),
        _ => Err(format!("'{text}' is neither true nor false")),
    }
}

/// Parses a listen address. Host names are rejected, because they can later resolve to a different
/// address.
fn socket_address(text: &str) -> Result<SocketAddr, String> {
    text.parse().map_err(|_| match parse_host_port(text) {
        Ok(named) => format!(
            "'{}' is not an IP address: expected IP:PORT to listen on",
            named.host
        ),
        Err(why) => why,
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn texts(list: &[&str]) -> Vec<String> {
        list.iter().map(|text| (*text).to_owned()).collect()
    }

    #[test]
    fn what_is_written_is_read_again() {
        fn round<T: Setting>(list: &[&str]) {
            let value = T::read(&texts(list)).expect("a good value");
            assert_eq!(value.texts(), texts(list));
        }
        round::<Name>(&["a-1"]);
        round::<SocketAddr>(&["[::1]:5"]);
        round::<Vec<HostPort>>(&["a:1", "[::1]:2"]);
        round::<Vec<NodeRole>>(&["master", "agent"]);
        round::<Option<QuorumSize>>(&["3"]);
        round::<Option<QuorumSize>>(&[]);
        round::<bool>(&["true"]);
        round::<PathBuf>(&["/var/lib/shoal"]);
        round::<Attributes>(&["rack:a;ssd:true"]);
        round::<Label>(&[""]);
        round::<RemovalLimit>(&["2/3hrs"]);
        round::<RemovalLimit>(&["2/1h30m"]);
    }

    #[test]
    fn what_makes_no_sense_is_refused_by_name() {
        let bad = SocketAddr::read(&texts(&["localhost:5050"])).unwrap_err();
        assert!(bad.contains("'localhost' is not an IP address"), "{bad}");
        let bad = SocketAddr::read(&texts(&["127.0.0.1"])).unwrap_err();
        assert!(bad.contains("no port"), "{bad}");
        let bad = SocketAddr::read(&texts(&["127.0.0.1:99999"])).unwrap_err();
        assert!(bad.contains("65535"), "{bad}");
        assert!(QuorumSize::read(&texts(&["2"])).is_err());
        for bad in [
            "", "1", "0/1mins", "-1/1mins", "1/", "1/0secs", "1/10", "1/1w",
        ] {
            assert!(RemovalLimit::read(&texts(&[bad])).is_err(), "{bad}");
        }
        for bad in ["p:9090", "ftp://p", "http://a:b@p", "http://p/?x=1", ""] {
            assert!(ServerUrl::read(&texts(&[bad])).is_err(), "{bad}");
        }
        for bad in [
            "0",
            "-1",
            "1.5",
            "31536001",
            "99999999999",
            "1500ms",
            "366d",
        ] {
            assert!(Seconds::read(&texts(&[bad])).is_err(), "{bad}");
        }
        for bad in ["a b", "x,y=z", "ünï", "a\u{1b}[31m", "a/b", ""] {
            assert!(Name::read(&texts(&[bad])).is_err(), "{bad}");
        }
        let bad = Name::read(&texts(&["a b"])).unwrap_err();
        assert!(bad.starts_with("a node's name cannot contain ' '"), "{bad}");
        assert!(Vec::<NodeRole>::read(&texts(&["maste"])).is_err());
        assert!(bool::read(&texts(&["yes"])).is_err());
        assert!(bool::read(&texts(&["true", "false"])).is_err());
        let many: Vec<String> = (0..65).map(|n| format!("a:{}", n + 1)).collect();
        assert!(Vec::<HostPort>::read(&many).is_err());
    }
}
