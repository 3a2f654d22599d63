//! The Mesos v1 operator API on a master: `POST /api/v1`.
//!
//! Every master serves reads from its own replica of the ledger, once that is current. Writes go to
//! the leader. The few unsupported calls return an error.

mod calls;
mod orders;
pub mod stream;
mod translate;

pub use calls::operate;

use std::sync::Arc;

use http::Request;
use hyper::body::Incoming;
use shoal_auth::authorize::Caller;
use shoal_http::reply::{self, Reply};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::operator;
use shoal_serve_core::state::Api;

use crate::v1::{Heading, read_call, refused};

/// Answers one call.
pub async fn call(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    request: Request<Incoming>,
) -> Reply {
    let (parts, incoming) = request.into_parts();
    let bytes = match read_call(&parts.headers, incoming).await {
        Ok(bytes) => bytes,
        Err(refusal) => return *refusal,
    };
    match operator::to_master(&Heading::of(&parts).by(caller).head(), &bytes) {
        Err(refusal) => refused(&refusal),
        Ok(asked) => {
            crate::audit::operator_call(&asked.call);
            let (action, object) = calls::wanted(asked.call.r#type());
            match api.policy.authorize(caller, action, object) {
                Ok(()) => calls::answer(api, caller, master, asked).await,
                Err(denied) => reply::forbidden(&denied),
            }
        }
    }
}
