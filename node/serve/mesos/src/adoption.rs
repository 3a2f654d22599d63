//! Lets a framework that registered before a migration to TLS continue with an API token.
//!
//! A framework's principal cannot change, and a token's principal is `token:NAME`. So a token also acts for a framework
//! without a principal, and for one whose principal is the token's name.

use http::request::Parts;
use shoal_api::FrameworkId;
use shoal_auth::authorize::Caller;
use shoal_master::{Answer, Request};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::call::{Request as Asked, receive};
use shoal_mesos::refusal::Refusal;

use crate::v1::Heading;

/// Parses a scheduler call, and returns it with the caller as the named framework knows it.
pub(crate) async fn receive_as(
    caller: &Caller,
    master: &Mailbox,
    parts: &Parts,
    body: &[u8],
) -> (Caller, Result<Asked, Refusal>) {
    let mut caller = caller.clone();
    let asked = receive(&Heading::of(parts).by(&caller).head(), body);
    if let Some(grant) = &caller.grant
        && let Some(id) = framework_of(&asked, parts, body)
        && let Answer::State(view) = master.ask(Request::ReadStale).await
        && let Some(row) = view.state.offers.framework(&id)
        && (row.info.principal.as_ref()).is_none_or(|own| own.as_str() == grant.name)
    {
        caller.principal.clone_from(&row.info.principal);
        let asked = receive(&Heading::of(parts).by(&caller).head(), body);
        return (caller, asked);
    }
    (caller, asked)
}

fn framework_of(asked: &Result<Asked, Refusal>, parts: &Parts, body: &[u8]) -> Option<FrameworkId> {
    let id = |asked: &Asked| match asked {
        Asked::Call(call) => FrameworkId::new(call.framework()).ok(),
        Asked::Subscribe { framework, .. } => framework.as_ref().ok()?.info.id.clone(),
    };
    match asked {
        Ok(asked) => id(asked),
        // A subscription that names its old principal is invalid for the token's.
        Err(_) => id(&receive(&Heading::of(parts).head(), body).ok()?),
    }
}
