//! Serves secrets.

use http::StatusCode;
use shoal_serve_core::route::security::SecretRoute;

use super::{Call, Outcome, problem};

impl Call<'_> {
    pub(super) async fn secrets(&self, _route: SecretRoute) -> Outcome {
        Err(problem(
            StatusCode::NOT_FOUND,
            "this build does not serve secrets",
            "",
        ))
    }
}
