//! The reasons for refusing a request.

use std::net::IpAddr;

/// A refusal. Nothing changed.
#[derive(Clone, Debug, PartialEq, Eq, thiserror::Error)]
pub enum Denied {
    /// The caller's address is remote, and the node accepts only loopback.
    #[error("requests from {0} are denied: this node accepts only local clients")]
    Stranger(IpAddr),
    /// An ACL denies it.
    #[error("{who} may not {deed}")]
    Ruled {
        /// The caller, for the message.
        who: String,
        /// The denied action.
        deed: String,
        /// The name of the ACL.
        list: &'static str,
    },
    /// The caller's token does not permit it.
    #[error("{error}")]
    Token {
        /// What was refused.
        error: String,
        /// The remedy.
        hint: String,
    },
}

impl Denied {
    /// The remedy.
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
