//! `shoal import serf`: prints the node configuration that replaces that of a Serf agent.

use std::net::{SocketAddr, ToSocketAddrs as _};
use std::path::{Path, PathBuf};

use clap::Args;
use shoal_cli::output::{OutputForm, print_json, print_text, warn};
use shoal_cli::setup::import::files::{finish, read};
use shoal_config::settings::layers::Layers;
use shoal_config::settings::{Settings, file};
use shoal_host::failure::{Exit, Failure};
use shoal_host::text::read_file;
use shoal_import::Report;
use shoal_import::limits::FILE_BYTES;
use shoal_import::serf::{Host, convert};
use shoal_v1::warning::Code;

use crate::files;

const DEFAULT_KEY_FILE: &str = "/etc/shoal/gossip-key";

/// `shoal import serf`.
#[derive(Clone, Debug, Args)]
pub struct SerfFlags {
    /// Write the agent's gossip keys to this file, which only its owner can read. Keys are never printed.
    #[arg(long, value_name = "PATH")]
    gossip_key_file: Option<PathBuf>,
    /// The agent's -config-file and -config-dir arguments, in their order, or `-` for standard input.
    #[arg(required = true, value_name = "FILE")]
    files: Vec<PathBuf>,
}

impl SerfFlags {
    /// Prints the configuration, and a warning for each setting that it omits.
    ///
    /// # Errors
    /// A file is invalid, or the keys cannot be written.
    pub fn run(&self, form: OutputForm) -> Result<(), Failure> {
        let mut report = Report::default();
        let (mut settings, keys) = convert(&read(&self.files)?, &Machine, &mut report);
        finish(report)?;
        let path = self
            .gossip_key_file
            .as_deref()
            .unwrap_or(Path::new(DEFAULT_KEY_FILE));
        let path = std::path::absolute(path).map_err(files::cannot("resolve", path))?;
        let shown = path.display().to_string();
        if keys.is_empty() {
            warn(
                Code::NodeSettings,
                format!(
                    "Shoal encrypts gossip, and the agent has no usable key; run `shoal keyring generate` once, and store the key in {shown} on every node"
                ),
            );
        } else if self.gossip_key_file.is_some() {
            store(&path, &(keys.join("\n") + "\n"))?;
        } else {
            warn(
                Code::NotConverted,
                format!(
                    "the output omits the gossip keys; add `--gossip-key-file {shown}` to write them to that file"
                ),
            );
        }
        settings.insert("gossip_key_file".to_owned(), shown.into());
        if let Err(problems) = shoal_config::checked(layers(&settings.to_string())) {
            for problem in problems.0 {
                warn(
                    Code::NodeSettings,
                    format!(
                        "a node on this machine would not start: {}; {}",
                        problem.error, problem.hint
                    ),
                );
            }
        }
        match form {
            OutputForm::Table => print_text(&settings.to_string()),
            OutputForm::Json => print_json(&serde_json::json!(settings)),
        }
    }
}

/// Never replaces a file, which may hold the only copy of other keys.
fn store(path: &Path, keys: &str) -> Result<(), Failure> {
    let hint = "choose another path for --gossip-key-file";
    if path.symlink_metadata().is_err() {
        return files::write(path, keys, 0o600).map_err(|it| Failure::new(it.exit, it.error, hint));
    }
    match path.is_file() && read_file(path, FILE_BYTES).is_ok_and(|it| it == keys) {
        true => Ok(()),
        false => Err(Failure::new(
            Exit::Usage,
            format!("{} exists, with other content", path.display()),
            hint,
        )),
    }
}

fn layers(settings: &str) -> Layers {
    let path = Path::new("shoal.toml");
    Layers::of_entries(path, file::parse(path, settings))
}

struct Machine;

impl Host for Machine {
    fn read(&self, path: &str) -> Result<String, String> {
        read_file(Path::new(path), FILE_BYTES).map_err(|error| error.to_string())
    }

    fn resolve(&self, address: &str) -> Vec<SocketAddr> {
        address.to_socket_addrs().into_iter().flatten().collect()
    }

    fn refusal(&self, settings: &str) -> Option<String> {
        let error = Settings::of(&layers(settings)).err()?.pop()?.error;
        // Drop the start of the message, which quotes the whole list of values.
        Some(
            error
                .split_once("': ")
                .map_or(error.as_str(), |it| it.1)
                .to_owned(),
        )
    }
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::MetadataExt as _;

    use serde_json::{Value, json};

    use super::*;

    /// Every field of Serf's configuration, its default and empty values, and whether they cause a warning.
    const FIELDS: &[(&str, &str, bool)] = &[
        (
            "node_name role advertise interface discover",
            r#"[""]"#,
            false,
        ),
        ("encrypt_key keyring_file rpc_auth", r#"[""]"#, false),
        (
            "statsite_addr statsd_addr syslog_facility",
            r#"[""]"#,
            false,
        ),
        ("syslog_facility", r#"["LOCAL0"]"#, true),
        ("bind", r#"["", "0.0.0.0", ":7946"]"#, false),
        (
            "rpc_addr",
            r#"["", "127.0.0.1:7373", "localhost:7373"]"#,
            false,
        ),
        ("log_level", r#"["", "INFO"]"#, false),
        ("profile", r#"["", "lan"]"#, false),
        ("tags mdns", "[{}]", false),
        (
            "mdns",
            r#"[{"interface": "", "disable_ipv4": false, "disable_ipv6": false}]"#,
            false,
        ),
        ("start_join retry_join", "[[]]", false),
        ("event_handlers", r#"[[], [""], ["user="]]"#, false),
        (
            "leave_on_terminate skip_leave_on_interrupt",
            "[false]",
            false,
        ),
        ("replay_on_join rejoin_after_leave", "[false]", false),
        (
            "disable_coordinates disable_name_resolution",
            "[false]",
            false,
        ),
        ("enable_syslog MsgpackUseNewTimeFormat", "[false]", false),
        ("reconnect_interval", r#"["", "0s", "30s"]"#, false),
        (
            "reconnect_timeout tombstone_timeout",
            r#"["", "0", "24h"]"#,
            false,
        ),
        ("retry_max_attempts query_response_size_limit", "[0]", false),
        ("query_response_size_limit", "[1024]", true),
        ("query_size_limit", "[null, 0, 1024]", true),
        ("user_event_size_limit", "[null, 0, 512]", true),
        ("snapshot_path tags_file", r#"[null, ""]"#, true),
        ("validate_node_names", "[null, false]", true),
        ("enable_compression", "[null, false, true]", true),
        ("protocol", "[null, 0, 5]", true),
        ("retry_interval", r#"[null, "", "30s"]"#, true),
        ("broadcast_timeout", r#"[null, "", "5s"]"#, true),
    ];

    /// The settings of a node that behaves like a Serf agent without a configuration.
    const DEFAULTS: &str = r#"
        bind = "0.0.0.0"
        gossip = ":7946"
        http = "127.0.0.1:5050"
        peer = "127.0.0.1:7947"
        serf_rpc = "127.0.0.1:7373"
        serf_compatible = true
        log_level = "info"
        gossip_profile = "lan"
        gossip_reconnect_interval = 30000
        gossip_keep_failed = 86400
        gossip_keep_left = 86400
        leave_on_terminate = false
        skip_leave_on_interrupt = false
        replay_events = false
        rejoin_after_leave = false
    "#;

    /// A machine that has no files, and resolves only the name `db`.
    struct Offline;

    impl Host for Offline {
        fn read(&self, _: &str) -> Result<String, String> {
            Err("no such file".to_owned())
        }

        fn resolve(&self, address: &str) -> Vec<SocketAddr> {
            let known = ["[::1]:7946", "127.0.0.9:7946"]
                .into_iter()
                .filter(|_| address == "db:7946");
            known.map(|it| it.parse().unwrap()).collect()
        }

        fn refusal(&self, settings: &str) -> Option<String> {
            Machine.refusal(settings)
        }
    }

    fn import(files: &[Value]) -> (String, Report) {
        let files = Vec::from_iter(
            files
                .iter()
                .map(|it| ("serf.json".to_owned(), it.to_string())),
        );
        let mut report = Report::default();
        let (settings, _) = convert(&files, &Offline, &mut report);
        (settings.to_string(), report)
    }

    #[test]
    fn every_default_keeps_its_meaning_or_causes_a_warning() {
        // A starting node completes `:PORT` from its interfaces, on which the test must not depend.
        let effective = |text: &str| {
            Settings::of(&layers(&text.replace("\":7946", "\"0.0.0.0:7946")))
                .unwrap()
                .texts()
        };
        let expected = effective(DEFAULTS);
        assert_eq!(effective(&import(&[json!({})]).0), expected);
        for &(keys, values, warns) in FIELDS {
            for value in serde_json::from_str::<Vec<Value>>(values).unwrap() {
                for key in keys.split(' ') {
                    let (settings, report) = import(&[json!({key: value})]);
                    assert!(report.errors.is_empty(), "{report:?}");
                    assert_eq!(effective(&settings), expected, "{key}: {value}");
                    let is_named = report.warnings.concat().contains(&format!("`{key}`"));
                    assert_eq!(is_named, warns, "{key}: {value}");
                }
            }
        }
    }

    #[test]
    fn a_later_false_does_not_reset_a_switch() {
        for key in ["leave_on_terminate", "skip_leave_on_interrupt"] {
            let (settings, _) = import(&[json!({key: true}), json!({key: false})]);
            assert!(settings.contains(&format!("{key} = true")), "{settings}");
        }
    }

    #[test]
    fn a_host_name_becomes_its_ipv4_address() {
        let (settings, report) = import(&[json!({"bind": "db"})]);
        assert!(settings.contains(r#"gossip = "127.0.0.9:7946""#));
        assert!(report.warnings[0].contains("changed to 127.0.0.9:7946"));
        assert_eq!(import(&[json!({"bind": "web"})]).1.errors.len(), 1);
    }

    #[test]
    fn merged_files_give_valid_settings_without_secrets() {
        let first = include_str!("../../../formats/import/samples/serf.json");
        let second = r#"{"Node_Name": "db-2", "tags": {"version": "1"}, "extra": 1}"#;
        let files = [first, second].map(|it| ("serf.json".to_owned(), it.to_owned()));
        let mut report = Report::default();
        let (settings, keys) = convert(&files, &Machine, &mut report);
        shoal_config::checked(layers(&settings.to_string())).unwrap();
        let settings = json!(settings);
        assert_eq!(settings["name"], "db-2");
        assert_eq!(settings["tags"], json!(["role=db", "zones=a,b"]));
        assert_eq!(settings["join"], json!(["127.0.0.2:7946", "[::1]:7000"]));
        assert_eq!(settings["serf_rpc"], "127.0.0.1:7374");
        let named = Vec::from_iter(report.warnings.iter().filter_map(|it| it.split('`').nth(1)));
        assert_eq!(
            named,
            [
                "rpc_addr",
                "rpc_auth",
                "start_join",
                "enable_syslog",
                "tags.version",
                "extra",
                "snapshot_path",
                "tags_file",
                "user_event_size_limit",
                "validate_node_names",
                "protocol"
            ]
        );
        let printed = format!("{settings} {report:?}");
        assert!(!printed.contains(&keys[0]) && !printed.contains("sample-password"));
    }

    #[test]
    fn the_key_file_is_private_and_never_replaced() {
        let directory = tempfile::tempdir().unwrap();
        let path = directory.path().join("key");
        store(&path, "a\n").unwrap();
        assert!(store(&path, "b\n").is_err());
        store(&path, "a\n").unwrap();
        assert_eq!(path.metadata().unwrap().mode() & 0o777, 0o600);
    }
}
