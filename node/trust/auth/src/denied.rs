//! The reasons for refusing a request.

use std::net::IpAddr;

/// A refusal. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// It is too far away.
    #[error("requests from {0} are denied: this node accepts only local clients")]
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
            Denied::Stranger(_) => {
                "start the node with `--insecure` to allow remote clients".to_owned()
            }
            Denied::Ruled { list, .. } => {
                format!("the ACL '{list}' in this node's `acls` controls this action")
            }
            Denied::Token { hint, .. } => hint.clone(),
        }
    }
}
