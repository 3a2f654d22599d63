//! Names of images, as `docker pull` takes them, and digests of their parts.

use std::fmt;

use serde::{Deserialize, Serialize};

/// The maximum length of a name. Source: Docker, for the part before the tag.
const NAME_BYTES: usize = 512;
/// The maximum length of a tag. Source: Docker.
const TAG_CHARACTERS: usize = 128;
/// The host of Docker Hub's registry.
pub const DOCKER_HUB: &str = "registry-1.docker.io";

/// The registry in the references of loaded images. An agent never connects to it.
pub const LOADED_HOST: &str = "shoal.internal";

/// Whether a host is one of the names of Docker Hub.
pub fn is_docker_hub(host: &str) -> bool {
    matches!(host, "docker.io" | "index.docker.io" | DOCKER_HUB)
}

/// A SHA-256 digest as 64 lower-case hexadecimal digits, which is safe as a file name.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
#[serde(try_from = "String", into = "String")]
pub struct Digest(String);

impl Digest {
    /// Reads `sha256:` and the digits.
    ///
    /// # Errors
    /// The algorithm or the digits are invalid.
    pub fn parse(text: &str) -> Result<Digest, String> {
        let digits = text.strip_prefix("sha256:").ok_or_else(|| {
            let shown: String = text.chars().take(80).collect();
            format!("'{shown}' is not a SHA-256 digest; other algorithms are not supported")
        })?;
        Digest::of_hexadecimal(digits)
    }

    /// Reads the digits alone.
    ///
    /// # Errors
    /// They are not 64 lower-case hexadecimal digits.
    pub fn of_hexadecimal(digits: &str) -> Result<Digest, String> {
        let is_digit = |byte: u8| matches!(byte, b'0'..=b'9' | b'a'..=b'f');
        match digits.len() == 64 && digits.bytes().all(is_digit) {
            true => Ok(Digest(digits.to_owned())),
            false => Err("a SHA-256 digest has 64 hexadecimal digits (0-9, a-f)".to_owned()),
        }
    }

    /// The digits.
    pub fn hexadecimal(&self) -> &str {
        &self.0
    }
}

impl TryFrom<String> for Digest {
    type Error = String;

    fn try_from(text: String) -> Result<Digest, String> {
        Digest::parse(&text)
    }
}

impl From<Digest> for String {
    fn from(digest: Digest) -> String {
        digest.to_string()
    }
}

impl fmt::Display for Digest {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "sha256:{}", self.0)
    }
}

/// A parsed image reference. Its parts are safe in paths and URLs.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct ImageName {
    /// The registry, with an optional port. `None` selects the agent's default.
    pub host: Option<String>,
    /// The path within the registry.
    pub repository: String,
    pub version: Version,
    /// The platform that a task requests. It is not part of the written name.
    pub platform: Option<String>,
}

/// Selects an image within a repository.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Version {
    Tag(String),
    Digest(Digest),
}

impl ImageName {
    /// Parses `[HOST[:PORT]/]REPOSITORY[:TAG][@DIGEST]`. A digest overrides a tag.
    ///
    /// # Errors
    /// The message names the invalid part.
    pub fn parse(text: &str) -> Result<ImageName, String> {
        let wrong = |why: &str| {
            let shown: String = text.chars().take(100).collect();
            format!(
                "'{}' is not a valid image name: {why}",
                shown.escape_debug()
            )
        };
        if text.is_empty() || text.len() > NAME_BYTES {
            return Err(wrong("it must have 1 to 512 bytes"));
        }
        let (rest, digest) = match text.split_once('@') {
            Some((rest, digest)) => (
                rest,
                Some(Digest::parse(digest).map_err(|why| wrong(&why))?),
            ),
            None => (text, None),
        };
        let is_host = |part: &str| part.contains(['.', ':']) || part == "localhost";
        let (host, path) = match rest.split_once('/') {
            Some((host, path)) if is_host(host) => (Some(host), path),
            Some(_) | None => (None, rest),
        };
        if host.is_some_and(|host| !is_valid_host(host)) {
            return Err(wrong("the registry must be HOST or HOST:PORT"));
        }
        let (repository, tag) = match path.rsplit_once(':') {
            Some((repository, tag)) => (repository, tag),
            None => (path, "latest"),
        };
        if !is_valid_tag(tag) {
            return Err(wrong(
                "a tag has at most 128 letters, digits, '_', '.' and '-'",
            ));
        }
        if !repository.split('/').all(is_valid_component) {
            return Err(wrong(
                "a repository has lower-case letters and digits, separated by '.', '_', '-' or '/'",
            ));
        }
        Ok(ImageName {
            host: host.map(str::to_owned),
            repository: repository.to_owned(),
            platform: None,
            version: digest.map_or_else(|| Version::Tag(tag.to_owned()), Version::Digest),
        })
    }

    /// The name and the platform of an image.
    ///
    /// # Errors
    /// As [`ImageName::parse`].
    pub fn of(image: &shoal_api::Image) -> Result<ImageName, String> {
        let platform = image
            .platform()
            .map(|it| super::Platform::parse(it).to_string());
        Ok(ImageName {
            platform,
            ..ImageName::parse(&image.name)?
        })
    }

    /// The requested platform, or else this machine's.
    pub fn platform(&self) -> &str {
        self.platform.as_deref().unwrap_or(std::env::consts::ARCH)
    }

    /// Identifies it in a cache: the name, followed by a space and the platform if one is requested.
    pub fn cache_key(&self) -> String {
        let platform = self.platform.as_ref();
        platform.map_or_else(|| self.to_string(), |it| format!("{self} {it}"))
    }

    /// The id of the image, if this is the reference of one that `shoal image load` stored.
    pub fn loaded_id(&self) -> Option<&Digest> {
        match &self.version {
            Version::Digest(id) if self.host.as_deref() == Some(LOADED_HOST) => Some(id),
            Version::Digest(_) | Version::Tag(_) => None,
        }
    }

    /// Whether the name has no registry, or names Docker Hub.
    pub fn is_of_docker_hub(&self) -> bool {
        self.host.as_deref().is_none_or(is_docker_hub)
    }

    /// The fully qualified name: `debian` is `docker.io/library/debian`. Source: Docker.
    #[must_use]
    pub fn normalized(&self) -> ImageName {
        let mut name = self.clone();
        name.platform = None;
        if self.is_of_docker_hub() {
            name.host = Some("docker.io".to_owned());
            if !self.repository.contains('/') {
                name.repository.insert_str(0, "library/");
            }
        }
        name
    }

    /// Whether `text` is a spelling of this name.
    pub fn is_named(&self, text: &str) -> bool {
        ImageName::parse(text).is_ok_and(|other| other.normalized() == self.normalized())
    }

    /// The usual spellings of the registry and repository, beginning with this one.
    pub fn spellings(&self) -> Vec<String> {
        let spell = |name: &ImageName| match &name.host {
            Some(host) => format!("{host}/{}", name.repository),
            None => name.repository.clone(),
        };
        let mut all = vec![spell(self)];
        if self.is_of_docker_hub() {
            let full = self.normalized();
            let short = full.repository.strip_prefix("library/");
            let short = short.filter(|short| !short.contains('/'));
            let others = [
                short.map(|short| format!("docker.io/{short}")),
                short.map(str::to_owned),
                Some(spell(&full)),
            ];
            let others = others
                .into_iter()
                .flatten()
                .chain([full.repository.clone()]);
            let others = others.filter(|other| self.is_repository(other));
            all.extend(others.filter(|other| *other != spell(self)));
        }
        all
    }

    /// Whether `text` spells this registry and repository. `docker.io/quay.io/a` is not `quay.io/a`.
    fn is_repository(&self, text: &str) -> bool {
        let version = self.version.clone();
        let other = ImageName::parse(text).map(|other| ImageName { version, ..other });
        other.is_ok_and(|other| other.normalized() == self.normalized())
    }

    /// The tag or the digest, as used in URLs and file names.
    pub fn reference(&self) -> String {
        match &self.version {
            Version::Tag(tag) => tag.clone(),
            Version::Digest(digest) => digest.to_string(),
        }
    }
}

/// Always with a version.
impl fmt::Display for ImageName {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        if let Some(host) = &self.host {
            write!(f, "{host}/")?;
        }
        match &self.version {
            Version::Tag(tag) => write!(f, "{}:{tag}", self.repository),
            Version::Digest(digest) => write!(f, "{}@{digest}", self.repository),
        }
    }
}

fn is_valid_host(host: &str) -> bool {
    let (name, port) = match host.rsplit_once(':') {
        // The last group of an IPv6 address is not a port.
        Some((name, port)) if !port.ends_with(']') => (name, Some(port)),
        Some(_) | None => (host, None),
    };
    let plain = |c: char| c.is_ascii_alphanumeric() || c == '-';
    // An image's name is used as a path, so empty labels would let `..` escape the image directory.
    let is_label = |label: &str| !label.is_empty() && label.chars().all(plain);
    let is_name = name.split('.').all(is_label);
    let inside = name
        .strip_prefix('[')
        .and_then(|name| name.strip_suffix(']'));
    let is_address = inside.is_some_and(|inside| inside.parse::<std::net::Ipv6Addr>().is_ok());
    (is_name || is_address) && port.is_none_or(|port| port.parse::<u16>().is_ok())
}

fn is_valid_tag(tag: &str) -> bool {
    let plain = |c: char| c.is_ascii_alphanumeric() || "_.-".contains(c);
    (1..=TAG_CHARACTERS).contains(&tag.len())
        && !tag.starts_with(['.', '-'])
        && tag.chars().all(plain)
}

fn is_valid_component(part: &str) -> bool {
    let is_word = |c: char| c.is_ascii_lowercase() || c.is_ascii_digit();
    part.starts_with(is_word)
        && part.ends_with(is_word)
        && part.chars().all(|c| is_word(c) || "._-".contains(c))
        && !part.contains("..")
}

#[cfg(test)]
mod tests {
    use super::*;

    const DIGITS: &str = "0123456789abcdef0123456789abcdef0123456789abcdef0123456789abcdef";

    #[test]
    fn names_are_read_as_docker_reads_them() {
        for (text, whole, normalized) in [
            (
                "busybox",
                "busybox:latest",
                "docker.io/library/busybox:latest",
            ),
            ("a/b:1.0", "a/b:1.0", "docker.io/a/b:1.0"),
            ("localhost/x", "localhost/x:latest", "localhost/x:latest"),
            ("h:5000/a/b:c", "h:5000/a/b:c", "h:5000/a/b:c"),
            ("[::1]:5000/a:1", "[::1]:5000/a:1", "[::1]:5000/a:1"),
            (
                "index.docker.io/x:1",
                "index.docker.io/x:1",
                "docker.io/library/x:1",
            ),
        ] {
            let name = ImageName::parse(text).unwrap();
            assert_eq!(name.to_string(), whole);
            assert_eq!(name.normalized().to_string(), normalized);
        }
        let spellings = |text| ImageName::parse(text).unwrap().spellings().join(" ");
        assert_eq!(
            spellings("x:1"),
            "x docker.io/x docker.io/library/x library/x"
        );
        assert_eq!(spellings("docker.io/quay.io/a"), "docker.io/quay.io/a");
        let name = ImageName::parse(&format!("a:1@sha256:{DIGITS}")).unwrap();
        assert_eq!(name.to_string(), format!("a@sha256:{DIGITS}"));
    }

    #[test]
    fn invalid_names_are_rejected() {
        for text in [
            "",
            "../etc",
            "..:80/etc",
            ".h/a",
            "a/../b",
            "a..b",
            "/a",
            "a//b",
            "A",
            "a b",
            "a\n",
            "a:",
            "a:..",
            "a:x/y",
            "h.x?/a",
            "u@h.x/a",
            "h.x:99999/a",
            "a@sha256:12",
            "a@md5:12",
            "--privileged",
            &"a".repeat(513),
        ] {
            let read = ImageName::parse(text);
            assert!(read.is_err(), "{text:?}: {read:?}");
        }
    }
}
