//! Refuses a requested platform that this machine cannot run, or that an image lacks.

use std::fs;

use shoal_agent::image::{ImageName, Platform};

use crate::layout::parse;

/// Checks that this machine executes the programs of the platform in `name`.
pub fn check_host(name: &ImageName) -> Result<(), String> {
    let (wanted, host) = (Platform::parse(name.platform()), Platform::parse("linux"));
    // Without the flag F, the kernel looks for the emulator inside the container.
    let has_emulator = |name: &str| {
        let entry =
            fs::read_to_string(format!("/proc/sys/fs/binfmt_misc/{name}")).unwrap_or_default();
        entry.starts_with("enabled")
            && entry
                .lines()
                .any(|it| it.starts_with("flags:") && it.contains('F'))
    };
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
    let own: Platform = parse(config)?;
    match own.matches(&wanted) || own == Platform::default() {
        true => Ok(()),
        false => Err(format!("it is built for {own}, but `platform` is {wanted}")),
    }
}
