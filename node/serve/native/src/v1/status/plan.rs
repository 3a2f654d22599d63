//! `POST /shoal/v1/plan`: parses the definitions whose placement is to be tried.

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_chronos::Dialect;
use shoal_http::reply::{self, Reply};
use shoal_marathon::{App, keep_equivalent};
use shoal_v1::placement::{PlanRequest, PlannedService};

use super::super::{Call, Outcome, allowed};
use super::Inspector;
use crate::placement::plan::{Change, Changes, forecast};

impl Call<'_> {
    pub(super) async fn plan(&self) -> Outcome {
        let request: PlanRequest = self.json()?;
        let apps = request.services.into_iter().map(read_service);
        let apps = apps.collect::<Result<Vec<App>, _>>()?;
        let removed = request.removed.iter().map(|id| read_id(id));
        let removed = removed.collect::<Result<Vec<ServiceId>, _>>()?;
        let now = shoal_host::clock::calendar();
        let jobs = request.jobs.iter().map(|job| {
            let job = shoal_chronos::read(job, Dialect::Three, now);
            job.map(|job| (job.name, job.spec.task))
                .map_err(|why| invalid("a job", why))
        });
        let jobs = jobs.collect::<Result<Vec<_>, _>>()?;
        allowed(
            self.caller
                .check_prefix("plan these definitions", |prefix| {
                    let mut ids = apps.iter().map(|app| &app.id).chain(&removed);
                    ids.all(|id| prefix.covers(id.as_str()))
                        && jobs
                            .iter()
                            .all(|(name, _)| prefix.covers_name(name.as_str()))
                }),
        )?;
        let (view, sight) = (self.view().await?, self.sight());
        self.written(view, move |view| {
            let inspector = Inspector::new(view, &sight);
            let existing = |id: &ServiceId| {
                view.state
                    .services
                    .service(id)
                    .filter(|_| inspector.seen.service(id))
            };
            let services = apps.into_iter().map(|App { id, mut spec }| {
                let old = existing(&id);
                if let Some(old) = old {
                    keep_equivalent(&old.spec, &mut spec);
                }
                Change { id, spec, old }
            });
            let changes = Changes {
                services: services.collect(),
                removed: removed.iter().filter_map(existing).collect(),
                jobs,
            };
            forecast(&view.state, inspector.new_cluster(), changes)
        })
        .await
    }
}

fn read_id(id: &str) -> Result<ServiceId, Box<Reply>> {
    ServiceId::new(id).map_err(|why| invalid(&format!("the service id '{id:.200}'"), why))
}

fn read_service(service: PlannedService) -> Result<App, Box<Reply>> {
    let (id, definition) = (read_id(&service.id)?, &service.definition);
    let app = match definition.contains_key("containers") {
        true => App::read_pod(id, definition, ""),
        false => App::read(id, definition, ""),
    };
    let subject = format!("the definition of {}", service.id);
    let mut app = app.map_err(|problem| invalid(&subject, problem.to_json().to_string()))?;
    app.spec.instances = service.instances;
    Ok(app)
}

fn invalid(subject: &str, detail: String) -> Box<Reply> {
    let error = format!("{subject} is invalid");
    Box::new(reply::problem(StatusCode::BAD_REQUEST, error, detail, ""))
}
