//! Maps an image name and a configured registry to the URLs at which the image may be.

use http::Uri;
use shoal_agent::image::{DOCKER_HUB, ImageName, is_docker_hub};

/// A registry, and where it may keep one image.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Endpoint {
    /// `HOST` or `HOST:PORT`.
    pub host: String,
    /// Whether HTTPS is tried first.
    pub uses_tls: bool,
    /// In the order in which they are tried; at least one.
    pub repositories: Vec<Repository>,
}

/// The path of a repository is `ROOT/NAME`.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Repository {
    /// The path of the API, which ends with `/v2`.
    pub root: String,
    /// The name that the registry knows.
    pub name: String,
}

impl Endpoint {
    /// The registry in an image's name, if it has one.
    pub fn of_name(name: &ImageName) -> Option<Endpoint> {
        let host = name.host.as_deref()?;
        Some(Endpoint::new(
            host,
            true,
            "",
            &[name.normalized().repository],
        ))
    }

    /// A registry of `docker_registry`. `None` if the image belongs to another registry than Docker Hub.
    pub fn of_mirror(mirror: &Uri, name: &ImageName) -> Option<Endpoint> {
        let host = mirror
            .authority()
            .filter(|_| name.is_of_docker_hub())?
            .as_str();
        let mut names = vec![name.normalized().repository];
        // A private default registry has `web` under that name. Source: Mesos, `--docker_registry`.
        if name.host.is_none() && !is_docker_hub(host) && names[0] != name.repository {
            names.push(name.repository.clone());
        }
        let uses_tls = mirror.scheme_str() == Some("https");
        Some(Endpoint::new(host, uses_tls, mirror.path(), &names))
    }

    /// A path without `/v2` is either in front of the API, as with a reverse proxy, or a prefix of the repository, as
    /// with a Harbor project.
    fn new(host: &str, uses_tls: bool, path: &str, names: &[String]) -> Endpoint {
        let path = format!("{}/", path.trim_end_matches('/'));
        let splits = match path.split_once("/v2/") {
            Some(split) => vec![split],
            None if path == "/" => vec![("", "")],
            None => vec![(path.trim_end_matches('/'), ""), ("", &path[1..])],
        };
        let repositories = names.iter().flat_map(|name| {
            splits.iter().map(move |(front, prefix)| Repository {
                root: format!("{front}/v2"),
                name: format!("{prefix}{name}"),
            })
        });
        Endpoint {
            host: if is_docker_hub(host) {
                DOCKER_HUB
            } else {
                host
            }
            .to_owned(),
            uses_tls,
            repositories: repositories.collect(),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn urls(endpoint: Option<Endpoint>) -> String {
        let urls = endpoint.iter().flat_map(|endpoint| {
            let url = |one: &Repository| format!("{}{}/{}", endpoint.host, one.root, one.name);
            endpoint.repositories.iter().map(url)
        });
        urls.collect::<Vec<String>>().join(" ")
    }

    #[test]
    fn a_mirror_serves_the_names_of_docker_hub() {
        for (mirror, name, expected) in [
            ("https://m", "redis", "m/v2/library/redis m/v2/redis"),
            ("https://m/", "docker.io/redis", "m/v2/library/redis"),
            ("http://m:1", "index.docker.io/a/b", "m:1/v2/a/b"),
            ("https://m/v2/", "a/b", "m/v2/a/b"),
            ("https://m/hub/", "a/b", "m/hub/v2/a/b m/v2/hub/a/b"),
            ("https://m/api/v2/hub", "a/b", "m/api/v2/hub/a/b"),
            ("https://m", "quay.io/a/b", ""),
            (
                "https://docker.io",
                "redis",
                "registry-1.docker.io/v2/library/redis",
            ),
        ] {
            let endpoint =
                Endpoint::of_mirror(&mirror.parse().unwrap(), &ImageName::parse(name).unwrap());
            assert_eq!(urls(endpoint), expected);
        }
        let own = |name| urls(Endpoint::of_name(&ImageName::parse(name).unwrap()));
        assert_eq!(own("h:5000/web"), "h:5000/v2/web");
        assert_eq!(
            own("docker.io/redis"),
            "registry-1.docker.io/v2/library/redis"
        );
        assert_eq!(own("redis"), "");
    }
}
