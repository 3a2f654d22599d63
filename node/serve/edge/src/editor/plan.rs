//! Plans a file as `shoal plan` does, and gives each refusal a position.

use std::sync::Arc;

use shoal_auth::authorize::Caller;
use shoal_document::Diagnostic;
use shoal_master::View;
use shoal_master_shell::drive::mailbox::Mailbox;
use shoal_serve_core::review::Review;
use shoal_serve_core::state::Api;
use shoal_serve_native::v1::apply::{Foreign, Planner, Refusal, describe};
use shoal_spec::apply::{Apply, Outcome};
use shoal_spec::export::Specs;
use shoal_spec::read::{MultiSite, Object};
use shoal_v1::services::{FilePlan, PlannedChange, SpecError, TomlPlan};
use shoal_v1::warning::{Code, Kind, Warning};

use super::file;
use super::slot::Slot;
use crate::limits::{EDITOR_ERRORS, EDITOR_MULTI_SITE};
use crate::rollouts;

/// A harm is no error of the file: the editor offers to accept it when the request is refused.
fn review() -> Review {
    let mut own = Review {
        is_dry_run: true,
        allows_second_writer: true,
        ..Review::default()
    };
    own.consents.add_codes(Code::ALL.iter().copied());
    own
}

/// The errors of a file, or else what applying it would do.
pub(super) fn plan(
    api: &Arc<Api>,
    caller: &Caller,
    master: &Mailbox,
    view: &View,
    text: &str,
    mut slot: Slot,
) -> FilePlan {
    let mut warnings = Vec::new();
    let planned = super::project::read(api, caller, master, view, text, &mut slot, &mut warnings)
        .and_then(|(objects, project)| {
            let plan =
                plan_objects(api, caller, view, &objects, &mut warnings).map_err(|it| vec![it])?;
            Ok(TomlPlan { project, ..plan })
        });
    FilePlan {
        plan: planned.unwrap_or_else(|errors| TomlPlan {
            errors: listed(errors),
            ..TomlPlan::default()
        }),
        warnings: listed(warnings),
    }
}

fn listed(mut all: Vec<Diagnostic>) -> Vec<SpecError> {
    all.sort();
    all.dedup();
    let all = all.into_iter().map(|it| SpecError {
        line: it.position.line,
        column: it.position.column,
        message: it.message,
    });
    all.take(EDITOR_ERRORS).collect()
}

fn plan_objects(
    api: &Arc<Api>,
    caller: &Caller,
    view: &View,
    objects: &[Object],
    warnings: &mut Vec<Diagnostic>,
) -> Result<TomlPlan, Diagnostic> {
    let (sight, mut request) = (api.policy.sight(caller), Apply::default());
    let deployed = Vec::from_iter(rollouts::visible(&view.state, &sight).map(|it| it.wanted));
    let (mut changes, mut multi_site) = (Vec::new(), Vec::new());
    for object in objects {
        let (kind, name) = (file::kind(object), &object.name);
        let old = (deployed.iter()).find(|it| it.kind.table() == kind && it.name == *name);
        let here = |why: String| Diagnostic::new(object.position, why);
        match (&object.sites, old) {
            (Some(_), _) if multi_site.len() == EDITOR_MULTI_SITE => {
                return Err(here(format!(
                    "a plan takes at most {EDITOR_MULTI_SITE} definitions with `sites`; split the file"
                )));
            }
            (Some(wanted), _) => {
                let sites =
                    rollouts::dry_run(api, caller, view, wanted, &review()).map_err(here)?;
                warnings.extend(sites.warnings.iter().cloned().map(here));
                let outcome = Outcome::of(old.map(|_| sites.unchanged));
                let add = |specs: &mut Specs, it: &MultiSite| specs.multi_site.push(it.clone());
                changes.push(PlannedChange {
                    sites: Some(sites),
                    ..describe(&sight, (kind, name), outcome, (old, wanted), add)
                });
                multi_site.push(wanted.clone());
            }
            (None, Some(_)) => {
                return Err(here(format!(
                    "{kind} {name} is deployed with `sites`, and this definition has none; \
                     add `sites`, or remove the {kind} first"
                )));
            }
            (None, None) => request.add(name.clone(), object.spec.clone()),
        }
    }
    let planner = Planner::new(api, caller, view.clone(), review());
    let plan = |force| {
        planner.plan(
            &Apply {
                force,
                ..request.clone()
            },
            Foreign::default(),
        )
    };
    // A lock is no error of the file: the editor offers to override it when the request is refused.
    let plan = plan(false).or_else(|_| plan(true));
    let plan = plan.map_err(|refusal| locate(objects, refusal))?;
    warnings.extend(plan.findings.iter().map(|it| locate_warning(objects, it)));
    let has_request = !plan.changes.is_empty();
    changes.extend(plan.changes);
    changes.sort_by_cached_key(|it| index_of(objects, (&it.kind, &it.name)));
    Ok(TomlPlan {
        errors: Vec::new(),
        project: None,
        changes,
        forecast: plan.forecast,
        requests: Vec::from_iter(has_request.then_some(request)),
        multi_site,
    })
}

fn index_of(objects: &[Object], (kind, name): (&str, &str)) -> Option<usize> {
    (objects.iter()).position(|it| file::kind(it) == kind && it.name == name)
}

fn locate(objects: &[Object], refusal: Refusal) -> Diagnostic {
    let index = (refusal.subject.as_ref()).and_then(|(kind, name)| index_of(objects, (kind, name)));
    Diagnostic::new(objects[index.unwrap_or(0)].position, refusal.message)
}

/// Places a warning at the first definition that it is about.
fn locate_warning(objects: &[Object], warning: &Warning) -> Diagnostic {
    let kinds = [
        (Kind::Service, "service"),
        (Kind::Job, "job"),
        (Kind::Lane, "lane"),
    ];
    let index = kinds.iter().find_map(|(kind, table)| {
        warning
            .names(*kind)
            .find_map(|name| index_of(objects, (table, name)))
    });
    Diagnostic::new(objects[index.unwrap_or(0)].position, warning.line()).with_code(warning.code)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_warning_has_the_line_of_its_service() {
        let text = "[service.a]\ncommand = 'true'\n[service.ab]\ncommand = 'true'\n";
        let (objects, _) = file::read(text, &Default::default(), &mut Vec::new()).unwrap();
        for (service, line) in [("/ab", 3), ("/a", 1), ("/other", 1)] {
            let warning = Warning::new(Code::Other, "/ab: why").about_service(service);
            assert_eq!(locate_warning(&objects, &warning).position.line, line);
        }
    }
}
