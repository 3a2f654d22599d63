//! The errors that the ingress answers itself. Their texts name no service and no address.

use http::StatusCode;

use crate::counters::Reason;

/// Why a request gets no response from an instance.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum Refusal {
    Malformed(&'static str),
    NoRoute,
    SlowBody,
    LargeBody,
    Unreachable,
    NoResponse,
    NoInstance,
    NoCertificate,
    Overload,
    SlowInstance,
    Forbidden,
    UnknownClient,
    ManyPasswords,
    NoApprover,
    Misconfigured,
}

impl Refusal {
    pub fn class(self) -> (StatusCode, Reason) {
        match self {
            Self::Malformed(_) => (StatusCode::BAD_REQUEST, Reason::BadRequest),
            Self::NoRoute => (StatusCode::NOT_FOUND, Reason::NoRoute),
            Self::SlowBody => (StatusCode::REQUEST_TIMEOUT, Reason::BadRequest),
            Self::LargeBody => (StatusCode::PAYLOAD_TOO_LARGE, Reason::BadRequest),
            Self::Unreachable | Self::NoResponse => (StatusCode::BAD_GATEWAY, Reason::Backend),
            Self::NoInstance => (StatusCode::SERVICE_UNAVAILABLE, Reason::NoInstance),
            Self::NoCertificate => (StatusCode::SERVICE_UNAVAILABLE, Reason::Handshake),
            Self::Overload => (StatusCode::SERVICE_UNAVAILABLE, Reason::Overload),
            Self::SlowInstance => (StatusCode::GATEWAY_TIMEOUT, Reason::Timeout),
            Self::Forbidden => (StatusCode::FORBIDDEN, Reason::BadRequest),
            Self::UnknownClient => (StatusCode::FORBIDDEN, Reason::UnknownClient),
            Self::ManyPasswords => (StatusCode::TOO_MANY_REQUESTS, Reason::BadRequest),
            Self::NoApprover | Self::Misconfigured => {
                (StatusCode::SERVICE_UNAVAILABLE, Reason::Backend)
            }
        }
    }
}

impl std::fmt::Display for Refusal {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.write_str(match self {
            Self::Malformed(why) => why,
            Self::NoRoute => "no service has this host name and path",
            Self::SlowBody => "the request body arrived too slowly",
            Self::LargeBody => "the request body is too large",
            Self::Unreachable => "no instance of the service accepts connections",
            Self::NoResponse => "the service sent no valid response",
            Self::NoInstance => "the service has no ready instance",
            Self::NoCertificate => "this host requires HTTPS, but has no certificate yet",
            Self::Overload => "the ingress has too many open requests",
            Self::SlowInstance => "the service did not respond in time",
            Self::Forbidden => "requests from this address are not allowed",
            Self::UnknownClient => "the load balancer has sent no client address",
            Self::ManyPasswords => "too many passwords are waiting to be checked; try again",
            Self::NoApprover => "the authentication service is unavailable",
            Self::Misconfigured => "the options of this route cannot be applied",
        })
    }
}

impl std::error::Error for Refusal {}
