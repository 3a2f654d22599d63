//! Recognizes errors that arrive without a code: from a node before release 0.5, or in a foreign or plain-text format.
//!
//! These sentences are released, so this table never follows a change of wording.

use shoal_host::failure::ErrorCode;

/// The HTTP status, a part of the message, and the code.
const SENTENCES: [(u16, &str, ErrorCode); 14] = [
    (400, "requires TLS", ErrorCode::NeedsTls),
    (404, "no route matches", ErrorCode::NoRoute),
    (404, "nothing is at", ErrorCode::NoRoute),
    (409, "needs format level", ErrorCode::NeedsFinalize),
    (409, "App is locked", ErrorCode::Locked),
    (409, "is locked by deployment", ErrorCode::Locked),
    (409, "the node exists", ErrorCode::AlreadyExists),
    (409, " does not contain ", ErrorCode::InsufficientResources),
    (
        409,
        "the fault exceeds the blast-radius limit",
        ErrorCode::BlastRadius,
    ),
    (
        409,
        "are up and under no other fault",
        ErrorCode::TooFewTargets,
    ),
    (
        409,
        "it has not caught up with the ledger",
        ErrorCode::NodeLags,
    ),
    (503, "node is not a master", ErrorCode::NotMaster),
    (
        503,
        "the request may have been applied",
        ErrorCode::Unanswered,
    ),
    (
        503,
        "the request may still take effect",
        ErrorCode::Unanswered,
    ),
];

/// The code that the current release gives to this error.
pub(crate) fn code_of(status: u16, message: &str) -> ErrorCode {
    let known = SENTENCES
        .iter()
        .find(|it| it.0 == status && message.contains(it.1));
    known.map_or_else(|| ErrorCode::of_status(status), |it| it.2)
}
