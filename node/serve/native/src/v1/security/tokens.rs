//! Serves API tokens.

use http::StatusCode;
use shoal_serve_core::route::security::TokenRoute;

use super::{Call, Outcome, problem};

impl Call<'_> {
    pub(super) async fn tokens(&self, _route: TokenRoute) -> Outcome {
        Err(problem(
            StatusCode::NOT_FOUND,
            "this build does not serve API tokens",
            "",
        ))
    }
}
