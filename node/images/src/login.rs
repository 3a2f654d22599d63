//! Who pulls: logins by the configuration of Docker, `config.json` or the older `.dockercfg`.
//!
//! What deliberately does not live here: programs that keep passwords (`credsStore`, `credHelpers`); none is started.

use std::path::Path;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use serde_json::Value;

use crate::limits;

/// How the registry of Docker itself is called there, and where it is.
const HUB: [&str; 3] = ["index.docker.io", "docker.io", "registry-1.docker.io"];

/// What a registry is told in the header `Authorization`, if there is a login for it.
///
/// # Errors
/// For people, without what is secret: the configuration cannot be read.
pub fn find(config: &[u8], host: &str) -> Result<Option<String>, String> {
    let wrong = |_| "the login is no JSON as in Docker's config.json".to_owned();
    let config: Value = serde_json::from_slice(config).map_err(wrong)?;
    let all = config.get("auths").unwrap_or(&config).as_object();
    let is_it = |name: &str| {
        let name = name.split_once("://").map_or(name, |(_, name)| name);
        let name = name.split('/').next().unwrap_or_default();
        name == host || (HUB.contains(&name) && HUB.contains(&host))
    };
    let found = all.into_iter().flatten().find(|(name, _)| is_it(name));
    let Some((_, login)) = found else {
        return Ok(None);
    };
    let text = |name: &str| login.get(name)?.as_str().filter(|text| !text.is_empty());
    let encoded = match (text("auth"), text("username"), text("password")) {
        (Some(encoded), _, _) => encoded.trim().to_owned(),
        (None, Some(user), Some(password)) => STANDARD.encode(format!("{user}:{password}")),
        (None, _, _) => return Ok(None),
    };
    Ok(Some(format!("Basic {encoded}")))
}

/// The bytes of a configuration.
///
/// # Errors
/// For people: it cannot be read.
pub fn read(file: &Path) -> Result<Vec<u8>, String> {
    let failed = |why: String| format!("docker_config {}: {why}", file.display());
    match std::fs::metadata(file) {
        Ok(about) if about.len() > limits::TEXT_BYTES => Err(failed(format!(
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
            "https://index.docker.io/v1/": { "auth": "aHVi" },
            "h:5000": { "username": "a", "password": "b" },
            "empty": {}
        }, "credsStore": "pass" }"#;
        let found = |host| find(config, host).unwrap();
        assert_eq!(found("registry-1.docker.io").as_deref(), Some("Basic aHVi"));
        assert_eq!(found("h:5000").as_deref(), Some("Basic YTpi"));
        assert_eq!(found("h"), None);
        assert_eq!(found("empty"), None);
        let old = br#"{ "h": { "auth": "b2xk" } }"#;
        assert_eq!(find(old, "h").unwrap().as_deref(), Some("Basic b2xk"));
        let why = find(b"s3cret", "h").unwrap_err();
        assert!(!why.contains("s3cret"), "{why}");
    }
}
