//! Serves the audit log.

use http::StatusCode;

use super::{Call, Outcome, problem};

impl Call<'_> {
    pub(super) async fn audit(&self) -> Outcome {
        Err(problem(
            StatusCode::NOT_FOUND,
            "this build does not serve the audit log",
            "",
        ))
    }
}
