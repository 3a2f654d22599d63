//! `/shoal/v1/services`: the health of each service, and what it runs.

use std::collections::BTreeSet;

use http::StatusCode;
use shoal_api::TaskState;
use shoal_api::service::ServiceKind;
use shoal_auth::authorize::Sight;
use shoal_builtin::services::ServiceRow;
use shoal_http::reply;
use shoal_spec::export;
use shoal_spec::model::Command;
use shoal_v1::services::{STATES, ServiceDetails, ServiceEntry, ServiceList};
use shoal_v1::status::ServiceSummary;

use super::super::paging::Paging;
use super::{Call, Inspector, Outcome, listing, of_ledger};
use crate::limits::LISTED_COMMAND_CHARS;
use crate::v1::rollouts;

pub(super) async fn list_services(call: &Call<'_>) -> Outcome {
    let (paging, state) = (Paging::of(call.query)?, call.parameter("state"));
    if let Some(state) = state.as_deref().filter(|state| !STATES.contains(state)) {
        let error = format!("'{state:.40}' is not a state of services");
        let hint = format!("use one of {}", STATES.join(", "));
        let refusal = reply::problem(StatusCode::BAD_REQUEST, error, "", hint);
        return Err(Box::new(refusal));
    }
    let (view, sight) = (super::best_view(call).await?, call.sight());
    call.written(view, move |view| {
        let inspector = of_ledger(view, &sight);
        let (summarize, details) = (inspector.summarizer(), details(&inspector));
        let rows = view.state.services.services().filter_map(|(id, row)| {
            let names = [id.as_str(), site(row).unwrap_or_default()];
            if !inspector.seen.service(id) || !paging.matches(&names) {
                return None;
            }
            // Without a filter, only the rows of the page are examined.
            let summary = state.is_some().then(|| summarize(id, row));
            let matches = summary.as_ref().map(|it| &it.state) == state.as_ref();
            matches.then_some((id, row, summary))
        });
        let (page, total) = paging.page(rows);
        let services = page.into_iter().map(|(id, row, summary)| {
            entry(
                &sight,
                row,
                summary.unwrap_or_else(|| summarize(id, row)),
                details(row),
            )
        });
        let services = services.collect();
        ServiceList { services, total }
    })
    .await
}

pub(super) async fn show_service(call: &Call<'_>, name: &str) -> Outcome {
    let (view, sight) = (super::best_view(call).await?, call.sight());
    let (id, row) = rollouts::visible_service(call, &view, name)?;
    let inspector = of_ledger(&view, &sight);
    let summary = inspector.summarizer()(&id, row);
    let details = details(&inspector)(row);
    Ok(listing(&view, &entry(&sight, row, summary, details)))
}

fn site(row: &ServiceRow) -> Option<&str> {
    row.spec.site().map(|it| &*it.site)
}

/// A function that returns the details of one service.
fn details(inspector: &Inspector<'_>) -> impl Fn(&ServiceRow) -> ServiceDetails {
    let services = &inspector.view.state.services;
    let actions = services
        .deployments()
        .flat_map(|(_, row)| row.steps.iter().flatten());
    let deploying: BTreeSet<u64> = actions.map(|action| action.number).collect();
    move |row| {
        let (spec, mut running, mut passing) = (&row.spec, 0, 0);
        for placed in services
            .instances_of(row.number)
            .filter_map(|(_, one)| one.placed())
            .filter(|it| !inspector.assessor.is_lost(row, it))
        {
            running += u32::from(!matches!(
                placed.state,
                TaskState::Staging | TaskState::Starting
            ));
            passing += u32::from(placed.checked && placed.healthy == Some(true));
        }
        let is_checked =
            !spec.health.is_empty() || spec.containers().iter().any(|it| it.health.is_some());
        ServiceDetails {
            instances: spec.instances,
            running,
            passing: is_checked.then_some(passing),
            deploying: deploying.contains(&row.number),
            last_failure: row.failure.as_ref().map(|it| it.message.to_string()),
            depends_on: spec.dependencies.iter().map(ToString::to_string).collect(),
        }
    }
}

fn entry(
    sight: &Sight,
    row: &ServiceRow,
    summary: ServiceSummary,
    details: ServiceDetails,
) -> ServiceEntry {
    let (native, resources) = (export::service(&row.spec).native, &row.spec.task.resources);
    let scaling = match row.spec.kind {
        ServiceKind::Counted => "fixed",
        ServiceKind::Scaled(_) => "autoscaled",
        ServiceKind::Everywhere => "system",
    };
    let command = native.command.map(|command| match command {
        Command::Shell(_) | Command::Exec(_) if sight.hides_values() => export::HIDDEN.to_owned(),
        Command::Shell(line) => line,
        Command::Exec(words) => words.join(" "),
    });
    ServiceEntry {
        summary,
        scaling: scaling.to_owned(),
        changed: row.version.as_seconds(),
        site: site(row).map(str::to_owned),
        image: native.image.map(|image| image.0.name),
        command: command.map(|line| format!("{line:.LISTED_COMMAND_CHARS$}")),
        sidecars: native.sidecars.into_keys().collect(),
        labels: native.labels,
        cpus: resources.scalar("cpus").as_f64(),
        memory: resources.scalar("mem").as_f64(),
        details: Some(details),
    }
}
