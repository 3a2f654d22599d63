//! Lets a framework that registered before a migration to TLS continue with an API token.
//!
//! A framework's principal cannot change, and a token's principal is `token:NAME`. So a token also acts for a framework
//! without a principal, and for one whose principal is the token's name.

use http::request::Parts;
use shoal_api::FrameworkId;
use shoal_auth::authorize::Caller;
use shoal_master::{Answer, Request};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_mesos::call::{Request as Asked, Standing, receive};
use shoal_mesos::refusal::Refusal;

use crate::v1::Heading;

/// A parsed scheduler call.
pub(crate) struct Parsed {
    /// The caller, with the principal by which its framework knows it.
    pub(crate) caller: Caller,
    pub(crate) asked: Result<Asked, Refusal>,
    /// The named framework in this master's state, which may be stale. Only for a caller with a token.
    pub(crate) local: Option<Standing>,
}

pub(crate) async fn parse(caller: &Caller, master: &Mailbox, parts: &Parts, body: &[u8]) -> Parsed {
    let (mut caller, mut local) = (caller.clone(), None);
    let mut asked = receive(&Heading::of(parts).by(&caller).head(), body);
    if let Some(grant) = &caller.grant
        && let Some(id) = framework_of(&asked, parts, body)
        && let Answer::State(view) = master.ask(Request::ReadStale).await
        && let Some(row) = view.state.offers.framework(&id)
    {
        let principal = row.info.principal.clone();
        if (principal.as_ref()).is_none_or(|own| own.as_str() == grant.name) {
            caller.principal.clone_from(&principal);
            asked = receive(&Heading::of(parts).by(&caller).head(), body);
        }
        let stream = row.stream().map(|(stream, _)| stream);
        local = Some(Standing { principal, stream });
    }
    Parsed {
        caller,
        asked,
        local,
    }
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
