//! Why a sign-in or a change of the settings fails.

/// A failure, after which nothing has changed. No message contains a secret.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum SsoError {
    /// The request cannot succeed as it is.
    #[error("{0}")]
    Invalid(String),
    /// No provider or rule has the name.
    #[error("no such {0} is configured for single sign-on")]
    Unknown(&'static str),
    /// The ID token failed a check.
    #[error("the ID token is not valid: {0}")]
    Token(&'static str),
    /// The provider answered with this OAuth error code.
    #[error("the provider refused the sign-in: {0}")]
    Refused(String),
    /// This verified identity has no access.
    #[error("no rule gives access to {0}")]
    NoRule(String),
    /// The provider did not answer usefully.
    #[error("the provider is unavailable: {0}")]
    Unavailable(String),
    /// There are too many of these for now.
    #[error("too many {0}")]
    Busy(&'static str),
}

/// Fails with [`SsoError::Invalid`] unless the condition holds.
pub(crate) fn require(condition: bool, message: &str) -> Result<(), SsoError> {
    match condition {
        true => Ok(()),
        false => Err(SsoError::Invalid(message.to_owned())),
    }
}
