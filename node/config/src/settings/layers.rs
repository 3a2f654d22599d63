//! Merges the sources of settings. In order of precedence: flags, the environment, a file, the
//! defaults.

use std::collections::BTreeMap;
use std::ffi::OsString;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use super::file::{self, split};
use super::flags::NodeFlags;
use crate::key::{Key, Setting, Shape, Standard};
use crate::problem::{Origin, Problem, nearest};
use crate::settings::KEYS;

/// The default configuration file. It is read only if it exists.
pub const DEFAULT_FILE: &str = "/etc/shoal/shoal.toml";
/// The variable that names the file.
pub const FILE_VARIABLE: &str = "SHOAL_CONFIG";
/// The keys in which `:PORT` means that port on the address of `bind`.
pub(crate) const LISTENERS: [&str; 8] = [
    "gossip",
    "peer",
    "http",
    "agent_http",
    "plain_http",
    "dns",
    "zookeeper",
    "zookeeper_tls_address",
];

/// Variables of the same prefix that are not keys of a node.
const OTHER_VARIABLES: &[&str] = &[
    FILE_VARIABLE,
    "SHOAL_ADDR",
    "SHOAL_BIN",
    "SHOAL_CA_FILE",
    "SHOAL_CONTEXT",
    "SHOAL_CREDENTIAL",
    "SHOAL_TOKEN",
];

/// The value of each key from the source with the highest precedence.
#[derive(Clone, Debug, Default)]
pub struct Layers {
    said: BTreeMap<&'static str, Said>,
    /// The address of `bind`, once it is resolved.
    pub(crate) host: Option<IpAddr>,
    /// The file that was read.
    pub file: Option<PathBuf>,
    /// The errors in the sources.
    pub problems: Vec<Problem>,
}

#[derive(Clone, Debug, PartialEq, Eq)]
struct Said {
    texts: Vec<String>,
    origin: Origin,
}

impl Layers {
    /// Collects all sources for a node that starts with these flags in this environment.
    pub fn gather(flags: &NodeFlags, environment: impl Fn(&str) -> Option<OsString>) -> Layers {
        let file = match (&flags.config, environment(FILE_VARIABLE)) {
            (Some(file), _) => (!file.as_os_str().is_empty()).then(|| file.clone()),
            (None, Some(file)) if !file.is_empty() => Some(PathBuf::from(file)),
            (None, Some(_)) => None,
            (None, None) => {
                let standard = Path::new(DEFAULT_FILE);
                standard.exists().then(|| standard.to_owned())
            }
        };
        let mut layers = match file {
            Some(file) => Layers::of_file(&file),
            None => Layers::default(),
        };
        for key in KEYS {
            let variable = key.variable();
            let Some(value) = environment(&variable).filter(|value| !value.is_empty()) else {
                continue;
            };
            match value.into_string() {
                Ok(text) => layers.say(key, text_of(key, &text), Origin::Variable(variable)),
                Err(_) => layers.problems.push(Problem {
                    origin: Origin::Variable(variable),
                    key: Some(key.name),
                    error: "the value is not UTF-8".to_owned(),
                    hint: format!("{} is {}", key.name, key.range),
                }),
            }
        }
        for (name, texts) in &flags.given {
            let key = KEYS.iter().find(|key| key.name == *name);
            let key = key.expect("a flag is made of a key");
            let texts = match key.shape {
                Shape::List | Shape::OneOrMore => {
                    texts.iter().flat_map(|text| split(text)).collect()
                }
                Shape::Text | Shape::Number | Shape::Duration | Shape::Switch => texts.clone(),
            };
            layers.say(key, texts, Origin::Flag(key.flag()));
        }
        layers
    }

    /// Reads only a file.
    pub fn of_file(file: &Path) -> Layers {
        Layers::of_entries(file, file::read(file))
    }

    /// Builds the layers from a file's entries.
    pub fn of_entries(
        file: &Path,
        (entries, problems): (Vec<file::Entry>, Vec<Problem>),
    ) -> Layers {
        let said = entries.into_iter().map(|entry| {
            let said = Said {
                texts: entry.texts,
                origin: Origin::File(entry.place),
            };
            (entry.key, said)
        });
        Layers {
            said: said.collect(),
            host: None,
            file: Some(file.to_owned()),
            problems,
        }
    }

    fn say(&mut self, key: &Key, texts: Vec<String>, origin: Origin) {
        self.said.insert(key.name, Said { texts, origin });
    }

    /// Sets a key to a value that follows from another key.
    pub(crate) fn imply(&mut self, key: &'static str, text: String, origin: Origin) {
        let texts = vec![text];
        self.said.insert(key, Said { texts, origin });
    }

    /// Whether a listener is written as `:PORT`.
    pub fn omits_host(&self, key: &str) -> bool {
        let mut texts = self.said.get(key).into_iter().flat_map(|said| &said.texts);
        texts.any(|text| bare_port(key, text).is_some())
    }

    /// Where a key's value comes from.
    pub fn origin(&self, key: &str) -> Origin {
        let said = self.said.get(key);
        said.map_or(Origin::Default, |said| said.origin.clone())
    }

    /// Parses a key's value. An invalid one is added to `problems`.
    pub fn value<T: Setting>(&self, name: &'static str, problems: &mut Vec<Problem>) -> Option<T> {
        let key = KEYS.iter().find(|key| key.name == name);
        let key = key.expect("a setting is made of a key");
        let said = self.said.get(name);
        let standard = match key.default {
            Standard::Value(text) => vec![text.to_owned()],
            Standard::Unset(_) => Vec::new(),
        };
        let texts = said.map_or(&standard, |said| &said.texts);
        let host = self.host.unwrap_or(Ipv4Addr::LOCALHOST.into());
        let complete = |text: &String| match bare_port(name, text) {
            Some(port) => SocketAddr::new(host, port).to_string(),
            None => text.clone(),
        };
        match T::read(&texts.iter().map(complete).collect::<Vec<_>>()) {
            Ok(value) => Some(value),
            Err(why) => {
                problems.push(Problem {
                    origin: self.origin(name),
                    key: Some(key.name),
                    // A URL may hold a password.
                    error: match T::SECRET
                        || texts
                            .iter()
                            .any(|it| it.contains("://") && it.contains('@'))
                    {
                        true => format!("invalid value for {name}: {why}"),
                        false => format!("{name} cannot be '{}': {why}", texts.join(",")),
                    },
                    hint: format!("{name} is {}", key.range),
                });
                None
            }
        }
    }
}

fn bare_port(key: &str, text: &str) -> Option<u16> {
    let port = text.strip_prefix(':').filter(|_| LISTENERS.contains(&key));
    port?.parse().ok()
}

fn text_of(key: &Key, text: &str) -> Vec<String> {
    match key.shape {
        Shape::List | Shape::OneOrMore => split(text),
        Shape::Text | Shape::Number | Shape::Duration | Shape::Switch => vec![text.to_owned()],
    }
}

/// The environment variables that look like a node's keys but are unknown, each with a suggestion.
pub fn misspelt(variables: impl Iterator<Item = String>) -> Vec<(String, String)> {
    let known: Vec<String> = KEYS.iter().map(Key::variable).collect();
    let strange = variables.filter(|name| {
        name.starts_with("SHOAL_")
            && !known.contains(name)
            && !OTHER_VARIABLES.contains(&name.as_str())
    });
    strange
        .filter_map(|name| {
            let bare = |text: &str| text.trim_start_matches("SHOAL_").to_owned();
            let keys: Vec<String> = known.iter().map(|text| bare(text)).collect();
            let near = nearest(&bare(&name), keys.iter().map(String::as_str))?;
            let near = format!("SHOAL_{near}");
            Some((name, near))
        })
        .collect()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::problem::Problems;
    use crate::settings::Settings;

    fn gather(
        arguments: &[&str],
        variables: &[(&str, &str)],
        text: &str,
    ) -> Result<(Layers, Settings), Problems> {
        let folder = tempfile::tempdir().unwrap();
        let file = folder.path().join("shoal.toml");
        std::fs::write(&file, text).unwrap();
        let mut flags = NodeFlags::of(arguments);
        flags.config = Some(file);
        let layers = Layers::gather(&flags, |name| {
            let found = variables.iter().find(|(known, _)| *known == name);
            found.map(|(_, value)| OsString::from(value))
        });
        let settings = Settings::of(&layers).map_err(Problems)?;
        Ok((layers, settings))
    }

    #[test]
    fn the_strongest_word_counts() {
        let text = "http = \"127.0.0.3:1\"\npeer = \"127.0.0.3:2\"\ngossip = \"127.0.0.3:3\"\n";
        let variables = [("SHOAL_HTTP", "127.0.0.2:1"), ("SHOAL_PEER", "127.0.0.2:2")];
        let (layers, settings) = gather(&["--http", "127.0.0.1:1"], &variables, text).unwrap();
        assert_eq!(settings.http.primary.to_string(), "127.0.0.1:1");
        assert_eq!(settings.peer.to_string(), "127.0.0.2:2");
        assert_eq!(settings.gossip.to_string(), "127.0.0.3:3");
        assert_eq!(settings.agent_http.to_string(), "127.0.0.1:5051");
        let kinds = ["http", "peer", "gossip", "agent_http"].map(|key| layers.origin(key).kind());
        assert_eq!(kinds, ["flag", "variable", "file", "default"]);
    }

    /// A non-default value for each key.
    const SAMPLES: &[(&str, &str)] = &[
        ("name", "n"),
        ("data", "/d"),
        ("roles", "master"),
        ("join", "a:1,b:2"),
        ("join_file", "/s"),
        ("mdns", "eth0,lo"),
        ("site_discovery", "false"),
        ("site", "shop-1"),
        ("masters", "a:1,b:2"),
        ("uplink_proxy", "http://p:1"),
        ("bind", "fd00::1"),
        ("gossip", "127.0.0.1:1"),
        ("peer", "127.0.0.1:2"),
        ("http", "127.0.0.1:3"),
        ("agent_http", "127.0.0.1:4"),
        ("publish_extra_address", "127.0.0.2"),
        ("floating_address", "192.0.2.100"),
        ("dns", "127.0.0.1:53"),
        ("dns_domain", "lab"),
        ("zookeeper", "127.0.0.1:2181"),
        ("zookeeper_tls", "true"),
        ("zookeeper_tls_address", "127.0.0.1:2281"),
        ("zookeeper_max_frame", "4MB"),
        ("zookeeper_max_session_timeout", "2mins"),
        ("zookeeper_anonymous", "read:/mesos,write:/a"),
        ("zookeeper_serversets", "/aurora"),
        ("kv_quota", "1MB"),
        ("kv_write_rate", "7"),
        ("libprocess", "true"),
        ("libprocess_networks", "10.0.0.0/8,fd00::/8"),
        ("advertise_gossip", "127.0.0.1:5"),
        ("advertise_peer", "a:6"),
        ("advertise_http", "a:7"),
        ("advertise_agent_http", "a:8"),
        ("bootstrap_expect", "3"),
        ("chaos_max_percent", "50"),
        ("raft_profile", "lan"),
        ("auto_promote", "true"),
        ("replace_dead", "77"),
        ("offer_timeout", "78"),
        ("fair_sharing_excluded_resource_names", "gpus,disk"),
        ("agent_removal_rate_limit", "2/3hrs"),
        ("rate_limits", "/r"),
        ("credentials", "/c"),
        ("authenticate", "readonly,executors"),
        ("acls", "/a"),
        ("notify", "/n"),
        ("prometheus", "http://p:9090/"),
        ("dns_hook", "/h"),
        ("resources", "cpus:1"),
        ("isolation", "cgroups/cfs,linux/capabilities"),
        ("effective_capabilities", "NET_RAW"),
        ("bounding_capabilities", "NET_BIND_SERVICE,NET_RAW"),
        ("switch_user", "false"),
        ("default_user", "tasks:50"),
        ("sandbox_access", "everyone"),
        ("host_paths", "/srv,/etc/ssl:ro"),
        ("allowed_devices", "/dev/ttyUSB*,/dev/video0:ro"),
        ("allowed_sysctls", "net.ipv4.*,kernel.sem"),
        ("allow_privileged", "true"),
        ("gpu_devices", "/dev/a0+/dev/actl,/dev/a1"),
        ("secrets_dir", "/s"),
        ("seccomp_config_dir", "/p"),
        ("network_bridge_name", "b"),
        ("network_bridge_subnet", "10.7.0.0/16"),
        ("network_cni_config_dir", "/cni"),
        ("network_cni_plugins_dir", "/a:/b"),
        ("wireguard_port", "7000"),
        ("image_providers", "none"),
        ("docker_registry", "/srv/images,https://mirror.example"),
        ("docker_config", "/c.json"),
        ("docker_certs_dir", "/certs"),
        ("docker", "/usr/bin/docker"),
        ("docker_socket", "/d.sock"),
        ("insecure_registries", "a:5000,b"),
        ("task_log_size", "7MB"),
        ("task_log_forward", "syslog"),
        ("forward_otlp", "http://o:4318/v1/logs"),
        ("forward_otlp_headers_file", "/otlp.headers"),
        ("forward_syslog", "tls://s:6514"),
        ("forward_metrics", "http://p:9090/api/v1/write"),
        ("forward_metrics_headers_file", "/metrics.headers"),
        ("forward_metrics_interval", "7"),
        ("forward_labels", "region=north"),
        ("forward_buffer_size", "7MB"),
        ("forward_ca_file", "/ca.pem"),
        ("forward_client_certificate_file", "/client.pem"),
        ("task_usage", "true"),
        ("task_core_size", "0B"),
        ("fetcher_cache_size", "1GB"),
        ("enforce_container_disk_quota", "true"),
        ("gc_delay", "3days"),
        ("gc_disk_headroom", "0.2"),
        ("backup_interval", "6hrs"),
        ("backup_keep", "10"),
        ("backup_dir", "/srv/backups"),
        ("trash_retention", "2days"),
        ("oversubscribe", "60"),
        ("attributes", "rack:a"),
        ("domain", "west/w1"),
        ("cluster", "c"),
        ("gossip_profile", "wan"),
        ("gossip_probe_interval", "2000"),
        ("gossip_probe_timeout", "400"),
        ("gossip_suspicion", "3000"),
        ("gossip_interval", "150"),
        ("gossip_fanout", "5"),
        ("gossip_retransmit", "9"),
        ("gossip_sync_interval", "20000"),
        ("gossip_reconnect_interval", "5000"),
        ("gossip_keep_failed", "3600"),
        ("gossip_keep_left", "3601"),
        ("gossip_encryption", "outgoing"),
        ("gossip_key", "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHh8="),
        ("gossip_key_file", "/k"),
        ("insecure", "true"),
        ("tls", "true"),
        ("https_certificate", "/api.crt"),
        ("https_key", "/api.key"),
        ("plain_http", "127.0.0.1:8080"),
        ("dev_secrets_key_file", "/k"),
        ("chaos", "true"),
        ("supervised", "true"),
        ("dev_cut_file", "/c"),
        ("dev_user", "1000"),
        ("require_executor_tokens", "false"),
        ("tags", "db=mongo,rack=a"),
        ("serf_rpc", "127.0.0.1:7373"),
        ("event_handlers", "user:deploy=/bin/true"),
        ("replay_events", "true"),
        ("rejoin_after_leave", "true"),
        ("leave_on_terminate", "false"),
        ("skip_leave_on_interrupt", "true"),
        ("serf_compatible", "true"),
        ("http_hosts", "shoal.example,*.lan"),
        ("allow_host_access", "true"),
        ("allow_reboot", "true"),
        ("reboot_command", "reboot"),
        ("pre_reboot_command", "apt-get upgrade"),
        (
            "upgrade_keys",
            "RWQAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAAA",
        ),
        ("audit_log_size", "8MB"),
        ("log_level", "debug"),
        ("log_format", "json"),
    ];

    #[test]
    fn every_key_is_a_flag_a_variable_and_a_line() {
        let known: Vec<&str> = SAMPLES.iter().map(|(key, _)| *key).collect();
        assert_eq!(known, names());
        for (key, (name, value)) in KEYS.iter().zip(SAMPLES) {
            let line = match key.shape {
                Shape::Text | Shape::List | Shape::OneOrMore => format!("{name} = \"{value}\"\n"),
                Shape::Number | Shape::Duration | Shape::Switch => format!("{name} = {value}\n"),
            };
            let flag = format!("--{}={value}", key.flag());
            let variable = key.variable();
            let by_flag = gather(&[&flag], &[], "").unwrap().1.texts();
            let by_variable = gather(&[], &[(&variable, value)], "").unwrap().1.texts();
            let by_file = gather(&[], &[], &line).unwrap().1.texts();
            assert_eq!(by_flag, by_variable, "{name}");
            assert_eq!(by_flag, by_file, "{name}");
            assert_ne!(by_flag, Settings::default().texts(), "{name}");
        }
    }

    #[test]
    fn a_duration_may_have_units_in_every_layer() {
        for (name, spelled, number) in [
            ("offer_timeout", "1h30m", "5400"),
            ("replace_dead", "90secs", "90"),
            ("gossip_interval", "1.5s", "1500"),
        ] {
            let key = KEYS.iter().find(|key| key.name == name).unwrap();
            let expected = gather(&[], &[], &format!("{name} = {number}")).unwrap().1;
            for read in [
                gather(&[&format!("--{}={spelled}", key.flag())], &[], ""),
                gather(&[], &[(&key.variable(), spelled)], ""),
                gather(&[], &[], &format!("{name} = '{spelled}'")),
            ] {
                assert_eq!(read.unwrap().1.texts(), expected.texts(), "{name}");
            }
        }
    }

    fn names() -> Vec<&'static str> {
        KEYS.iter().map(|key| key.name).collect()
    }

    #[test]
    fn a_wrong_value_names_its_origin() {
        let error = gather(&["--http", "nonsense"], &[], "").unwrap_err();
        assert!(
            error
                .to_string()
                .starts_with("--http: http cannot be 'nonsense'"),
            "{error}"
        );
        let error = gather(&[], &[("SHOAL_HTTP", "a:b")], "").unwrap_err();
        assert!(error.to_string().starts_with("SHOAL_HTTP: "), "{error}");
        let error = gather(&[], &[], "\nhttp = \"a:b\"\npeer = \"c\"\nx = 1").unwrap_err();
        assert_eq!(error.0.len(), 3, "all are told at once: {error}");
        assert!(
            error
                .to_string()
                .contains("shoal.toml:2:1: http cannot be 'a:b'"),
            "{error}"
        );
        let (_, settings) = gather(&[], &[("SHOAL_HTTP", "")], "").unwrap();
        assert_eq!(
            settings.http.primary.to_string(),
            "127.0.0.1:5050",
            "an empty variable says nothing"
        );
    }

    #[test]
    fn a_secret_is_never_repeated() {
        let almost = "AAECAwQFBgcICQoLDA0ODxAREhMUFRYXGBkaGxwdHg==";
        let line = format!("gossip_key = \"{almost}\"\n");
        let by_flag = gather(&["--gossip-key", almost], &[], "");
        for wrong in [
            by_flag,
            gather(&[], &[("SHOAL_GOSSIP_KEY", almost)], ""),
            gather(&[], &[], &line),
        ] {
            let error = wrong.unwrap_err().to_string();
            assert!(error.contains("expected 32"), "{error}");
            assert!(!error.contains(&almost[..9]), "{error}");
        }
        let whole = format!("{}x8=", &almost[..41]);
        let (_, settings) = gather(&["--gossip-key", &whole], &[], "").unwrap();
        let shown = format!("{settings:?} {:?}", settings.texts());
        assert!(shown.contains("(key "), "{shown}");
        assert!(!shown.contains(&whole[..9]), "{shown}");
    }

    #[test]
    fn misspelt_variables_are_noticed() {
        let all = [
            "SHOAL_GOSIP",
            "SHOAL_ADDR",
            "SHOAL_HTTP",
            "SHOAL_BIN",
            "PATH",
        ];
        let found = misspelt(all.into_iter().map(str::to_owned));
        assert_eq!(
            found,
            [("SHOAL_GOSIP".to_owned(), "SHOAL_GOSSIP".to_owned())]
        );
    }
}
