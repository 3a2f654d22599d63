//! `POST /shoal/v1/plan`: parses the definitions of a dry run.

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_chronos::Dialect;
use shoal_http::reply::{self, Reply};
use shoal_marathon::App;
use shoal_v1::placement::{PlanRequest, PlannedService};
use shoal_v1::services::Plan;

use super::super::apply::{Foreign, Planner, aside};
use super::super::projects::OldClient;
use super::super::{Call, Outcome, allowed, put_age};

pub(super) async fn plan(call: &Call<'_>) -> Outcome {
    let mut request: PlanRequest = call.json()?;
    let services = request.services.into_iter().map(read_service);
    let removed = request.removed.iter().map(|id| read_id(id));
    let now = shoal_host::clock::calendar();
    let jobs = request.jobs.iter().map(|job| {
        shoal_chronos::read(job, Dialect::Three, now).map_err(|why| invalid("a job", why))
    });
    let all = Foreign {
        services: services.collect::<Result<_, _>>()?,
        removed: removed.collect::<Result<_, _>>()?,
        jobs: jobs.collect::<Result<_, _>>()?,
    };
    let action = "plan these definitions";
    allowed(call.caller.check_prefix(action, |prefix| {
        let mut ids = all.services.iter().map(|app| &app.id).chain(&all.removed);
        ids.all(|id| prefix.covers(id.as_str()))
            && (all.jobs.iter()).all(|job| prefix.covers_name(job.name.as_str()))
    }))?;
    let view = call.view().await?;
    if let Some((old, apply)) = OldClient::of(call.headers).zip(request.apply.as_mut()) {
        old.correct_all(call.api, call.caller, &view.state, &mut apply.service);
    }
    let age = (view.index, view.age);
    let planner = Planner::new(call.api, call.caller, view, call.review.clone());
    let plan = move || match request.apply {
        Some(native) => Ok(planner.plan(&native, all)?),
        None => Ok(Plan {
            forecast: planner.forecast(all),
            changes: Vec::new(),
            warnings: Vec::new(),
            findings: Vec::new(),
        }),
    };
    let mut reply = aside(call.api, plan).await?;
    put_age(&mut reply, age);
    Ok(reply)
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
