//! `/shoal/v1/specs`: services and jobs in the native format.

use http::StatusCode;
use shoal_api::ServiceId;
use shoal_api::job::JobName;
use shoal_auth::authorize::Sight;
use shoal_builtin::jobs::JobRow;
use shoal_builtin::services::ServiceRow;
use shoal_http::reply;
use shoal_lanes::LaneRecord;
use shoal_master::View;
use shoal_serve_core::values;
use shoal_serve_core::visibility::{Seen, sees};
use shoal_spec::export::Specs;

use super::paging::Paging;
use super::{Call, Outcome};

enum Definition<'a> {
    Service(&'a ServiceId, &'a ServiceRow),
    Job(&'a JobName, &'a JobRow),
    Lane(&'a str, LaneRecord),
}

impl Definition<'_> {
    fn name(&self) -> &str {
        match self {
            Definition::Service(id, _) => id.as_str(),
            Definition::Job(name, _) => name.as_str(),
            Definition::Lane(name, _) => name,
        }
    }
}

pub(super) async fn specs(call: &Call<'_>, name: Option<String>) -> Outcome {
    let paging = Paging::of(call.query)?;
    let (view, sight) = (call.view().await?, call.sight());
    if let Some(name) = name.as_deref()
        && services(&view, &sight, Some(name)).is_empty()
        && jobs(&view, &sight, Some(name)).is_empty()
        && lanes(&view, &sight, Some(name)).is_empty()
    {
        let error = format!("{} '{name:.200}'", Specs::UNKNOWN);
        let hint = "`shoal status` lists them";
        let refusal = reply::problem(StatusCode::NOT_FOUND, error, "", hint);
        return Err(Box::new(refusal));
    }
    call.written(view, move |view| {
        let name = name.as_deref();
        let services = services(view, &sight, name).into_iter();
        let jobs = jobs(view, &sight, name).into_iter();
        let lanes = lanes(view, &sight, name).into_iter();
        let all = (services.map(|(id, row)| Definition::Service(id, row)))
            .chain(jobs.map(|(name, row)| Definition::Job(name, row)))
            .chain(lanes.map(|(name, record)| Definition::Lane(name, record)));
        let (page, total) = paging.page(all.filter(|it| paging.matches(&[it.name()])));
        let mut specs = Specs {
            total,
            ..Specs::default()
        };
        for definition in page {
            match definition {
                Definition::Service(id, row) => {
                    specs.add_service(id, &view.state.services.declared(id, row))
                }
                Definition::Job(name, row) => specs.add_job(name.as_str(), &row.spec),
                Definition::Lane(name, record) => specs.add_lane(name, &record.definition),
            }
        }
        values::filter_specs(&sight, &mut specs);
        specs
    })
    .await
}

/// The visible services that have this name, or are in the group of this name.
pub fn services<'a>(
    view: &'a View,
    sight: &Sight,
    name: Option<&str>,
) -> Vec<(&'a ServiceId, &'a ServiceRow)> {
    let seen = Seen::new(&view.state, sight);
    let path = name.map(|name| format!("/{}", name.trim_matches('/')));
    let is_named = |id: &ServiceId| {
        let rest = |path: &String| id.as_str().strip_prefix(path.as_str()).map(str::as_bytes);
        (path.as_ref()).is_none_or(|path| matches!(rest(path), Some([] | [b'/', ..])))
    };
    let all = view.state.services.services();
    all.filter(|(id, _)| is_named(id) && seen.service(id))
        .collect()
}

/// The visible jobs that have this name.
pub fn jobs<'a>(
    view: &'a View,
    sight: &Sight,
    name: Option<&str>,
) -> Vec<(&'a JobName, &'a JobRow)> {
    let name = name.map(|name| name.trim_start_matches('/'));
    let all = view.state.jobs.jobs();
    let named = all.filter(|(own, _)| name.is_none_or(|name| own.as_str() == name));
    named.filter(|(own, row)| sees(sight, own, row)).collect()
}

/// The visible lanes that have this name.
pub fn lanes<'a>(view: &'a View, sight: &Sight, name: Option<&str>) -> Vec<(&'a str, LaneRecord)> {
    let is_visible = |(own, record): &(&str, LaneRecord)| {
        let user = record.spec().and_then(|spec| spec.task.user);
        name.is_none_or(|name| name == *own)
            && sight.covers_name(own)
            && sight.built_in(user.as_deref())
    };
    view.state.records.list().filter(is_visible).collect()
}
