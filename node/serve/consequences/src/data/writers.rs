//! Counts the instances that write to a named volume, an NFS export or a host directory.
//!
//! Jobs and one-shots do not count: migrations, seeds and backups share a database's volume on purpose.

use std::collections::{BTreeMap, BTreeSet};

use shoal_api::service::{Field, Rule, ServiceKind};
use shoal_api::{Feature, ServiceId, ServiceSpec};
use shoal_v1::warning::{Code, Kind, Warning};
use shoal_workload::model::Service;

use super::directories::tracked;
use super::{Place, places};
use crate::definition::Definition;
use crate::index::Link;
use crate::report::listed;
use crate::world::{Comparison, Edit, World};

const ONE_INSTANCE: &str = "keep one instance, or give each its own volume with `size`";
const OVERRIDE: &str = "if the program supports several writers, pass --allow-second-writer \
                        (`?allow_second_writer=true` in the API)";

/// The services that write to a place, each with its highest number of instances.
type Writers<'a> = BTreeMap<ServiceId, (u32, &'a ServiceSpec)>;

fn peak(spec: &ServiceSpec) -> u32 {
    match &spec.kind {
        _ if spec.instances == 0 || spec.supervision().is_oneshot => 0,
        ServiceKind::Counted => spec.instances,
        ServiceKind::Everywhere => 2,
        ServiceKind::Scaled(scaling) => scaling.most.max(spec.instances),
    }
}

fn writers<'a>(world: &World<'a>, place: &Place, link: &Link) -> Writers<'a> {
    let all = world.all_linked(link).into_iter();
    let writing = all.filter(|it| places(it).get(place).is_some_and(|it| it.writes));
    let services = writing.filter_map(|it| {
        it.service()
            .map(|(id, spec)| (id.clone(), (peak(spec), spec)))
    });
    services.collect()
}

fn total(all: &Writers<'_>) -> u32 {
    all.values().map(|it| it.0).sum()
}

/// The peak of a service, or its last one if it is suspended.
fn last_peak(world: &World<'_>, id: &ServiceId, spec: &ServiceSpec) -> u32 {
    let past = world.state.services.versions(id).map(|it| &*it.1.spec);
    let peaks = past.chain([spec]).map(peak);
    peaks.filter(|it| *it > 0).last().unwrap_or(0)
}

/// Refuses replicas of a single instance, which would share its host directory. No agent looks for databases there.
fn replicas_in_directory(both: &Comparison<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let (id, old, new) = edit.update()?;
    let kept = &old.host_directories() & &tracked(new);
    let place = Place::Host((*kept.first()?).into());
    let mut constraints = new.task.constraints.iter();
    let is_spread = new.kind == ServiceKind::Everywhere
        || constraints.any(|it| {
            it.field == Field::Hostname && matches!(it.rule, Rule::Unique | Rule::MaxPer(1))
        });
    if is_spread || peak(new) < 2 || last_peak(&both.before, id, old) != 1 {
        return None;
    }
    let message =
        format!("several instances of {id} can write to {place}, which would corrupt a database");
    let finding = Warning::new(Code::SecondWriter, message)
        .about_service(id)
        .with_remedy(format!("for a database, {ONE_INSTANCE}"));
    let is_refused = Service::stored(&new.definition).is_some()
        && both.after.state.level().supports(Feature::Rules6)
        && !both.after.change.allows_second_writer;
    Some(match is_refused {
        true => finding.unless_accepted(id),
        false => finding,
    })
}

/// Notes a service that starts to write to the host directory of another one. `--prune` then removes that one first.
fn joins_directory(both: &Comparison<'_>, edit: &Edit<'_>) -> Option<Warning> {
    let own = edit.new.as_ref()?;
    let (id, new) = own.service().filter(|it| peak(it.1) > 0)?;
    let old = edit.old.as_ref().and_then(Definition::spec);
    let earlier = old.map(ServiceSpec::host_directories).unwrap_or_default();
    (&tracked(new) - &earlier).into_iter().find_map(|path| {
        let link = Link::Directory(path.into());
        let mut others = both.after.linked(&link);
        others.retain(|it| {
            it.id() != edit.id
                && it.site() == own.site()
                && it.spec().is_some_and(|it| peak(it) > 0)
                && both.before.get(&it.id()).is_some()
        });
        let others = Vec::from_iter(others.iter().filter_map(|it| Some(it.service()?.0)));
        others.first()?;
        let (place, names) = (Place::Host(path.into()), listed(&others));
        let message = format!("{id} can write to {place} together with {names}");
        let note = Warning::note(Code::SecondWriter, message).about_service(id);
        Some(note.about_all(Kind::Service, others))
    })
}

pub(crate) fn compare(both: &Comparison<'_>, out: &mut Vec<Warning>) {
    for edit in &both.edits {
        out.extend(replicas_in_directory(both, edit));
        out.extend(joins_directory(both, edit));
    }
    let services = both
        .edits
        .iter()
        .filter_map(|it| it.new.as_ref())
        .filter(|it| it.spec().is_some());
    let written = services.flat_map(places).filter(|it| it.1.writes);
    for place in BTreeSet::from_iter(written.map(|it| it.0)) {
        let link = match &place {
            Place::Named(name) => Link::Volume(name.clone()),
            Place::Export(export) => Link::Export(export.clone()),
            Place::Sized(_) | Place::Host(_) => continue,
        };
        let mut after = writers(&both.after, &place, &link);
        after.retain(|_, it| it.0 > 0);
        if total(&after) < 2 {
            continue;
        }
        // A suspended service counts with its last scale, so that resuming it adds no writer.
        let mut before = writers(&both.before, &place, &link);
        for (id, (count, spec)) in before.iter_mut().filter(|it| after.contains_key(it.0)) {
            *count = last_peak(&both.before, id, spec);
        }
        let replicated = after
            .iter()
            .find(|(id, (count, _))| *count > 1 && before.get(*id).is_none_or(|it| it.0 <= 1));
        let replicated = replicated.map(|(id, it)| (id, it.1));
        out.extend(judge(
            &both.after,
            &place,
            (total(&before), &after),
            replicated,
        ));
    }
}

/// `replicated` is a writer that gets several instances.
fn judge(
    world: &World<'_>,
    place: &Place,
    (before, after): (u32, &Writers<'_>),
    replicated: Option<(&ServiceId, &ServiceSpec)>,
) -> Option<Warning> {
    let state = world.state;
    let name = match place {
        Place::Named(name) => Some(&**name),
        Place::Export(_) | Place::Sized(_) | Place::Host(_) => None,
    };
    let database = name.filter(|_| before <= 1).and_then(|name| {
        let agent = state
            .offers
            .agent(state.services.volumes.named.get(name)?.agent)?;
        let engine = world.context.reports.database_in(agent.info.node, name)?;
        Some(format!(
            "it holds {engine} files, which a second writer can corrupt"
        ))
    });
    let named = replicated.filter(|(_, spec)| {
        name.is_some()
            && Service::stored(&spec.definition).is_some_and(|it| it.has_container_name())
    });
    let objection = database.or_else(|| Some(format!("{} has `container_name`", named?.0)));
    let visible = after
        .iter()
        .filter(|(id, it)| world.context.sight.service(id, it.1));
    let mut ids = Vec::from_iter(visible.map(|it| it.0));
    // List the changed services first, because they cause the conflict.
    ids.sort_by_key(|id| !world.change.services.contains_key(*id));
    let who = match (replicated, ids.len() == after.len()) {
        (Some((id, _)), _) => format!("several instances of {id}"),
        (None, true) => listed(&ids).replacen(", ", " and ", usize::from(ids.len() == 2)),
        (None, false) => format!("{} and another service", listed(&ids)),
    };
    let fix = match replicated {
        Some(_) => ONE_INSTANCE,
        None => "make one mount read-only, or stop the other writer first",
    };
    let finding = match objection {
        Some(why) if world.change.allows_second_writer => Warning::new(
            Code::SecondWriter,
            format!("{who} will write to {place}, and {why}"),
        )
        .with_remedy(fix),
        Some(why) if state.level().supports(Feature::DataSafeguards) => {
            let message = format!("{who} would write to {place}, and {why}");
            Warning::refusal(Code::SecondWriter, message).with_remedy(format!("{fix}; {OVERRIDE}"))
        }
        // An export is the way to share files among instances.
        Some(_) | None if name.is_none() && before == 0 => return None,
        Some(_) | None if replicated.is_some() => {
            let message = format!("{who} will write to {place}, which would corrupt a database");
            Warning::new(Code::SecondWriter, message).with_remedy(format!("for a database, {fix}"))
        }
        Some(_) | None if before == 1 => {
            Warning::note(Code::SecondWriter, format!("{who} will write to {place}"))
        }
        Some(_) | None => return None,
    };
    Some(
        finding
            .about_all(Kind::Service, ids)
            .about_all(Kind::Volume, name),
    )
}
