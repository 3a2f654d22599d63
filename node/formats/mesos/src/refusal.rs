//! Request errors, with Mesos' status codes and messages.
//!
//! Clients match on the code and sometimes on the message, so the messages are part of the
//! contract.

use thiserror::Error;

use crate::codec::DecodeError;

/// Why a request is rejected. Nothing changed. The message is the body of the response.
#[derive(Clone, Debug, PartialEq, Eq, Error)]
pub enum Refusal {
    /// The method is not POST. The response has `Allow: POST`.
    #[error("405 Method Not Allowed. Expecting one of {{ 'POST' }}, but received '{method}'.")]
    Method {
        /// As sent.
        method: String,
    },
    /// The `Content-Type` header is missing.
    #[error("Expecting 'Content-Type' to be present")]
    NoContentType,
    /// The content type is unsupported.
    #[error("Expecting 'Content-Type' of application/json or application/x-protobuf")]
    ContentType,
    /// The `Accept` header allows no supported type.
    #[error("Expecting 'Accept' to allow 'application/x-protobuf' or 'application/json'")]
    Accept,
    /// The accepted types of a stream are unsupported. The message names the expected ones.
    #[error("{0}")]
    NotAcceptable(String),
    /// The call does not accept a stream, or the stream's type is wrong. The message names the
    /// expected type.
    #[error("{0}")]
    MediaType(String),
    /// The body cannot be read.
    #[error(transparent)]
    Body(#[from] DecodeError),
    /// A scheduler call is invalid.
    #[error("Failed to validate scheduler::Call: {0}")]
    Invalid(String),
    /// A call of the operator or executor API is invalid.
    #[error("Failed to validate {api}::Call: {why}")]
    InvalidOperation {
        /// `master`, `agent` or `Executor`.
        api: &'static str,
        /// The validation error.
        why: String,
    },
    /// The call is invalid for this framework, for the reason in the message.
    #[error("{0}")]
    Bad(String),
    /// A subscription has a stream id.
    #[error("Subscribe calls should not include the 'Mesos-Stream-Id' header")]
    SubscribeWithStream,
    /// No framework has that id.
    #[error("Framework cannot be found")]
    UnknownFramework,
    /// The agent has no such executor.
    #[error("Executor cannot be found")]
    UnknownExecutor,
    /// The executor has no stream at the moment.
    #[error("Executor is not subscribed")]
    ExecutorNotSubscribed,
    /// The framework belongs to another principal.
    #[error(
        "Authenticated principal '{authenticated}' does not match principal '{framework}' set in \
         `FrameworkInfo`"
    )]
    Principal {
        /// The caller's principal.
        authenticated: String,
        /// The framework's principal. May be empty.
        framework: String,
    },
    /// The framework has no stream at the moment.
    #[error("Framework is not subscribed")]
    NotSubscribed,
    /// The call has no stream id.
    #[error("All non-subscribe calls should include the 'Mesos-Stream-Id' header")]
    NoStream,
    /// A call on a stream that is not the framework's.
    #[error(
        "The stream ID '{stream}' included in this request didn't match the stream ID currently \
         associated with framework ID {framework}"
    )]
    OtherStream {
        /// As sent, shortened.
        stream: String,
        /// As sent.
        framework: String,
    },
    /// The call is not implemented. The message names the feature.
    #[error("501 Not Implemented. {0}")]
    NotImplemented(String),
    /// The request cannot be served now: there is no leader, or the outcome is unknown.
    #[error("503 Service Unavailable. {0}")]
    Unavailable(String),
}

impl Refusal {
    /// The status code of the answer.
    pub fn status(&self) -> u16 {
        match self {
            Refusal::Method { .. } => 405,
            Refusal::ContentType | Refusal::MediaType(_) => 415,
            Refusal::Accept | Refusal::NotAcceptable(_) => 406,
            Refusal::Body(DecodeError::TooLarge | DecodeError::TooMuch(_)) => 413,
            Refusal::NotSubscribed | Refusal::ExecutorNotSubscribed => 403,
            Refusal::NotImplemented(_) => 501,
            Refusal::Unavailable(_) => 503,
            Refusal::NoContentType
            | Refusal::Body(
                DecodeError::Syntax { .. }
                | DecodeError::Trailing { .. }
                | DecodeError::Fields { .. }
                | DecodeError::Protobuf { .. },
            )
            | Refusal::Invalid(_)
            | Refusal::Bad(_)
            | Refusal::InvalidOperation { .. }
            | Refusal::SubscribeWithStream
            | Refusal::UnknownFramework
            | Refusal::UnknownExecutor
            | Refusal::Principal { .. }
            | Refusal::NoStream
            | Refusal::OtherStream { .. } => 400,
        }
    }
}
