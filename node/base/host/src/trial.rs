//! Whether this process is the trial of an upgrade: an unconfirmed binary, whose parent runs the previous one.
//!
//! The node may return to the previous binary, so a trial presents that version and stores nothing newer.

use std::sync::LazyLock;

use shoal_api::FormatLevel;

/// Holds the parent's process id and version, separated by a space. Earlier releases set it, so it is frozen.
pub const VARIABLE: &str = "_SHOAL_TRIAL";

static PARENT: LazyLock<Option<(u32, String)>> = LazyLock::new(|| {
    let value = std::env::var(VARIABLE).ok()?;
    let (pid, version) = value.split_once(' ')?;
    let parent = std::os::unix::process::parent_id();
    (pid.parse() == Ok(parent)).then(|| (parent, version.to_owned()))
});

/// The process that watches this trial.
pub fn watcher() -> Option<u32> {
    PARENT.as_ref().map(|it| it.0)
}

/// Whether this process is a trial. The answer never changes: a confirmed node restarts.
pub fn is_active() -> bool {
    PARENT.is_some()
}

/// The version of the node's confirmed binary, from which other nodes derive what it supports.
pub fn version() -> &'static str {
    PARENT
        .as_ref()
        .map_or(env!("CARGO_PKG_VERSION"), |it| &it.1)
}

/// The newest level at which this process may store and send.
pub fn level() -> FormatLevel {
    FormatLevel::of_version(version())
}
