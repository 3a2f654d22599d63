//! Completes the definitions of a file for this cluster, as `shoal apply` does before it sends them.

use shoal_auth::authorize::Caller;
use shoal_compose::Context;
use shoal_document::{Diagnostic, Position};
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::projects::{Freshness, plan};
use shoal_spec::read::Object;
use shoal_v1::preparation::Translated;
use shoal_v1::projects::{Keys, ProjectPlan, ProjectRequest, keys};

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
    let (mut objects, project) = read(&Context::default(), warnings)?;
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
    let (mut request, others) = (
        ProjectRequest::default(),
        with_keys(&objects).filter(|_| project.is_none()),
    );
    let outline = request.describe(translate, others.collect())?;
    let positions = Vec::from_iter(objects.iter().map(|it| (it.name.clone(), it.position)));
    let locate = |message: &String| {
        let own = positions
            .iter()
            .find(|it| message.split([' ', ':', ',', ';']).any(|word| word == it.0));
        Diagnostic::new(
            own.map_or(Position { line: 1, column: 1 }, |it| it.1),
            message.clone(),
        )
    };
    let mut plan =
        inspect(api, caller, master, view, &request, slot).map_err(|why| vec![locate(&why)])?;
    for orphan in &plan.orphans {
        match &orphan.conflict {
            Some(why) => plan.refusals.push(format!("{why}; stop it first")),
            None => plan.warnings.push(format!(
                "{} is not in the Compose file, and stays deployed",
                orphan.service
            )),
        }
    }
    if !plan.refusals.is_empty() {
        return Err(plan.refusals.iter().map(locate).collect());
    }
    if project.is_some() && !(plan.earlier.is_empty() && plan.local_volumes.is_empty()) {
        warnings.clear();
        objects = read(&plan.context(&outline), warnings)?.0;
    }
    warnings.extend(plan.warnings.iter().chain(&plan.notes).map(locate));
    let completed = plan.complete_all(
        objects
            .iter_mut()
            .map(|it| (it.name.as_str(), &mut it.spec, it.sites.as_mut())),
    );
    completed.map_err(|(name, error)| {
        let own = positions.iter().find(|it| it.0 == name);
        vec![Diagnostic::new(
            own.map_or(Position { line: 1, column: 1 }, |it| it.1),
            error.to_string(),
        )]
    })?;
    Ok((objects, request.project))
}

/// A small project frees its slot meanwhile, so that a slow registry delays no other editor.
fn inspect(
    api: &Api,
    caller: &Caller,
    master: &Mailbox,
    view: &View,
    request: &ProjectRequest,
    slot: &mut Slot,
) -> Result<ProjectPlan, String> {
    let wait = || plan(api, caller, master, &view.state, request, Freshness::Recent);
    let is_small =
        serde_json::to_vec(request).is_ok_and(|it| it.len() <= EDITOR_SMALL_PROJECT_BYTES);
    match is_small && !request.services.is_empty() {
        true => slot.released(api, wait)?,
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
