//! The codes by which programs distinguish errors. Messages are for humans, and may change.

macro_rules! codes {
    ($($(#[$doc:meta])* $variant:ident = $name:literal,)*) => {
        /// The kind of an error. A released name never changes.
        #[derive(Clone, Copy, Debug, PartialEq, Eq)]
        pub enum ErrorCode {
            $($(#[$doc])* $variant,)*
        }

        impl ErrorCode {
            /// Every code.
            pub const ALL: &[ErrorCode] = &[$(ErrorCode::$variant),*];

            /// Its name in JSON.
            pub fn as_str(self) -> &'static str {
                match self {
                    $(ErrorCode::$variant => $name,)*
                }
            }
        }
    };
}

codes! {
    /// The operation failed, and no other code applies.
    Failed = "failed",
    /// The request, the file or the command line is invalid.
    Invalid = "invalid",
    /// The token or the credential is missing, invalid or expired.
    Unauthenticated = "unauthenticated",
    /// The caller lacks a permission.
    Forbidden = "forbidden",
    /// The named object does not exist.
    NotFound = "not_found",
    /// The node does not have this route.
    NoRoute = "no_route",
    /// The object existed, and is permanently gone.
    Gone = "gone",
    /// The state of the cluster does not allow the request.
    Conflict = "conflict",
    /// The key to create exists.
    AlreadyExists = "already_exists",
    /// A deployment in progress locks the service.
    Locked = "locked",
    /// The request is probably a mistake, and `force` confirms it.
    NeedsForce = "needs_force",
    /// The change would give a volume a second writer, and `allow_second_writer` confirms it.
    SecondWriter = "second_writer",
    /// The change would lose data or remove a protection, and `accept` confirms it.
    NeedsConsent = "needs_consent",
    /// The agent does not have these resources free.
    InsufficientResources = "insufficient_resources",
    /// The request exceeds a size limit or a storage quota.
    TooLarge = "too_large",
    /// The caller must slow down.
    RateLimited = "rate_limited",
    /// The request needs `shoal upgrade finalize`.
    NeedsFinalize = "needs_finalize",
    /// The node is too old for the request.
    TooOld = "too_old",
    /// The port accepts only TLS.
    NeedsTls = "needs_tls",
    /// The node cannot answer now, for example without a leader.
    Unavailable = "unavailable",
    /// The node is not a master of a running cluster.
    NotMaster = "not_master",
    /// The client reached none of its addresses.
    Unreachable = "unreachable",
    /// The request got no answer, and may have been applied.
    Unanswered = "unanswered",
    /// The master cannot reach the node that has the answer.
    NodeUnreachable = "node_unreachable",
    /// A node has not caught up with the ledger yet.
    NodeLags = "node_lags",
    /// The fault exceeds the blast-radius limit.
    BlastRadius = "blast_radius",
    /// Too few targets of the fault are up.
    TooFewTargets = "too_few_targets",
    /// The node has failed, or has a bug.
    Internal = "internal",
}

impl ErrorCode {
    /// The code with this name. A later release may send others.
    pub fn named(name: &str) -> Option<ErrorCode> {
        ErrorCode::ALL
            .iter()
            .copied()
            .find(|it| it.as_str() == name)
    }

    /// The code of an HTTP error that has no more specific one.
    pub fn of_status(status: u16) -> ErrorCode {
        match status {
            400 | 405 | 408 | 415 | 422 | 426 => ErrorCode::Invalid,
            401 => ErrorCode::Unauthenticated,
            403 => ErrorCode::Forbidden,
            404 => ErrorCode::NotFound,
            409 => ErrorCode::Conflict,
            410 => ErrorCode::Gone,
            413 | 507 => ErrorCode::TooLarge,
            429 => ErrorCode::RateLimited,
            500 => ErrorCode::Internal,
            502 | 504 => ErrorCode::NodeUnreachable,
            503 => ErrorCode::Unavailable,
            _ => ErrorCode::Failed,
        }
    }
}
