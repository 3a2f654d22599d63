//! The reasons for refusing a request.

use std::net::IpAddr;

/// A refusal. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// It is too far away.
    #[error("callers from {0} may do nothing here: only this machine may")]
    Stranger(IpAddr),
    /// A list refuses it.
    #[error("{who} may not {deed}")]
    Ruled {
        /// Who asked, for people.
        who: String,
        /// What for.
        deed: String,
        /// By which list.
        list: &'static str,
    },
    /// The caller's token does not permit it.
    #[error("{error}")]
    Token {
        /// What was refused.
        error: String,
        /// What to do about it.
        hint: String,
    },
}

impl Denied {
    /// What to do about it.
    pub fn hint(&self) -> String {
        match self {
            Denied::Stranger(_) => "`--insecure` lets other machines call".to_owned(),
            Denied::Ruled { list, .. } => {
                format!("the list '{list}' in the acls of this node rules that")
            }
            Denied::Token { hint, .. } => hint.clone(),
        }
    }
}
