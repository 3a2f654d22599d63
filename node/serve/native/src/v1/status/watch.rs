//! Runs the controllers [`Alerts`] and [`Problems`] with the analysis of `shoal status`.

use std::sync::Arc;

use shoal_api::{ServiceId, Timestamp};
use shoal_auth::authorize::Sight;
use shoal_builtin::services::ServiceRow;
use shoal_controllers::alerts::{Alerts, Diagnosis, Diagnostics};
use shoal_controllers::health::Deployment;
use shoal_controllers::problems::{Problem, Problems, Source};
use shoal_master::View;
use shoal_master_shell::controllers::Driver;
use shoal_serve_core::state::Api;
use shoal_status::{Examined, Inspector, blocker};

use super::{observe, of_ledger};

/// Runs the controller [`Problems`].
pub async fn run_problems(driver: Driver, api: Arc<Api>) {
    let new = || Problems::new(Leader(Arc::clone(&api)), api.facts.channels.records());
    driver.run(new, |effect, _| match effect {}).await;
}

#[derive(Debug)]
struct Leader(Arc<Api>);

impl Source for Leader {
    fn problems(&self, view: &View, _: Timestamp) -> Vec<Problem> {
        Inspector::new(view, &Sight::default(), observe(&self.0, view)).incidents()
    }
}

/// Runs the controller [`Alerts`].
pub async fn run(driver: Driver) {
    driver
        .run(
            || Alerts::new(Status::default()),
            |effect, _| match effect {},
        )
        .await;
}

#[derive(Debug, Default)]
struct Status(Sight);

impl Diagnostics for Status {
    fn of<'a>(
        &'a self,
        view: &'a View,
    ) -> impl Fn(&ServiceId, &ServiceRow, Option<Deployment<'_>>) -> Diagnosis + 'a {
        let inspector = of_ledger(view, &self.0);
        move |id, row, deployment| {
            let Examined {
                placement,
                problems,
                ..
            } = inspector.examine(id, row, deployment);
            let problem = problems.into_iter().find(|it| it.kind == "service");
            Diagnosis {
                is_blocked: placement.as_ref().and_then(blocker).is_some(),
                problem: problem.map(|it| it.message),
            }
        }
    }
}
