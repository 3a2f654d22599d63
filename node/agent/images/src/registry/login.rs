//! Reads registry credentials from Docker's `config.json` or the older `.dockercfg`.
//!
//! It starts no program, so it is safe for the configuration of a task. See `credential_store` for
//! `credsStore` and `credHelpers`.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;
use shoal_agent::image::is_docker_hub;

use crate::limits;

/// The credentials for one registry. It has no `Debug`, so that no log can show them.
#[derive(Default)]
pub struct Login {
    /// `USER:PASSWORD` in base64.
    pub basic: Option<String>,
    /// An OAuth2 refresh token for the token server.
    pub identity_token: Option<String>,
    /// A bearer token for the registry itself.
    pub registry_token: Option<String>,
}

impl Login {
    /// Finds the entry for a host; anonymous if there is none.
    ///
    /// # Errors
    /// The configuration is not JSON. The message does not quote it.
    pub fn find(config: &[u8], host: &str) -> Result<Login, String> {
        let config = shoal_host::text::to_utf8(config);
        let wrong =
            |_| "the registry credentials are not JSON in the format of Docker's config.json";
        let config: Value = serde_json::from_slice(&config).map_err(wrong)?;
        let all = config.get("auths").unwrap_or(&config).as_object();
        let entries = all
            .into_iter()
            .flatten()
            .filter(|(name, _)| names_host(name, host));
        let mut logins = entries.map(|(_, entry)| Login::of(entry));
        Ok(logins
            .find(|login| !login.is_anonymous())
            .unwrap_or_default())
    }

    pub(super) fn of(entry: &Value) -> Login {
        let text = |name: &str| entry.get(name)?.as_str().filter(|text| !text.is_empty());
        let token = |name: &str| text(name).map(|token| token.trim().to_owned());
        let pair = text("username").zip(text("password"));
        let pair = pair.map(|(user, password)| STANDARD.encode(format!("{user}:{password}")));
        Login {
            basic: token("auth").or(pair),
            identity_token: token("identitytoken"),
            registry_token: token("registrytoken"),
        }
    }

    /// Whether it has no credentials.
    pub fn is_anonymous(&self) -> bool {
        self.basic.is_none() && self.identity_token.is_none() && self.registry_token.is_none()
    }
}

/// Whether a key of the configuration refers to a registry.
pub(super) fn names_host(name: &str, host: &str) -> bool {
    let name = name.split_once("://").map_or(name, |(_, name)| name);
    let name = name.split('/').next().unwrap_or_default();
    name.eq_ignore_ascii_case(host) || (is_docker_hub(name) && is_docker_hub(host))
}

/// Reads a Docker configuration file.
///
/// # Errors
/// The file is unreadable or too large.
pub fn read(file: &Path) -> Result<Vec<u8>, String> {
    let failed = |why: String| format!("docker_config {}: {why}", file.display());
    match std::fs::metadata(file) {
        Ok(metadata) if metadata.len() > limits::TEXT_BYTES => Err(failed(format!(
            "it has more than {} bytes",
            limits::TEXT_BYTES
        ))),
        Ok(_) => std::fs::read(file).map_err(|error| failed(error.to_string())),
        Err(error) => Err(failed(error.to_string())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn logins_are_found_by_registry() {
        let config = br#"{ "auths": {
            "docker.io": {},
            "https://index.docker.io/v1/": { "auth": "aHVi" },
            "h:5000": { "username": "a", "password": "b" },
            "empty": {}
        }, "credsStore": "pass" }"#;
        let found = |host| Login::find(config, host).unwrap().basic;
        assert_eq!(found("registry-1.docker.io").as_deref(), Some("aHVi"));
        assert_eq!(found("h:5000").as_deref(), Some("YTpi"));
        assert_eq!(found("h"), None);
        assert_eq!(found("empty"), None);
        let old = br#"{ "h": { "auth": "b2xk" } }"#;
        assert_eq!(
            Login::find(old, "h").unwrap().basic.as_deref(),
            Some("b2xk")
        );
        let why = Login::find(b"s3cret", "h").err().unwrap();
        assert!(!why.contains("s3cret"), "{why}");
    }
}
