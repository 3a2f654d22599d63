//! Serves join tokens.

use http::StatusCode;
use shoal_serve_core::route::security::JoinTokenRoute;

use super::{Call, Outcome, problem};

impl Call<'_> {
    pub(super) async fn join_tokens(&self, _route: JoinTokenRoute) -> Outcome {
        Err(problem(
            StatusCode::NOT_FOUND,
            "this build does not serve join tokens",
            "",
        ))
    }
}
