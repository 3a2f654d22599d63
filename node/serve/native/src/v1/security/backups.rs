//! Serves the list of scheduled backups.

use http::StatusCode;

use super::{Call, Outcome, problem};

impl Call<'_> {
    pub(super) async fn backups(&self) -> Outcome {
        Err(problem(
            StatusCode::NOT_FOUND,
            "this build does not serve the list of scheduled backups",
            "",
        ))
    }
}
