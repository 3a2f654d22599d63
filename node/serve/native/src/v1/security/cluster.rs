//! Serves the cluster's certificates and keys.

use http::StatusCode;
use shoal_serve_core::route::security::ClusterRoute;

use super::{Call, Outcome, problem};

impl Call<'_> {
    pub(super) async fn cluster(&self, _route: ClusterRoute) -> Outcome {
        Err(problem(
            StatusCode::NOT_FOUND,
            "this build does not serve the cluster's certificates and keys",
            "",
        ))
    }
}
