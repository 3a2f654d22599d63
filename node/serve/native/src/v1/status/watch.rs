//! Runs the controller [`Alerts`] with the analysis of `shoal status`.

use shoal_api::ServiceId;
use shoal_auth::authorize::Sight;
use shoal_builtin::services::ServiceRow;
use shoal_controllers::alerts::{Alerts, Diagnosis, Diagnostics};
use shoal_controllers::health::Deployment;
use shoal_master::View;
use shoal_master_shell::controllers::Driver;
use shoal_status::{Examined, blocker};

use super::of_ledger;

/// Runs the controller.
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
