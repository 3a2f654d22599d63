//! Runs Docker's credential helpers. Only the agent's `docker_config` can name one, because it runs as the agent's user.

use std::process::{Output, Stdio};

use serde_json::{Value, json};
use shoal_agent::image::is_docker_hub;
use tokio::io::AsyncWriteExt as _;
use tokio::process::Command;

use super::login::{Login, names_host};
use crate::limits::CREDENTIAL_HELPER;

/// The agent's credentials for a registry. An entry in `auths` counts if no helper has any.
///
/// # Errors
/// The configuration is invalid, or its helper fails and it has no entry.
pub async fn login(config: &[u8], host: &str) -> Result<Login, String> {
    let written = Login::find(config, host)?;
    let config: Value =
        serde_json::from_slice(&shoal_host::text::to_utf8(config)).unwrap_or_default();
    let mut helpers = config["credHelpers"].as_object().into_iter().flatten();
    let own = helpers
        .find(|(name, _)| names_host(name, host))
        .map(|it| it.1);
    let Some(name) = own
        .unwrap_or(&config["credsStore"])
        .as_str()
        .filter(|it| !it.is_empty())
    else {
        return Ok(written);
    };
    let server = if is_docker_hub(host) {
        "https://index.docker.io/v1/"
    } else {
        host
    };
    let asked = match name.contains('/') {
        true => Err("its name must not contain a slash".to_owned()),
        false => {
            ask(
                Command::new(format!("docker-credential-{name}")).arg("get"),
                server,
            )
            .await
        }
    };
    match asked {
        Ok(found) => Ok(found.unwrap_or(written)),
        Err(why) if own.is_some() && written.is_anonymous() => {
            Err(format!("docker-credential-{name} failed: {why}"))
        }
        // A file from a workstation often names a store that the agent lacks. Public images need none.
        Err(why) => {
            tracing::warn!(
                helper = name,
                host,
                why,
                "a credential helper failed; continuing without it"
            );
            Ok(written)
        }
    }
}

/// `None` if the helper has no credentials. An error never quotes its output, which may hold a secret.
async fn ask(command: &mut Command, server: &str) -> Result<Option<Login>, String> {
    for name in shoal_host::scripts::SECRET_VARIABLES {
        command.env_remove(name);
    }
    command
        .stdin(Stdio::piped())
        .stdout(Stdio::piped())
        .stderr(Stdio::null())
        .kill_on_drop(true);
    let running = async {
        let mut child = command.spawn()?;
        if let Some(mut input) = child.stdin.take() {
            let _may_be_closed = input.write_all(server.as_bytes()).await;
        }
        child.wait_with_output().await
    };
    let ended = tokio::time::timeout(CREDENTIAL_HELPER, running).await;
    let ended = ended.map_err(|_| format!("it did not answer within {CREDENTIAL_HELPER:?}"))?;
    let Output { status, stdout, .. } = ended.map_err(|it| it.to_string())?;
    if !status.success() {
        return stdout
            .starts_with(b"credentials not found")
            .then_some(None)
            .ok_or_else(|| status.to_string());
    }
    let answer: Value = serde_json::from_slice(&stdout).map_err(|_| "its output is not JSON")?;
    let login = Login::of(&match answer["Username"] == "<token>" {
        true => json!({ "identitytoken": answer["Secret"] }),
        false => json!({ "username": answer["Username"], "password": answer["Secret"] }),
    });
    Ok(Some(login).filter(|it| !it.is_anonymous()))
}

#[cfg(test)]
mod tests {
    use super::*;

    async fn answer(script: &str) -> Result<Option<Login>, String> {
        ask(Command::new("sh").args(["-c", script]), "b").await
    }

    #[tokio::test]
    async fn a_helper_gives_a_password_a_token_or_nothing() {
        let script = |user| format!(r#"printf '{{"Username":"{user}","Secret":"%s"}}' "$(cat)""#);
        assert_eq!(
            answer(&script("a")).await.unwrap().unwrap().basic.unwrap(),
            "YTpi"
        );
        assert_eq!(
            answer(&script("<token>"))
                .await
                .unwrap()
                .unwrap()
                .identity_token
                .unwrap(),
            "b"
        );
        assert!(
            answer("echo credentials not found; exit 1")
                .await
                .unwrap()
                .is_none()
        );
        assert_eq!(
            answer("echo s3cret").await.err().unwrap(),
            "its output is not JSON"
        );
    }

    #[tokio::test]
    async fn only_the_helper_of_the_registry_itself_must_exist() {
        let config = br#"{ "credsStore": "absent", "credHelpers": { "own": "absent" } }"#;
        assert!(login(config, "other").await.unwrap().is_anonymous());
        assert!(login(config, "own").await.is_err());
    }
}
