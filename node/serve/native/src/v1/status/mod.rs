//! `/shoal/v1/status` and `/shoal/v1/plan`: what is wrong, and what would not fit.

mod list;
pub mod metrics;
mod observe;
mod plan;
mod summary;
pub mod watch;

use std::sync::Arc;

use http::StatusCode;
use shoal_auth::authorize::Sight;
use shoal_http::reply::{self, Reply};
use shoal_master::View;
use shoal_serve_core::route::StatusRoute;
use shoal_status::{Inspector, Observed};

use super::projects;
use super::{Call, Outcome, listing};
pub use observe::observe;

pub(super) async fn status(call: &Call<'_>, route: StatusRoute) -> Outcome {
    match route {
        StatusRoute::Cluster => overview(call).await,
        StatusRoute::Summary => summary::summary(call).await,
        StatusRoute::One(name) => detail(call, &name).await,
        StatusRoute::Services => list::list_services(call).await,
        StatusRoute::Service(name) => list::show_service(call, &name).await,
        StatusRoute::Plan => plan::plan(call).await,
        StatusRoute::Project => projects::plan_project(call).await,
    }
}

/// The current ledger. Without a leader it is this master's copy, and `leader` is `None`.
async fn best_view(call: &Call<'_>) -> Result<View, Box<Reply>> {
    let leadership = call.api.board.leadership();
    if leadership.is_some_and(|now| now.leader.is_some())
        && let Ok(view) = call.view().await
    {
        return Ok(view);
    }
    let mut view = call.stale().await?;
    view.leader = None;
    Ok(view)
}

async fn overview(call: &Call<'_>) -> Outcome {
    let (view, sight) = (best_view(call).await?, call.sight());
    let api = Arc::clone(call.api);
    let write = move |view: &View| Inspector::new(view, &sight, observe(&api, view)).overview();
    call.written(view, write).await
}

async fn detail(call: &Call<'_>, name: &str) -> Outcome {
    let (view, sight) = (best_view(call).await?, call.sight());
    let inspector = Inspector::new(&view, &sight, observe(call.api, &view));
    let Some(detail) = inspector.detail(name) else {
        let error = format!("no service or job is named '{name:.200}'");
        let hint = "`shoal status` lists them";
        return Err(Box::new(reply::problem(
            StatusCode::NOT_FOUND,
            error,
            "",
            hint,
        )));
    };
    Ok(listing(&view, &detail))
}

/// An inspector for the summaries of services and jobs, which need no reports.
pub(super) fn of_ledger<'a>(view: &'a View, sight: &'a Sight) -> Inspector<'a> {
    Inspector::new(view, sight, Observed::at(shoal_host::clock::calendar()))
}
