//! Ends streams and other long requests when their token is revoked or expires.

use std::sync::Arc;

use shoal_auth::authorize::Caller;
use shoal_auth::grant::Grant;
use shoal_auth::tokens::Rejected;
use shoal_http::reply::{Reply, ReplyBody};
use tokio::sync::mpsc;

use crate::route::Door;
use crate::state::Api;
use crate::{authentication, limits};

/// The continuing validity of a caller's authentication.
#[derive(Debug)]
pub struct Lease(Option<(Arc<Api>, Holder)>);

#[derive(Debug)]
enum Holder {
    Token(Arc<Grant>),
    /// An anonymous caller during a migration to TLS, until the migration ends.
    Anonymous,
}

impl Lease {
    /// The lease of a caller. Root, executors and principals of a credentials file have one that never lapses.
    pub fn of(api: &Arc<Api>, door: Door, caller: &Caller) -> Lease {
        let is_anonymous =
            api.trust.get().is_some() && door == Door::Node && caller.principal.is_none();
        let token = caller
            .grant
            .clone()
            .filter(|_| !crate::root::is_root(caller))
            .map(Holder::Token);
        let holder = token.or(is_anonymous.then_some(Holder::Anonymous));
        Lease(holder.map(|holder| (Arc::clone(api), holder)))
    }

    fn is_valid(&self) -> bool {
        match &self.0 {
            None => true,
            Some((api, Holder::Anonymous)) => !api.requires_tokens(),
            Some((api, Holder::Token(grant))) => api.trust.get().is_some_and(|trust| {
                let (record, version) = authentication::find(api, trust, &grant.id);
                // A linearizable read can find a token before this node's copy has it.
                let expires = match version < grant.version {
                    true => Some(grant.expires),
                    false => record.map(|record| record.expires),
                };
                expires.is_some_and(|it| it.is_none_or(|at| authentication::now() < at))
            }),
        }
    }

    /// Runs `work` to its end, or drops it and returns `None` when the lease lapses.
    pub async fn during<T>(&self, work: impl Future<Output = T>) -> Option<T> {
        if self.0.is_none() {
            return Some(work.await);
        }
        // Polling also notices a step of the calendar clock.
        let lapse = async {
            while self.is_valid() {
                tokio::time::sleep(limits::TOKEN_RECHECK).await;
            }
        };
        tokio::select! {
            biased;
            () = lapse => None,
            result = work => Some(result),
        }
    }

    /// Makes a streamed response end when the lease lapses.
    pub fn guard(self, reply: Reply) -> Reply {
        reply.map(|body| {
            let ReplyBody::Stream(mut source) = body else {
                return body;
            };
            if self.0.is_none() {
                return ReplyBody::Stream(source);
            }
            let (sink, body) = mpsc::channel(1);
            tokio::spawn(async move {
                let forward = async {
                    while let Some(piece) = source.recv().await
                        && self.is_valid()
                        && sink.send(piece).await.is_ok()
                    {}
                };
                tokio::select! {
                    _ = self.during(forward) => {}
                    () = sink.closed() => {}
                }
            });
            ReplyBody::Stream(body)
        })
    }
}

/// The response to a request whose lease lapsed before it was answered.
pub fn lapsed() -> Reply {
    authentication::refusal(Rejected::Invalid, "")
}
