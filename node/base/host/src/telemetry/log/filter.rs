//! Log filters: a default level, and overrides for subsystems and modules.

use std::fmt;

use tracing_subscriber::filter::{LevelFilter, Targets};

/// Short names for subsystems of a node. `NAME` stands for the module path `shoal_node::NAME`.
pub const PARTS: &[&str] = &[
    "api", "config", "drive", "executor", "gossip", "node", "peer",
];

/// Module paths below `shoal_node` that filters accept, each with a module that it selects. These
/// are the paths of release 0.1.0, in which the whole shell was one crate.
const ALIASES: &[(&str, &str)] = &[
    ("api", "shoal_http"),
    ("api", "shoal_node::dispatch"),
    ("api", "shoal_serve_core"),
    ("api", "shoal_serve_marathon"),
    ("api", "shoal_serve_mesos"),
    ("api::keyring", "shoal_serve_native::keyring"),
    ("api::members", "shoal_serve_native::members"),
    ("api::shoal", "shoal_serve_native::v1"),
    ("authorize", "shoal_auth::authorize"),
    ("cli::node", "shoal_node::commands::node"),
    ("config", "shoal_config"),
    ("config::reload", "shoal_node::reload"),
    ("credentials", "shoal_auth::credentials"),
    ("descriptors", "shoal_host::descriptors"),
    ("dns", "shoal_serve_native::dns"),
    ("drive", "shoal_master_shell::drive"),
    ("exec", "shoal_agent_shell::exec"),
    ("executor", "shoal_agent_shell::runtime"),
    ("gossip", "shoal_gossip_shell::gossip"),
    ("handlers", "shoal_gossip_shell::handlers"),
    ("images", "shoal_images"),
    ("keyring", "shoal_gossip_shell::keyring"),
    ("log", "shoal_host::telemetry::log"),
    ("notify", "shoal_master_shell::notify"),
    ("notify::courier", "shoal_master_shell::notify::dispatcher"),
    ("peer", "shoal_peer"),
    ("program", "shoal_program"),
    ("scaler", "shoal_serve_native::autoscaler"),
    ("tunnels", "shoal_master_shell::drive::tunnels"),
];

/// Crates and modules of later releases that filters accept, each with the module that holds its code.
const MERGED_CRATES: &[(&str, &str)] = &[
    ("shoal_audit", "shoal_auth::audit"),
    ("shoal_fetch", "shoal_images::fetch"),
    ("shoal_host::program", "shoal_program"),
    ("shoal_kv_cli", "shoal_cli::kv"),
    ("shoal_lane_shell", "shoal_edge_shell::lane"),
    ("shoal_serve_libprocess", "shoal_serve_mesos::libprocess"),
    ("shoal_site_shell", "shoal_edge_shell::site"),
    ("shoal_telemetry", "shoal_host::telemetry"),
    ("shoal_trash", "shoal_volumes"),
];

/// Former module paths, each with its current one. They also apply to the result of an alias.
const MOVED_MODULES: &[(&str, &str)] = &[
    (
        "shoal_agent_shell::runtime::access",
        "shoal_agent_shell::runtime::sandbox::access",
    ),
    (
        "shoal_agent_shell::runtime::apart",
        "shoal_agent_shell::runtime::cgroups::unit",
    ),
    (
        "shoal_agent_shell::runtime::carry",
        "shoal_agent_shell::runtime::containerizer::content::carry",
    ),
    (
        "shoal_agent_shell::runtime::checks",
        "shoal_agent_shell::runtime::health::checks",
    ),
    (
        "shoal_agent_shell::runtime::docker",
        "shoal_agent_shell::runtime::containerizer::docker",
    ),
    (
        "shoal_agent_shell::runtime::docker::news",
        "shoal_agent_shell::runtime::containerizer::docker::events",
    ),
    (
        "shoal_agent_shell::runtime::durability",
        "shoal_agent_shell::runtime::sandbox::durability",
    ),
    (
        "shoal_agent_shell::runtime::forward",
        "shoal_agent_shell::runtime::output::forward",
    ),
    (
        "shoal_agent_shell::runtime::hooks",
        "shoal_agent_shell::runtime::health::hooks",
    ),
    (
        "shoal_agent_shell::runtime::image",
        "shoal_agent_shell::runtime::containerizer::oci::image",
    ),
    (
        "shoal_agent_shell::runtime::ipc",
        "shoal_agent_shell::runtime::isolators::ipc",
    ),
    (
        "shoal_agent_shell::runtime::isolation",
        "shoal_agent_shell::runtime::isolators::isolation",
    ),
    (
        "shoal_agent_shell::runtime::layer",
        "shoal_agent_shell::runtime::containerizer::oci::layer",
    ),
    (
        "shoal_agent_shell::runtime::log",
        "shoal_agent_shell::runtime::checkpoint::log",
    ),
    (
        "shoal_agent_shell::runtime::log_handles",
        "shoal_agent_shell::runtime::output::log_handles",
    ),
    (
        "shoal_agent_shell::runtime::logs",
        "shoal_agent_shell::runtime::output::logs",
    ),
    (
        "shoal_agent_shell::runtime::name_watch",
        "shoal_agent_shell::runtime::containerizer::dns::name_watch",
    ),
    (
        "shoal_agent_shell::runtime::nested::kept",
        "shoal_agent_shell::runtime::api::nested::state",
    ),
    (
        "shoal_agent_shell::runtime::nfs",
        "shoal_agent_shell::runtime::isolators::nfs",
    ),
    (
        "shoal_agent_shell::runtime::prepare",
        "shoal_agent_shell::runtime::containerizer::launcher",
    ),
    (
        "shoal_agent_shell::runtime::privacy",
        "shoal_agent_shell::runtime::sandbox::permissions",
    ),
    (
        "shoal_agent_shell::runtime::reserve",
        "shoal_agent_shell::runtime::checkpoint::reserve",
    ),
    (
        "shoal_agent_shell::runtime::scope",
        "shoal_agent_shell::runtime::cgroups::scope",
    ),
    (
        "shoal_agent_shell::runtime::standby",
        "shoal_agent_shell::runtime::containerizer::standby",
    ),
    (
        "shoal_agent_shell::runtime::storage",
        "shoal_agent_shell::runtime::housekeeping",
    ),
    (
        "shoal_agent_shell::runtime::store",
        "shoal_agent_shell::runtime::checkpoint::store",
    ),
    (
        "shoal_agent_shell::runtime::tokens",
        "shoal_agent_shell::runtime::executors::tokens",
    ),
    (
        "shoal_agent_shell::runtime::volumes",
        "shoal_agent_shell::runtime::sandbox::volumes",
    ),
    (
        "shoal_agent_shell::runtime::window",
        "shoal_agent_shell::runtime::api::handle",
    ),
    (
        "shoal_agent_shell::runtime::wire",
        "shoal_agent_shell::runtime::masters",
    ),
    ("shoal_volumes::store", "shoal_volumes::trash"),
    ("shoal_proxy::hub", "shoal_routes::hub"),
    ("shoal_proxy::networks::hub", "shoal_routes::networks"),
];

/// A filter, with the text that it was read from.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct LogFilter {
    text: String,
    all: LevelFilter,
    parts: Vec<(String, LevelFilter)>,
}

impl LogFilter {
    /// Parses `info` or `warn,gossip=debug,shoal_node::api=off`. A part is one of [`PARTS`] or a
    /// module path. The longest match applies.
    ///
    /// # Errors
    /// A level or a part is invalid. The message names it.
    pub fn parse(text: &str) -> Result<LogFilter, String> {
        let mut all = LevelFilter::INFO;
        let mut parts = Vec::new();
        for word in text
            .split(',')
            .map(str::trim)
            .filter(|word| !word.is_empty())
        {
            match word.split_once('=') {
                None => all = level(word)?,
                Some((part, wanted)) => parts.push((target(part.trim())?, level(wanted.trim())?)),
            }
        }
        if text.trim().is_empty() {
            return Err("an empty text says no level".to_owned());
        }
        // When two paths select the same module, the later entry wins.
        parts.sort_by_key(|(path, _)| path.len());
        let parts = parts
            .iter()
            .flat_map(|(path, level)| modules(path).map(|module| (module, *level)));
        Ok(LogFilter {
            text: text.to_owned(),
            all,
            parts: parts.collect(),
        })
    }

    /// The most verbose level of any part.
    pub(super) fn most(&self) -> LevelFilter {
        let parts = self.parts.iter().map(|(_, level)| *level);
        parts.fold(self.all, LevelFilter::max)
    }

    pub(super) fn targets(&self) -> Targets {
        Targets::new()
            .with_default(self.all)
            .with_targets(self.parts.iter().cloned())
    }

    /// The same filter, with the node's own modules at `level` or more verbose.
    pub(super) fn at_least(&self, level: LevelFilter) -> Targets {
        let parts = self
            .parts
            .iter()
            .map(|(part, said)| match part.starts_with("shoal") {
                true => (part.clone(), level.max(*said)),
                false => (part.clone(), *said),
            });
        Targets::new()
            .with_default(self.all)
            .with_target("shoal", self.all.max(level))
            .with_targets(parts)
    }
}

impl fmt::Display for LogFilter {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(&self.text)
    }
}

fn level(word: &str) -> Result<LevelFilter, String> {
    match word {
        "off" => Ok(LevelFilter::OFF),
        "error" => Ok(LevelFilter::ERROR),
        "warn" => Ok(LevelFilter::WARN),
        "info" => Ok(LevelFilter::INFO),
        "debug" => Ok(LevelFilter::DEBUG),
        "trace" => Ok(LevelFilter::TRACE),
        other => Err(format!("'{other}' is no level")),
    }
}

/// The module path for a part. An unknown name would silently match nothing, so only known parts
/// and module paths are accepted.
fn target(part: &str) -> Result<String, String> {
    if PARTS.contains(&part) {
        return Ok(format!("shoal_node::{part}"));
    }
    let path = part.split("::").all(|word| {
        let mut letters = word.chars();
        letters
            .next()
            .is_some_and(|c| c.is_ascii_alphabetic() || c == '_')
            && letters.all(|c| c.is_ascii_alphanumeric() || c == '_')
    });
    match path && (part.contains("::") || part.starts_with("shoal_")) {
        true => Ok(part.to_owned()),
        false => Err(format!(
            "'{part}' is no part of a node; parts are {} and paths of modules",
            PARTS.join(", ")
        )),
    }
}

/// The module prefixes that a path selects: the path itself and the targets of its aliases.
fn modules(path: &str) -> impl Iterator<Item = String> {
    let below_node = (ALIASES.iter())
        .filter_map(|(alias, new)| redirect(path, &format!("shoal_node::{alias}"), new));
    let merged = (MERGED_CRATES.iter()).filter_map(|(old, new)| redirect(path, old, new));
    let aliased = below_node.chain(merged);
    std::iter::once(path.to_owned())
        .chain(aliased)
        .flat_map(|path| {
            // Skip moved modules that the path already selects. An extra entry for one would
            // override more specific filters.
            let outside = (MOVED_MODULES.iter())
                .filter(|(old, new)| path.starts_with(old) || !new.starts_with(&path));
            let moved = outside.filter_map(|(old, new)| redirect(&path, old, new));
            moved.collect::<Vec<_>>().into_iter().chain([path])
        })
}

/// The part of module `new` that `path` selected while that module was called `old`.
fn redirect(path: &str, old: &str, new: &str) -> Option<String> {
    match path.strip_prefix(old) {
        Some(rest) => Some(format!("{new}{rest}")),
        None => old.starts_with(path).then(|| new.to_owned()),
    }
}

#[cfg(test)]
mod tests {
    use std::path::{Path, PathBuf};

    use super::*;
    use tracing::Level;

    #[test]
    fn the_longest_part_counts() {
        let filter = LogFilter::parse("warn, gossip=debug,shoal_node::gossip::drive=off").unwrap();
        let targets = filter.targets();
        assert!(targets.would_enable("shoal_node::gossip", &Level::DEBUG));
        assert!(!targets.would_enable("shoal_node::gossip::drive", &Level::ERROR));
        assert!(!targets.would_enable("shoal_node::api", &Level::INFO));
        assert!(targets.would_enable("shoal_node::api", &Level::WARN));
        let only = LogFilter::parse("gossip=trace").unwrap().targets();
        assert!(only.would_enable("shoal_node::api", &Level::INFO));
    }

    #[test]
    fn a_wrong_word_is_refused() {
        for bad in [
            "",
            " ",
            "infoo",
            "INFO",
            "gosip=debug",
            "gossip=loud",
            "=info",
            "a b=info",
            "::=info",
        ] {
            assert!(LogFilter::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn released_module_paths_select_the_current_modules() {
        let text = "off,shoal_node::api::shoal=warn,shoal_node::gossip::drive=off,shoal_node=debug";
        let targets = LogFilter::parse(text).unwrap().targets();
        let debugs = |module| targets.would_enable(module, &Level::DEBUG);
        assert!(debugs("shoal_gossip_shell::gossip::streams"));
        assert!(debugs("shoal_agent_shell::runtime::drive"));
        assert!(debugs("shoal_serve_mesos::scheduler"));
        assert!(!debugs("shoal_gossip_shell::gossip::drive"));
        assert!(!debugs("shoal_serve_native::v1::jobs"));
        assert!(!debugs("shoal_master::lead"));
        let merged = LogFilter::parse("shoal_fetch=debug").unwrap().targets();
        assert!(merged.would_enable("shoal_images::fetch::cache", &Level::DEBUG));
        assert!(!merged.would_enable("shoal_images::pull", &Level::DEBUG));
    }

    #[test]
    fn a_former_path_selects_the_moved_module() {
        for (old, new) in MOVED_MODULES {
            let (package, _) = old.split_once("::").unwrap();
            let debugs = |text: String| {
                let targets = LogFilter::parse(&text).unwrap().targets();
                targets.would_enable(new, &Level::DEBUG)
            };
            assert!(debugs(format!("{package}=debug")), "{old}");
            assert!(debugs(format!("{old}=debug,{package}=off")), "{old}");
            assert!(!debugs(format!("{old}=off,{package}=debug")), "{old}");
        }
    }

    /// The source file of a module of a shell crate, without its extension.
    fn source(module: &str) -> PathBuf {
        let (package, path) = module.split_once("::").unwrap_or((module, "lib"));
        let root = Path::new(env!("CARGO_MANIFEST_DIR")).join("../../..");
        let manifest = std::fs::read_to_string(root.join("Cargo.toml")).unwrap();
        let entry = format!("{} = {{ path = \"", package.replace('_', "-"));
        let directory = (manifest.split_once(&entry)).and_then(|(_, rest)| rest.split('"').next());
        root.join(directory.unwrap_or("node"))
            .join("src")
            .join(path.replace("::", "/"))
    }

    #[test]
    fn every_part_and_alias_selects_an_existing_module() {
        let exists = |module: &str| {
            let source = source(module);
            source.with_extension("rs").exists() || source.join("mod.rs").exists()
        };
        for (_, module) in ALIASES.iter().chain(MERGED_CRATES).chain(MOVED_MODULES) {
            assert!(exists(module), "{module}");
        }
        for part in PARTS {
            let path = target(part).unwrap();
            assert!(modules(&path).any(|module| exists(&module)), "{part}");
        }
    }
}
