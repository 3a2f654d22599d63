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
    /// The provider answered with an OAuth error.
    #[error("the provider refused the sign-in: {code}{explanation}")]
    Refused {
        /// Its `error`.
        code: String,
        /// Its `error_description` in parentheses, after a space. Empty if it has none.
        explanation: String,
    },
    /// A verified identity has no access.
    #[error("no rule gives access to {name}{cause}")]
    NoRule {
        /// The name that its tokens would have.
        name: String,
        /// What the provider has omitted, after a colon. Empty if nothing is missing. It reveals no rule's pattern.
        cause: String,
    },
    /// The provider did not answer usefully.
    #[error("the provider is unavailable: {0}")]
    Unavailable(String),
    /// A limit is reached, and a later attempt may succeed. The string names what is limited.
    #[error("too many {0}")]
    Busy(&'static str),
}

impl SsoError {
    /// Whether the provider answered with this OAuth error code.
    pub fn is_refusal(&self, wanted: &str) -> bool {
        matches!(self, SsoError::Refused { code, .. } if code == wanted)
    }
}

/// Fails with [`SsoError::Invalid`] unless the condition holds.
pub(crate) fn require(condition: bool, message: &str) -> Result<(), SsoError> {
    match condition {
        true => Ok(()),
        false => Err(SsoError::Invalid(message.to_owned())),
    }
}
