//! Decides which platforms this machine runs, and which one of an image it uses.

use std::collections::BTreeSet;
use std::fs;

use shoal_agent::image::{Descriptor, ImageName, Platform, of_platform};

use crate::limits::IMAGE_ARCHITECTURES;

const ARCHITECTURES: [&str; 7] = [
    "amd64", "386", "arm64", "arm", "riscv64", "ppc64le", "s390x",
];

/// Without the flag F, the kernel looks for the emulator inside the container.
fn has_emulator(name: &str) -> bool {
    let entry = fs::read_to_string(format!("/proc/sys/fs/binfmt_misc/{name}")).unwrap_or_default();
    entry.starts_with("enabled")
        && entry
            .lines()
            .any(|it| it.starts_with("flags:") && it.contains('F'))
}

/// The architectures whose programs this machine executes: the native ones, and then those of `binfmt_misc`.
pub fn architectures() -> Vec<&'static str> {
    let (mut all, host) = (ARCHITECTURES.to_vec(), Platform::parse("linux"));
    all.retain(|it| Platform::parse(it).runs_on(&host, has_emulator));
    all.sort_by_key(|it| !Platform::parse(it).runs_on(&host, |_| false));
    all
}

/// The architectures of an index. It is empty if an entry may be for any platform, or if there are too many.
pub fn of_index(list: &[Descriptor]) -> Vec<String> {
    let platforms: Option<Vec<_>> = list.iter().map(|it| it.platform.as_ref()).collect();
    let names = platforms
        .into_iter()
        .flatten()
        .filter_map(Platform::linux_architecture);
    let names = Vec::from_iter(BTreeSet::from_iter(names).into_iter().map(str::to_owned));
    Some(names)
        .filter(|it| it.len() <= IMAGE_ARCHITECTURES)
        .unwrap_or_default()
}

/// The architecture in the configuration of an image, if it names one.
pub fn of_config(config: &[u8]) -> Vec<String> {
    let own = serde_json::from_slice::<Platform>(config).ok();
    Vec::from_iter(
        own.as_ref()
            .and_then(Platform::linux_architecture)
            .map(str::to_owned),
    )
}

/// Selects the manifest for the platform in `name`. If `name` has none, it prefers a platform that
/// this machine runs, and falls back to any other, so that every agent can inspect and store the
/// image. [`check_runnable`] later refuses to unpack an image that this machine cannot run.
pub fn select(list: &[Descriptor], name: &ImageName) -> Result<Descriptor, String> {
    of_platform(list.to_vec(), name.platform()).or_else(|why| {
        let offered = of_index(list);
        let mut others = architectures()
            .into_iter()
            .chain(offered.iter().map(String::as_str));
        let found = others.find_map(|it| of_platform(list.to_vec(), it).ok());
        found.filter(|_| name.platform.is_none()).ok_or(why)
    })
}

/// Checks that this machine executes one of the architectures of an image, if those are known.
pub fn check_runnable(offered: &[String]) -> Result<(), String> {
    let host = Platform::parse("linux");
    if offered.is_empty()
        || offered
            .iter()
            .any(|it| Platform::parse(it).runs_on(&host, has_emulator))
    {
        return Ok(());
    }
    let known = offered.join(", linux/");
    Err(format!(
        "it does not support the platform {host}; available: linux/{known}"
    ))
}

/// Checks that this machine executes the programs of the platform in `name`.
pub fn check_host(name: &ImageName) -> Result<(), String> {
    let (wanted, host) = (Platform::parse(name.platform()), Platform::parse("linux"));
    match wanted.runs_on(&host, has_emulator) {
        true => Ok(()),
        false => Err(format!(
            "this agent is {host} and has no emulator for {wanted}; remove `platform`, select other agents with \
             constraints, or install qemu-user-static"
        )),
    }
}

/// Checks the configuration of an image, because only an index lets the pull choose a platform.
pub fn check_image(name: &ImageName, config: &[u8]) -> Result<(), String> {
    let Some(wanted) = name.platform.as_deref().map(Platform::parse) else {
        return Ok(());
    };
    let own: Platform = serde_json::from_slice(config)
        .map_err(|error| format!("its configuration is invalid: {error}"))?;
    match own.matches(&wanted) || own == Platform::default() {
        true => Ok(()),
        false => Err(format!("it is built for {own}, but `platform` is {wanted}")),
    }
}
