//! The context that each handler receives. Handlers are functions of their modules, and `serve` routes to them.

use std::sync::Arc;

use http::{HeaderMap, StatusCode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use shoal_auth::authorize::{Action, Caller, List, Object, Sight};
use shoal_consequences::Change;
use shoal_http::query::query;
use shoal_http::reply::{self, Reply};
use shoal_master::{Answer, View};
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::Review;
use shoal_serve_core::state::Api;
use shoal_v1::warning::Warning;

use super::{Outcome, allowed, busy, put_age, refusal, unexpected};

/// A request whose body has been read, and the node that serves it.
pub(super) struct Call<'a> {
    pub(super) api: &'a Arc<Api>,
    pub(super) caller: &'a Caller,
    pub(super) master: &'a Mailbox,
    pub(super) query: Option<&'a str>,
    pub(super) review: Review,
    pub(super) headers: &'a HeaderMap,
    pub(super) body: &'a [u8],
}

impl Call<'_> {
    /// The value of a query parameter.
    pub(super) fn parameter(&self, name: &str) -> Option<String> {
        query(self.query, name)
    }

    /// Whether the caller may do this to what the request names.
    pub(super) fn may(&self, list: List, object: Object<'_>) -> Result<(), Box<Reply>> {
        let policy = &self.api.policy;
        allowed(policy.authorize(self.caller, Action::Ruled(list), object))
    }

    /// The consequences of a change that may be made now. A dry run ends here.
    pub(super) async fn check(
        &self,
        view: &View,
        change: Change,
    ) -> Result<Vec<Warning>, Box<Reply>> {
        self.review.check(self.api, self.caller, view, change).await
    }

    /// The caller's visibility filter.
    pub(super) fn sight(&self) -> Sight {
        self.api.policy.sight(self.caller)
    }

    /// Parses the body as JSON. An empty body counts as an empty object.
    pub(super) fn json<T: DeserializeOwned>(&self) -> Result<T, Box<Reply>> {
        let text: &[u8] = if self.body.is_empty() {
            b"{}"
        } else {
            self.body
        };
        serde_json::from_slice(text).map_err(|error| {
            Box::new(reply::problem(
                StatusCode::BAD_REQUEST,
                "the request body is invalid",
                reply::excerpt(&error),
                "",
            ))
        })
    }

    /// A linearizable view of the ledger, or the local copy with `stale=ok`.
    pub(super) async fn view(&self) -> Result<View, Box<Reply>> {
        match self.parameter("stale").as_deref() {
            Some("ok") => self.stale().await,
            Some(_) | None => self.ask_for_view(shoal_master::Request::Read).await,
        }
    }

    /// Serializes a listing on another thread, so that it blocks neither the state machine nor
    /// other connections.
    pub(super) async fn written<T: Serialize>(
        &self,
        view: View,
        write: impl FnOnce(&View) -> T + Send + 'static,
    ) -> Outcome {
        let of = (view.index, view.age);
        let write =
            move || serde_json::to_string(&write(&view)).expect("a listing is plain data") + "\n";
        let written = shoal_serve_core::listing::written(self.api, "application/json", write).await;
        let mut reply = written.map_err(|_| busy())?;
        put_age(&mut reply, of);
        Ok(reply)
    }

    /// This master's copy of the ledger, which may be stale.
    pub(super) async fn stale(&self) -> Result<View, Box<Reply>> {
        self.ask_for_view(shoal_master::Request::ReadStale).await
    }

    /// Sends a read request to the master, and returns its view of the ledger.
    pub(super) async fn ask_for_view(
        &self,
        request: shoal_master::Request,
    ) -> Result<View, Box<Reply>> {
        match self.master.ask(request).await {
            Answer::State(view) => Ok(view),
            Answer::Refused(refused) => Err(Box::new(refusal(&refused))),
            Answer::Done
            | Answer::RunCreated(_)
            | Answer::Deployed(_)
            | Answer::Batch(_)
            | Answer::File(_)
            | Answer::Explained(_) => Err(Box::new(unexpected())),
        }
    }
}
