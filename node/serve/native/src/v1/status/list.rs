//! `/shoal/v1/services`: the health of each service, and what it runs.

use http::StatusCode;
use shoal_api::service::ServiceKind;
use shoal_builtin::services::ServiceRow;
use shoal_http::reply;
use shoal_spec::export;
use shoal_spec::model::Command;
use shoal_v1::services::{STATES, ServiceEntry, ServiceList};
use shoal_v1::status::ServiceSummary;

use super::super::paging::Paging;
use super::{Call, Inspector, Outcome, listing};
use crate::limits::LISTED_COMMAND_CHARS;

impl Call<'_> {
    pub(super) async fn list_services(&self) -> Outcome {
        let (paging, state) = (Paging::of(self.query)?, self.parameter("state"));
        if let Some(state) = state.as_deref().filter(|state| !STATES.contains(state)) {
            let error = format!("'{state:.40}' is not a state of services");
            let hint = format!("use one of {}", STATES.join(", "));
            let refusal = reply::problem(StatusCode::BAD_REQUEST, error, "", hint);
            return Err(Box::new(refusal));
        }
        let (view, sight) = (self.best_view().await?, self.sight());
        self.written(view, move |view| {
            let inspector = Inspector::new(view, &sight);
            let summarize = inspector.summarizer();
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
                entry(row, summary.unwrap_or_else(|| summarize(id, row)))
            });
            let services = services.collect();
            ServiceList { services, total }
        })
        .await
    }

    pub(super) async fn show_service(&self, name: &str) -> Outcome {
        let (view, sight) = (self.best_view().await?, self.sight());
        let (id, row) = self.visible_service(&view, name)?;
        let summary = Inspector::new(&view, &sight).summarizer()(&id, row);
        Ok(listing(&view, &entry(row, summary)))
    }
}

fn site(row: &ServiceRow) -> Option<&str> {
    row.spec.site().map(|it| &*it.site)
}

fn entry(row: &ServiceRow, summary: ServiceSummary) -> ServiceEntry {
    let (native, resources) = (export::service(&row.spec).native, &row.spec.task.resources);
    let scaling = match row.spec.kind {
        ServiceKind::Counted => "fixed",
        ServiceKind::Scaled(_) => "autoscaled",
        ServiceKind::Everywhere => "system",
    };
    let command = native.command.map(|command| match command {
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
    }
}
