//! The platforms of images. Source: the OCI image specification, and containerd for the aliases.

use std::fmt;

use serde::Deserialize;

/// An operating system and an architecture, by their names in Go.
#[derive(Clone, Debug, Default, PartialEq, Eq, Deserialize)]
#[serde(default)]
pub struct Platform {
    pub(super) architecture: String,
    pub(super) os: String,
    pub(super) variant: Option<String>,
}

impl Platform {
    /// Reads `OS/ARCHITECTURE[/VARIANT]`, `linux` or `ARCHITECTURE`.
    pub fn parse(text: &str) -> Platform {
        let text = text.to_ascii_lowercase();
        let (os, rest) = match text.split_once('/') {
            None if text == "linux" => ("linux", std::env::consts::ARCH),
            parts => parts.unwrap_or(("linux", &text)),
        };
        let (name, variant) = rest
            .split_once('/')
            .map_or((rest, None), |(name, it)| (name, Some(it)));
        let architecture = shoal_api::image::architecture_name(name);
        let usual = match architecture {
            "arm64" => Some("v8"),
            "arm" => Some("v7"),
            _ => None,
        };
        Platform {
            architecture: architecture.to_owned(),
            os: os.to_owned(),
            variant: variant.or(usual).map(str::to_owned),
        }
    }

    /// Its architecture, if it is a platform of Linux with a plain name.
    pub fn linux_architecture(&self) -> Option<&str> {
        let name = shoal_api::image::architecture_name(&self.architecture);
        let is_plain =
            (1..=16).contains(&name.len()) && name.bytes().all(|it| it.is_ascii_alphanumeric());
        (self.os == "linux" && is_plain).then_some(name)
    }

    /// Whether it has the operating system and the architecture of `other`.
    pub fn matches(&self, other: &Platform) -> bool {
        self.os == other.os && self.architecture == other.architecture
    }

    /// Whether `host` executes its programs, by itself or with the `binfmt_misc` entry that `has_emulator` looks up.
    pub fn runs_on(&self, host: &Platform, has_emulator: impl FnOnce(&str) -> bool) -> bool {
        let processor = match (&*host.architecture, &*self.architecture) {
            _ if self.os != host.os => return false,
            _ if self.matches(host) => return true,
            ("amd64", "386") | ("arm64", "arm") => return true,
            (_, "amd64") => "x86_64",
            (_, "arm64") => "aarch64",
            (_, "386") => "i386",
            (_, other) => other,
        };
        has_emulator(&format!("qemu-{processor}"))
    }
}

impl fmt::Display for Platform {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}/{}", self.os, self.architecture)?;
        self.variant.iter().try_for_each(|it| write!(f, "/{it}"))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_foreign_architecture_needs_its_emulator() {
        let host = Platform::parse("x86_64");
        let runs = |it| Platform::parse(it).runs_on(&host, |name| name == "qemu-aarch64");
        let all = [
            "linux/x86_64",
            "linux/386",
            "linux/arm64/v8",
            "linux/arm",
            "windows/amd64",
        ];
        assert_eq!(all.map(runs), [true, true, true, false, false]);
    }
}
