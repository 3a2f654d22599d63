//! Converts the configuration of a Serf agent to that of a node.
//!
//! Keys and passwords appear neither in the settings nor in a message.

use std::collections::BTreeMap;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use shoal_document::Node;
use toml::{Table, Value};

use crate::Report;
use crate::field::{Field, Reader};
use crate::limits::LIST_ENTRIES;

const GOSSIP_PORT: u16 = 7946;
const RPC_PORT: u16 = 7373;
const RECONNECT_MILLIS: i64 = 30_000;
const KEY_BYTES: usize = 32;

/// Keys without an equivalent, separated by spaces, and what applies in their place.
const UNSUPPORTED: [(&str, &str); 8] = [
    (
        "rpc_auth",
        "with `tls`, the auth key is an API token; without it, every local user can call the node",
    ),
    (
        "protocol enable_compression broadcast_timeout msgpackusenewtimeformat",
        "Shoal has its own gossip protocol",
    ),
    (
        "query_size_limit query_response_size_limit user_event_size_limit",
        "the limit is fixed at 1024 bytes",
    ),
    (
        "retry_max_attempts retry_interval",
        "a node retries until it has joined",
    ),
    (
        "enable_syslog syslog_facility",
        "the log goes to standard error",
    ),
    (
        "statsite_addr statsd_addr",
        "scrape /metrics with Prometheus",
    ),
    (
        "disable_coordinates",
        "a node always measures round-trip times",
    ),
    (
        "disable_name_resolution validate_node_names",
        "names are always validated, and conflicts are always resolved",
    ),
];

/// Keys whose default a node does not keep, and what applies in its place.
const CHANGED_DEFAULTS: [(&str, &str); 5] = [
    (
        "snapshot_path",
        "the node stores its state in ./shoal-data, and rejoins after a restart",
    ),
    ("tags_file", "changes of tags survive a restart"),
    (
        "user_event_size_limit query_size_limit",
        "events and queries can be larger",
    ),
    ("validate_node_names", "names are always validated"),
    (
        "protocol enable_compression broadcast_timeout retry_interval",
        "Shoal has its own gossip protocol and timing",
    ),
];

/// What the conversion needs from its caller.
pub trait Host {
    /// Reads a file that the configuration names.
    ///
    /// # Errors
    /// Why it cannot be read.
    fn read(&self, path: &str) -> Result<String, String>;

    /// The addresses of `HOST:PORT`, or none if the lookup fails.
    fn resolve(&self, address: &str) -> Vec<SocketAddr>;

    /// Why a node refuses the values in this TOML, if it does.
    fn refusal(&self, settings: &str) -> Option<String>;
}

/// Merges files, given by name and text, as Serf does. Returns the node's settings, and the gossip keys that it can use,
/// with the primary key first.
pub fn convert(
    files: &[(String, String)],
    host: &dyn Host,
    report: &mut Report,
) -> (Table, Vec<String>) {
    let parsed: Vec<(Reader, Vec<Node>)> = files
        .iter()
        .map(|(name, text)| (Reader::default(), report.parse(name, text)))
        .collect();
    let mut agent = Agent {
        host,
        given: BTreeMap::new(),
        settings: Table::new(),
    };
    for (reader, documents) in &parsed {
        if let Some(second) = documents.get(1) {
            reader
                .root(second)
                .error("expected one object in each file");
        }
        for (key, field) in documents.iter().flat_map(|it| reader.root(it).members()) {
            agent
                .given
                .entry(key.to_ascii_lowercase())
                .or_default()
                .push(field);
        }
    }
    let changed_defaults = agent.defaults();
    agent.scalars();
    agent.lists();
    agent.tags();
    agent.addresses();
    let keys = agent.keys();
    for (names, why) in UNSUPPORTED {
        names
            .split(' ')
            .flat_map(|it| agent.all(it))
            .for_each(|it| it.unsupported(why));
    }
    let Agent {
        given, settings, ..
    } = agent;
    given
        .into_values()
        .flatten()
        .for_each(|it| it.warn("not converted: unknown key"));
    for ((reader, _), (name, _)) in parsed.into_iter().zip(files) {
        reader.finish(name, report);
    }
    if let Some((name, _)) = files.last() {
        report
            .warnings
            .extend(changed_defaults.iter().map(|it| format!("{name}: {it}")));
    }
    (settings, keys)
}

struct Agent<'a> {
    host: &'a dyn Host,
    /// The keys that are not converted yet, each with its value in every file.
    given: BTreeMap<String, Vec<Field<'a>>>,
    settings: Table,
}

impl<'a> Agent<'a> {
    /// Sets Serf's defaults where a node has others. Returns warnings about those that it cannot set.
    fn defaults(&mut self) -> Vec<String> {
        self.put("serf_compatible", true);
        self.put("leave_on_terminate", false);
        self.put("gossip_profile", "lan");
        self.put("gossip_reconnect_interval", RECONNECT_MILLIS);
        let is_default = |key: &&str| {
            let mut values = self.given.get(*key).into_iter().flatten();
            values.all(|it| matches!(it.text(), None | Some("0" | "false")))
        };
        let mut warnings = Vec::new();
        for (keys, instead) in CHANGED_DEFAULTS {
            let keys = Vec::from_iter(keys.split(' ').filter(is_default)).join("`, `");
            if !keys.is_empty() {
                warnings.push(format!(
                    "Serf's default is not kept for `{keys}`: {instead}"
                ));
            }
        }
        warnings
    }

    fn scalars(&mut self) {
        for (from, to) in [("node_name", "name"), ("profile", "gossip_profile")] {
            if let Some((field, text)) = self.last(from) {
                self.set(&field, to, text);
            }
        }
        if let Some((field, level)) = self.last("log_level") {
            let level = level.to_ascii_lowercase();
            self.set(
                &field,
                "log_level",
                if level == "err" { "error" } else { &level },
            );
        }
        if let Some((field, path)) = self.last("snapshot_path") {
            self.set(&field, "data", format!("{path}.shoal"));
        }
        for (from, to) in [
            ("replay_on_join", "replay_events"),
            ("rejoin_after_leave", "rejoin_after_leave"),
            ("leave_on_terminate", "leave_on_terminate"),
            ("skip_leave_on_interrupt", "skip_leave_on_interrupt"),
        ] {
            for field in self.all(from).iter().filter(|it| it.flag() == Some(true)) {
                self.set(field, to, true);
            }
        }
        for (from, to, per_second) in [
            ("reconnect_interval", "gossip_reconnect_interval", 1000.0),
            ("reconnect_timeout", "gossip_keep_failed", 1.0),
            ("tombstone_timeout", "gossip_keep_left", 1.0),
        ] {
            for field in self.all(from) {
                match field.text().map_or(Some(0.0), seconds) {
                    Some(0.0) => {}
                    Some(seconds) => self.set(&field, to, (seconds * per_second).round() as i64),
                    None => field.error("expected a duration such as \"1h30m\""),
                }
            }
        }
    }

    fn lists(&mut self) {
        let at_start = self.all("start_join");
        for field in at_start.iter().filter(|it| !it.elements().is_empty()) {
            field.warn("changed: if the join fails, the node keeps trying and does not exit");
        }
        let joins = [at_start, self.all("retry_join")].concat();
        let joins = joins.iter().flat_map(Field::elements).map(|field| {
            // Serf accepts NAME/ADDRESS.
            let address = field.required().rsplit('/').next().unwrap_or_default();
            (field, with_port(address, GOSSIP_PORT))
        });
        self.set_list("join", joins.collect());
        let handlers = self.all("event_handlers");
        let handlers = handlers
            .iter()
            .flat_map(Field::elements)
            .filter_map(|field| field.text().and_then(handler).map(|it| (field, it)));
        self.set_list("event_handlers", handlers.collect());
    }

    fn tags(&mut self) {
        let mut tags = BTreeMap::new();
        for (key, field) in self.all("tags").iter().flat_map(Field::members) {
            tags.insert(
                key.to_owned(),
                (field.text().unwrap_or_default().to_owned(), field),
            );
        }
        if let Some((field, path)) = self.last("tags_file") {
            match self
                .host
                .read(path)
                .map(|it| serde_json::from_str::<BTreeMap<String, String>>(&it))
            {
                Ok(Ok(stored)) => tags.extend(
                    stored
                        .into_iter()
                        .map(|(key, it)| (key, (it, field.clone()))),
                ),
                Ok(Err(_)) => field.error("the file is not a JSON object of strings"),
                Err(why) => field.warn(&format!("not converted: cannot read the file: {why}")),
            }
        }
        if let Some((field, role)) = self.last("role") {
            tags.insert("role".to_owned(), (role.to_owned(), field));
        }
        let mut list = Vec::new();
        for (key, (value, field)) in tags {
            match key.contains('=') {
                true => field.warn("not converted: the key of a tag cannot contain `=`"),
                false => list.push((field, format!("{key}={value}"))),
            }
        }
        self.set_list("tags", list);
    }

    fn addresses(&mut self) {
        let any = SocketAddr::from((Ipv4Addr::UNSPECIFIED, GOSSIP_PORT));
        let bind = self.address("bind", GOSSIP_PORT).map_or(any, |it| it.1);
        let advertise = self.address("advertise", GOSSIP_PORT);
        let interface = self.last("interface").map(|it| it.1);
        if bind.ip().is_unspecified() && (interface.is_some() || advertise.is_none()) {
            self.put(
                "bind",
                interface.map_or(bind.ip().to_string(), str::to_owned),
            );
            self.put("gossip", format!(":{}", bind.port()));
            // `bind` would otherwise open these ports, which Serf does not have, to the network.
            self.put("http", "127.0.0.1:5050");
            self.put("peer", "127.0.0.1:7947");
        } else {
            self.put("gossip", bind.to_string());
        }
        if let Some((field, address)) = advertise {
            self.set(&field, "advertise_gossip", address.to_string());
        }
        let mut rpc = SocketAddr::from((Ipv4Addr::LOCALHOST, RPC_PORT));
        match self.address("rpc_addr", RPC_PORT) {
            Some((_, address)) if address.ip().is_loopback() => rpc = address,
            Some((field, address)) => {
                field.warn("changed to loopback: any other address needs `insecure = true`");
                rpc.set_port(address.port());
            }
            None => {}
        }
        self.put("serf_rpc", rpc.to_string());
        self.discovery(interface);
    }

    fn discovery(&mut self, mut interface: Option<&'a str>) {
        for mdns in self.all("mdns") {
            interface = mdns.get("interface").text().or(interface);
            for key in ["disable_ipv4", "disable_ipv6"] {
                mdns.get(key)
                    .unsupported("multicast DNS has no such setting");
            }
            mdns.report_unknown();
        }
        if let Some((field, name)) = self.last("discover") {
            self.set(&field, "cluster", name);
            match interface {
                Some(interface) => self.set(&field, "mdns", vec![interface]),
                None => field.warn(
                    "discovery is off until you name an interface, as in `mdns = [\"eth0\"]`",
                ),
            }
        }
    }

    fn keys(&mut self) -> Vec<String> {
        let mut found = self
            .last("encrypt_key")
            .map(|(field, key)| (field, vec![key.to_owned()]));
        if let Some((field, path)) = self.last("keyring_file") {
            match self.host.read(path).map(|it| serde_json::from_str(&it)) {
                Ok(Ok(keys)) => found = Some((field, keys)),
                Ok(Err(_)) => field.error("the file is not a JSON list of keys"),
                Err(why) => field.warn(&format!("not converted: cannot read the file: {why}")),
            }
        }
        let Some((field, mut keys)) = found else {
            return Vec::new();
        };
        let is_usable = |key: &String| STANDARD.decode(key).is_ok_and(|it| it.len() == KEY_BYTES);
        if !keys.iter().all(is_usable) {
            field.warn("not converted: a key is not 32 bytes in Base64");
        }
        // A secondary key may be retired, or missing on other nodes, so it must not become the primary one.
        let has_primary = keys.first().is_some_and(is_usable);
        keys.retain(|it| has_primary && is_usable(it));
        keys
    }

    fn all(&mut self, key: &str) -> Vec<Field<'a>> {
        self.given.remove(key).unwrap_or_default()
    }

    /// The last value that is not empty.
    fn last(&mut self, key: &str) -> Option<(Field<'a>, &'a str)> {
        self.all(key)
            .into_iter()
            .rev()
            .find_map(|field| field.text().map(|it| (field, it)))
    }

    fn address(&mut self, key: &str, port: u16) -> Option<(Field<'a>, SocketAddr)> {
        let (field, text) = self.last(key)?;
        let text = with_port(text, port);
        let text = match text.split_once(':') {
            Some(("", port)) => format!("0.0.0.0:{port}"),
            Some(("localhost", port)) => format!("127.0.0.1:{port}"),
            Some(_) | None => text,
        };
        if let Ok(address) = text.parse() {
            return Some((field, address));
        }
        // Serf prefers IPv4.
        let found = self
            .host
            .resolve(&text)
            .into_iter()
            .min_by_key(SocketAddr::is_ipv6);
        match found {
            Some(address) => field.warn(&format!(
                "changed to {address}: the node does not resolve the name again"
            )),
            None => field.error("expected HOST[:PORT], with an IP or a name that resolves"),
        }
        Some((field, found?))
    }

    fn put(&mut self, key: &str, value: impl Into<Value>) {
        self.settings.insert(key.to_owned(), value.into());
    }

    /// Sets a key, or reports why a node would refuse the value.
    fn set(&mut self, field: &Field<'_>, key: &str, value: impl Into<Value>) {
        let one = Table::from_iter([(key.to_owned(), value.into())]);
        match self.host.refusal(&one.to_string()) {
            Some(why) => field.warn(&format!("not converted: {why}")),
            None => self.settings.extend(one),
        }
    }

    /// Adds the entries one at a time, so that a refused entry does not take the others with it.
    fn set_list(&mut self, key: &str, entries: Vec<(Field<'a>, String)>) {
        if let Some((field, _)) = entries.get(LIST_ENTRIES) {
            return field.error(&format!("more than {LIST_ENTRIES} entries"));
        }
        for (field, entry) in entries {
            let mut list = self
                .settings
                .get(key)
                .and_then(Value::as_array)
                .cloned()
                .unwrap_or_default();
            let entry = Value::from(entry);
            if key != "join" || !list.contains(&entry) {
                list.push(entry);
                self.set(&field, key, list);
            }
        }
    }
}

/// Converts an event handler, unless its script is empty. An empty filter or name matches everything.
fn handler(text: &str) -> Option<String> {
    let Some((filter, script)) = text.split_once('=') else {
        return Some(text.to_owned());
    };
    let types = filter.split(',').map(|it| match it {
        "" if filter.is_empty() => "*",
        "user:" => "user",
        "query:" => "query",
        other => other,
    });
    (!script.is_empty()).then(|| format!("{}={script}", Vec::from_iter(types).join(",")))
}

fn with_port(address: &str, port: u16) -> String {
    match address.trim_matches(['[', ']']).parse::<IpAddr>() {
        Ok(ip) => SocketAddr::new(ip, port).to_string(),
        Err(_) if address.contains(':') => address.to_owned(),
        Err(_) => format!("{address}:{port}"),
    }
}

/// Reads a duration in Go's syntax, such as `1h30m` or `1.5s`.
fn seconds(mut text: &str) -> Option<f64> {
    let is_numeric = |it: char| it.is_ascii_digit() || it == '.';
    let mut sum = 0.0;
    while !matches!(text, "" | "0") {
        let (number, rest) = text.split_at(text.find(|it| !is_numeric(it))?);
        let (unit, rest) = rest.split_at(rest.find(is_numeric).unwrap_or(rest.len()));
        let unit = match unit {
            "ns" => 1e-9,
            "us" | "µs" => 1e-6,
            "ms" => 1e-3,
            "s" => 1.0,
            "m" => 60.0,
            "h" => 3600.0,
            _ => return None,
        };
        sum += number.parse::<f64>().ok()? * unit;
        text = rest;
    }
    Some(sum)
}
