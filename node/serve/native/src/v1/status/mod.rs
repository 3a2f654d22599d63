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

use super::{Call, Outcome, listing};
pub use observe::observe;

impl Call<'_> {
    pub(super) async fn status(&self, route: StatusRoute) -> Outcome {
        match route {
            StatusRoute::Cluster => self.overview().await,
            StatusRoute::Summary => self.summary().await,
            StatusRoute::One(name) => self.detail(&name).await,
            StatusRoute::Services => self.list_services().await,
            StatusRoute::Service(name) => self.show_service(&name).await,
            StatusRoute::Plan => self.plan().await,
            StatusRoute::Project => self.plan_project().await,
        }
    }

    /// The current ledger. Without a leader it is this master's copy, and `leader` is `None`.
    async fn best_view(&self) -> Result<View, Box<Reply>> {
        let leadership = self.api.board.leadership();
        if leadership.is_some_and(|now| now.leader.is_some())
            && let Ok(view) = self.view().await
        {
            return Ok(view);
        }
        let mut view = self.stale().await?;
        view.leader = None;
        Ok(view)
    }

    async fn overview(&self) -> Outcome {
        let (view, sight) = (self.best_view().await?, self.sight());
        let api = Arc::clone(self.api);
        let write = move |view: &View| Inspector::new(view, &sight, observe(&api, view)).overview();
        self.written(view, write).await
    }

    async fn detail(&self, name: &str) -> Outcome {
        let (view, sight) = (self.best_view().await?, self.sight());
        let inspector = Inspector::new(&view, &sight, observe(self.api, &view));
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
}

/// An inspector for the summaries of services and jobs, which need no reports.
pub(super) fn of_ledger<'a>(view: &'a View, sight: &'a Sight) -> Inspector<'a> {
    Inspector::new(view, sight, Observed::at(shoal_host::clock::calendar()))
}
