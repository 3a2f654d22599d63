//! Completes the definitions of a file for this cluster, as `shoal apply` does before it sends them.

use shoal_auth::authorize::Caller;
use shoal_compose::Context;
use shoal_document::{Diagnostic, Position};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::projects::{Freshness, Unplanned, deployed, plan};
use shoal_spec::read::Object;
use shoal_v1::preparation::Translated;
use shoal_v1::projects::{Keys, Orphan, ProjectPlan, ProjectRequest, keys};
use shoal_v1::warning::{Code, Kind, Severity, Warning};

use super::file;
use super::slot::Slot;
use crate::limits::EDITOR_SMALL_PROJECT_BYTES;

/// The definitions of a file, and the name of its Compose project. It blocks while agents inspect the images.
pub(super) fn read(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    view: &View,
    text: &str,
    slot: &mut Slot,
    warnings: &mut Vec<Diagnostic>,
) -> Result<(Vec<Object>, Option<String>), Vec<Diagnostic>> {
    let read = |context: &Context, warnings: &mut Vec<Diagnostic>| {
        file::read(text, context, warnings)
            .map(|(all, project)| (pinned(caller, view, all), project))
    };
    // It refuses nothing that an unchanged service may keep.
    let lenient = Context {
        keeps_all_mounts: true,
        keeps_all_exposure: true,
        ..Context::default()
    };
    let (mut objects, project) = read(&lenient, warnings)?;
    let translate = |context: &Context| {
        let own = project
            .as_ref()
            .and_then(|_| read(context, &mut Vec::new()).ok());
        Ok::<_, Vec<Diagnostic>>(own.and_then(|(all, project)| {
            let services = with_keys(&all).filter_map(|(id, keys)| Some((id, keys?)));
            Some(Translated {
                services: services.collect(),
                ..project?
            })
        }))
    };
    let mut request = ProjectRequest::default();
    let others = with_keys(&objects).filter(|_| project.is_none());
    let fetch = |services: &[(String, Keys)]| Ok(deployed(api, caller, &view.state, services));
    let described = request.describe(translate, fetch, others.collect())?;
    let positions = Vec::from_iter(objects.iter().map(|it| (it.name.clone(), it.position)));
    let at = |service: Option<&str>| {
        let own = positions.iter().find(|it| Some(it.0.as_str()) == service);
        own.map_or(Position { line: 1, column: 1 }, |it| it.1)
    };
    let locate = |it: &Warning| Diagnostic::new(at(it.service()), &it.message).with_code(it.code);
    let mut plan = inspect(api, caller, master, view, &request, slot)
        .map_err(|it| vec![Diagnostic::new(at(it.service.as_deref()), it.message)])?;
    for orphan in plan.orphans.clone() {
        plan.add(finding(orphan));
    }
    if !plan.refusals.is_empty() {
        let refusals = plan.reported(Severity::Refusal);
        return Err(refusals.iter().map(locate).collect());
    }
    if project.is_some() {
        warnings.clear();
        objects = read(&plan.context(&request, described, translate)?, warnings)?.0;
    }
    warnings.extend(plan.findings.iter().map(locate));
    let all = objects.iter_mut();
    plan.complete_all(all.map(|it| (it.name.as_str(), &mut it.spec, it.sites.as_mut())))
        .map_err(|(name, error)| vec![Diagnostic::new(at(Some(&*name)), error.to_string())])?;
    Ok((objects, request.project))
}

/// The finding for an orphan. The editor cannot remove an orphan, so a conflict is a refusal. The
/// editor shows that refusal at the service that replaces the orphan.
fn finding(orphan: Orphan) -> Warning {
    let id = orphan.service;
    match orphan.conflict {
        Some(why) => Warning::refusal(Code::SecondWriter, format!("{why}; stop it first"))
            .about_all(Kind::Service, orphan.successor)
            .about_service(id),
        None => Warning::new(
            Code::Orphan,
            format!("{id} is not in the Compose file, and stays deployed"),
        )
        .about_service(id),
    }
}

/// A small project frees its slot meanwhile, so that a slow registry delays no other editor.
fn inspect(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    view: &View,
    request: &ProjectRequest,
    slot: &mut Slot,
) -> Result<ProjectPlan, Unplanned> {
    let wait = || plan(api, caller, master, &view.state, request, Freshness::Recent);
    let is_small =
        serde_json::to_vec(request).is_ok_and(|it| it.len() <= EDITOR_SMALL_PROJECT_BYTES);
    match is_small && !request.services.is_empty() {
        true => slot.released(api, wait).map_err(|message| Unplanned {
            service: None,
            message,
        })?,
        false => wait(),
    }
}

fn with_keys(objects: &[Object]) -> impl Iterator<Item = (String, Option<Keys>)> {
    objects
        .iter()
        .map(|it| (it.name.clone(), keys(&it.spec, it.sites.as_ref())))
}

/// The definitions with the references of loaded images.
fn pinned(caller: &Caller, view: &View, mut objects: Vec<Object>) -> Vec<Object> {
    let images = shoal_serve_native::v1::loaded_images(&view.state, caller.prefix());
    for Object {
        name, spec, sites, ..
    } in &mut objects
    {
        images.pin(name, spec);
        sites
            .iter_mut()
            .for_each(|it| images.pin_keys(name, &mut it.definition));
    }
    objects
}
