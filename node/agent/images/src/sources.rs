//! The directories and registries from which an agent pulls images.

use std::fmt;
use std::net::IpAddr;
use std::path::PathBuf;

use http::Uri;

/// An agent's settings for image sources.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Sources {
    /// The sources to search, in order. Registries serve only names of Docker Hub; directories
    /// serve any name.
    pub places: Vec<Place>,
    /// The Docker configuration file with the agent's registry credentials.
    pub logins: Option<PathBuf>,
    /// Insecure registries, as HOST or HOST:PORT, besides those on loopback.
    pub insecure: Vec<String>,
    /// The directory with certificates by registry, like Docker's `certs.d`.
    pub certificates: PathBuf,
}

/// A source of images.
#[derive(Clone, Debug, PartialEq, Eq)]
pub enum Place {
    /// A local directory.
    Directory(PathBuf),
    /// A registry.
    Registry(Uri),
}

/// The URL of Docker Hub.
const HUB: &str = "https://registry-1.docker.io";

impl Default for Sources {
    fn default() -> Sources {
        Sources {
            places: vec![Place::Registry(Uri::from_static(HUB))],
            logins: None,
            insecure: Vec::new(),
            certificates: PathBuf::from("/etc/docker/certs.d"),
        }
    }
}

impl Place {
    /// Parses a URL, or the absolute path of a directory.
    ///
    /// # Errors
    /// `text` is neither.
    pub fn parse(text: &str) -> Result<Place, String> {
        let path = text.strip_prefix("file://").unwrap_or(text);
        if path.starts_with('/') && !path.contains('\0') {
            return Ok(Place::Directory(PathBuf::from(path)));
        }
        let wrong =
            || format!("'{text}' is neither a URL such as https://HOST:PORT nor an absolute path");
        let uri: Uri = text.parse().map_err(|_| wrong())?;
        let is_plain = uri
            .authority()
            .is_some_and(|whole| !whole.as_str().contains('@'));
        match uri.scheme_str() {
            Some("http" | "https") if is_plain && uri.query().is_none() => Ok(Place::Registry(uri)),
            _ => Err(wrong()),
        }
    }
}

impl fmt::Display for Place {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Place::Directory(path) => path.display().fmt(f),
            Place::Registry(uri) => f.write_str(uri.to_string().trim_end_matches('/')),
        }
    }
}

impl Sources {
    /// Whether a registry may use plain HTTP or an unverified certificate.
    pub fn is_insecure(&self, host: &str) -> bool {
        let name = match host.rsplit_once(':') {
            Some((name, port)) if !port.ends_with(']') => name,
            Some(_) | None => host,
        };
        let bare = name.trim_matches(['[', ']']);
        let is_here = bare == "localhost" || bare.parse().is_ok_and(|ip: IpAddr| ip.is_loopback());
        let is_configured = |place: &Place| match place {
            Place::Registry(uri) => {
                let own = uri.authority().map(http::uri::Authority::as_str);
                uri.scheme_str() == Some("http") && own == Some(host)
            }
            Place::Directory(_) => false,
        };
        is_here
            || self
                .insecure
                .iter()
                .any(|plain| plain == host || plain == name)
            || self.places.iter().any(is_configured)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn places_are_urls_and_directories() {
        for text in ["https://a.example", "http://h:5000/hub", "/srv/images"] {
            assert_eq!(Place::parse(text).unwrap().to_string(), text);
        }
        assert_eq!(
            Place::parse("file:///srv"),
            Ok(Place::Directory("/srv".into()))
        );
        for bad in ["", "srv", "ftp://a", "https://u:p@a", "https://a?b"] {
            assert!(Place::parse(bad).is_err(), "{bad}");
        }
    }

    #[test]
    fn only_loopback_and_configured_registries_are_insecure() {
        let sources = Sources {
            places: vec![Place::parse("http://m:80").unwrap()],
            insecure: vec!["a".to_owned(), "b:1".to_owned()],
            ..Sources::default()
        };
        for (host, plain) in [
            ("localhost:5000", true),
            ("127.0.0.2", true),
            ("[::1]:5000", true),
            ("a:7", true),
            ("b:1", true),
            ("b:2", false),
            ("m:80", true),
            ("m", false),
            ("10.0.0.1", false),
        ] {
            assert_eq!(sources.is_insecure(host), plain, "{host}");
        }
    }
}
