//! Authenticates custom executors by a token in their environment.
//!
//! A token is an HMAC of the executor's ids under a key in the agent's directory. It therefore survives restarts of
//! the agent, and no tokens are stored.

use std::path::Path;
use std::{fmt, fs, io};

use base64::Engine as _;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use ring::hmac;
use shoal_api::{ContainerId, ExecutorId, FrameworkId, TaskKey};
use shoal_disk::atomic_write_private;
use shoal_host::entropy;

/// Where an executor finds its token. Source: Mesos.
const VARIABLE: &str = "MESOS_EXECUTOR_AUTHENTICATION_TOKEN";
/// The key's file in the agent's directory.
const FILE: &str = "executor-key";
/// The output size of SHA-256.
const KEY_BYTES: usize = 32;

/// An unverified token from a request.
#[derive(Clone)]
pub struct Token(pub String);

impl fmt::Debug for Token {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Token")
    }
}

/// Issues and verifies executor tokens.
#[derive(Debug)]
pub struct Tokens {
    key: hmac::Key,
    /// Whether executors must send theirs.
    required: bool,
}

impl Tokens {
    /// Loads the key from `data`, or generates it.
    ///
    /// # Errors
    /// It cannot be read, or is damaged.
    pub fn of(data: &Path, required: bool) -> io::Result<Tokens> {
        let file = data.join(FILE);
        let key = match fs::read(&file) {
            Ok(key) if key.len() == KEY_BYTES => key,
            Ok(_) => {
                return Err(io::Error::other(format!(
                    "{file} is damaged; run `rm {file}` and start the node; then restart its running executors",
                    file = file.display()
                )));
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => generate_key(&file),
            Err(error) => return Err(error),
        };
        Ok(Tokens {
            key: hmac::Key::new(hmac::HMAC_SHA256, &key),
            required,
        })
    }

    /// Sets the token in an executor's environment, replacing any previous value.
    pub fn issue(
        &self,
        executor: &TaskKey,
        container: ContainerId,
        environment: &mut Vec<(String, String)>,
    ) {
        let message = text(&executor.framework, &executor.task.executor(), container);
        let tag = hmac::sign(&self.key, &message);
        environment.retain(|(name, _)| name != VARIABLE);
        environment.push((VARIABLE.to_owned(), URL_SAFE_NO_PAD.encode(tag)));
    }

    /// Verifies a token in constant time. `container` is `None` if the agent has no such executor.
    pub fn verify(
        &self,
        framework: &FrameworkId,
        executor: &ExecutorId,
        container: Option<ContainerId>,
        token: Option<&Token>,
    ) -> bool {
        let Some(Token(token)) = token else {
            return !self.required;
        };
        let Some(container) = container else {
            // The state machine rejects calls for an unknown executor.
            return true;
        };
        let message = text(framework, executor, container);
        let tag = URL_SAFE_NO_PAD.decode(token);
        tag.is_ok_and(|tag| hmac::verify(&self.key, &message, &tag).is_ok())
    }
}

/// Generates a key. If it cannot be saved, it is valid until the agent restarts.
fn generate_key(file: &Path) -> Vec<u8> {
    let key = [entropy::bits(), entropy::bits()]
        .map(u128::to_le_bytes)
        .concat();
    if let Err(error) = atomic_write_private(file, &key) {
        let file = file.display();
        tracing::error!(%file, %error, "cannot save the key for executor tokens; running \
            executors cannot authenticate after the agent restarts");
    }
    key
}

/// The signed message. No id contains NUL.
fn text(framework: &FrameworkId, executor: &ExecutorId, container: ContainerId) -> Vec<u8> {
    format!("{framework}\0{executor}\0{container}").into_bytes()
}

#[cfg(test)]
mod tests {
    use std::os::unix::fs::PermissionsExt as _;

    use shoal_api::{AgentId, LaunchIndex, Origin, TaskId};

    use super::*;

    #[test]
    fn a_token_is_of_one_executor_and_outlives_its_agent() {
        let directory = tempfile::tempdir().unwrap();
        let tokens = Tokens::of(directory.path(), false).unwrap();
        let agent = AgentId {
            origin: Origin(1),
            number: 2,
        };
        let name = ExecutorId::new("e").unwrap();
        let executor = TaskKey {
            framework: FrameworkId::new("f").unwrap(),
            task: TaskId::of_executor(&name, agent),
            launch: LaunchIndex(1),
        };
        let container = ContainerId(7);
        let mut environment = vec![(VARIABLE.to_owned(), "mine".to_owned())];
        tokens.issue(&executor, container, &mut environment);
        assert_eq!(environment.len(), 1);
        let token = Token(environment[0].1.clone());

        let file = fs::metadata(directory.path().join(FILE)).unwrap();
        assert_eq!(file.permissions().mode() & 0o777, 0o600);
        let strict = Tokens::of(directory.path(), true).unwrap();
        let framework = &executor.framework;
        let other = ExecutorId::new("other").unwrap();
        for tokens in [&tokens, &strict] {
            let accepts = |executor, container, token: &Token| {
                tokens.verify(
                    framework,
                    executor,
                    Some(ContainerId(container)),
                    Some(token),
                )
            };
            assert!(accepts(&name, 7, &token));
            assert!(!accepts(&other, 7, &token));
            assert!(!accepts(&name, 8, &token));
            for wrong in ["", "mine", "?"] {
                assert!(!accepts(&name, 7, &Token(wrong.to_owned())), "{wrong}");
            }
        }
        assert!(tokens.verify(framework, &name, Some(container), None));
        assert!(!strict.verify(framework, &name, Some(container), None));
        assert!(!strict.verify(framework, &name, None, None));
    }

    #[test]
    fn a_damaged_key_is_not_replaced() {
        let directory = tempfile::tempdir().unwrap();
        fs::write(directory.path().join(FILE), "short").unwrap();
        let why = Tokens::of(directory.path(), false).unwrap_err();
        assert!(why.to_string().contains(FILE), "{why}");
    }
}
